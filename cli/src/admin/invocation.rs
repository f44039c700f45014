//! A parsed `mqadmin` command line, and the entry point that runs it.

use std::{process::ExitCode, time::Duration};

use anyhow::Result;
use clap::{ArgMatches, FromArgMatches};

use super::{
    command::Args,
    command_line::parser::{CLUSTER, WATCH, exit_with_usage_error, parse},
    dispatch::Context,
    names::Names,
    profiles,
    ui::time::{self, TimeArg},
};
use crate::{output::Report, terminal};

/// The `main` of `mqadmin`. It starts the runtime here, so that the binary does not compile the
/// commands' futures again.
#[tokio::main(flavor = "current_thread")]
pub async fn main() -> ExitCode {
    let invocation = Invocation::of_process();
    let as_json = invocation.as_json();
    if let Some(interval) = invocation.watch() {
        return terminal::watch("mqadmin", interval, as_json, || invocation.run()).await;
    }
    terminal::finish("mqadmin", invocation.run().await, as_json)
}

/// A parsed command line.
#[derive(Debug)]
struct Invocation {
    matches: ArgMatches,
}

impl Invocation {
    /// Parses this process's arguments. Prints an error and exits if they are invalid.
    fn of_process() -> Self {
        let matches = parse(std::env::args_os().collect())
            .unwrap_or_else(|error| exit_with_usage_error(&error));
        if let Err(error) = Args::from_arg_matches(&matches) {
            exit_with_usage_error(&error);
        }
        Self { matches }
    }

    /// Whether the output is JSON.
    fn as_json(&self) -> bool {
        self.matches.get_flag("json")
    }

    /// The interval of `--watch`, if it is given.
    fn watch(&self) -> Option<Duration> {
        let (_, of_command) = self.matches.subcommand()?;
        let seconds = of_command.try_get_one::<u64>(WATCH).ok().flatten()?;
        Some(Duration::from_secs(*seconds))
    }

    /// Runs the command once.
    async fn run(&self) -> Result<Report> {
        let mut args = Args::from_arg_matches(&self.matches)?;
        profiles::apply(&mut args, &self.matches)?;

        let run = async {
            if let Some((_, flags)) = self.matches.subcommand() {
                let times =
                    flags.ids().filter_map(|id| flags.try_get_one::<TimeArg>(id.as_str()).ok()?);
                times.for_each(|time| time.warn_if_ambiguous());
            }
            let context = Context {
                namesrv: &args.namesrv,
                secret_file: args.secret_file.as_deref(),
                as_json: args.json,
                security: &args.security,
                cluster: self.cluster(),
                names: Names::of(&self.matches),
            };
            args.command.run(context).await
        };
        time::ZONE.scope(args.time_zone, Box::pin(run)).await
    }

    /// The cluster that the command is limited to.
    fn cluster(&self) -> Option<&str> {
        let (command, flags) = self.matches.subcommand()?;
        let ids = ["cluster", CLUSTER, "clusterModel"];
        let name = ids.iter().find_map(|id| flags.try_get_one::<String>(id).ok()?)?;
        match command {
            // Under the name queryMsgTraceById, -c is a count.
            "queryMsgById" if name.parse::<u64>().is_ok() => None,
            // In RocketMQ, its -c is a switch.
            "topicList" if name.to_lowercase().parse::<bool>().is_ok() => None,
            _ => Some(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::command_line::{manual, parser::command};

    fn invocation(line: &str) -> Result<Invocation, clap::Error> {
        let words = std::iter::once("mqadmin").chain(line.split_whitespace());
        let matches = command().try_get_matches_from(words)?;
        Args::from_arg_matches(&matches)?;
        Ok(Invocation { matches })
    }

    #[test]
    fn the_command_line_is_sound_and_every_command_is_in_the_manual() {
        command().debug_assert();
        let commands: Vec<String> =
            command().get_subcommands().map(|c| c.get_name().to_owned()).collect();
        let pages: Vec<&str> = manual::PAGES.iter().map(|page| page.name).collect();
        let help = parse(vec!["mqadmin".into(), "--help".into()]).unwrap_err().to_string();
        for name in &commands {
            assert!(
                help.contains(&format!("\n  {name} ")),
                "{name} is not in command_line/help.rs"
            );
            assert!(pages.contains(&name.as_str()), "{name} is not in command_line/manual.rs");
        }
        for page in &pages {
            assert!(commands.iter().any(|name| name == page), "there is no command {page}");
        }
        assert_eq!(commands.len(), pages.len());
    }

    #[test]
    fn every_way_to_ask_for_help_groups_the_commands() {
        for line in ["mqadmin", "mqadmin -h", "mqadmin --help", "mqadmin help"] {
            let help = parse(line.split(' ').map(Into::into).collect()).unwrap_err().to_string();
            assert!(help.contains("\nTopics and quotas:\n"), "{line}: {help}");
        }
    }

    #[test]
    fn examples_are_understood() {
        for page in manual::PAGES {
            assert!(page.example.starts_with(page.name), "{}", page.example);
            if let Err(error) = invocation(page.example) {
                panic!("{}: {error}", page.example);
            }
        }
    }

    #[test]
    fn every_flag_for_a_time_takes_a_relative_one() {
        for line in [
            "printMsg -t orders -b -2h -e -1h",
            "queryMsgById -i ID -b -2h --endTimestamp -1h",
            "queryMsgByKey -t orders -k key -b -2h -e now",
            "exportMessages -t orders -b -2h",
            "consumeMessage -t orders -s -2h -e -1h",
            "timerList -t orders -b -1h -e +1h",
            "purgeMessages -t orders --before -7d",
            "discardDeadLetters -g billing -e -7d",
            "resetOffsetByTime -g billing -t orders -s -1h",
        ] {
            if let Err(error) = invocation(line) {
                panic!("{line}: {error}");
            }
        }
        assert!(invocation("printMsg -t orders -b --json").is_err());
    }

    #[test]
    fn commands_that_only_look_can_be_watched() {
        let every = |line| invocation(line).unwrap().watch().map(|interval| interval.as_secs());
        assert_eq!(every("clusterList"), None);
        assert_eq!(every("clusterList --watch"), Some(2));
        assert_eq!(every("clusterList --watch 5"), Some(5));
        assert_eq!(every("clusterList -i 5"), Some(5));
        assert!(invocation("deleteTopic -t orders --watch").is_err());
        assert_eq!(every("printMsg -t orders --last 5 --watch"), Some(2));
        assert!(invocation("printMsg -t orders --follow --watch").is_err());
    }
}

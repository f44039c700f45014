//! A parsed `mqadmin` command line, and the entry point that runs it.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use anyhow::Result;
use clap::{
    Arg, ArgMatches, CommandFactory, FromArgMatches, Subcommand,
    error::{ContextKind, ErrorKind},
    value_parser,
};

use super::{
    Args, Session,
    added::Added,
    manual, rocketmq, run_in,
    time::{self, TimeArg},
};
use crate::{output::Report, security::SecurityArgs};

const TIME_ZONE: &str = "timeZone";
const CLUSTER: &str = "clusterName";
/// Commands that span clusters and have no flag for one in RocketMQ.
const SCOPED: [&str; 6] =
    ["topicList", "statsAll", "printMsg", "dlqRedrive", "updateQuota", "txList"];
const WATCH: &str = "watch-every";
/// The interval of `--watch` without a number.
const WATCH_SECONDS: &str = "2";

/// A parsed command line.
#[derive(Debug)]
pub struct Invocation {
    matches: ArgMatches,
}

enum Parsed {
    Released(Box<Args>),
    Added(Added),
}

impl Parsed {
    fn of(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match matches.subcommand_name().is_some_and(Added::has_subcommand) {
            true => Added::from_arg_matches(matches).map(Self::Added),
            false => Args::from_arg_matches(matches).map(|args| Self::Released(Box::new(args))),
        }
    }
}

impl Invocation {
    /// Parses this process's arguments. Prints an error and exits if they are invalid.
    pub fn of_process() -> Self {
        let matches = parse(std::env::args_os().collect())
            .unwrap_or_else(|error| exit_with_usage_error(&error));
        if let Err(error) = Parsed::of(&matches) {
            error.exit();
        }
        Self { matches }
    }

    /// Whether the output is JSON.
    pub fn as_json(&self) -> bool {
        self.matches.get_flag("json")
    }

    /// The interval of `--watch`, if it is given.
    pub fn watch(&self) -> Option<Duration> {
        let (_, of_command) = self.matches.subcommand()?;
        let seconds = of_command.try_get_one::<u64>(WATCH).ok().flatten()?;
        Some(Duration::from_secs(*seconds))
    }

    /// Runs the command once.
    pub async fn run(&self) -> Result<Report> {
        let zone = self.matches.get_one(TIME_ZONE).cloned();
        let run = async {
            if let Some((_, flags)) = self.matches.subcommand() {
                let times =
                    flags.ids().filter_map(|id| flags.try_get_one::<TimeArg>(id.as_str()).ok()?);
                times.for_each(|time| time.warn_if_ambiguous());
            }
            let security = SecurityArgs::from_arg_matches(&self.matches)?;
            match Parsed::of(&self.matches)? {
                Parsed::Released(args) => run_in(*args, self.cluster(), Some(&security)).await,
                Parsed::Added(command) => {
                    let namesrv: &String =
                        self.matches.get_one("namesrv").expect("it has a default");
                    let secret_file = self.matches.get_one("secret_file").map(PathBuf::as_path);
                    let session = Session::open(namesrv, secret_file, Some(&security)).await?;
                    command.run(&session.within(self.cluster()).await?).await
                }
            }
        };
        time::ZONE.scope(zone, Box::pin(run)).await
    }

    /// The cluster that the command is limited to.
    fn cluster(&self) -> Option<&str> {
        let (command, flags) = self.matches.subcommand()?;
        let ids = ["cluster", CLUSTER, "clusterModel"];
        let name = ids.iter().find_map(|id| flags.try_get_one::<String>(id).ok()?)?;
        match command {
            // It filters by itself, and an unknown cluster is an empty list.
            "clusterList" => None,
            // Under the name queryMsgTraceById, -c is a count.
            "queryMsgById" if name.parse::<u64>().is_ok() => None,
            // In RocketMQ, its -c is a switch.
            "topicList" if name.to_lowercase().parse::<bool>().is_ok() => None,
            _ => Some(name),
        }
    }
}

/// Parses a command line whose command is in any letter case, as RocketMQ allows.
fn parse(words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    let commands = command();
    let parsed = commands.clone().try_get_matches_from(&words);
    let unknown = parsed.as_ref().err().and_then(|error| error.get(ContextKind::InvalidSubcommand));
    let Some(unknown) = unknown.map(ToString::to_string) else { return parsed };
    let mut names =
        commands.get_subcommands().flat_map(|one| one.get_all_aliases().chain([one.get_name()]));
    let name = names.find(|name| name.eq_ignore_ascii_case(&unknown));
    let (Some(name), Some(position)) = (name, words.iter().position(|word| *word == *unknown))
    else {
        return parsed;
    };
    let mut words = words;
    words[position] = name.into();
    command().try_get_matches_from(words)
}

/// Exits with a usage error. For a command that only RocketMQ has, it names the alternative.
fn exit_with_usage_error(error: &clap::Error) -> ! {
    match rocketmq::alternative(error) {
        Some(text) => Args::command().error(ErrorKind::InvalidSubcommand, text).exit(),
        None => error.exit(),
    }
}

/// All commands, with their examples. Read-only ones have `--watch`.
pub(super) fn command() -> clap::Command {
    let zone = Arg::new(TIME_ZONE)
        .long(TIME_ZONE)
        .global(true)
        .env("RAFTMQ_TIME_ZONE")
        .value_name("ZONE")
        .allow_hyphen_values(true)
        .value_parser(time::parse_zone)
        .help("Time zone: local, UTC, +08:00 or Asia/Shanghai [default: UTC]");
    let all = Added::augment_subcommands(Args::command().arg(zone));
    SecurityArgs::add_to(all).mut_subcommands(|command| {
        let mut command = rocketmq::with_flags(command);
        if SCOPED.contains(&command.get_name()) {
            let is_free = command.get_arguments().all(|arg| arg.get_short() != Some('c'));
            command = command.arg(
                Arg::new(CLUSTER)
                    .long(CLUSTER)
                    .short(is_free.then_some('c'))
                    .help("Only this cluster"),
            );
        }
        let Some(page) = manual::page(command.get_name()) else { return command };
        let command = command.after_help(format!("Example:\n  mqadmin {}", page.example));
        if !page.read_only {
            return command;
        }
        let watch = Arg::new(WATCH)
            .long("watch")
            .value_name("SECONDS")
            .num_args(0..=1)
            .default_missing_value(WATCH_SECONDS)
            .value_parser(value_parser!(u64).range(1..))
            .help("Repeats at this interval in seconds [without a number: 2] until interrupted");
        // RocketMQ's name for it.
        let has_interval = command.get_name() == "clusterList";
        command.arg(if has_interval { watch.short('i').alias("interval") } else { watch })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invocation(line: &str) -> Result<Invocation, clap::Error> {
        let words = std::iter::once("mqadmin").chain(line.split_whitespace());
        let matches = command().try_get_matches_from(words)?;
        Parsed::of(&matches)?;
        Ok(Invocation { matches })
    }

    #[test]
    fn the_command_line_is_sound_and_every_command_is_in_the_manual() {
        command().debug_assert();
        let commands: Vec<String> =
            command().get_subcommands().map(|c| c.get_name().to_owned()).collect();
        let pages: Vec<&str> = manual::PAGES.iter().map(|page| page.name).collect();
        for name in &commands {
            assert!(pages.contains(&name.as_str()), "{name} is not in manual.rs");
        }
        for page in &pages {
            assert!(commands.iter().any(|name| name == page), "there is no command {page}");
        }
        assert_eq!(commands.len(), pages.len());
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
    fn commands_that_only_look_can_be_watched() {
        let every = |line| invocation(line).unwrap().watch().map(|interval| interval.as_secs());
        assert_eq!(every("clusterList"), None);
        assert_eq!(every("clusterList --watch"), Some(2));
        assert_eq!(every("clusterList --watch 5"), Some(5));
        assert_eq!(every("clusterList -i 5"), Some(5));
        assert!(invocation("deleteTopic -t orders --watch").is_err());
    }
}

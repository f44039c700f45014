//! The complete clap definition of `mqadmin`: commands, examples, shared flags.

use std::{any::TypeId, ffi::OsString, path::PathBuf};

use clap::{
    Arg, ArgMatches, CommandFactory,
    builder::{PathBufValueParser, TypedValueParser},
    error::{ContextKind, ErrorKind},
    value_parser,
};

use super::{help, manual, rocketmq};
use crate::{
    admin::{command::Args, ui::time::TimeArg},
    terminal::exit_with_clap_error,
};

pub(crate) const CLUSTER: &str = "clusterName";
/// Commands that span clusters and have no flag for one in RocketMQ.
const SCOPED: [&str; 15] = [
    "forgetTopic",
    "handoverStatus",
    "releaseHandover",
    "releaseRollout",
    "exportMessages",
    "importMessages",
    "resendMessage",
    "purgeMessages",
    "discardDeadLetters",
    "topicList",
    "statsAll",
    "printMsg",
    "dlqRedrive",
    "updateQuota",
    "txList",
];
pub(crate) const WATCH: &str = "watch-every";
/// The interval of `--watch` without a number.
const WATCH_SECONDS: &str = "2";

/// Parses a command line whose command is in any letter case, as RocketMQ allows.
pub(crate) fn parse(words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    let parsed = parse_exact(&words);
    let unknown = parsed.as_ref().err().and_then(|error| error.get(ContextKind::InvalidSubcommand));
    let Some(unknown) = unknown.map(ToString::to_string) else { return parsed };
    let commands = command();
    let mut names =
        commands.get_subcommands().flat_map(|one| one.get_all_aliases().chain([one.get_name()]));
    let name = names.find(|name| name.eq_ignore_ascii_case(&unknown));
    let (Some(name), Some(position)) = (name, words.iter().position(|word| *word == *unknown))
    else {
        return parsed;
    };
    let mut words = words;
    words[position] = name.into();
    parse_exact(&words)
}

/// The grouped help is slow to render, so only a command line that asks for help is parsed with it.
fn parse_exact(words: &[OsString]) -> Result<ArgMatches, clap::Error> {
    command().try_get_matches_from(words).or_else(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            help::grouped(command()).try_get_matches_from(words)
        }
        _ => Err(error),
    })
}

/// Exits with a usage error. For a command that only RocketMQ has, it names the alternative.
pub(crate) fn exit_with_usage_error(error: &clap::Error) -> ! {
    match rocketmq::alternative(error) {
        Some(text) => {
            exit_with_clap_error(&Args::command().error(ErrorKind::InvalidSubcommand, text))
        }
        None => exit_with_clap_error(error),
    }
}

/// All commands, with their examples. Read-only ones have `--watch`.
pub(crate) fn command() -> clap::Command {
    Args::command().mut_args(expanding_home).mut_subcommands(|command| {
        let command = command.mut_args(expanding_home).mut_args(accepting_relative_times);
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
            .value_parser(watch_seconds)
            .help("Repeats at this interval in seconds [without a number: 2] until interrupted");
        let watch = match command.get_name() {
            // RocketMQ's name for it.
            "clusterList" => watch.short('i').alias("interval"),
            "printMsg" => watch.conflicts_with("follow"),
            _ => watch,
        };
        command.arg(watch)
    })
}

fn watch_seconds(text: &str) -> Result<u64, String> {
    let seconds = proto::units::parse_seconds(text)?;
    if seconds > 0 { Ok(seconds) } else { Err("expected at least 1 s".to_owned()) }
}

/// Otherwise clap takes the value of `-b -1h` for a flag.
fn accepting_relative_times(arg: Arg) -> Arg {
    let is_time = arg.get_value_parser().type_id() == TypeId::of::<TimeArg>();
    if is_time { arg.allow_hyphen_values(true) } else { arg }
}

/// Shells do not expand the `~` of `--flag=~/path`.
fn expanding_home(arg: Arg) -> Arg {
    if arg.get_value_parser().type_id() != value_parser!(PathBuf).type_id() {
        return arg;
    }
    arg.value_parser(PathBufValueParser::new().try_map(|path| proto::home::expand(&path, None)))
}

//! Prints a command's report on standard output, or its error on standard error.

use std::{
    io::{self, IsTerminal, Write},
    os::fd::AsFd as _,
    process::ExitCode,
    time::Duration,
};

use serde::Serialize;
use tokio::{io::Interest, net::unix::pipe};

use crate::{
    failure::{self, Kind},
    output::{Report, escaped_lines},
};

/// Moves the cursor home and clears the screen.
const CLEAR: &str = "\u{1b}[H\u{1b}[2J";

/// Runs `query` repeatedly and prints each report. A terminal is cleared in between, unless the
/// output is JSON. Stops at the first failure, or when standard output is closed.
pub(crate) async fn watch<F>(
    program: &str,
    interval: Duration,
    as_json: bool,
    query: impl Fn() -> F,
) -> ExitCode
where
    F: Future<Output = anyhow::Result<Report>>,
{
    loop {
        let report = match query().await {
            Ok(report) if report.failure().is_none() => report,
            ended => return finish(program, ended, as_json),
        };
        let shown = {
            let mut out = io::stdout().lock();
            let clear = if out.is_terminal() && !as_json { CLEAR } else { "" };
            write!(out, "{clear}")
                .and_then(|()| report.write(as_json, &mut out))
                .and_then(|()| out.flush())
        };
        if shown.is_err() {
            return ExitCode::SUCCESS;
        }
        tokio::time::sleep(interval).await;
    }
}

/// Returns when the reader of standard output has closed its pipe, even if nothing is being written.
/// For any other output it never returns.
pub(crate) async fn output_closed() {
    // The checked constructor would make the output non-blocking, also for `io::stdout`.
    let descriptor = io::stdout().as_fd().try_clone_to_owned();
    if let Ok(output) = descriptor.and_then(pipe::Sender::from_owned_fd_unchecked)
        && output.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending::<()>().await;
}

/// Prints a warning on standard error.
pub(crate) fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "warning: {}", proto::text::escaped(text));
}

/// Prints a report's text on standard error, before a question about it.
pub(crate) fn show(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

fn exit_code_of(report: &Report) -> ExitCode {
    if report.has_drift { ExitCode::from(failure::DRIFT) } else { ExitCode::SUCCESS }
}

/// Prints the result and returns the code to exit with.
pub(crate) fn finish(program: &str, result: anyhow::Result<Report>, as_json: bool) -> ExitCode {
    let error = match result {
        Ok(report) => {
            let mut out = io::stdout().lock();
            match report.write(as_json, &mut out).and_then(|()| out.flush()) {
                Ok(()) => match report.failure() {
                    None => match report.error {
                        Some(error) => failure::Failure::from(*error).into(),
                        None => return exit_code_of(&report),
                    },
                    Some(why) if report.retryable => {
                        failure::Failure::NotDone(why.to_owned()).into()
                    }
                    Some(why) => anyhow::Error::msg(why.to_owned()),
                },
                // The reader closed the pipe, as in `mqadmin topicList | head -1`.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                    return exit_code_of(&report);
                }
                Err(error) => anyhow::Error::new(error).context("write the result"),
            }
        }
        Err(error) => error,
    };

    let message = format!("{error:#}");
    if as_json {
        print_json_error(Kind::of(&error), &message);
    } else {
        // The exit code must not depend on whether the message can be written.
        let _ = writeln!(io::stderr(), "{program}: {}", escaped_lines(&message));
    }
    failure::exit_code(&error)
}

/// Prints clap's error or help and exits. The command line was not parsed, so `--json` is looked up
/// among its words.
pub(crate) fn exit_with_clap_error(error: &clap::Error) -> ! {
    let as_json = std::env::args_os().any(|word| word == "--json");
    if !as_json || !error.use_stderr() {
        error.exit();
    }

    let text = error.to_string();
    print_json_error(Kind::USAGE, text.trim_start_matches("error: ").trim_end());
    std::process::exit(Kind::USAGE.exit_code.into())
}

#[derive(Serialize)]
struct ErrorLine<'a> {
    error: ErrorDetails<'a>,
}

#[derive(Serialize)]
struct ErrorDetails<'a> {
    exit_code: u8,
    kind: &'a str,
    message: &'a str,
}

/// Prints one line on standard error. Standard output may already have a report or messages.
fn print_json_error(kind: Kind, message: &str) {
    let error = ErrorDetails { exit_code: kind.exit_code, kind: kind.name, message };
    let line = serde_json::to_string(&ErrorLine { error }).expect("it has only text and a number");
    let _ = writeln!(io::stderr(), "{line}");
}

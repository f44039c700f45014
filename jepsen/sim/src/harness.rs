//! The start and the result of a run, which both kinds of simulation share.

use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

use jepsen::exit::{HARNESS, INVALID, UNKNOWN, VALID};
use parking_lot::Mutex;

use crate::args::Args;
use crate::journal::Journal;

/// Number of journal lines printed for an invalid run.
const TAIL_LINES: usize = 30;
/// With fewer acknowledged messages the result is unknown.
const MIN_ACKNOWLEDGED: u64 = 100;

static PANIC: Mutex<Option<String>> = Mutex::new(None);

/// Records panics from now on, and injects the requested bug.
pub(crate) fn prepare(args: &Args) {
    std::panic::set_hook(Box::new(|panic| {
        let mut first = PANIC.lock();
        first.get_or_insert_with(|| panic.to_string().replace('\n', " "));
    }));
    if let Some(bug) = args.bug {
        bug.inject();
    }
}

/// The first panic of any task since the last call.
pub(crate) fn take_panic() -> Option<String> {
    PANIC.lock().take()
}

/// Prints the result, and returns the exit code.
pub(crate) fn report(args: &Args, journal: &Journal, nodes: usize, elapsed: Duration) -> u8 {
    // Reveals two runs that drew a different amount of randomness.
    journal.note("end", format_args!("the next random number is {}", rand::random::<u64>()));
    let seed = args.seed;
    let text = journal.text();
    if let Some(path) = &args.journal
        && let Err(error) = std::fs::write(path, &text)
    {
        println!("seed {seed}: {}: {error}", path.display());
        return HARNESS;
    }

    let seconds = elapsed.as_secs_f64();
    let summary = journal.summary();
    let fingerprint = journal.fingerprint();
    let details = format!("{nodes} nodes, {seconds:.1} s, {summary}, journal {fingerprint:016x}");
    let Some(violation) = journal.violation() else {
        // A history checks for service itself, and may rightly lose its last majority early.
        if !args.histories && journal.counted("acknowledged") < MIN_ACKNOWLEDGED {
            println!("seed {seed}: unknown: {details}");
            return UNKNOWN;
        }
        println!("seed {seed}: valid: {details}");
        return VALID;
    };

    let lines: Vec<&str> = text.lines().collect();
    for line in &lines[lines.len().saturating_sub(TAIL_LINES)..] {
        println!("  {line}");
    }
    println!("seed {seed}: INVALID: {violation} ({details})");
    INVALID
}

/// An error with its causes.
pub(crate) fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        write!(text, ": {error}").expect("writing to a string cannot fail");
        cause = error.source();
    }
    text
}

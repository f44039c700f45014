//! The last words and the exit status of a server that fails.

use std::io::{self, Write};

use tracing::Level;

use super::{is_listening, journal, notify};

/// `EX_CONFIG` of `sysexits.h`. The units list it in `RestartPreventExitStatus`.
const PERMANENT_STATUS: u8 = 78;
const GENERAL_STATUS: u8 = 1;

/// Whether a restart can cure an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The cause may pass or lie on another node, as with a full disk or a port that is in use.
    Temporary,
    /// An operator must change this node's settings, files or data.
    Permanent,
}

/// Prints `message`, passes it to systemd, and returns the status to exit with.
pub fn report_failure(message: &str, failure: Failure) -> u8 {
    let prefix = journal::prefix(Level::ERROR);
    for line in message.lines() {
        // A failed write to stderr cannot be reported anywhere.
        let _ = writeln!(io::stderr(), "{prefix}{line}");
    }
    notify(message, &[]);

    // Outside systemd, the manual promises scripts the status 1 for every error.
    if failure == Failure::Permanent && is_listening() { PERMANENT_STATUS } else { GENERAL_STATUS }
}

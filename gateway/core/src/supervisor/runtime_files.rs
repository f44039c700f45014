//! The files in the unit's `RuntimeDirectory`. They survive a restart of the unit, but neither a stop
//! nor a reboot.

use std::{fs, path::PathBuf, process};

use proto::ErrorChain;
use tracing::warn;

use super::{is_listening, one_line};

/// Holds the id of a process that was ready when it stopped.
const READY_STOP_FILE: &str = "stopped-ready";
/// Holds `ok`, or the error of the last reload. `deploy/reload` reads it.
const RELOAD_FILE: &str = "reload";

/// Records that the node stops while it and its cluster are healthy. The next process then has no
/// excuse for staying unready.
pub fn record_ready_stop() {
    write(READY_STOP_FILE, &process::id().to_string());
}

/// Whether an earlier process recorded a ready stop, and no start has ended since.
pub(super) fn has_ready_stop() -> bool {
    let Some(path) = path(READY_STOP_FILE) else { return false };
    let Ok(writer) = fs::read_to_string(path) else { return false };

    // A broker that re-executes itself keeps its id, and systemd sees no new start.
    writer.trim() != process::id().to_string()
}

pub(super) fn forget_ready_stop() {
    if let Some(path) = path(READY_STOP_FILE) {
        // It is missing after any other kind of stop.
        let _ = fs::remove_file(path);
    }
}

/// Records the result of a reload that a signal asked for.
pub(crate) fn record_reload(error: Option<&str>) {
    write(RELOAD_FILE, &one_line(error.unwrap_or("ok")));
}

fn write(name: &str, line: &str) {
    let Some(path) = path(name) else { return };

    if let Err(error) = fs::write(&path, format!("{line}\n")) {
        warn!(error = %ErrorChain(&error), path = %path.display(), "failed to write a file for systemd");
    }
}

fn path(name: &str) -> Option<PathBuf> {
    let directories = std::env::var_os("RUNTIME_DIRECTORY").filter(|_| is_listening())?;
    let first = std::env::split_paths(&directories).next()?;

    Some(first.join(name))
}

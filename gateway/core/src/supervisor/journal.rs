//! The priorities of lines in systemd's journal.

use std::{io, sync::LazyLock};

use tracing::Level;

/// Whether stderr goes to the journal. The variable alone does not say so, because a child with
/// another stderr inherits it.
static IS_CONNECTED: LazyLock<bool> = LazyLock::new(|| {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
    let Ok(stderr) = rustix::fs::fstat(io::stderr()) else { return false };

    stream == format!("{}:{}", stderr.st_dev, stderr.st_ino)
});

/// The beginning of a line on stderr, which the journal removes. It is empty without a journal.
pub(crate) fn prefix(level: Level) -> &'static str {
    if !*IS_CONNECTED {
        return "";
    }
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

//! The log of a server process: one line on stderr for each event.

use std::io::{self, Write};

use proto::text::escaped;
use tracing_subscriber::{EnvFilter, filter::ParseError, reload};

use super::log_level::LogLevel;
use crate::audit;

/// Starts the process's log, as text or JSON, and returns the handle that changes its level.
///
/// # Errors
/// `filter` is not valid.
pub fn start(filter: &str, json: bool) -> Result<LogLevel, ParseError> {
    let lines = tracing_subscriber::fmt()
        .with_env_filter(with_audit(filter)?)
        .with_ansi(false)
        .with_writer(|| OneLine(io::stderr()))
        // A failed write would be reported on the same stderr, by a call that panics.
        .log_internal_errors(false);
    let level;
    if json {
        let lines = lines.json().with_filter_reloading();
        level = reloadable(filter, lines.reload_handle());
        lines.init();
    } else {
        let lines = lines.with_filter_reloading();
        level = reloadable(filter, lines.reload_handle());
        lines.init();
    }
    Ok(level)
}

/// The audit log stays on at any level, unless the filter names it.
fn with_audit(directives: &str) -> Result<EnvFilter, ParseError> {
    EnvFilter::try_new(format!("{}=info,{directives}", audit::TARGET))
}

fn reloadable<S: 'static>(filter: &str, handle: reload::Handle<EnvFilter, S>) -> LogLevel {
    LogLevel::new(filter, move |directives| {
        let filter = with_audit(directives).map_err(|error| error.to_string())?;
        handle.reload(filter).map_err(|error| error.to_string())
    })
}

/// Escapes each event, which arrives as one write, so that a client's text cannot forge a line.
struct OneLine<W>(W);

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event.strip_suffix(b"\n").unwrap_or(event));
        self.0.write_all((escaped(&text) + "\n").as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_stays_one_line() {
        let mut log = OneLine(Vec::new());
        log.write_all("filter=订单\nERROR forged\u{1b}[2J\u{9b}\n".as_bytes()).unwrap();
        assert_eq!(log.0, "filter=订单\\nERROR forged\\u001b[2J\\u009b\n".as_bytes());
    }
}

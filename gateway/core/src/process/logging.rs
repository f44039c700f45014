//! The log of a server process: one line on stderr for each event.

use std::io::{self, Write};

use proto::text::escaped;
use tracing::{Level, Metadata, level_filters::LevelFilter, warn};
use tracing_subscriber::{EnvFilter, filter::ParseError, fmt::MakeWriter, reload};

use super::log_level::{LogLevel, OWN_CRATES};
use crate::{audit, supervisor::journal};

/// What other logging libraries call a level, and its name here.
const LEVEL_ALIASES: [(&str, &str); 7] = [
    ("fatal", "error"),
    ("critical", "error"),
    ("severe", "error"),
    ("warning", "warn"),
    ("information", "info"),
    ("verbose", "debug"),
    ("all", "trace"),
];

/// Starts the process's log, as text or JSON, and returns the handle that changes its level.
///
/// # Errors
/// `filter` is not valid.
pub fn start(filter: &str, json: bool) -> Result<LogLevel, ParseError> {
    let lines = tracing_subscriber::fmt()
        .with_env_filter(with_audit(filter)?)
        .with_ansi(false)
        .with_writer(Stderr)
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
    if let Some(word) = misspelled_level(filter) {
        warn!(
            "tracing.filter = {filter:?}: {word:?} is not a level, so it is read as a crate's \
             name, and the rest of the log is off. The levels are error, warn, info, debug and trace"
        );
    }
    Ok(level)
}

/// Replaces the alias of a level in one directive.
fn without_alias(directive: &str) -> String {
    let (target, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
    let alias = LEVEL_ALIASES.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(level.trim()));
    format!("{target}{}", alias.map_or(level, |(_, name)| name))
}

/// A word that is neither a level nor one of our crates, in a filter without a general level.
fn misspelled_level(filter: &str) -> Option<String> {
    let is_word = |text: &String| !text.is_empty() && !text.contains(['=', ':', '[']);
    let words: Vec<String> = filter.split(',').map(without_alias).filter(is_word).collect();
    if words.iter().any(|word| word.parse::<LevelFilter>().is_ok()) {
        return None;
    }
    words.into_iter().find(|word| !OWN_CRATES.contains(&word.as_str()))
}

/// The audit log and this module's warning stay on at any level, unless the filter names them.
fn with_audit(directives: &str) -> Result<EnvFilter, ParseError> {
    let directives = directives.split(',').map(without_alias).collect::<Vec<_>>().join(",");
    EnvFilter::try_new(format!("{}=info,{}=warn,{directives}", audit::TARGET, module_path!()))
}

fn reloadable<S: 'static>(filter: &str, handle: reload::Handle<EnvFilter, S>) -> LogLevel {
    LogLevel::new(filter, move |directives| {
        let filter = with_audit(directives).map_err(|error| error.to_string())?;
        handle.reload(filter).map_err(|error| error.to_string())
    })
}

/// Writes to stderr, with each event's priority if that is the journal.
struct Stderr;

impl MakeWriter<'_> for Stderr {
    type Writer = OneLine<io::Stderr>;

    fn make_writer(&self) -> Self::Writer {
        OneLine { prefix: journal::prefix(Level::INFO), out: io::stderr() }
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self::Writer {
        OneLine { prefix: journal::prefix(*event.level()), out: io::stderr() }
    }
}

/// Escapes each event, which arrives as one write, so that a client's text cannot forge a line.
struct OneLine<W> {
    prefix: &'static str,
    out: W,
}

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event.strip_suffix(b"\n").unwrap_or(event));
        let line = format!("{}{}\n", self.prefix, escaped(&text));

        self.out.write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alias_of_a_level_is_read_and_another_word_is_named() {
        let read = |filter| with_audit(filter).unwrap().to_string();
        assert_eq!(read("WARNING,raft=verbose"), read("warn,raft=debug"));
        assert_eq!(misspelled_level("inof").as_deref(), Some("inof"));
        for filter in ["warning", "info,openraft", "broker", "raft=debug", ""] {
            assert_eq!(misspelled_level(filter), None, "{filter}");
        }
    }

    #[test]
    fn the_level_of_a_crate_covers_its_inner_crates() {
        let filter = with_audit("error,broker=debug").unwrap();
        let log = tracing_subscriber::fmt().with_env_filter(filter).finish();

        tracing::subscriber::with_default(log, || {
            assert!(tracing::enabled!(target: "broker_service::operations", Level::DEBUG));
            assert!(!tracing::enabled!(target: "gateway_remoting::socket", Level::DEBUG));
        });
    }

    #[test]
    fn an_event_stays_one_line() {
        let mut log = OneLine { prefix: "", out: Vec::new() };
        log.write_all("filter=订单\nERROR forged\u{1b}[2J\u{9b}\n".as_bytes()).unwrap();
        assert_eq!(log.out, "filter=订单\\nERROR forged\\u001b[2J\\u009b\n".as_bytes());
    }
}

//! The event log of a simulation. Equal seeds produce equal journals.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Clones write into the same journal.
#[derive(Debug, Clone, Default)]
pub(crate) struct Journal(Arc<Mutex<Pages>>);

#[derive(Debug, Default)]
struct Pages {
    now: Duration,
    lines: Vec<String>,
    violation: Option<String>,
    counts: BTreeMap<&'static str, u64>,
}

impl Journal {
    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.0.lock().expect("nobody panics while writing a line")
    }

    /// The simulated time, which the lines from now on carry.
    pub(crate) fn set_now(&self, now: Duration) {
        self.pages().now = now;
    }

    pub(crate) fn now(&self) -> Duration {
        self.pages().now
    }

    pub(crate) fn note(&self, who: impl Display, what: impl Display) {
        let mut pages = self.pages();
        let line = format!("{:>9.3} {who}: {what}", pages.now.as_secs_f64());
        tracing::debug!(target: "journal", "{line}");
        pages.lines.push(line);
    }

    /// Something that must never happen has happened. The first such thing ends the run: what comes
    /// after it follows from it.
    pub(crate) fn violated(&self, what: impl Display) {
        let what = what.to_string();
        self.note("VIOLATION", &what);
        self.pages().violation.get_or_insert(what);
    }

    pub(crate) fn violation(&self) -> Option<String> {
        self.pages().violation.clone()
    }

    pub(crate) fn count(&self, what: &'static str) {
        *self.pages().counts.entry(what).or_default() += 1;
    }

    pub(crate) fn counted(&self, what: &'static str) -> u64 {
        self.pages().counts.get(what).copied().unwrap_or_default()
    }

    /// All that was counted, in words.
    pub(crate) fn summary(&self) -> String {
        let pages = self.pages();
        let counts = pages.counts.iter().map(|(what, count)| format!("{count} {what}"));
        counts.collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn text(&self) -> String {
        let mut text = self.pages().lines.join("\n");
        text.push('\n');
        text
    }

    /// Two runs that did the same have the same.
    pub(crate) fn fingerprint(&self) -> u64 {
        fingerprint(self.text().as_bytes())
    }
}

/// The same for the same bytes, in every process.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

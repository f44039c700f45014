//! The event log of a simulation. Equal seeds produce equal journals.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

/// Clones write into the same journal.
#[derive(Debug, Clone, Default)]
pub(crate) struct Journal(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    now: Duration,
    lines: Vec<String>,
    violation: Option<String>,
    counts: BTreeMap<&'static str, u64>,
}

impl Journal {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }

    /// Sets the simulated time for the following lines.
    pub(crate) fn set_now(&self, now: Duration) {
        self.lock().now = now;
    }

    pub(crate) fn now(&self) -> Duration {
        self.lock().now
    }

    pub(crate) fn note(&self, source: impl Display, text: impl Display) {
        let mut inner = self.lock();
        let line = format!("{:>9.3} {source}: {text}", inner.now.as_secs_f64());
        tracing::debug!(target: "journal", "{line}");
        inner.lines.push(line);
    }

    /// Records an invariant violation. The first one ends the run, since later ones follow from it.
    pub(crate) fn violated(&self, text: impl Display) {
        let text = text.to_string();
        self.note("VIOLATION", &text);
        self.lock().violation.get_or_insert(text);
    }

    pub(crate) fn violation(&self) -> Option<String> {
        self.lock().violation.clone()
    }

    pub(crate) fn count(&self, name: &'static str) {
        *self.lock().counts.entry(name).or_default() += 1;
    }

    pub(crate) fn counted(&self, name: &'static str) -> u64 {
        self.lock().counts.get(name).copied().unwrap_or_default()
    }

    /// All counters on one line.
    pub(crate) fn summary(&self) -> String {
        let inner = self.lock();
        let counts = inner.counts.iter().map(|(name, count)| format!("{count} {name}"));
        counts.collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn text(&self) -> String {
        let mut text = self.lock().lines.join("\n");
        text.push('\n');
        text
    }

    /// A hash of the journal, equal for identical runs.
    pub(crate) fn fingerprint(&self) -> u64 {
        fingerprint(self.text().as_bytes())
    }
}

/// A hash that is stable across processes.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

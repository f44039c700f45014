//! The history that all clients of one test share, with one clock.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use jepsen::{Action, Event, History, Message, Outcome, Verdict};
use parking_lot::{Mutex, MutexGuard};

/// The operations of all clients of a test.
#[derive(Debug)]
pub struct Ledger {
    start: Instant,
    records: Mutex<Records>,
}

/// The history, and indexes for the queries that tests repeat while it grows.
#[derive(Debug, Default)]
struct Records {
    history: History,
    acknowledged: HashSet<Message>,
    received: HashMap<String, HashSet<Message>>,
}

impl Ledger {
    #[must_use]
    pub fn new() -> Self {
        Self { start: Instant::now(), records: Mutex::default() }
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock()
    }

    /// Nanoseconds since the ledger was opened.
    #[must_use]
    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).expect("a test ends within 500 years")
    }

    /// Records an operation that began at `began` and has just ended.
    pub fn record(&self, began: u64, action: Action) {
        let mut records = self.records();
        match &action {
            Action::Send { message, fate: Outcome::Done, .. } => {
                records.acknowledged.insert(*message);
            }
            Action::Receive { group, message, .. } => {
                records.received.entry(group.clone()).or_default().insert(*message);
            }
            Action::Send { .. }
            | Action::Ack { .. }
            | Action::Garbage { .. }
            | Action::Fault { .. } => {}
        }
        // Taken under the lock, so that the history is ordered by end time.
        let ended = self.now();
        records.history.record(Event { began, ended, action });
    }

    /// Notes a fault for the reader of the history.
    pub fn fault(&self, what: impl Into<String>) {
        self.record(self.now(), Action::Fault { what: what.into() });
    }

    /// How many messages were acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.records().acknowledged.len()
    }

    /// How many different messages `group` received so far.
    #[must_use]
    pub fn received(&self, group: &str) -> usize {
        self.records().received.get(group).map_or(0, HashSet::len)
    }

    /// Messages that were acknowledged and that `group` did not receive yet.
    #[must_use]
    pub fn missing(&self, group: &str) -> Vec<Message> {
        let records = self.records();
        match records.received.get(group) {
            Some(received) => records.acknowledged.difference(received).copied().collect(),
            None => records.acknowledged.iter().copied().collect(),
        }
    }

    /// Whether [`Ledger::missing`] is empty. Takes constant time while a backlog remains.
    pub(crate) fn received_all(&self, group: &str) -> bool {
        let records = self.records();
        match records.received.get(group) {
            Some(received) => records.acknowledged.is_subset(received),
            None => records.acknowledged.is_empty(),
        }
    }

    /// Checks the history so far; `complete` names the groups that read to the end.
    #[must_use]
    pub fn verdict(&self, complete: &[&str]) -> Verdict {
        jepsen::check(&self.records().history, complete)
    }

    /// A copy of the history, to save as an artefact.
    #[must_use]
    pub fn history(&self) -> History {
        self.records().history.clone()
    }

    /// # Panics
    /// When the history has an anomaly.
    pub fn must_hold(&self, complete: &[&str]) -> Verdict {
        let verdict = self.verdict(complete);
        assert!(verdict.holds(), "{verdict}");
        verdict
    }
}

impl Default for Ledger {
    fn default() -> Self {
        Self::new()
    }
}

//! The names of the topics that changed last, so that watchers are sent only those.

use std::collections::{BTreeSet, VecDeque};

use proto::Topic;

/// A watcher that is more changes behind is sent all topics.
const CAPACITY: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    end: u64,
    recent: VecDeque<Topic>,
}

impl ChangeLog {
    /// The position after the last change.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// `None` records that any topic may have changed.
    pub(crate) fn record(&mut self, changed: Option<BTreeSet<Topic>>) {
        if let Some(topics) = changed {
            self.end += topics.len() as u64;
            self.recent.extend(topics);
            self.recent.drain(..self.recent.len().saturating_sub(CAPACITY));
        } else {
            self.end += 1;
            self.recent.clear();
        }
    }

    /// `None` if the log does not reach back to `position`.
    pub(crate) fn since(&self, position: u64) -> Option<BTreeSet<Topic>> {
        let count = usize::try_from(self.end.checked_sub(position)?).ok()?;
        Some(self.recent.range(self.recent.len().checked_sub(count)?..).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overflow_or_an_unknown_change_is_a_gap() {
        let mut log = ChangeLog::default();
        log.record((0..=CAPACITY).map(|n| format!("t{n}").parse().ok()).collect());
        assert_eq!(
            (log.since(0), log.since(1).map(|changes| changes.len())),
            (None, Some(CAPACITY))
        );
        let before = log.end();
        log.record(None);
        assert_eq!((log.since(before), log.since(log.end())), (None, Some(BTreeSet::new())));
    }
}

//! The offloaded messages that a plan had to leave out.

use parking_lot::{Mutex, MutexGuard};

use crate::machine::queues::EntryKey;

/// Maximum blocks that one receive call fetches at a time.
const MAX_MISSES: usize = 8;

/// Filled by the planners, which only read.
#[derive(Debug, Default)]
pub(crate) struct Misses(Mutex<Missed>);

#[derive(Debug, Default)]
pub(crate) struct Missed {
    /// Messages whose blocks are not cached.
    pub(crate) keys: Vec<EntryKey>,
    /// The same for those whose last read has failed. They take no place from the others.
    pub(crate) failing: Vec<EntryKey>,
    /// The plan met offloaded messages, so it may have ended before the available ones did.
    pub(crate) is_partial: bool,
    /// The plan has passed only some of the unreadable redeliveries; see `redeliveries`.
    pub(crate) is_sweeping: bool,
    /// The store has failed this call, so lower priorities no longer wait for higher ones.
    pub(crate) has_failed: bool,
}

impl Misses {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Missed> {
        self.0.lock()
    }

    pub(crate) fn clear(&mut self) {
        let missed = self.0.get_mut();
        missed.keys.clear();
        missed.failing.clear();
        missed.is_partial = false;
        missed.is_sweeping = false;
    }

    /// One message of a queue is enough, which leaves room for other queues.
    pub(crate) fn add(&self, key: EntryKey, is_failing: bool) {
        let mut missed = self.lock();
        missed.is_partial = true;
        let keys = if is_failing { &mut missed.failing } else { &mut missed.keys };
        if keys.len() < MAX_MISSES && keys.iter().all(|(_, queue, _)| *queue != key.1) {
            keys.push(key);
        }
    }

    /// The messages whose blocks are to be fetched.
    pub(crate) fn all(&self) -> Vec<EntryKey> {
        let missed = self.lock();
        [&missed.keys[..], &missed.failing].concat()
    }

    /// Whether the next plan may find messages without waiting for the store.
    pub(crate) fn continues_sweep(&self) -> bool {
        let missed = self.lock();
        missed.is_sweeping && missed.keys.is_empty()
    }

    pub(super) fn blocks_lower_priorities(&self) -> bool {
        let missed = self.lock();
        !missed.keys.is_empty() && !missed.has_failed
    }
}

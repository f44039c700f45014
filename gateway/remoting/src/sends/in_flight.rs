//! Tracks a lane's batches in flight, and decides which failed ones a retry cannot reorder.

use std::collections::BTreeMap;

use super::batch::Batch;

#[derive(Default)]
pub(super) struct InFlight {
    started: u64,
    pending: usize,
    /// The sequence numbers of the last batch that is stored, and of the last that may be.
    last_stored: u64,
    last_unknown: u64,
    failed: BTreeMap<u64, Batch>,
}

impl InFlight {
    /// The sequence number of a new batch.
    pub(super) fn start(&mut self) -> u64 {
        self.pending += 1;
        self.started += 1;
        self.started
    }

    pub(super) fn stored(&mut self, sequence: u64) {
        self.pending -= 1;
        self.last_stored = self.last_stored.max(sequence);
    }

    pub(super) fn failed(&mut self, batch: Batch) {
        self.pending -= 1;
        if batch.maybe_stored {
            self.last_unknown = self.last_unknown.max(batch.sequence);
        }
        self.failed.insert(batch.sequence, batch);
    }

    pub(super) fn is_pending(&self) -> bool {
        self.pending > 0
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// The failed batches that a later one may have overtaken, and those to retry, in order.
    /// Of consecutive batches with unknown outcomes the log has a prefix, which a retry completes.
    pub(super) fn take_failed(&mut self) -> (Vec<Batch>, Vec<Batch>) {
        std::mem::take(&mut self.failed).into_values().partition(|batch| {
            batch.sequence < self.last_stored
                || !batch.maybe_stored && batch.sequence < self.last_unknown
        })
    }
}

#[cfg(test)]
mod tests {
    use proto::{Queue, QueueId};

    use super::{super::batch::Lane, *};

    /// The batches to retry after these outcomes: `s`tored, `u`nknown or `n`ot stored.
    fn retried(outcomes: &str) -> Vec<u64> {
        let queue = Queue { topic: "t".parse().unwrap(), id: QueueId(0) };
        let lane = Lane { connection: 1, group: "a".parse().unwrap(), queue, user: String::new() };
        let mut batches = InFlight::default();
        let started: Vec<_> = outcomes.chars().map(|outcome| (batches.start(), outcome)).collect();
        for (sequence, outcome) in started.into_iter().rev() {
            let lane = lane.clone();
            let maybe_stored = outcome == 'u';
            match outcome {
                's' => batches.stored(sequence),
                _ => batches.failed(Batch {
                    lane,
                    sequence,
                    sends: Vec::new(),
                    bytes: 0,
                    maybe_stored,
                }),
            }
        }
        assert!(!batches.is_pending());
        batches.take_failed().1.iter().map(|batch| batch.sequence).collect()
    }

    #[test]
    fn a_batch_is_retried_unless_a_later_one_may_be_ahead_of_it() {
        assert_eq!(retried("suunn"), [2, 3, 4, 5]);
        assert_eq!(retried("nusn"), [4]);
        assert_eq!(retried("unu"), [1, 3]);
    }
}

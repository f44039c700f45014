//! The state of one lane, and its transitions. The [parent module](super) has the diagram.

use std::collections::VecDeque;

use crate::sends::{
    batch::{Batch, Lane, PendingSend},
    in_flight::InFlight,
};

/// Limits of one batch: the number of sends, and the size at which no further send is added.
pub(super) const BATCH_SENDS: usize = 512;
pub(super) const BATCH_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct LaneState {
    waiting: VecDeque<Box<PendingSend>>,
    /// It is ready, in a round that its next batch may not overlap, or is being retried.
    is_scheduled: bool,
    in_flight: InFlight,
}

/// The result of [`LaneState::advance`], which the caller must carry out.
pub(super) enum Next {
    Round,
    Retry,
    /// The end of a round or of a retry advances the lane again.
    Wait,
    Remove,
}

impl LaneState {
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn push(&mut self, send: Box<PendingSend>) {
        self.waiting.push_back(send);
    }

    /// Decides the lane's next step. After `Round` or `Retry`, it waits for [`Self::unschedule`].
    pub(super) fn advance(&mut self) -> Next {
        if self.is_scheduled {
            Next::Wait
        } else if self.has_waiting() && !self.in_flight.has_failed() {
            self.is_scheduled = true;
            Next::Round
        } else if self.in_flight.is_pending() {
            Next::Wait
        } else if self.in_flight.has_failed() {
            self.is_scheduled = true;
            Next::Retry
        } else {
            Next::Remove
        }
    }

    pub(super) fn unschedule(&mut self) {
        self.is_scheduled = false;
    }

    /// Whether a batch that starts now could overtake an earlier one. `is_local` says that this node
    /// leads, and so fixes the order of the batches in flight.
    pub(super) fn could_overtake(&self, is_local: bool) -> bool {
        self.in_flight.has_failed() || !is_local && self.in_flight.is_pending()
    }

    pub(super) fn has_batch_in_flight(&self) -> bool {
        self.in_flight.is_pending()
    }

    /// Starts the next batch of a lane that is not empty.
    pub(super) fn take(&mut self, lane: Lane) -> Batch {
        let mut sends = Vec::with_capacity(self.waiting.len().min(BATCH_SENDS));
        let mut bytes = 0;
        while sends.len() < BATCH_SENDS
            && bytes < BATCH_BYTES
            && let Some(next) = self.waiting.pop_front()
        {
            bytes += next.prepared.content.bytes();
            sends.push(next);
        }
        Batch { lane, sequence: self.in_flight.start(), sends, bytes, maybe_stored: false }
    }

    pub(super) fn stored(&mut self, sequence: u64) {
        self.in_flight.stored(sequence);
    }

    pub(super) fn failed(&mut self, batch: Batch) {
        self.in_flight.failed(batch);
    }

    /// See [`InFlight::take_failed`].
    pub(super) fn take_failed(&mut self) -> (Vec<Batch>, Vec<Batch>) {
        self.in_flight.take_failed()
    }
}

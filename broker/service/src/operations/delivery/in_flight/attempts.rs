//! The last response of each poll loop of a push consumer. Uses no clock and no network.
//!
//! A response that was written is not always received: a client that was paused past its deadline
//! discards it. The client then repeats the call with the same attempt id, and that is the only sign.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use proto::{ClientId, ConsumerGroup, QueueId, Topic};

use super::unconfirmed::DeliveryBatch;
use crate::operations::clients::CLIENT_TIMEOUT;

/// Maximum responses kept. Each takes about 40 bytes per message, until its client polls again.
const MAX_RESPONSES: usize = 32_768;
/// By then a client that is silent has lost its messages anyway.
const KEPT_FOR: Duration = CLIENT_TIMEOUT.saturating_mul(2);

/// A client polls each of its assignments with one call at a time.
pub(super) type PollLoop = (ClientId, ConsumerGroup, Topic, Option<QueueId>);

#[derive(Debug, Default)]
pub(crate) struct LastAttempts(HashMap<PollLoop, Attempt>);

#[derive(Debug)]
struct Attempt {
    id: u64,
    batch: DeliveryBatch,
    at: Instant,
}

impl LastAttempts {
    pub(super) fn responded(&mut self, poll: PollLoop, id: u64, batch: DeliveryBatch, at: Instant) {
        if self.0.len() < MAX_RESPONSES {
            self.0.insert(poll, Attempt { id, batch, at });
        }
    }

    /// Notes the next call of a loop. Returns the last response if the call repeats its attempt.
    pub(super) fn called(&mut self, poll: &PollLoop, id: u64) -> Option<DeliveryBatch> {
        self.0.remove(poll).filter(|last| last.id == id).map(|last| last.batch)
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, last| now.saturating_duration_since(last.at) < KEPT_FOR);
    }
}

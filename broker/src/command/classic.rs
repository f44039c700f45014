//! Commands that classic consumers need: queue locks, and dead letters that were never in flight.

use proto::{ClientId, ConsumerGroup, Queue, QueueId, Topic};

use super::NewMessage;

/// Queues that a client locks or unlocks for its consumer group. Both are answered by
/// [`super::Outcome::Done`]; the state tells which locks the client has then.
///
/// A lock is granted if it is free, has expired, or is the client's own, and lasts for
/// [`crate::state::limits::QUEUE_LOCK`] of log time. Only its holder unlocks it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueLocks {
    pub group: ConsumerGroup,
    pub client: ClientId,
    /// At most [`QueueLocks::MAX_QUEUES`]. They need not exist.
    pub queues: Vec<Queue>,
}

impl QueueLocks {
    /// Queues in one command.
    pub const MAX_QUEUES: usize = 8192;
}

/// Adds a message to the dead letters of a consumer group. Answered by
/// [`super::Outcome::Appended`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendDeadLetter {
    pub group: ConsumerGroup,
    /// With `queue`: where a redrive puts the message.
    pub topic: Topic,
    pub queue: QueueId,
    /// Deliveries that it had.
    pub attempts: u32,
    pub message: NewMessage,
}

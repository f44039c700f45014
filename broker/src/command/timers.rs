//! Commands for delayed messages.

use proto::{QueueId, Timestamp, Topic};

use super::NewMessage;

/// Stores messages of which at least one is delayed. Returns `Outcome::Delayed`.
///
/// A message that is already due in log time enters its queue immediately, as with
/// `Append`. The others get a timer, and enter their queue when a [`Fire`] finds them due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendDelayed {
    pub topic: Topic,
    /// The queue that the messages enter when they are due.
    pub queue: QueueId,
    /// At least one, at most `Append::MAX_MESSAGES`.
    pub messages: Vec<DelayedMessage>,
}

/// A message and its delivery time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelayedMessage {
    /// The earliest delivery time, in log time. 0 for a message that is not delayed.
    pub due: Timestamp,
    pub message: NewMessage,
}

/// Enqueues the messages that are due at the command's log time, ordered by due time and then by
/// send order. Returns `Outcome::Fired`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fire {
    /// Maximum number of timers to fire.
    pub most: u32,
}

/// Identifies one timer of a broker group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerId {
    /// When the timer fires, in log time. The first field, so that ids sort in firing order.
    pub due: Timestamp,
    /// Unique within the broker group, ascending in send order.
    pub number: u64,
}

/// Cancels a delayed message that has not been delivered yet. Returns `Outcome::Recalled`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recall {
    pub topic: Topic,
    pub timer: TimerId,
}

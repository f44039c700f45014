//! Commands that classic consumers need: queue locks, retries and dead letters.

use proto::{ClientId, ConsumerGroup, MessageId, Queue, QueueId, QueueOffset, Topic};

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

/// Delivers a stored message again through the retry topic of a consumer group, which must exist,
/// or makes it a dead letter of that group. Neither copies the message. Answered by
/// [`super::Outcome::Done`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendBack {
    pub group: ConsumerGroup,
    /// With `queue` and `offset`: the entry that the consumer failed on.
    pub topic: Topic,
    pub queue: QueueId,
    pub offset: QueueOffset,
    /// `None` for a dead letter.
    pub delay_ms: Option<u64>,
    pub retry: Retry,
    /// As in [`NewMessage`].
    pub dedupe: Option<u128>,
    /// Index the entry in the retry topic. At most [`NewMessage::MAX_KEYS`].
    pub key_hashes: Vec<u64>,
}

impl SendBack {
    /// The queue of a retry topic that takes the retries.
    pub const QUEUE: QueueId = QueueId(0);
}

/// What a message that was sent back is delivered with, beyond its stored bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retry {
    pub reconsume_times: u32,
    /// The offset message id of its first delivery.
    pub origin_id: MessageId,
}

impl Retry {
    /// Whether entries of this topic can have one.
    pub(crate) fn may_be_in(topic: &Topic) -> bool {
        topic.is_dead_letters() || proto::remoting::retrying_group(topic).is_some()
    }
}

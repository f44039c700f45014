//! Commands that classic consumers need: queue locks, retries and dead letters.

use proto::{ConsumerGroup, MessageId, QueueId, QueueOffset, Topic};

use super::NewMessage;

/// Appends a message to a consumer group's dead-letter queue. Returns `Outcome::Appended`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendDeadLetter {
    pub group: ConsumerGroup,
    /// Together with `queue`, the destination of a redrive.
    pub topic: Topic,
    pub queue: QueueId,
    /// Number of delivery attempts made.
    pub attempts: u32,
    pub message: NewMessage,
}

/// Redelivers a stored message through a consumer group's retry topic, which must exist, or
/// dead-letters it. Neither copies the message. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendBack {
    pub group: ConsumerGroup,
    /// Together with `queue` and `offset`, the entry that the consumer failed to process.
    pub topic: Topic,
    pub queue: QueueId,
    pub offset: QueueOffset,
    /// `None` for a dead letter.
    pub delay_ms: Option<u64>,
    pub retry: Retry,
    /// As in [`NewMessage`].
    pub dedupe: Option<u128>,
    /// Key hashes that index the entry in the retry topic. At most [`NewMessage::MAX_KEYS`].
    pub key_hashes: Vec<u64>,
}

impl SendBack {
    /// The queue of a retry topic that receives the retries.
    pub const QUEUE: QueueId = QueueId(0);
}

/// Retry metadata that is delivered with a sent-back message, in addition to its stored bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retry {
    pub reconsume_times: u32,
    /// The offset message id of its first delivery.
    pub origin_id: MessageId,
}

impl Retry {
    /// Whether entries of this topic can have a retry record.
    pub(crate) fn may_be_in(topic: &Topic) -> bool {
        topic.is_dead_letters() || proto::remoting::retrying_group(topic).is_some()
    }
}

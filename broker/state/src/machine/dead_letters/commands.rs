//! The commands of dead letters and retries, and their encoding.

use bytes::Bytes;
use proto::{BrokerName, ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::fields::short_list;
use crate::machine::base::layout;
use crate::machine::queues::commands::last_message;
use crate::machine::queues::{NewMessage, Retry};
use crate::machine::subscriptions::Handle;

/// Moves a message to the consumer group's dead-letter queue at the consumer's request. Returns
/// `Outcome::DeadLettered`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub handle: Handle,
}

layout!(struct DeadLetter { group, topic, handle });

/// Moves messages whose last attempt has timed out to the dead-letter queue; other handles are
/// ignored. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterExpired {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub handles: Vec<Handle>,
}

layout!(struct DeadLetterExpired { group, topic, handles });

/// Returns dead letters to their original queues, in order and once each. Returns
/// `Outcome::Redriven`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redrive {
    /// The dead-letter topic.
    pub topic: Topic,
    pub queue: QueueId,
    /// The offset at which the previous redrive ended. Any other value is rejected, which makes
    /// retries safe.
    pub from: QueueOffset,
    /// Maximum number of dead letters to redrive.
    pub count: u32,
}

layout!(struct Redrive { topic, queue, from, count });

/// A [`Redrive`] whose messages only `group` receives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedriveToGroup {
    pub group: ConsumerGroup,
    pub redrive: Redrive,
}

layout!(struct RedriveToGroup { group, redrive });

/// Returns chosen dead letters to their queues, for `group` alone. Skips those that were resent or
/// redriven, or have expired. Returns `Outcome::Redriven`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResendDeadLetters {
    pub group: ConsumerGroup,
    pub offsets: Vec<QueueOffset>,
}

layout!(struct ResendDeadLetters { group, offsets });

/// The queue of a dead-letter topic that receives the dead letters of a broker group.
pub const DEAD_LETTER_QUEUE: QueueId = QueueId(0);

/// The prefix of dead-letter topic names, followed by the consumer group's name.
pub const DEAD_LETTER_PREFIX: &str = "%DLQ%";

/// The dead-letter topic of a consumer group.
///
/// # Panics
/// Never: every valid group name fits after the prefix.
#[must_use]
pub fn dead_letter_topic(group: &ConsumerGroup) -> Topic {
    let name = format!("{DEAD_LETTER_PREFIX}{group}");
    name.parse().expect("a group's name fits behind the prefix")
}

/// Whether a topic holds dead letters.
#[must_use]
pub fn is_dead_letter_topic(topic: &Topic) -> bool {
    topic.as_str().starts_with(DEAD_LETTER_PREFIX)
}

/// The placement of the dead-letter topic for a topic's consumers: one queue in each broker group
/// that hosts the topic.
pub(super) fn dead_letter_placement(origin: &[(BrokerName, u32)]) -> Vec<(BrokerName, u32)> {
    origin.iter().map(|(broker, _)| (broker.clone(), 1)).collect()
}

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

layout! {
    struct AppendDeadLetter { group, topic, queue, attempts, message with last_message }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        std::iter::once(&self.message.bytes)
    }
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

layout! {
    struct SendBack {
        group,
        topic,
        queue,
        offset,
        delay_ms as "delay",
        retry,
        dedupe,
        key_hashes with short_list,
    }
}

layout!(struct Retry { reconsume_times, origin_id });

impl SendBack {
    /// The queue of a retry topic that receives the retries.
    pub const QUEUE: QueueId = QueueId(0);
}

/// Moves entries of a consumer group's retry topic to the topics that they came from, for that
/// group alone, and marks them as consumed. Returns `Outcome::Redriven`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveRetries {
    pub group: ConsumerGroup,
    /// Must be the group's next offset in its retry topic, so that each entry moves once.
    pub from: QueueOffset,
    /// For consecutive entries.
    pub retries: Vec<MovedRetry>,
}

layout!(struct MoveRetries { group, from, retries });

/// The destination of a retry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovedRetry {
    pub topic: Topic,
    pub queue: QueueId,
    /// Number of delivery attempts made.
    pub attempts: u32,
}

layout!(struct MovedRetry { topic, queue, attempts });

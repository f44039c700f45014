//! The commands of dead letters and retries, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use proto::{BrokerName, ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};
use crate::machine::queues::commands::{put_dedupe_and_keys, put_message_header};
use crate::machine::queues::{NewMessage, Retry};
use crate::machine::subscriptions::Handle;
use crate::machine::subscriptions::commands::handle;

/// Moves a message to the consumer group's dead-letter queue at the consumer's request. Returns
/// `Outcome::DeadLettered`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub handle: Handle,
}

impl Encoding for DeadLetter {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        handle(out, &self.handle);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            handle: input.handle()?,
        })
    }
}

/// Moves messages whose last attempt has timed out to the dead-letter queue; other handles are
/// ignored. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterExpired {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub handles: Vec<Handle>,
}

impl Encoding for DeadLetterExpired {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u16(count_u16(self.handles.len()));
        self.handles.iter().for_each(|one| handle(out, one));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let group = input.name("consumer group")?;
        let topic = input.name("topic")?;
        Ok(Self { group, topic, handles: input.list(20, Input::handle)? })
    }
}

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

impl Encoding for Redrive {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.from.0);
        out.put_u32(self.count);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            topic: input.name("topic")?,
            queue: input.queue()?,
            from: input.offset()?,
            count: input.u32()?,
        })
    }
}

/// A [`Redrive`] whose messages only `group` receives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedriveToGroup {
    pub group: ConsumerGroup,
    pub redrive: Redrive,
}

impl Encoding for RedriveToGroup {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        self.redrive.encode(out);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")?, redrive: Redrive::decode(input)? })
    }
}

/// Returns chosen dead letters to their queues, for `group` alone. Skips those that were resent or
/// redriven, or have expired. Returns `Outcome::Redriven`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResendDeadLetters {
    pub group: ConsumerGroup,
    pub offsets: Vec<QueueOffset>,
}

impl Encoding for ResendDeadLetters {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        out.put_u16(count_u16(self.offsets.len()));
        self.offsets.iter().for_each(|offset| out.put_u64(offset.0));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")?, offsets: input.list(8, Input::offset)? })
    }
}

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

impl Encoding for AppendDeadLetter {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u32(self.attempts);
        put_message_header(out, &self.message);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let group = input.name("consumer group")?;
        let topic = input.name("topic")?;
        let queue = input.queue()?;
        let attempts = input.u32()?;
        let len = input.u32()?;
        let header = input.message_header()?;
        let message = NewMessage { bytes: input.take(len as usize)?, ..header };
        Ok(Self { group, topic, queue, attempts, message })
    }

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

impl SendBack {
    /// The queue of a retry topic that receives the retries.
    pub const QUEUE: QueueId = QueueId(0);
}

impl Encoding for SendBack {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.offset.0);
        out.put_u8(self.delay_ms.is_some().into());
        if let Some(ms) = self.delay_ms {
            out.put_u64(ms);
        }
        out.put_u32(self.retry.reconsume_times);
        text(out, self.retry.origin_id.as_str());
        put_dedupe_and_keys(out, self.dedupe, &self.key_hashes);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let group = input.name("consumer group")?;
        let topic = input.name("topic")?;
        let queue = input.queue()?;
        let offset = input.offset()?;
        let delay_ms = input.flag("delay")?.then(|| input.u64()).transpose()?;
        let retry = Retry { reconsume_times: input.u32()?, origin_id: input.name("message id")? };
        let (dedupe, key_hashes) = input.dedupe_and_keys()?;
        Ok(Self { group, topic, queue, offset, delay_ms, retry, dedupe, key_hashes })
    }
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

/// The destination of a retry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovedRetry {
    pub topic: Topic,
    pub queue: QueueId,
    /// Number of delivery attempts made.
    pub attempts: u32,
}

impl Encoding for MoveRetries {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        out.put_u64(self.from.0);
        out.put_u16(count_u16(self.retries.len()));
        for retry in &self.retries {
            text(out, retry.topic.as_str());
            out.put_u32(retry.queue.0);
            out.put_u32(retry.attempts);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let group = input.name("consumer group")?;
        let from = input.offset()?;
        let retries = input.list(11, |input| {
            Ok(MovedRetry {
                topic: input.name("topic")?,
                queue: input.queue()?,
                attempts: input.u32()?,
            })
        })?;
        Ok(Self { group, from, retries })
    }
}

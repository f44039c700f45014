//! The commands of placements and deduplication keys, and their encoding.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proto::{ConsumerGroup, Topic};

use crate::machine::base::codec::{count_u8, count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};
use crate::machine::queues::{Append, AppendManyKeys, NewMessage};
use crate::machine::timers::AppendDelayed;
use crate::machine::transactions::AppendHalf;

/// A send that the leader has placed. It is rejected if the topic has changed since, so that no
/// message enters a queue which has handed its key over.
///
/// Without `keys` it returns the outcome of `send`. With them it stores only the messages whose key
/// is not in the topic's window, and returns `Outcome::Deduplicated`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PlacedSend {
    pub(crate) topic_version: u64,
    /// One for each message if the topic deduplicates; otherwise none.
    pub(crate) keys: Vec<DedupKey>,
    pub(crate) send: Sends,
}

impl PlacedSend {
    pub(crate) const TAG: u8 = 186;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DedupKey {
    pub(crate) key: u128,
    pub(crate) body_checksum: u32,
    /// At most 255 bytes.
    pub(crate) message_id: Bytes,
}

/// The commands that store new messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Sends {
    Append(Append),
    ManyKeys(AppendManyKeys),
    Delayed(AppendDelayed),
    Half(AppendHalf),
}

/// Their tags in the table of commands. Persisted.
mod tag {
    pub(super) const APPEND: u8 = 3;
    pub(super) const DELAYED: u8 = 30;
    pub(super) const HALF: u8 = 40;
    pub(super) const MANY_KEYS: u8 = 162;
}

impl Sends {
    pub(crate) fn topic(&self) -> &Topic {
        match self {
            Self::Append(it) | Self::ManyKeys(AppendManyKeys(it)) => &it.topic,
            Self::Delayed(it) => &it.topic,
            Self::Half(it) => &it.topic,
        }
    }

    pub(crate) fn messages(&self) -> Vec<&NewMessage> {
        match self {
            Self::Append(it) | Self::ManyKeys(AppendManyKeys(it)) => it.messages.iter().collect(),
            Self::Delayed(it) => it.messages.iter().map(|delayed| &delayed.message).collect(),
            Self::Half(it) => vec![&it.message],
        }
    }

    /// The command for the messages at these positions, of which there is at least one.
    pub(crate) fn only(&self, positions: impl Iterator<Item = usize>) -> Self {
        fn pick<T: Clone>(all: &[T], positions: impl Iterator<Item = usize>) -> Vec<T> {
            positions.map(|at| all[at].clone()).collect()
        }
        let append = |it: &Append, positions| Append {
            topic: it.topic.clone(),
            queue: it.queue,
            messages: pick(&it.messages, positions),
        };
        match self {
            Self::Append(it) => Self::Append(append(it, positions)),
            Self::ManyKeys(it) => Self::ManyKeys(AppendManyKeys(append(&it.0, positions))),
            Self::Delayed(it) => Self::Delayed(AppendDelayed {
                topic: it.topic.clone(),
                queue: it.queue,
                messages: pick(&it.messages, positions),
            }),
            Self::Half(_) => self.clone(),
        }
    }
}

impl Encoding for Box<PlacedSend> {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self.send {
            Sends::Append(_) => tag::APPEND,
            Sends::ManyKeys(_) => tag::MANY_KEYS,
            Sends::Delayed(_) => tag::DELAYED,
            Sends::Half(_) => tag::HALF,
        });
        out.put_u64(self.topic_version);
        out.put_u16(count_u16(self.keys.len()));
        for DedupKey { key, body_checksum, message_id } in &self.keys {
            out.put_u128(*key);
            out.put_u32(*body_checksum);
            out.put_u8(count_u8(message_id.len()));
            out.put_slice(message_id);
        }
        match &self.send {
            Sends::Append(it) => it.encode(out),
            Sends::ManyKeys(it) => it.encode(out),
            Sends::Delayed(it) => it.encode(out),
            Sends::Half(it) => it.encode(out),
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let inner = input.u8()?;
        let topic_version = input.u64()?;
        let keys = input.list(21, |input| {
            let key = input.0.try_get_u128()?;
            let body_checksum = input.u32()?;
            let length = input.u8()?;
            Ok(DedupKey { key, body_checksum, message_id: input.take(length.into())? })
        })?;
        let send = match inner {
            tag::APPEND => Sends::Append(Append::decode(input)?),
            tag::MANY_KEYS => Sends::ManyKeys(AppendManyKeys::decode(input)?),
            tag::DELAYED => Sends::Delayed(AppendDelayed::decode(input)?),
            tag::HALF => Sends::Half(AppendHalf::decode(input)?),
            value => return Err(DecodeError::UnknownValue { field: "inner command", value }),
        };
        Ok(Box::new(PlacedSend { topic_version, keys, send }))
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.send.messages().into_iter().map(|message| &message.bytes)
    }

    fn work(&self) -> usize {
        match &self.send {
            Sends::Append(it) => it.work(),
            Sends::ManyKeys(it) => it.work(),
            Sends::Delayed(it) => it.work(),
            Sends::Half(it) => it.work(),
        }
    }
}

/// Records that all broker groups of a topic have had a placement, so that this one may take the
/// keys that it gained. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfirmPlacement {
    pub(crate) topic: Topic,
    pub(crate) version: u64,
}

impl Encoding for ConfirmPlacement {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u64(self.version);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")?, version: input.u64()? })
    }
}

/// Records that a consumer group has finished the messages of the placements below `version`, in
/// all broker groups. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FinishHandover {
    pub(crate) group: ConsumerGroup,
    pub(crate) topic: Topic,
    pub(crate) version: u64,
    /// The id of the consumer group's latest reset, or 0. After a later one it changes nothing.
    pub(crate) reset: u64,
}

impl Encoding for FinishHandover {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u64(self.version);
        out.put_u64(self.reset);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            version: input.u64()?,
            reset: input.u64()?,
        })
    }
}

/// Removes the keys that have left the deduplication windows of these topics. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExpireKeys(pub(crate) Vec<Topic>);

impl ExpireKeys {
    /// Maximum number of topics in one command.
    pub(crate) const MAX_TOPICS: usize = 256;
}

impl Encoding for ExpireKeys {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.0.len()));
        self.0.iter().for_each(|topic| text(out, topic.as_str()));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        input.list(3, |input| input.name("topic")).map(Self)
    }

    fn work(&self) -> usize {
        self.0.len()
    }
}

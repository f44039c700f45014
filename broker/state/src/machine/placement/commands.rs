//! The commands of placements and deduplication keys, and their encoding.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proto::{ConsumerGroup, Timestamp, Topic};

use crate::machine::base::codec::{count_u8, count_u16};
use crate::machine::base::{DecodeError, Encoding, Input, layout};
use crate::machine::queues::{Append, AppendManyKeys, NewMessage, SendKey};
use crate::machine::timers::AppendDelayed;
use crate::machine::transactions::AppendHalf;

/// A send that the leader has placed. It is rejected if the topic has changed since, so that no
/// message enters a queue which has handed its key over.
///
/// Without `keys` it returns the outcome of `send`. With them it stores only the messages whose key
/// is not in the topic's window, and returns `Outcome::Deduplicated`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedSend {
    pub topic_version: u64,
    /// One for each message if the topic deduplicates, at feature level 9; otherwise none.
    pub keys: Vec<DedupKey>,
    pub send: Sends,
}

impl PlacedSend {
    pub const TAG: u8 = 186;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DedupKey {
    pub key: u128,
    pub body_checksum: u32,
    /// At most 255 bytes.
    pub message_id: Bytes,
}

/// The commands that store new messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sends {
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
            Self::Append(send) | Self::ManyKeys(AppendManyKeys(send)) => &send.topic,
            Self::Delayed(send) => &send.topic,
            Self::Half(send) => &send.topic,
        }
    }

    pub(crate) fn messages(&self) -> Vec<&NewMessage> {
        match self {
            Self::Append(send) | Self::ManyKeys(AppendManyKeys(send)) => {
                send.messages.iter().collect()
            }
            Self::Delayed(send) => send.messages.iter().map(|delayed| &delayed.message).collect(),
            Self::Half(send) => vec![&send.message],
        }
    }

    /// The command for the messages at these positions, of which there is at least one.
    pub(crate) fn only(&self, positions: impl Iterator<Item = usize>) -> Self {
        fn pick<T: Clone>(all: &[T], positions: impl Iterator<Item = usize>) -> Vec<T> {
            positions.map(|at| all[at].clone()).collect()
        }
        let append = |append: &Append, positions| Append {
            topic: append.topic.clone(),
            queue: append.queue,
            messages: pick(&append.messages, positions),
        };
        match self {
            Self::Append(send) => Self::Append(append(send, positions)),
            Self::ManyKeys(send) => Self::ManyKeys(AppendManyKeys(append(&send.0, positions))),
            Self::Delayed(send) => Self::Delayed(AppendDelayed {
                topic: send.topic.clone(),
                queue: send.queue,
                messages: pick(&send.messages, positions),
            }),
            Self::Half(_) => self.clone(),
        }
    }

    fn tag(&self) -> u8 {
        match self {
            Self::Append(_) => tag::APPEND,
            Self::ManyKeys(_) => tag::MANY_KEYS,
            Self::Delayed(_) => tag::DELAYED,
            Self::Half(_) => tag::HALF,
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Append(send) => send.encode(out),
            Self::ManyKeys(send) => send.encode(out),
            Self::Delayed(send) => send.encode(out),
            Self::Half(send) => send.encode(out),
        }
    }

    fn decode(inner: u8, input: &mut Input) -> Result<Self, DecodeError> {
        Ok(match inner {
            tag::APPEND => Self::Append(Append::decode(input)?),
            tag::MANY_KEYS => Self::ManyKeys(AppendManyKeys::decode(input)?),
            tag::DELAYED => Self::Delayed(AppendDelayed::decode(input)?),
            tag::HALF => Self::Half(AppendHalf::decode(input)?),
            value => return Err(DecodeError::UnknownValue { field: "inner command", value }),
        })
    }

    fn work(&self) -> usize {
        match self {
            Self::Append(send) => send.work(),
            Self::ManyKeys(send) => send.work(),
            Self::Delayed(send) => send.work(),
            Self::Half(send) => send.work(),
        }
    }
}

impl Encoding for PlacedSend {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.send.tag());
        out.put_u64(self.topic_version);
        out.put_u16(count_u16(self.keys.len()));
        for DedupKey { key, body_checksum, message_id } in &self.keys {
            out.put_u128(*key);
            out.put_u32(*body_checksum);
            out.put_u8(count_u8(message_id.len()));
            out.put_slice(message_id);
        }
        self.send.encode(out);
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
        let send = Sends::decode(inner, input)?;
        Ok(Self { topic_version, keys, send })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.send.messages().into_iter().map(|message| &message.bytes)
    }

    fn work(&self) -> usize {
        self.send.work()
    }
}

/// A send to a topic that deduplicates. It stores the messages that are no repeats, and every half
/// message. It is rejected if the topic has changed, and otherwise returns `Outcome::Deduplicated`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedSend {
    pub topic_version: u64,
    pub mode: KeyMode,
    /// One for each message.
    pub keys: Vec<SendKey>,
    pub send: Sends,
}

impl KeyedSend {
    pub const TAG: u8 = 190;
}

/// The discriminants are persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyMode {
    Send = 0,
    /// A recalled or purged message is stored again: it is imported, or another broker group had
    /// replaced it.
    Reinstate = 1,
    /// The half message repeats a message of another broker group.
    StoredElsewhere = 2,
}

impl Encoding for KeyedSend {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.send.tag());
        out.put_u64(self.topic_version);
        out.put_u8(self.mode as u8);
        out.put_u16(count_u16(self.keys.len()));
        for key in &self.keys {
            key.encode(out);
        }
        self.send.encode(out);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let inner = input.u8()?;
        let topic_version = input.u64()?;
        let mode = match input.u8()? {
            0 => KeyMode::Send,
            1 => KeyMode::Reinstate,
            2 => KeyMode::StoredElsewhere,
            value => return Err(DecodeError::UnknownValue { field: "key mode", value }),
        };
        let keys = input.list(SendKey::MIN_BYTES, |input| {
            SendKey::decode(&mut input.0).ok_or(DecodeError::Short)
        })?;
        let send = Sends::decode(inner, input)?;

        Ok(Self { topic_version, mode, keys, send })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.send.messages().into_iter().map(|message| &message.bytes)
    }

    fn work(&self) -> usize {
        self.send.work()
    }
}

/// Records that an operator purges the messages enqueued before a time, so that corrected ones may
/// take their keys. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordPurge {
    pub topic: Topic,
    pub before: Timestamp,
}

layout!(struct RecordPurge { topic, before });

/// Records that all broker groups of a topic have had a placement, so that this one may take the
/// keys that it gained. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfirmPlacement {
    pub topic: Topic,
    pub version: u64,
}

layout!(struct ConfirmPlacement { topic, version });

/// Records that a consumer group has finished the messages of the placements below `version`, in
/// all broker groups. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishHandover {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub version: u64,
    /// The id of the consumer group's latest reset, or 0. After a later one it changes nothing.
    pub reset: u64,
}

layout!(struct FinishHandover { group, topic, version, reset });

/// Removes the keys that have left the deduplication windows of these topics. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpireKeys(pub Vec<Topic>);

layout! {
    struct ExpireKeys { 0 }

    fn work(&self) -> usize {
        self.0.len()
    }
}

impl ExpireKeys {
    /// Maximum number of topics in one command.
    pub const MAX_TOPICS: usize = 256;
}

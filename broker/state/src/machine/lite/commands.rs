//! The commands of feature level 5: lite topics, and the attributes of topics and consumer groups.

use bytes::{BufMut, Bytes, BytesMut};
use proto::lite::LiteTopic;
use proto::{ClientId, ConsumerGroup, InvalidName, NameKind, QueueId, Timestamp, Topic};

use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Field, Input, layout};
use crate::machine::catalog::Attributes;
use crate::machine::queues::Append;
use crate::machine::subscriptions::ChangeInvisible;

/// A lite topic is a queue of its parent topic, so delivery, retention and dead letters use the
/// commands of any other queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LiteCommand {
    /// Appends to a lite topic, which is created if it does not exist. The queue of `append` is
    /// ignored. Returns `Outcome::Appended`.
    Append { lite_topic: LiteTopic, append: Append },
    /// Returns `Outcome::LiteSynced`.
    Sync(SyncLite),
    /// Deletes those of `queues` that are empty, or whose last message was stored before
    /// `idle_before`. Returns `Outcome::Done`.
    Expire { topic: Topic, queues: Vec<QueueId>, idle_before: Timestamp },
    /// A [`ChangeInvisible`] after which the delivery does not count as an attempt.
    Suspend(ChangeInvisible),
    /// The higher version wins, as for `PutSetting`. Returns `Outcome::Done`.
    PutAttributes { version: u64, attributes: Attributes },
}

/// Changes the lite topics that a client subscribes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncLite {
    pub group: ConsumerGroup,
    /// The parent topic.
    pub topic: Topic,
    pub client: ClientId,
    pub action: LiteAction,
    /// At most [`proto::lite::MAX_CLIENT_QUOTA`].
    pub lite_topics: Vec<LiteTopic>,
}

layout!(struct SyncLite { group, topic, client, action, lite_topics });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LiteAction {
    /// Subscribes. The start applies to the lite topics that are new to the client, so that a
    /// repeated command does not move the group twice.
    Add(LiteStart),
    Remove,
    /// Replaces all subscriptions of the client. Never takes one over from another client.
    Replace,
    /// Ends all subscriptions of the client.
    Clear,
}

/// Where the consumer group continues in a lite topic. Offsets are clamped to the retained ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LiteStart {
    /// At its committed offset.
    Committed,
    Offset(u64),
    /// This many messages before its committed offset, or before the end if it has none.
    Back(u64),
    /// At the first message stored at this time or later.
    Time(Timestamp),
}

/// The tags of [`LiteCommand`], and of the commands that two of them wrap. Persisted.
mod tag {
    pub(crate) const APPEND: u8 = 3;
    pub(crate) const CHANGE_INVISIBLE: u8 = 6;
    pub(crate) const APPEND_LITE: u8 = 130;
    pub(crate) const SYNC_LITE: u8 = 131;
    pub(crate) const EXPIRE_LITE: u8 = 132;
    pub(crate) const SUSPEND: u8 = 133;
    pub(crate) const PUT_ATTRIBUTES: u8 = 134;
}

impl Encoding for LiteCommand {
    const HAS_TAGS: bool = true;

    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Append { lite_topic, append } => {
                out.put_u8(tag::APPEND_LITE);
                lite_topic.encode(out);
                out.put_u8(tag::APPEND);
                append.encode(out);
            }
            Self::Sync(c) => {
                out.put_u8(tag::SYNC_LITE);
                c.encode(out);
            }
            Self::Expire { topic, queues, idle_before } => {
                out.put_u8(tag::EXPIRE_LITE);
                text(out, topic.as_str());
                out.put_u64(idle_before.0);
                queues.encode_field(out);
            }
            Self::Suspend(c) => {
                out.put_u8(tag::SUSPEND);
                out.put_u8(tag::CHANGE_INVISIBLE);
                c.encode(out);
            }
            Self::PutAttributes { version, attributes } => {
                out.put_u8(tag::PUT_ATTRIBUTES);
                out.put_u64(*version);
                attributes.encode(out);
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(match input.u8()? {
            tag::APPEND_LITE => {
                let lite_topic = LiteTopic::decode(input)?;
                input.inner_tag(tag::APPEND)?;
                Self::Append { lite_topic, append: Append::decode(input)? }
            }
            tag::SYNC_LITE => Self::Sync(SyncLite::decode(input)?),
            tag::EXPIRE_LITE => Self::Expire {
                topic: input.name("topic")?,
                idle_before: Timestamp(input.u64()?),
                queues: input.field("queues")?,
            },
            tag::SUSPEND => {
                input.inner_tag(tag::CHANGE_INVISIBLE)?;
                Self::Suspend(ChangeInvisible::decode(input)?)
            }
            tag::PUT_ATTRIBUTES => Self::PutAttributes {
                version: input.u64()?,
                attributes: Attributes::decode(input)?,
            },
            tag => return Err(DecodeError::UnknownTag { tag }),
        })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        let messages = match self {
            Self::Append { append, .. } => &append.messages[..],
            _ => &[],
        };
        messages.iter().map(|message| &message.bytes)
    }

    fn work(&self) -> usize {
        match self {
            Self::Append { append, .. } => append.work(),
            Self::Expire { queues, .. } => queues.len(),
            Self::Sync(_) | Self::Suspend(_) | Self::PutAttributes { .. } => 1,
        }
    }
}

impl Encoding for LiteAction {
    fn encode(&self, out: &mut BytesMut) {
        let (action, argument) = match *self {
            Self::Add(LiteStart::Committed) => (0, 0),
            Self::Add(LiteStart::Offset(offset)) => (1, offset),
            Self::Add(LiteStart::Back(count)) => (2, count),
            Self::Add(LiteStart::Time(time)) => (3, time.0),
            Self::Remove => (4, 0),
            Self::Replace => (5, 0),
            Self::Clear => (6, 0),
        };
        out.put_u8(action);
        out.put_u64(argument);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(match (input.u8()?, input.u64()?) {
            (0, 0) => Self::Add(LiteStart::Committed),
            (1, offset) => Self::Add(LiteStart::Offset(offset)),
            (2, count) => Self::Add(LiteStart::Back(count)),
            (3, time) => Self::Add(LiteStart::Time(Timestamp(time))),
            (4, 0) => Self::Remove,
            (5, 0) => Self::Replace,
            (6, 0) => Self::Clear,
            (value, _) => return Err(DecodeError::UnknownValue { field: "action", value }),
        })
    }
}

impl Encoding for LiteTopic {
    const MIN_BYTES: usize = 3;

    fn encode(&self, out: &mut BytesMut) {
        text(out, self.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let name = input.text("lite topic")?.parse();
        Ok(name.map_err(|flaw| InvalidName { word: NameKind::Topic, flaw })?)
    }
}

impl Input {
    fn inner_tag(&mut self, expected: u8) -> Result<(), DecodeError> {
        match self.u8()? {
            value if value == expected => Ok(()),
            value => Err(DecodeError::UnknownValue { field: "inner command", value }),
        }
    }
}

//! Binary encoding of the lite topic and attribute commands (feature level 5).

use bytes::{BufMut, Bytes, BytesMut};
use proto::{
    InvalidName, NameKind, Timestamp,
    lite::{GroupAttributes, LiteTopic, TopicAttributes},
};

use super::{DecodeError, Encoding, Input, count_u16, text};
use crate::command::{
    Append, ChangeInvisible,
    lite::{Attributes, LiteAction, LiteCommand, LiteStart, SyncLite},
};

/// The tags of [`LiteCommand`], and of the commands that two of them wrap. Persisted.
mod tag {
    pub(super) const APPEND: u8 = 3;
    pub(super) const CHANGE_INVISIBLE: u8 = 6;
    pub(super) const APPEND_LITE: u8 = 130;
    pub(super) const SYNC_LITE: u8 = 131;
    pub(super) const EXPIRE_LITE: u8 = 132;
    pub(super) const SUSPEND: u8 = 133;
    pub(super) const PUT_ATTRIBUTES: u8 = 134;
}

impl Encoding for LiteCommand {
    const HAS_TAGS: bool = true;

    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Append { lite_topic, append } => {
                out.put_u8(tag::APPEND_LITE);
                text(out, lite_topic.as_str());
                out.put_u8(tag::APPEND);
                append.encode(out);
            }
            Self::Sync(c) => sync(out, c),
            Self::Expire { topic, queues, idle_before } => {
                out.put_u8(tag::EXPIRE_LITE);
                text(out, topic.as_str());
                out.put_u64(idle_before.0);
                out.put_u16(count_u16(queues.len()));
                queues.iter().for_each(|queue| out.put_u32(queue.0));
            }
            Self::Suspend(c) => {
                out.put_u8(tag::SUSPEND);
                out.put_u8(tag::CHANGE_INVISIBLE);
                c.encode(out);
            }
            Self::PutAttributes { version, attributes } => {
                out.put_u8(tag::PUT_ATTRIBUTES);
                encode_attributes(out, *version, attributes);
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(match input.u8()? {
            tag::APPEND_LITE => {
                let lite_topic = input.lite_topic()?;
                input.inner_tag(tag::APPEND)?;
                Self::Append { lite_topic, append: Append::decode(input)? }
            }
            tag::SYNC_LITE => Self::Sync(input.sync_lite()?),
            tag::EXPIRE_LITE => Self::Expire {
                topic: input.name("topic")?,
                idle_before: Timestamp(input.u64()?),
                queues: input.list(4, Input::queue)?,
            },
            tag::SUSPEND => {
                input.inner_tag(tag::CHANGE_INVISIBLE)?;
                Self::Suspend(ChangeInvisible::decode(input)?)
            }
            tag::PUT_ATTRIBUTES => {
                Self::PutAttributes { version: input.u64()?, attributes: input.attributes()? }
            }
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

fn sync(out: &mut BytesMut, c: &SyncLite) {
    out.put_u8(tag::SYNC_LITE);
    text(out, c.group.as_str());
    text(out, c.topic.as_str());
    text(out, c.client.as_str());
    let (action, argument) = match c.action {
        LiteAction::Add(LiteStart::Committed) => (0, 0),
        LiteAction::Add(LiteStart::Offset(offset)) => (1, offset),
        LiteAction::Add(LiteStart::Back(count)) => (2, count),
        LiteAction::Add(LiteStart::Time(time)) => (3, time.0),
        LiteAction::Remove => (4, 0),
        LiteAction::Replace => (5, 0),
        LiteAction::Clear => (6, 0),
    };
    out.put_u8(action);
    out.put_u64(argument);
    out.put_u16(count_u16(c.lite_topics.len()));
    c.lite_topics.iter().for_each(|name| text(out, name.as_str()));
}

/// Encodes attributes. Commands and the key-value store share this encoding.
pub(crate) fn encode_attributes(out: &mut BytesMut, version: u64, attributes: &Attributes) {
    out.put_u64(version);
    match attributes {
        Attributes::Topic(topic, attributes) => {
            out.put_u8(0);
            text(out, topic.as_str());
            out.put_u32(attributes.expiration_s);
            out.put_u32(attributes.quota);
        }
        Attributes::Group(group, attributes) => {
            out.put_u8(1);
            text(out, group.as_str());
            out.put_u8(attributes.bind_topic.is_some().into());
            attributes.bind_topic.iter().for_each(|topic| text(out, topic.as_str()));
            out.put_u8(attributes.exclusive.into());
            out.put_u8(attributes.reset_on_takeover.into());
            out.put_u8(attributes.reset_on_unsubscribe.into());
            out.put_u32(attributes.client_quota);
            out.put_u32(attributes.priority_factor);
        }
    }
}

/// Decodes the output of [`encode_attributes`].
pub(crate) fn decode_attributes(bytes: Bytes) -> Result<(u64, Attributes), DecodeError> {
    let mut input = Input(bytes);
    let attributes = (input.u64()?, input.attributes()?);
    input.end(attributes)
}

impl Input {
    fn inner_tag(&mut self, expected: u8) -> Result<(), DecodeError> {
        match self.u8()? {
            value if value == expected => Ok(()),
            value => Err(DecodeError::UnknownValue { field: "inner command", value }),
        }
    }

    fn lite_topic(&mut self) -> Result<LiteTopic, DecodeError> {
        let name = self.text("lite topic")?.parse();
        Ok(name.map_err(|flaw| InvalidName { word: NameKind::Topic, flaw })?)
    }

    fn sync_lite(&mut self) -> Result<SyncLite, DecodeError> {
        let (group, topic) = (self.name("consumer group")?, self.name("topic")?);
        let client = self.name("client id")?;
        let action = match (self.u8()?, self.u64()?) {
            (0, 0) => LiteAction::Add(LiteStart::Committed),
            (1, offset) => LiteAction::Add(LiteStart::Offset(offset)),
            (2, count) => LiteAction::Add(LiteStart::Back(count)),
            (3, time) => LiteAction::Add(LiteStart::Time(Timestamp(time))),
            (4, 0) => LiteAction::Remove,
            (5, 0) => LiteAction::Replace,
            (6, 0) => LiteAction::Clear,
            (value, _) => return Err(DecodeError::UnknownValue { field: "action", value }),
        };
        Ok(SyncLite { group, topic, client, action, lite_topics: self.list(3, Self::lite_topic)? })
    }

    fn attributes(&mut self) -> Result<Attributes, DecodeError> {
        if !self.flag("kind")? {
            let topic = self.name("topic")?;
            let attributes = TopicAttributes { expiration_s: self.u32()?, quota: self.u32()? };
            return Ok(Attributes::Topic(topic, attributes));
        }
        let group = self.name("consumer group")?;
        let attributes = GroupAttributes {
            bind_topic: self.flag("bound")?.then(|| self.name("topic")).transpose()?,
            exclusive: self.flag("exclusive")?,
            reset_on_takeover: self.flag("reset on takeover")?,
            reset_on_unsubscribe: self.flag("reset on unsubscribe")?,
            client_quota: self.u32()?,
            priority_factor: self.u32()?,
        };
        Ok(Attributes::Group(group, attributes))
    }
}

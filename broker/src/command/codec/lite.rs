//! The commands of feature level 5 as bytes.

use bytes::{BufMut, Bytes, BytesMut};
use proto::{
    InvalidName, Timestamp, Word,
    lite::{GroupAttributes, LiteTopic, TopicAttributes},
};

use super::{DecodeError, Input, append, change_invisible, count_u16, tag, text};
use crate::command::{Attributes, LiteAction, LiteCommand, LiteStart, SyncLite};

pub(super) fn encode(mut out: BytesMut, command: &LiteCommand) -> Vec<Bytes> {
    match command {
        LiteCommand::Append { lite_topic, append: messages } => {
            out.put_u8(tag::APPEND_LITE);
            text(&mut out, lite_topic.as_str());
            return append(out, messages);
        }
        LiteCommand::Sync(c) => sync(&mut out, c),
        LiteCommand::Expire { topic, queues, idle_before } => {
            out.put_u8(tag::EXPIRE_LITE);
            text(&mut out, topic.as_str());
            out.put_u64(idle_before.0);
            out.put_u16(count_u16(queues.len()));
            queues.iter().for_each(|queue| out.put_u32(queue.0));
        }
        LiteCommand::Suspend(c) => {
            out.put_u8(tag::SUSPEND);
            change_invisible(&mut out, c);
        }
        LiteCommand::PutAttributes { version, attributes } => {
            out.put_u8(tag::PUT_ATTRIBUTES);
            encode_attributes(&mut out, *version, attributes);
        }
    }
    vec![out.freeze()]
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

/// The same in a command and in the key-value store.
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

/// Reads what [`encode_attributes`] wrote.
pub(crate) fn decode_attributes(bytes: Bytes) -> Result<(u64, Attributes), DecodeError> {
    let mut input = Input(bytes);
    let attributes = (input.u64()?, input.attributes()?);
    input.end(attributes)
}

impl Input {
    pub(super) fn lite(&mut self, tag: u8) -> Result<LiteCommand, DecodeError> {
        Ok(match tag {
            tag::APPEND_LITE => {
                let lite_topic = self.lite_topic()?;
                self.inner_tag(tag::APPEND)?;
                LiteCommand::Append { lite_topic, append: self.append()? }
            }
            tag::SYNC_LITE => LiteCommand::Sync(self.sync_lite()?),
            tag::EXPIRE_LITE => LiteCommand::Expire {
                topic: self.name("topic")?,
                idle_before: Timestamp(self.u64()?),
                queues: self.list(4, Self::queue)?,
            },
            tag::SUSPEND => {
                self.inner_tag(tag::CHANGE_INVISIBLE)?;
                LiteCommand::Suspend(self.change_invisible()?)
            }
            tag::PUT_ATTRIBUTES => {
                LiteCommand::PutAttributes { version: self.u64()?, attributes: self.attributes()? }
            }
            tag => return Err(DecodeError::UnknownTag { tag }),
        })
    }

    fn inner_tag(&mut self, expected: u8) -> Result<(), DecodeError> {
        match self.u8()? {
            value if value == expected => Ok(()),
            value => Err(DecodeError::UnknownValue { field: "inner command", value }),
        }
    }

    fn lite_topic(&mut self) -> Result<LiteTopic, DecodeError> {
        let name = self.text("lite topic")?.parse();
        Ok(name.map_err(|flaw| InvalidName { word: Word::Topic, flaw })?)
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

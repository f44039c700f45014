//! The command that appends messages, and its encoding.

use bytes::{BufMut, Bytes, BytesMut};
use proto::{QueueId, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::fields::short_list;
use crate::machine::base::{DecodeError, Encoding, Field, Input};

/// Appends messages to a queue, in order. Returns `Outcome::Appended`.
///
/// The messages are stored in the log entry that contains the command, and are not copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    pub topic: Topic,
    pub queue: QueueId,
    /// At least one, at most [`Append::MAX_MESSAGES`].
    pub messages: Vec<NewMessage>,
}

impl Append {
    /// Maximum number of messages in one command.
    pub const MAX_MESSAGES: usize = u16::MAX as usize;
}

impl Encoding for Append {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u16(count_u16(self.messages.len()));
        for message in &self.messages {
            put_message_header(out, message);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let topic = input.name("topic")?;
        let queue = input.queue()?;
        let mut lens = Vec::new();
        let mut messages = input.list(14, |i| {
            lens.push(i.u32()? as usize);
            i.message_header()
        })?;
        if messages.is_empty() {
            return Err(DecodeError::NoMessages);
        }
        for (message, len) in messages.iter_mut().zip(lens) {
            message.bytes = input.take(len)?;
        }
        Ok(Self { topic, queue, messages })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.messages.iter().map(|message| &message.bytes)
    }

    fn work(&self) -> usize {
        self.messages.len()
    }
}

/// An [`Append`] whose messages have up to 65,535 key hashes each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendManyKeys(pub Append);

impl Encoding for AppendManyKeys {
    fn encode(&self, out: &mut BytesMut) {
        let mut append = self.0.clone();
        out.put_u16(count_u16(append.messages.len()));
        for message in &mut append.messages {
            out.put_u16(count_u16(message.key_hashes.len()));
            message.key_hashes.drain(..).for_each(|hash| out.put_u64(hash));
        }
        append.encode(out);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let hashes = input.list(2, |input| input.list(8, Input::u64))?;
        let mut append = Append::decode(input)?;
        for (message, hashes) in append.messages.iter_mut().zip(hashes) {
            message.key_hashes = hashes;
        }
        Ok(Self(append))
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.0.messages()
    }

    fn work(&self) -> usize {
        self.0.work()
    }
}

/// A message to be appended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewMessage {
    /// `proto::TagFilter::tag_hash` of its tag; 0 when it has none.
    pub tag_hash: u64,
    /// Hashes of its keys, for queries by key. At most [`NewMessage::MAX_KEYS`].
    pub key_hashes: Vec<u64>,
    /// Identifies the send across its retries. If the id was seen within the dedup window, the
    /// message is not appended again and the first result is returned.
    pub dedupe: Option<u128>,
    /// The `v2.Message` as received.
    pub bytes: Bytes,
}

impl NewMessage {
    /// Maximum number of keys of one message.
    pub const MAX_KEYS: usize = u8::MAX as usize;
}

/// Encodes a message's metadata, without its bytes.
pub(crate) fn put_message_header(out: &mut BytesMut, message: &NewMessage) {
    out.put_u32(u32::try_from(message.bytes.len()).expect("a message is below 4 GiB"));
    out.put_u64(message.tag_hash);
    message.dedupe.encode_field(out);
    short_list::encode(&message.key_hashes, out);
}

impl Input {
    pub(crate) fn message_header(&mut self) -> Result<NewMessage, DecodeError> {
        let tag_hash = self.u64()?;
        let dedupe = self.field("dedupe")?;
        let key_hashes = short_list::decode(self)?;
        Ok(NewMessage { tag_hash, key_hashes, dedupe, bytes: Bytes::new() })
    }
}

/// The one message of a command, for `with` in a `layout!`. It must be the last field, and
/// [`Encoding::messages`] must return its bytes.
pub(crate) mod last_message {
    use bytes::BytesMut;

    use super::{NewMessage, put_message_header};
    use crate::machine::base::{DecodeError, Input};

    pub(crate) fn encode(message: &NewMessage, out: &mut BytesMut) {
        put_message_header(out, message);
    }

    pub(crate) fn decode(input: &mut Input) -> Result<NewMessage, DecodeError> {
        let len = input.u32()? as usize;
        let header = input.message_header()?;
        Ok(NewMessage { bytes: input.take(len)?, ..header })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::table::Command;

    #[test]
    fn golden_append_many_keys() {
        let message =
            NewMessage { tag_hash: 3, key_hashes: vec![7], dedupe: None, bytes: "m".into() };
        let append =
            Append { topic: "t".parse().unwrap(), queue: QueueId(2), messages: vec![message] };
        let command = Command::AppendManyKeys(AppendManyKeys(append));
        let bytes = b"\xa2\0\x01\0\x01\0\0\0\0\0\0\0\x07\0\x01t\0\0\0\x02\0\x01\
                      \0\0\0\x01\0\0\0\0\0\0\0\x03\0\0m";
        assert_eq!(command.encode().concat(), bytes);
        assert_eq!(Command::decode(bytes[..].into()), Ok(command));
    }
}

//! Binary encoding of commands. `docs/protocol/commands.md` shows the layouts.
//!
//! Integers are big-endian. Variable-size fields are length-prefixed, so decoding never reads past
//! its input, and arbitrary bytes yield an error, never a panic. Message bytes come last and are
//! copied neither when encoding nor when decoding.

mod classic;
mod requeue;

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use proto::{InvalidName, QueueId, QueueOffset, Timestamp};

use super::{Ack, ChangeInvisible, Handle, Pick, Pop, Redelivery, Release, Renew};

/// Why bytes cannot be decoded as a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("command is truncated")]
    Short,
    #[error("{bytes} bytes after the end of the command")]
    Trailing { bytes: usize },
    #[error("unknown command tag {tag}: written by a newer release; start that release")]
    UnknownTag { tag: u8 },
    #[error(
        "the group is at feature level {found}, but this release supports up to {supported}: \
         start the release that this node ran before, or a newer one"
    )]
    NewerLevel { found: u32, supported: u32 },
    #[error("{field} is not valid UTF-8")]
    NotText { field: &'static str },
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error("{field} has the unknown value {value}")]
    UnknownValue { field: &'static str, value: u8 },
    #[error("an append without messages")]
    NoMessages,
    #[error("the user record cannot be decoded")]
    User,
}

impl From<TryGetError> for DecodeError {
    fn from(_: TryGetError) -> Self {
        Self::Short
    }
}

impl Encoding for Pop {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        text(out, self.client.as_str());
        out.put_u8(self.auto_renew.into());
        out.put_u64(self.invisible_ms);
        out.put_u16(count_u16(self.picks.len()));
        for pick in &self.picks {
            out.put_u32(pick.queue.0);
            out.put_u64(pick.from.0);
            out.put_u64(pick.to.0);
            out.put_u16(count_u16(pick.fresh.len()));
            for offset in &pick.fresh {
                out.put_u64(offset.0);
            }
            out.put_u16(count_u16(pick.again.len()));
            for again in &pick.again {
                out.put_u64(again.offset.0);
                out.put_u64(again.delivery);
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            client: input.name("client id")?,
            auto_renew: input.flag("auto_renew")?,
            invisible_ms: input.u64()?,
            picks: input.list(24, Input::pick)?,
        })
    }

    fn work(&self) -> usize {
        self.picks.iter().map(|p| 1 + p.fresh.len() + p.again.len()).sum()
    }
}

impl Encoding for Ack {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u16(count_u16(self.handles.len()));
        for h in &self.handles {
            handle(out, h);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            handles: input.list(20, Input::handle)?,
        })
    }

    fn work(&self) -> usize {
        self.handles.len()
    }
}

impl Encoding for ChangeInvisible {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        handle(out, &self.handle);
        out.put_u64(self.invisible_ms);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            handle: input.handle()?,
            invisible_ms: input.u64()?,
        })
    }
}

impl Encoding for Renew {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        text(out, self.client.as_str());
        out.put_u64(self.trusted_since.0);
        out.put_u64(self.invisible_ms);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queue: input.queue()?,
            client: input.name("client id")?,
            trusted_since: Timestamp(input.u64()?),
            invisible_ms: input.u64()?,
        })
    }
}

impl Encoding for Release {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.client.as_str());
        text(out, self.group.as_str());
        out.put_u64(self.after_ms);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            client: input.name("client id")?,
            group: input.name("consumer group")?,
            after_ms: input.u64()?,
        })
    }
}

pub(crate) fn handle(out: &mut BytesMut, h: &Handle) {
    out.put_u32(h.queue.0);
    out.put_u64(h.offset.0);
    out.put_u64(h.delivery);
}

pub(crate) fn text(out: &mut BytesMut, text: &str) {
    out.put_u16(count_u16(text.len()));
    out.put_slice(text.as_bytes());
}

pub(crate) fn enum_byte(value: i32) -> u8 {
    u8::try_from(value).expect("the protocol's enums have small values")
}

pub(crate) fn count_u8(n: usize) -> u8 {
    u8::try_from(n).expect("list was bounded where the request came in")
}

pub(crate) fn count_u16(n: usize) -> u16 {
    u16::try_from(n).expect("list was bounded where the request came in")
}

/// The bytes of a command after its tag. A layout never changes: a new one takes a new tag.
pub(crate) trait Encoding: Sized {
    /// The type has several tags, and writes and reads the tag itself.
    const HAS_TAGS: bool = false;

    /// Writes everything but [`Encoding::messages`].
    fn encode(&self, out: &mut BytesMut);

    /// Reads the command and its messages.
    fn decode(input: &mut Input) -> Result<Self, DecodeError>;

    /// The messages that follow the encoded fields. They are not copied.
    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        std::iter::empty()
    }

    /// About how many messages the command touches, which decides when the store is flushed.
    fn work(&self) -> usize {
        1
    }
}

/// The bytes that remain to be decoded.
pub(crate) struct Input(pub(crate) Bytes);

impl Input {
    /// Returns `done` if no bytes remain.
    pub(crate) fn end<T>(self, done: T) -> Result<T, DecodeError> {
        match self.0.len() {
            0 => Ok(done),
            bytes => Err(DecodeError::Trailing { bytes }),
        }
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(self.0.try_get_u8()?)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(self.0.try_get_u32()?)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        Ok(self.0.try_get_u64()?)
    }

    pub(crate) fn flag(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            value => Err(DecodeError::UnknownValue { field, value }),
        }
    }

    pub(crate) fn queue(&mut self) -> Result<QueueId, DecodeError> {
        Ok(QueueId(self.u32()?))
    }

    pub(crate) fn offset(&mut self) -> Result<QueueOffset, DecodeError> {
        Ok(QueueOffset(self.u64()?))
    }

    /// Decodes and revalidates a name: the log must not introduce names that the API layer rejects.
    pub(crate) fn name<T>(&mut self, field: &'static str) -> Result<T, DecodeError>
    where
        T: std::str::FromStr<Err = InvalidName>,
    {
        Ok(self.text(field)?.parse()?)
    }

    pub(crate) fn text(&mut self, field: &'static str) -> Result<String, DecodeError> {
        let len = usize::from(self.0.try_get_u16()?);
        let bytes = self.take(len)?;
        let text = str::from_utf8(&bytes).map_err(|_| DecodeError::NotText { field })?;
        Ok(text.to_owned())
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<Bytes, DecodeError> {
        if self.0.len() < len {
            return Err(DecodeError::Short);
        }
        Ok(self.0.split_to(len))
    }

    /// Decodes a list with a `u16` count prefix. The capacity is capped by the remaining input, so
    /// a corrupt count cannot cause a large allocation.
    pub(crate) fn list<T>(
        &mut self,
        item_size: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = usize::from(self.0.try_get_u16()?);
        let mut items = Vec::with_capacity(count.min(self.0.len() / item_size));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn pick(&mut self) -> Result<Pick, DecodeError> {
        Ok(Pick {
            queue: self.queue()?,
            from: self.offset()?,
            to: self.offset()?,
            fresh: self.list(8, Self::offset)?,
            again: self.list(16, |i| Ok(Redelivery { offset: i.offset()?, delivery: i.u64()? }))?,
        })
    }

    pub(crate) fn handle(&mut self) -> Result<Handle, DecodeError> {
        Ok(Handle { queue: self.queue()?, offset: self.offset()?, delivery: self.u64()? })
    }
}

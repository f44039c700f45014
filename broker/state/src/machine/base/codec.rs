//! Binary encoding of commands. `docs/protocol/commands.md` shows the layouts.
//!
//! Integers are big-endian. Variable-size fields are length-prefixed, so decoding never reads past
//! its input, and arbitrary bytes yield an error, never a panic. Message bytes come last and are
//! copied neither when encoding nor when decoding.

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use proto::{InvalidName, QueueId, QueueOffset};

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

/// The bytes of a command after its tag, or of a part of a command. A layout never changes: a new
/// one takes a new tag.
///
/// [`layout!`](super::layout) implements it. Only an irregular layout is written by hand.
pub(crate) trait Encoding: Sized {
    /// The type has several tags, and writes and reads the tag itself.
    const HAS_TAGS: bool = false;

    /// No value is encoded in fewer bytes. This caps the capacity of a list.
    const MIN_BYTES: usize = 1;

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

    /// Encodes a value without messages, for the store or the digest.
    fn to_bytes(&self) -> BytesMut {
        let mut bytes = BytesMut::new();
        self.encode(&mut bytes);
        bytes
    }

    /// Decodes the one value that fills `bytes`.
    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Input(bytes);
        let value = Self::decode(&mut input)?;
        input.end(value)
    }
}

impl<T: Encoding> Encoding for Box<T> {
    const HAS_TAGS: bool = T::HAS_TAGS;
    const MIN_BYTES: usize = T::MIN_BYTES;

    fn encode(&self, out: &mut BytesMut) {
        T::encode(self, out);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        T::decode(input).map(Box::new)
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        T::messages(self)
    }

    fn work(&self) -> usize {
        T::work(self)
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
        Ok(self.with_text(field, str::parse)??)
    }

    pub(crate) fn text(&mut self, field: &'static str) -> Result<String, DecodeError> {
        self.with_text(field, str::to_owned)
    }

    fn with_text<T>(
        &mut self,
        field: &'static str,
        convert: impl FnOnce(&str) -> T,
    ) -> Result<T, DecodeError> {
        let len = usize::from(self.0.try_get_u16()?);
        let bytes = self.0.get(..len).ok_or(DecodeError::Short)?;
        let converted = convert(str::from_utf8(bytes).map_err(|_| DecodeError::NotText { field })?);
        self.0.advance(len);
        Ok(converted)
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
}

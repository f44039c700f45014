//! A request or response on the wire.
//!
//! ```text
//! length of the rest 4 | serialization 1 | header length 3 | header | body        big-endian
//! ```

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};

use super::{FRAME_BYTES, HEADER_BYTES, header};

/// A header's `extFields`, in the order in which they are signed.
pub type Fields = BTreeMap<String, String>;

const RESPONSE: i32 = 1;
const ONE_WAY: i32 = 2;
/// The ordinal of RocketMQ 5.3.3, which this server reports as its version.
const VERSION: i32 = 479;

/// The form of a header. A response has that of its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Serialization {
    #[default]
    Json,
    Binary,
}

/// Bytes that are no frame. The connection cannot be used after them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFrame {
    #[error("the frame has {0} bytes, over the limit of {FRAME_BYTES}")]
    TooLarge(usize),
    #[error("the header has {0} bytes, over the limit of {HEADER_BYTES}")]
    HeaderTooLarge(usize),
    #[error("unknown serialization type {0}")]
    Serialization(u8),
    #[error("the header is truncated")]
    Truncated,
    #[error("the header is not valid JSON: {0}")]
    Json(String),
}

impl From<TryGetError> for InvalidFrame {
    fn from(_: TryGetError) -> Self {
        Self::Truncated
    }
}

/// One request or response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frame {
    pub serialization: Serialization,
    pub code: i32,
    /// RocketMQ's name for it: `JAVA`, `GO`.
    pub language: String,
    /// The ordinal of the sender's release.
    pub version: i32,
    /// Pairs a response with its request.
    pub opaque: i32,
    pub flag: i32,
    pub remark: String,
    pub fields: Fields,
    pub body: Bytes,
}

impl Frame {
    /// A frame from this server.
    pub fn new(code: i32) -> Self {
        Self { code, language: "JAVA".to_owned(), version: VERSION, ..Self::default() }
    }

    /// With one more field.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl std::fmt::Display) -> Self {
        self.fields.insert(name.to_owned(), value.to_string());
        self
    }

    #[must_use]
    pub fn with_body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// As the response to the request with this `opaque`.
    #[must_use]
    pub fn responding_to(self, opaque: i32, serialization: Serialization) -> Self {
        Self { opaque, serialization, flag: RESPONSE, ..self }
    }

    /// As a request that gets no response.
    #[must_use]
    pub fn one_way(self) -> Self {
        Self { flag: ONE_WAY, ..self }
    }

    pub fn is_response(&self) -> bool {
        self.flag & RESPONSE != 0
    }

    pub fn is_one_way(&self) -> bool {
        self.flag & ONE_WAY != 0
    }

    /// A field; an empty one counts as absent.
    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Takes the first frame off `input`, or `None` while it is incomplete. Sizes are checked as
    /// soon as they have arrived, and nothing is allocated on their word.
    ///
    /// # Errors
    /// See [`InvalidFrame`].
    pub fn decode(input: &mut BytesMut) -> Result<Option<Self>, InvalidFrame> {
        let mut head = &input[..];
        let Ok(length) = head.try_get_u32().map(|length| length as usize) else { return Ok(None) };
        if length > FRAME_BYTES {
            return Err(InvalidFrame::TooLarge(length));
        }
        let rest = length.checked_sub(4).ok_or(InvalidFrame::Truncated)?;
        let Ok(word) = head.try_get_u32() else { return Ok(None) };
        let (kind, header_length) = (word.to_be_bytes()[0], (word & 0xff_ffff) as usize);
        let read = match kind {
            0 => header::read_json,
            1 => header::read_binary,
            other => return Err(InvalidFrame::Serialization(other)),
        };
        if header_length > HEADER_BYTES {
            return Err(InvalidFrame::HeaderTooLarge(header_length));
        }
        if header_length > rest {
            return Err(InvalidFrame::Truncated);
        }
        if head.len() < rest {
            return Ok(None);
        }
        let frame = read(&head[..header_length])?;
        input.advance(8 + header_length);
        Ok(Some(frame.with_body(input.split_to(rest - header_length).freeze())))
    }

    /// Everything before the body.
    ///
    /// # Errors
    /// The frame or its header is over the limit.
    pub fn encode_head(&self) -> Result<Vec<u8>, InvalidFrame> {
        let mut out = Vec::with_capacity(256);
        out.put_u64(0);
        match self.serialization {
            Serialization::Json => header::write_json(self, &mut out),
            Serialization::Binary => header::write_binary(self, &mut out),
        }
        let header = out.len() - 8;
        let length = 4 + header + self.body.len();
        let within = |size: usize, max| u32::try_from(size).ok().filter(|_| size <= max);
        let header = within(header, HEADER_BYTES).ok_or(InvalidFrame::HeaderTooLarge(header))?;
        let length = within(length, FRAME_BYTES).ok_or(InvalidFrame::TooLarge(length))?;
        out[..4].copy_from_slice(&length.to_be_bytes());
        out[4..8].copy_from_slice(&header.to_be_bytes());
        out[4] = u8::from(self.serialization == Serialization::Binary);
        Ok(out)
    }
}

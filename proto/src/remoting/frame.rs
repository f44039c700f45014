//! A request or response: its header fields and its body.

use std::collections::BTreeMap;

use bytes::{Bytes, TryGetError};

use super::{FRAME_BYTES, HEADER_BYTES};

/// A header's `extFields`, in the order in which they are signed.
pub type Fields = BTreeMap<String, String>;

pub(super) const RESPONSE: i32 = 1;
const ONE_WAY: i32 = 2;
/// The ordinal of RocketMQ 5.3.3, which this server reports as its version.
const VERSION: i32 = 479;

/// The encoding of a header. A response uses that of its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Serialization {
    #[default]
    Json,
    Binary,
}

/// The bytes are not a valid frame. The connection is unusable afterwards.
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
    /// The sender's language, as RocketMQ names it: `JAVA`, `GO`.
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

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl std::fmt::Display) -> Self {
        self.fields.insert(name.to_owned(), value.to_string());
        self
    }

    #[must_use]
    pub fn with_body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Marks the frame as the response to the request with this `opaque`.
    #[must_use]
    pub fn responding_to(self, opaque: i32, serialization: Serialization) -> Self {
        Self { opaque, serialization, flag: RESPONSE, ..self }
    }

    /// Marks the frame as a request that gets no response.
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
}

//! The deduplication key of a message that is being sent, as commands and half messages hold it.
//!
//! ```text
//! send key  key 16 | coarse key 16 | CRC-32 of the body 4 | id length 1 | message id | digests
//! digests   body 8 | content 8 | alias count 1 | alias 8 each
//! ```

use bytes::{Buf, BufMut, Bytes};
use proto::placement::Digests;

use crate::machine::base::{codec::count_u8, level};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendKey {
    pub key: u128,
    /// Feature level 9 stored this as the key, although different messages share it.
    pub coarse_key: u128,
    /// A record of feature level 9 has this in place of digests.
    pub body_checksum: u32,
    /// At most 255 bytes.
    pub message_id: Bytes,
    pub digests: Digests,
}

impl SendKey {
    /// Whether a message with this key and the `other` digests is another message.
    pub(crate) fn conflicts_with(&self, other: &Digests, level: u32) -> bool {
        if level >= level::CONTENT_CONFLICTS {
            self.digests.content != other.content
        } else {
            self.digests.body != other.body
        }
    }

    /// The encoded size without a message id and aliases.
    pub(crate) const MIN_BYTES: usize = 54;

    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u128(self.key);
        out.put_u128(self.coarse_key);
        out.put_u32(self.body_checksum);
        out.put_u8(count_u8(self.message_id.len()));
        out.put_slice(&self.message_id);
        encode_digests(&self.digests, out);
    }

    /// Reads the next key of `input`; `None` if it is truncated.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        Some(Self {
            key: input.try_get_u128().ok()?,
            coarse_key: input.try_get_u128().ok()?,
            body_checksum: input.try_get_u32().ok()?,
            message_id: decode_message_id(input)?,
            digests: decode_digests(input)?,
        })
    }

    /// The values under which this message and its repeats are indexed.
    pub(crate) fn index_keys(&self) -> impl Iterator<Item = u128> {
        std::iter::once(self.key).chain(alias_keys(&self.digests))
    }
}

/// Widens aliases, so that one index holds them beside the keys.
pub(crate) fn alias_keys(digests: &Digests) -> impl Iterator<Item = u128> {
    let content = u128::from(digests.content) << u64::BITS;
    digests.aliases.iter().map(move |alias| content | u128::from(*alias))
}

pub(super) fn decode_message_id(input: &mut Bytes) -> Option<Bytes> {
    let length = usize::from(input.try_get_u8().ok()?);
    (length <= input.len()).then(|| input.split_to(length))
}

pub(super) fn encode_digests(digests: &Digests, out: &mut impl BufMut) {
    out.put_u64(digests.body);
    out.put_u64(digests.content);
    out.put_u8(count_u8(digests.aliases.len()));
    for alias in &digests.aliases {
        out.put_u64(*alias);
    }
}

pub(super) fn decode_digests(input: &mut Bytes) -> Option<Digests> {
    let body = input.try_get_u64().ok()?;
    let content = input.try_get_u64().ok()?;
    let count = input.try_get_u8().ok()?;
    let aliases = (0..count).map(|_| input.try_get_u64().ok()).collect::<Option<_>>()?;

    Some(Digests { body, content, aliases })
}

//! The hashes that tell a repeat from another message with a similar key.
//!
//! They are stored, and compared between releases, so their values must never change.

use twox_hash::XxHash3_64;

use crate::{encoded_message::borrowed::BorrowedMessage, remoting::delay};

/// User properties that client libraries and tracing agents change between two attempts.
const ATTEMPT_PROPERTIES: [&str; 7] = [
    "__transactionId__",
    "traceparent",
    "tracestate",
    "baggage",
    "sw8",
    "sw8-correlation",
    "sw8-x",
];

/// Reserved properties that carry an application's data. The others describe an attempt, a producer
/// or a delivery, so they can differ between a message and its retry or its export.
const APPLICATION_PROPERTIES: [&str; 10] = [
    "BUYER_ID",
    "CORRECTION_FLAG",
    "CORRELATION_ID",
    "DUP_INFO",
    "EXTEND_UNIQ_INFO",
    "INSTANCE_ID",
    "MQ2_FLAG",
    "MSG_TYPE",
    "TRANSFER_FLAG",
    "TTL",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digests {
    pub body: u64,
    /// Covers the body, and all else that the application chose for the message.
    pub content: u64,
    /// Two messages share an alias if they differ only in the order of their keys, or if a classic
    /// client has split the other's only key at its spaces. A message has at most two.
    pub aliases: Vec<u64>,
}

/// A hash of a sequence, which depends on the boundaries of its parts.
#[derive(Clone, Copy, Default)]
struct Chain(u64);

impl Chain {
    fn bytes(self, part: &[u8]) -> Self {
        Self(XxHash3_64::oneshot_with_seed(self.0, part))
    }

    fn number(self, number: u64) -> Self {
        self.bytes(&number.to_be_bytes())
    }

    fn keys<'a>(self, keys: impl Iterator<Item = &'a [u8]>) -> Self {
        keys.filter(|key| !key.is_empty()).fold(self, Self::bytes)
    }
}

impl Digests {
    /// Returns `None` if the message is malformed.
    pub fn of_encoded(message: &[u8]) -> Option<Self> {
        Some(Self::of(&BorrowedMessage::read(message).ok()?))
    }

    /// The digests of a message whose keys are part of its content.
    pub(super) fn of(message: &BorrowedMessage<'_>) -> Self {
        let mut digests = Self::without_keys(message);
        digests.content = Chain(digests.content).keys(message.keys()).0;
        digests
    }

    pub(super) fn without_keys(message: &BorrowedMessage<'_>) -> Self {
        let body = Chain::default().bytes(message.body());
        let is_content = |name: &[u8]| !is_one_of(name, &ATTEMPT_PROPERTIES);
        let user = message.user_properties().filter(|(name, _)| is_content(name));
        let reserved = message
            .reserved_properties()
            .filter(|(name, _)| is_one_of(name, &APPLICATION_PROPERTIES));

        let content = body
            .bytes(message.tag().unwrap_or_default().as_bytes())
            .bytes(message.message_group)
            .bytes(message.lite_topic)
            .bytes(&message.priority.unwrap_or(-1).to_be_bytes())
            .bytes(&message.flag.to_be_bytes())
            .number(hash_properties(user.chain(reserved)))
            .number(hash_delivery_time(message));

        Self { body: body.0, content: content.0, aliases: Vec::new() }
    }

    pub(super) fn add_aliases(&mut self, mut keys: Vec<&[u8]>, is_classic: bool) {
        let content = Chain(self.content);

        // Only a classic client cannot tell several keys from one key with spaces.
        if is_classic {
            self.aliases.push(content.bytes(&keys.join(&b' ')).0);
        }

        keys.sort_unstable();
        self.aliases.push(content.keys(keys.into_iter()).0);
        self.aliases.dedup();
    }
}

pub(super) fn hash_keys(keys: &[&[u8]]) -> u64 {
    Chain::default().keys(keys.iter().copied()).0
}

/// A sum, because the entries of a map are encoded in any order.
fn hash_properties<'a>(properties: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> u64 {
    let hashes = properties.map(|(name, value)| Chain::default().bytes(name).bytes(value).0);
    hashes.fold(0, u64::wrapping_add)
}

/// Each attempt turns a relative delay into another time. Such a delay is therefore hashed as it was
/// requested, with the message id: in a new message, the same delay asks for a later time.
fn hash_delivery_time(message: &BorrowedMessage<'_>) -> u64 {
    if message.delivery_time.is_empty() {
        return 0;
    }

    let is_relative =
        message.reserved_properties().any(|(name, _)| is_one_of(name, &delay::RELATIVE));
    if !is_relative {
        return Chain::default().bytes(message.delivery_time).0;
    }

    let delays =
        message.reserved_properties().filter(|(name, _)| is_one_of(name, &delay::PROPERTIES));
    Chain(hash_properties(delays)).bytes(message.message_id).0
}

fn is_one_of(name: &[u8], names: &[&str]) -> bool {
    names.iter().any(|known| known.as_bytes() == name)
}

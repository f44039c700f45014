//! Deduplication keys: their settings, and their extraction from messages.

use std::ops::RangeInclusive;

use md5::{Digest, Md5};

use super::digests::{Digests, hash_keys};
use crate::{
    Topic,
    admin::{Deduplication, TopicKeys, TopicSpec},
    encoded_message::borrowed::BorrowedMessage,
    message, queues,
    remoting::send::generated_id,
    spec::InvalidSpec,
    tag_hash,
};

pub const DEFAULT_WINDOW_MS: u64 = 10 * 60 * 1000;
/// At about 5 bytes of memory each.
pub const DEFAULT_MAX_KEYS: u64 = 100_000_000;
const WINDOW_MS: RangeInclusive<u64> = 1000..=365 * 24 * 60 * 60 * 1000;
const MAX_KEYS: u64 = 1_000_000_000;
const MAX_PROPERTY_NAME_BYTES: usize = 255;

/// The part of a message that is its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DedupRule<'a> {
    Id,
    /// All its keys together.
    Keys,
    Property(&'a str),
}

impl<'a> DedupRule<'a> {
    /// # Errors
    /// The text is none of `id`, `keys` and `property:NAME`.
    pub fn parse(text: &'a str) -> Result<Self, InvalidSpec> {
        let invalid = |why| Err(InvalidSpec::new("dedup key", why));
        match (text, text.strip_prefix("property:")) {
            ("id", _) => Ok(Self::Id),
            ("keys", _) => Ok(Self::Keys),
            (_, None) => invalid("must be id, keys or property:NAME"),
            (_, Some(name)) if message::is_reserved(name) => {
                invalid("must not name a property that RocketMQ reserves")
            }
            (_, Some(name)) if is_property_name(name) => Ok(Self::Property(name)),
            (_, Some(_)) => invalid("needs a property name of 1 to 255 bytes, without spaces"),
        }
    }

    /// `None` if the encoded message has no such key, or is malformed.
    pub fn identify(self, encoded: &[u8]) -> Option<Identity<'_>> {
        let message = BorrowedMessage::read(encoded).ok()?;
        let coarse_key = match self {
            Self::Id => digest([message.message_id])?,
            Self::Keys => {
                // Classic clients separate keys by spaces.
                let keys = message.keys().flat_map(|key| key.split(|byte| *byte == b' '));
                let mut keys: Vec<_> = keys.collect();
                keys.sort_unstable();
                keys.dedup();
                digest(keys)?
            }
            Self::Property(name) => {
                let named = message.user_properties().filter(|(key, _)| *key == name.as_bytes());
                digest([named.last()?.1])?
            }
        };
        Some(Identity {
            coarse_key,
            message_id: message.message_id,
            body: message.body(),
            message_group: tag_hash(str::from_utf8(message.message_group).ok()?),
            message,
        })
    }

    /// The key that only repeats of the message share, and the message's digests. The key is the
    /// coarse one where that is unambiguous, so it matches the records of feature level 9.
    pub fn exact_key(self, identity: &Identity<'_>) -> (u128, Digests) {
        let Identity { coarse_key, message, .. } = identity;
        match self {
            Self::Property(_) => (*coarse_key, Digests::of(message)),
            // Client libraries generate ids, and some generate the same ones in several threads.
            Self::Id => {
                let digests = Digests::of(message);
                (coarse_key ^ u128::from(digests.content), digests)
            }
            Self::Keys => {
                let mut digests = Digests::without_keys(message);
                let keys: Vec<_> = message.keys().filter(|key| !key.is_empty()).collect();
                if matches!(keys[..], [only] if !only.contains(&b' ')) {
                    return (*coarse_key, digests);
                }

                let key = coarse_key ^ u128::from(hash_keys(&keys));
                digests.add_aliases(keys, message.is_classic());
                (key, digests)
            }
        }
    }

    /// The digest of the content that the message would have under another id. Only a classic delay
    /// that counts from the send makes it depend on the id.
    pub fn content_under_id(self, encoded: &[u8], message_id: &[u8]) -> Option<u64> {
        let mut identity = self.identify(encoded)?;
        identity.message.message_id = message_id;
        Some(self.exact_key(&identity).1.content)
    }

    /// Whether the key is an id that an access point made up for a classic message, and that a
    /// repeat would not have. `send_id` is the request's nonce plus the message's position.
    pub fn is_generated(self, identity: &Identity<'_>, send_id: u128) -> bool {
        self == Self::Id && identity.message_id == generated_id(send_id).as_bytes()
    }
}

fn is_property_name(name: &str) -> bool {
    (1..=MAX_PROPERTY_NAME_BYTES).contains(&name.len())
        && !name.contains(|c: char| c.is_whitespace() || c.is_control())
}

/// `None` if all parts are empty. It is on disk: it must never change.
fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Option<u128> {
    let mut parts = parts.into_iter().filter(|part| !part.is_empty());
    let mut hash = Md5::new_with_prefix(parts.next()?);
    for part in parts {
        hash.update(b" ");
        hash.update(part);
    }
    Some(u128::from_be_bytes(hash.finalize().into()))
}

/// The parts of a message that deduplication needs.
#[derive(Debug)]
pub struct Identity<'a> {
    /// Places the message. All its repeats have the same, and so may other messages.
    pub coarse_key: u128,
    pub message_id: &'a [u8],
    pub body: &'a [u8],
    /// The hash of its message group; 0 if it has none.
    pub message_group: u64,
    message: BorrowedMessage<'a>,
}

impl Identity<'_> {
    /// The hash that chooses the message's broker group; `None` if its producer does.
    pub fn placed_by(&self, settings: &Deduplication, is_classic: bool) -> Option<u64> {
        if is_classic && settings.keeps_queue {
            return None;
        }
        if !is_classic && self.message_group != 0 {
            return Some(self.message_group);
        }
        u64::try_from(self.coarse_key >> u64::BITS).ok()
    }
}

impl Deduplication {
    /// A rule that this release does not know identifies no message.
    pub fn rule(&self) -> Option<DedupRule<'_>> {
        DedupRule::parse(&self.key).ok()
    }

    /// Whether a known key with other content gets an error. Under `id`, such a message is new.
    pub fn refuses_conflicts(&self) -> bool {
        self.refuse_conflicts
            .unwrap_or_else(|| self.rule().is_some_and(|rule| rule != DedupRule::Id))
    }

    /// The same in a broker group, whose replicas must agree on the default.
    pub fn refuses_conflicts_at(&self, feature_level: u32) -> bool {
        const REFUSES_BY_DEFAULT: u32 = 12;
        self.refuse_conflicts() || (feature_level >= REFUSES_BY_DEFAULT && self.refuses_conflicts())
    }
}

impl TopicKeys {
    /// Whether classic sends go to several broker groups by their keys, so that they have no order.
    pub fn spreads_sends(&self) -> bool {
        self.deduplication.as_ref().is_some_and(|settings| !settings.keeps_queue)
            && self.placement.as_ref().is_some_and(|placement| placement.queues.len() > 1)
    }

    /// The value of `dedup_spread`. Up to 0.1.5, topics spread their sends without recording it.
    pub fn has_spread(&self) -> bool {
        self.spreads_sends() || self.deduplication.as_ref().is_some_and(|settings| settings.spread)
    }
}

impl TopicSpec {
    /// Whether the change names a setting of deduplication.
    pub fn names_deduplication(&self) -> bool {
        self.dedup_key.is_some()
            || self.dedup_window_ms.or(self.dedup_max_keys).is_some()
            || self.dedup_refuse_conflicts.or(self.dedup_spread).is_some()
    }
}

pub(crate) fn validate(topic: &Topic, change: &TopicSpec) -> Result<(), InvalidSpec> {
    if !change.dedup_key().is_empty() {
        DedupRule::parse(change.dedup_key())?;
        if queues::is_internal(topic) {
            return Err(InvalidSpec::new("dedup key", "cannot be set for retries or dead letters"));
        }
    }
    if change.dedup_window_ms() != 0 && !WINDOW_MS.contains(&change.dedup_window_ms()) {
        return Err(InvalidSpec::new("dedup window", "must be between 1s and 365d"));
    }
    if change.dedup_max_keys() > MAX_KEYS {
        return Err(InvalidSpec::new("dedup max keys", "must be at most 1,000,000,000"));
    }
    Ok(())
}

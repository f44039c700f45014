//! The one map of a message's properties: classic consumers get it, and SQL92 filters read it.

use std::{
    cell::{Cell, OnceCell},
    collections::HashMap,
    str::from_utf8,
};

use super::properties::{self, push_bytes};
use crate::encoded_message::borrowed::BorrowedMessage;

/// The properties that are stored as fields, or follow from them. They override the stored ones.
const DERIVED: [&str; 13] = [
    properties::UNIQ_KEY,
    properties::TAGS,
    properties::KEYS,
    properties::SHARDING_KEY,
    properties::LITE_TOPIC,
    properties::PRIORITY,
    properties::TRACE_CONTEXT,
    properties::TRANSACTION,
    properties::TRANSACTION_ID,
    properties::RETRY_TOPIC,
    properties::CLUSTER,
    properties::REGION,
    properties::TRACE_ON,
];
/// After this many lookups in place, properties are indexed. So the time of a long expression does
/// not multiply with their number.
const MAX_SCANS: usize = 12;

/// The server's notes on a message's way. They come last in a record, and are left out if the other
/// properties fill it.
const NOTES: [&str; 7] = [
    properties::REAL_TOPIC,
    properties::REAL_QID,
    properties::TIMER_ENQUEUE_MS,
    properties::TIMER_DEQUEUE_MS,
    properties::TRANSACTION_ID,
    properties::REGION,
    properties::TRACE_ON,
];

/// The properties of a message of either protocol, read from its encoded bytes.
#[derive(Debug)]
pub struct PropertyMap<'a> {
    message: &'a BorrowedMessage<'a>,
    cluster: &'a str,
    user: Lookups<'a>,
    /// Overrides `user`.
    reserved: Lookups<'a>,
    keys: OnceCell<Vec<u8>>,
    priority: OnceCell<String>,
}

impl<'a> PropertyMap<'a> {
    /// The properties of a message that a broker of `cluster` holds.
    pub fn new(message: &'a BorrowedMessage<'a>, cluster: &'a str) -> Self {
        Self {
            message,
            cluster,
            user: Lookups::default(),
            reserved: Lookups::default(),
            keys: OnceCell::new(),
            priority: OnceCell::new(),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        // Tag filters see only the message's tag, so SQL must not see another one.
        let user = || {
            let found = self.user.find(name, self.message.user_properties());
            found.filter(|_| name != properties::TAGS)
        };
        let value = self.derived(name).or_else(|| self.reserved(name)).or_else(user)?;
        from_utf8(value).ok()
    }

    fn reserved(&self, name: &str) -> Option<&'a [u8]> {
        self.reserved.find(name, self.message.reserved_properties())
    }

    fn derived(&self, name: &str) -> Option<&[u8]> {
        let message = self.message;
        let is_stored = || self.reserved(name).is_some();

        let value: &[u8] = match name {
            properties::UNIQ_KEY => message.message_id,
            properties::TAGS => message.tag()?.as_bytes(),
            properties::KEYS if !is_stored() => {
                self.keys.get_or_init(|| Vec::from_iter(message.keys()).join(&b' '))
            }
            properties::SHARDING_KEY => message.message_group,
            properties::LITE_TOPIC => message.lite_topic,
            properties::PRIORITY => {
                let priority = message.priority?;
                self.priority.get_or_init(|| priority.to_string()).as_bytes()
            }
            properties::TRACE_CONTEXT => message.trace_context,
            // Clients set a message's transaction id only if it has this.
            properties::TRANSACTION if message.is_transactional => b"true",
            properties::TRANSACTION_ID if message.is_transactional => message.message_id,
            properties::RETRY_TOPIC if !is_stored() => message.dead_letter_origin(),
            properties::CLUSTER if !is_stored() => self.cluster.as_bytes(),
            properties::REGION => properties::DEFAULT_REGION.as_bytes(),
            properties::TRACE_ON => b"true",
            _ => return None,
        };
        (!value.is_empty()).then_some(value)
    }

    /// Encodes the map for a record. If a name repeats, a client keeps the later value.
    pub(super) fn to_text(&self) -> Vec<u8> {
        let mut text = Vec::with_capacity(256);
        for wants_notes in [false, true] {
            let mut push = |name: &[u8], value: &[u8]| {
                if NOTES.iter().any(|note| note.as_bytes() == name) == wants_notes {
                    push_bytes(&mut text, name, value);
                }
            };

            let stored = self.message.user_properties().chain(self.message.reserved_properties());
            for (name, value) in stored {
                push(name, value);
            }
            for name in DERIVED {
                push(name.as_bytes(), self.derived(name).unwrap_or_default());
            }
        }
        text
    }
}

/// The lookups in one encoded map.
#[derive(Debug, Default)]
struct Lookups<'a> {
    scans: Cell<usize>,
    index: OnceCell<HashMap<&'a [u8], &'a [u8]>>,
}

impl<'a> Lookups<'a> {
    /// If the name repeats among `entries`, the last value counts.
    fn find(
        &self,
        name: &str,
        entries: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Option<&'a [u8]> {
        let name = name.as_bytes();
        if self.scans.get() == MAX_SCANS {
            return self.index.get_or_init(|| entries.collect()).get(name).copied();
        }

        self.scans.set(self.scans.get() + 1);
        entries.filter(|(known, _)| *known == name).map(|(_, value)| value).last()
    }
}

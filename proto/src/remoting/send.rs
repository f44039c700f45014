//! Converts a classic producer's send into the messages that the log stores.

use std::{net::SocketAddr, time::Duration};

use bytes::{Buf, Bytes};

pub use super::invalid_send::InvalidSend;
use super::{
    PROPERTIES_BYTES,
    delay::{DEFAULT_LEVELS, Delay},
    properties,
    record::COMPRESSION_BITS,
};
use crate::{
    MessageGroup, Timestamp, Topic,
    classic::{Classic, Message},
    clock, limits, message,
    v2::{MessageType, SystemProperties},
};

/// Set on delivery, by the server or the client; a forwarded message must not keep them.
const TRANSIENT: [&str; 7] = [
    "MIN_OFFSET",
    properties::MAX_OFFSET,
    "CONSUME_START_TIME",
    properties::POP_CHECKPOINT,
    properties::CLUSTER,
    properties::REGION,
    properties::TRACE_ON,
];

/// The fields that the messages of one request share.
#[derive(Clone, Debug)]
pub struct Envelope {
    pub topic: Topic,
    pub sys_flag: i32,
    pub reconsume_times: i32,
    pub born: Timestamp,
    pub born_host: SocketAddr,
    /// Delays count from here, unless the leader counts them again in log time.
    pub now: Timestamp,
    /// Random. Messages without an id get one derived from it.
    pub nonce: u128,
}

impl Envelope {
    /// The message of a single send.
    ///
    /// # Errors
    /// See [`InvalidSend`].
    pub fn message(&self, flag: i32, text: &str, body: Bytes) -> Result<Message, InvalidSend> {
        self.nth(0, flag, text, body)
    }

    /// The messages of a batch.
    ///
    /// # Errors
    /// See [`InvalidSend`].
    pub fn batch(&self, input: Bytes) -> Result<Vec<Message>, InvalidSend> {
        let convert = |(nth, BatchItem { flag, body, text })| {
            self.nth(nth, flag, &String::from_utf8_lossy(&text), body)
        };
        split_batch(input)?.into_iter().enumerate().map(convert).collect()
    }

    pub(super) fn compression(&self) -> i32 {
        if self.sys_flag & 1 == 0 { 0 } else { self.sys_flag & COMPRESSION_BITS }
    }

    fn nth(&self, nth: usize, flag: i32, text: &str, body: Bytes) -> Result<Message, InvalidSend> {
        if text.len() > PROPERTIES_BYTES {
            return Err(InvalidSend::PropertiesTooLarge(text.len()));
        }
        let mut message =
            Message { topic: Some(self.topic.to_resource()), body, ..Message::default() };
        let mut system = SystemProperties {
            born_timestamp: Some(self.born.into()),
            born_host: self.born_host.to_string(),
            ..SystemProperties::default()
        };
        let mut classic = Classic {
            flag,
            compression: self.compression(),
            reconsume_times: self.reconsume_times,
            ..Classic::default()
        };
        let mut half = false;
        for (name, value) in properties::parse(text) {
            match name {
                properties::UNIQ_KEY => value.clone_into(&mut system.message_id),
                properties::TAGS => system.tag = Some(value.to_owned()),
                properties::KEYS => {
                    let keys = value.split(' ').filter(|key| !key.is_empty());
                    system.keys = keys.map(str::to_owned).collect();
                    if system.keys.len() != value.split(' ').count() {
                        // The keys alone would lose the further spaces.
                        classic.properties.insert(name.to_owned(), value.to_owned());
                    }
                }
                properties::TRACE_CONTEXT => system.trace_context = Some(value.to_owned()),
                properties::SHARDING_KEY if MessageGroup::check(value).is_ok() => {
                    system.message_group = Some(value.to_owned());
                }
                properties::PRIORITY => {
                    let priority =
                        value.parse().map_err(|_| InvalidSend::NotANumber(properties::PRIORITY));
                    system.priority = Some(priority?).filter(|priority| *priority >= 0);
                }
                properties::TRANSACTION => half = value.eq_ignore_ascii_case("true"),
                _ if TRANSIENT.contains(&name) => {}
                _ if message::is_reserved(name) => {
                    classic.properties.insert(name.to_owned(), value.to_owned());
                }
                _ => drop(message.user_properties.insert(name.to_owned(), value.to_owned())),
            }
        }
        if system.message_id.is_empty() {
            system.message_id = generated_id(self.nonce.wrapping_add(nth as u128));
        }
        let delay = Delay::of(&classic.properties, &DEFAULT_LEVELS, self.now)?;
        if half && super::retrying_group(&self.topic).is_none() {
            system.message_type = MessageType::Transaction.into();
            let immunity = message.user_properties.get(properties::CHECK_IMMUNITY);
            let immunity = immunity.and_then(|text| text.parse().ok()).map(Duration::from_secs);
            system.orphaned_transaction_recovery_duration =
                immunity.map(|wait| clock::to_wire(wait.min(limits::TRANSACTION_RECOVERY)));
        } else {
            system.delivery_timestamp = delay.map(|delay| delay.due.into());
        }
        Ok(Message { system_properties: Some(system), classic: Some(classic), ..message })
    }
}

/// A message of a batch, as it was sent.
pub(super) struct BatchItem {
    pub(super) flag: i32,
    pub(super) body: Bytes,
    /// Its properties.
    pub(super) text: Bytes,
}

/// Each message of a batch is
///
/// ```text
/// size 4 | magic 4 | CRC 4 | flag 4 | length 4 | body | length 2 | properties
/// ```
pub(super) fn split_batch(mut input: Bytes) -> Result<Vec<BatchItem>, InvalidSend> {
    fn take(input: &mut Bytes, length: usize) -> Result<Bytes, InvalidSend> {
        (length <= input.len()).then(|| input.split_to(length)).ok_or(InvalidSend::Truncated)
    }

    let mut items = Vec::new();
    while !input.is_empty() {
        if items.len() == limits::CLASSIC_BATCH {
            return Err(InvalidSend::TooManyMessages);
        }

        let mut head = take(&mut input, 20)?;
        head.advance(12);
        let flag = head.get_i32();
        let body = take(&mut input, head.get_u32() as usize)?;
        let length = take(&mut input, 2)?.get_u16();
        items.push(BatchItem { flag, body, text: take(&mut input, length.into())? });
    }
    Ok(items)
}

/// The id of a message that was sent without one. `send_id` is its request's nonce plus its position.
pub(crate) fn generated_id(send_id: u128) -> String {
    format!("{send_id:032X}")
}

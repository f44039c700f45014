//! RocketMQ's classic remoting protocol. See `docs/remoting.md`.

pub mod client;
mod codec;
pub mod delay;
mod frame;
mod header;
mod invalid_send;
pub mod json;
mod plain;
pub mod properties;
mod property_map;
pub mod recall;
pub mod record;
pub mod routes;
pub mod send;
pub mod signature;
#[cfg(test)]
mod tests;
mod ticket;
mod version;
mod wide_ticket;

pub use self::{
    frame::{Fields, Frame, InvalidFrame, Serialization},
    header::Header,
    plain::{PlainEncoder, PlainMessage},
    property_map::PropertyMap,
    ticket::{EntryTicket, Ticket},
    version::version_name,
    wide_ticket::{WideTicket, topic_id_in},
};
use crate::{ClientId, ConsumerGroup, InvalidName, Topic, admin::GroupOptions};

/// Bytes of a frame, as in RocketMQ. So the first byte of a connection is 0.
pub const FRAME_BYTES: usize = (16 << 20) - 1;
/// Bytes of a received frame's header: the properties of a message fit even if JSON escapes every
/// byte.
pub const HEADER_BYTES: usize = 256 << 10;
/// Bytes of the properties of a sent message. A record holds 32,767; the rest is for those that a
/// retry or a pop cannot do without.
pub const PROPERTIES_BYTES: usize = (32 << 10) - 512;

/// The topic that clients write traces to. Its name is reserved, so it is stored under another one.
const TRACE_TOPIC: &str = "RMQ_SYS_TRACE_TOPIC";
const STORED_TRACE_TOPIC: &str = crate::trace::TOPIC;
const RETRY_PREFIX: &str = "%RETRY%";
/// Marks the sender of a half message as a producer group.
const PRODUCER_GROUP_PREFIX: &str = "%PGROUP%";

/// The topic that a classic client means by this name.
///
/// # Errors
/// The name is invalid.
pub fn topic(name: &str) -> Result<Topic, InvalidName> {
    if name == TRACE_TOPIC { STORED_TRACE_TOPIC } else { name }.parse()
}

/// The name of a topic for classic clients.
pub fn topic_name(stored: &str) -> &str {
    if stored == STORED_TRACE_TOPIC { TRACE_TOPIC } else { stored }
}

/// The topic that holds the retries of a consumer group.
///
/// # Panics
/// Never: every group's name fits.
pub fn retry_topic(group: &ConsumerGroup) -> Topic {
    format!("{RETRY_PREFIX}{group}").parse().expect("the limits of names allow it")
}

/// The consumer group whose retries a topic holds; `None` for other topics.
pub fn retrying_group(topic: &Topic) -> Option<ConsumerGroup> {
    topic.as_str().strip_prefix(RETRY_PREFIX)?.parse().ok()
}

/// Whether the members of a consumer group that leave rebalancing to the broker pop a topic.
pub fn is_pop_mode(options: Option<&GroupOptions>, topic: &Topic, by_default: bool) -> bool {
    let is_in = |topics: &[String]| topics.iter().any(|name| name == topic.as_str());
    options.map_or(by_default, |options| {
        is_in(&options.pop_topics) || by_default && !is_in(&options.pull_topics)
    })
}

/// The sender that a classic half message is stored with: any member of its producer group.
///
/// # Errors
/// The group's name is too long or has control characters.
pub fn half_sender(producer_group: &str) -> Result<ClientId, InvalidName> {
    format!("{PRODUCER_GROUP_PREFIX}{producer_group}").parse()
}

/// The producer group of a [`half_sender`]; `None` for the sender of a gRPC half message.
pub fn producer_group(sender: &ClientId) -> Option<&str> {
    sender.as_str().strip_prefix(PRODUCER_GROUP_PREFIX)
}

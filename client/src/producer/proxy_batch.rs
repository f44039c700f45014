//! Batch limitations of Apache RocketMQ's proxy: it returns one result for an entire batch, ignores
//! message groups and delivery times in it, and applies the first message's encoding to all.

use bytes::Bytes;
use prost::Message as _;
use proto::v2;

/// Whether the proxy stores these encoded messages correctly as one batch.
pub(super) fn is_supported(messages: &[Bytes]) -> bool {
    messages.iter().all(|encoded| {
        let system =
            v2::Message::decode(encoded.clone()).ok().and_then(|message| message.system_properties);
        system.is_some_and(|system| {
            system.message_type() == v2::MessageType::Normal
                && system.body_encoding() == v2::Encoding::Identity
        })
    })
}

/// One result for each message, from the result of their batch.
pub(super) fn expand(batch: &v2::SendResultEntry, count: usize) -> Vec<v2::SendResultEntry> {
    let entry = |n| v2::SendResultEntry {
        status: batch.status.clone(),
        offset: batch.offset.saturating_add(n),
        ..Default::default()
    };
    (0..).take(count).map(entry).collect()
}

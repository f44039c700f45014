//! The properties of a message as one text: `name \x01 value \x02`, repeated.

use std::borrow::Cow;

pub const UNIQ_KEY: &str = "UNIQ_KEY";
pub const TAGS: &str = "TAGS";
pub const KEYS: &str = "KEYS";
pub const SHARDING_KEY: &str = "__SHARDINGKEY";
pub const PRIORITY: &str = "_SYS_MSG_PRIORITY_";
pub const TRACE_CONTEXT: &str = "TRACE_CONTEXT";
pub const TRANSACTION: &str = "TRAN_MSG";
pub const PRODUCER_GROUP: &str = "PGROUP";
pub const RETRY_TOPIC: &str = "RETRY_TOPIC";
pub const ORIGIN_MESSAGE_ID: &str = "ORIGIN_MESSAGE_ID";
pub const LITE_TOPIC: &str = "__LITE_TOPIC";
pub const WAIT: &str = "WAIT";
pub const DELAY: &str = "DELAY";
pub const REAL_TOPIC: &str = "REAL_TOPIC";
pub const REAL_QID: &str = "REAL_QID";
pub const TIMER_ENQUEUE_MS: &str = "TIMER_ENQUEUE_MS";
pub const TIMER_DEQUEUE_MS: &str = "TIMER_DEQUEUE_MS";
pub const TIMER_DEL_UNIQKEY: &str = "TIMER_DEL_UNIQKEY";
pub const TIMER_OUT_MS: &str = "TIMER_OUT_MS";
pub(super) const TRANSACTION_ID: &str = "__transactionId__";
pub const CHECK_IMMUNITY: &str = "CHECK_IMMUNITY_TIME_IN_SECONDS";
pub const REPLY_TO_CLIENT: &str = "REPLY_TO_CLIENT";
pub const CLUSTER: &str = "CLUSTER";
pub const REGION: &str = "MSG_REGION";
pub const TRACE_ON: &str = "TRACE_ON";
/// Clients add it to each message that they pull.
pub(super) const MAX_OFFSET: &str = "MAX_OFFSET";
/// The receipt of a popped message.
pub(super) const POP_CHECKPOINT: &str = "POP_CK";
/// The only value of [`REGION`].
pub const DEFAULT_REGION: &str = "DefaultRegion";

const AFTER_NAME: char = '\u{1}';
const AFTER_VALUE: char = '\u{2}';
/// A record stores the length of its properties as an `i16`.
pub(super) const RECORD_BYTES: usize = i16::MAX as usize;

/// Names and values. As in RocketMQ, those with an empty name or value are skipped.
pub fn parse(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let pairs = text.split(AFTER_VALUE).filter_map(|pair| pair.split_once(AFTER_NAME));
    pairs.filter(|(name, value)| !name.is_empty() && !value.is_empty())
}

/// Removes the marks of a transaction from a received message that another producer group passes on.
/// That producer has begun no transaction, and would never commit it.
pub fn without_ended_transaction<'a>(text: &'a str, producer_group: &str) -> Cow<'a, str> {
    let is_foreign = !producer_group.is_empty()
        && parse(text).any(|(name, value)| name == PRODUCER_GROUP && value != producer_group);
    if !is_foreign || !parse(text).any(|(name, _)| [MAX_OFFSET, POP_CHECKPOINT].contains(&name)) {
        return text.into();
    }

    let is_kept = |pair: &&str| {
        !matches!(pair.split_once(AFTER_NAME), Some((TRANSACTION | PRODUCER_GROUP, _)))
    };
    text.split_inclusive(AFTER_VALUE).filter(is_kept).collect::<String>().into()
}

/// Appends a property, unless it is empty, would be read as several, or does not fit a record.
pub fn push(text: &mut String, name: &str, value: &str) {
    if may_follow(text.len(), name.as_bytes(), value.as_bytes()) {
        text.push_str(name);
        text.push(AFTER_NAME);
        text.push_str(value);
        text.push(AFTER_VALUE);
    }
}

/// Like [`push`]. Returns whether the property was appended.
pub(super) fn push_bytes(text: &mut Vec<u8>, name: &[u8], value: &[u8]) -> bool {
    let is_valid = may_follow(text.len(), name, value);
    if is_valid {
        text.extend_from_slice(name);
        text.push(AFTER_NAME as u8);
        text.extend_from_slice(value);
        text.push(AFTER_VALUE as u8);
    }
    is_valid
}

/// Whether a property can follow `length` bytes of others in a record.
fn may_follow(length: usize, name: &[u8], value: &[u8]) -> bool {
    let splits_name = |byte: &u8| matches!(char::from(*byte), AFTER_NAME | AFTER_VALUE);
    !value.is_empty()
        && length + name.len() + value.len() + 2 <= RECORD_BYTES
        && !name.iter().any(splits_name)
        && !value.contains(&(AFTER_VALUE as u8))
}

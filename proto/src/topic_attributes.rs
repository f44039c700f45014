//! Topic attributes in RocketMQ's syntax: `+key=value` sets one, `-key` removes it.

use crate::{
    lite::{InvalidAttribute, TopicAttributes},
    v2::MessageType,
};

/// The attribute that holds the type of a topic's messages.
pub const MESSAGE_TYPE: &str = "message.type";
/// The attribute that holds the retention time, in hours.
pub const RESERVE_TIME: &str = "reserve.time";
/// The unit of [`RESERVE_TIME`].
pub const HOUR_MS: u64 = 60 * 60 * 1000;
const CLEANUP_POLICY: &str = "cleanup.policy";
const QUEUE_TYPE: &str = "queue.type";
const NAMES: &[&str] = &[
    MESSAGE_TYPE,
    RESERVE_TIME,
    TopicAttributes::NAMES[0],
    TopicAttributes::NAMES[1],
    CLEANUP_POLICY,
    QUEUE_TYPE,
];
const BROKER_DEFAULT: &str = "-1";

/// The message types that a MIXED topic accepts.
pub const MIXED: [MessageType; 4] =
    [MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction];

/// The requested changes; `None` for attributes that are not given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AttributeChanges {
    /// The message types to accept.
    pub types: Option<Vec<MessageType>>,
    /// The retention time; 0 means the broker's default.
    pub retention_ms: Option<u64>,
    /// Changes of the lite attributes, as written.
    pub lite: Vec<String>,
}

/// Parses a comma-separated list of attributes.
///
/// # Errors
/// An attribute is malformed or unknown, or its value is not supported.
pub fn parse(attributes: &str) -> Result<AttributeChanges, InvalidAttribute> {
    let mut changes = AttributeChanges::default();
    for attribute in attributes.split(',').map(str::trim).filter(|a| !a.is_empty()) {
        let set = attribute.strip_prefix('+').and_then(|set| set.split_once('='));
        let (key, value) = match (set, attribute.strip_prefix('-')) {
            (Some((key, value)), _) => (key, Some(value)),
            (None, Some(key)) => (key, None),
            (None, None) => return Err(InvalidAttribute::Syntax(attribute.to_owned())),
        };
        match (key, value) {
            // Removing the attribute makes it a NORMAL topic.
            (MESSAGE_TYPE, _) => changes.types = Some(types(value.unwrap_or("NORMAL"))?),
            (RESERVE_TIME, _) => {
                changes.retention_ms = Some(parse_reserve_time(value.unwrap_or(BROKER_DEFAULT))?);
            }
            (CLEANUP_POLICY, None | Some("DELETE")) | (QUEUE_TYPE, None | Some("SimpleCQ")) => {}
            (CLEANUP_POLICY, Some(other)) => {
                return Err(invalid(key, other, "DELETE: compacted topics are not supported"));
            }
            (QUEUE_TYPE, Some(other)) => {
                return Err(invalid(key, other, "SimpleCQ, which takes batches too"));
            }
            _ if TopicAttributes::NAMES.contains(&key) => changes.lite.push(attribute.to_owned()),
            _ => return Err(InvalidAttribute::Unknown { name: key.to_owned(), known: NAMES }),
        }
    }
    Ok(changes)
}

fn invalid(name: &str, value: &str, expected: &str) -> InvalidAttribute {
    let name = name.to_owned();
    let value = value.to_owned();
    let expected = expected.to_owned();
    InvalidAttribute::Value { name, value, expected }
}

/// Converts a `reserve.time` value to milliseconds.
///
/// # Errors
/// It is neither a positive number of hours nor -1.
pub fn parse_reserve_time(hours: &str) -> Result<u64, InvalidAttribute> {
    if hours == BROKER_DEFAULT {
        return Ok(0);
    }
    let ms = hours.parse::<u64>().ok().and_then(|hours| hours.checked_mul(HOUR_MS));
    let expected = "a number of hours, or -1 for the broker's default";
    ms.filter(|ms| *ms > 0).ok_or_else(|| invalid(RESERVE_TIME, hours, expected))
}

/// The message types that a `message.type` value stands for.
///
/// # Errors
/// It names no type.
pub fn types(name: &str) -> Result<Vec<MessageType>, InvalidAttribute> {
    let upper = name.to_ascii_uppercase();
    match MessageType::from_str_name(&upper) {
        None if upper == "MIXED" || upper == "UNSPECIFIED" => Ok(MIXED.to_vec()),
        Some(MessageType::Unspecified) | None => {
            let expected = "NORMAL, FIFO, DELAY, TRANSACTION, LITE, PRIORITY or MIXED";
            Err(invalid(MESSAGE_TYPE, name, expected))
        }
        Some(one) => Ok(vec![one]),
    }
}

/// Formats the message types that a topic accepts.
#[must_use]
pub fn describe(accepts: &[i32]) -> String {
    let of = |one: &MessageType| accepts.contains(&(*one as i32));
    if MIXED.iter().all(of) {
        return "MIXED".into();
    }
    let name = |&number: &i32| match MessageType::try_from(number) {
        Ok(one) => one.as_str_name().to_owned(),
        Err(_) => number.to_string(),
    };
    accepts.iter().map(name).collect::<Vec<_>>().join("+")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_type_is_read() {
        let one = |text| parse(text).unwrap().types;
        assert_eq!(one("+message.type=FIFO"), Some(vec![MessageType::Fifo]));
        assert_eq!(one("+message.type=fifo"), Some(vec![MessageType::Fifo]));
        assert_eq!(one("-message.type"), Some(vec![MessageType::Normal]));
        assert_eq!(one("+message.type=MIXED"), Some(MIXED.to_vec()));
        assert_eq!(one(""), None);
    }

    #[test]
    fn what_is_not_an_attribute_of_ours_is_named() {
        for bad in ["message.type=FIFO", "+message.type", "+message.type=X", "+queue.type=BatchCQ"]
        {
            assert!(parse(bad).is_err(), "{bad}");
        }
        let error = parse("+cleanup.policy=COMPACTION").unwrap_err().to_string();
        assert!(error.contains("cleanup.policy") && error.contains("compacted"), "{error}");
        let error = parse("+colour=red").unwrap_err().to_string();
        assert!(error.contains("colour") && error.contains(MESSAGE_TYPE), "{error}");
        let defaults = parse("+cleanup.policy=DELETE,+queue.type=SimpleCQ");
        assert_eq!(defaults, Ok(AttributeChanges::default()));
    }

    #[test]
    fn the_time_to_keep_is_read_in_hours() {
        let kept = |text| parse(text).map(|changes| changes.retention_ms).ok();
        assert_eq!(kept("+reserve.time=2"), Some(Some(7_200_000)));
        assert_eq!(kept("+reserve.time=-1"), Some(Some(0)));
        assert_eq!(kept("-reserve.time"), Some(Some(0)));
        assert_eq!(kept("+message.type=FIFO"), Some(None));
        for bad in ["+reserve.time=0", "+reserve.time=2h", "+reserve.time=-2"] {
            assert_eq!(kept(bad), None, "{bad}");
        }
    }

    #[test]
    fn what_a_topic_accepts_has_a_name() {
        let numbers = |types: &[MessageType]| types.iter().map(|t| *t as i32).collect::<Vec<_>>();
        assert_eq!(describe(&numbers(&[MessageType::Delay])), "DELAY");
        assert_eq!(describe(&numbers(&MIXED)), "MIXED");
        assert_eq!(describe(&numbers(&[MessageType::Normal, MessageType::Fifo])), "NORMAL+FIFO");
        assert_eq!(describe(&[99]), "99");
    }
}

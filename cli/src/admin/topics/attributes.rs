//! Topic attributes in RocketMQ's syntax: `+key=value` sets one, `-key` removes it.

use anyhow::{Result, bail};
use proto::{lite::TopicAttributes, v2::MessageType};

const MESSAGE_TYPE: &str = "message.type";
/// The retention time in hours.
const RESERVE_TIME: &str = "reserve.time";
const BROKER_DEFAULT: &str = "-1";
const HOUR_MS: u64 = 60 * 60 * 1000;

/// The message types that a MIXED topic accepts.
const MIXED: [MessageType; 4] =
    [MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction];

/// The requested changes; `None` for attributes that are not given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AttributeChanges {
    pub(crate) types: Option<Vec<MessageType>>,
    /// The retention time; 0 means the broker's default.
    pub(crate) retention_ms: Option<u64>,
    /// Changes of the lite attributes, as written.
    pub(crate) lite: Vec<String>,
}

/// Parses a comma-separated list of attributes.
pub(crate) fn parse(attributes: &str) -> Result<AttributeChanges> {
    let mut changes = AttributeChanges::default();
    for attribute in attributes.split(',').map(str::trim).filter(|a| !a.is_empty()) {
        let (key, value) = if let Some(set) = attribute.strip_prefix('+') {
            let Some((key, value)) = set.split_once('=') else {
                bail!("attribute {attribute:?} has no value; write +{MESSAGE_TYPE}=FIFO");
            };
            (key, Some(value))
        } else if let Some(key) = attribute.strip_prefix('-') {
            (key, None)
        } else {
            bail!("attribute {attribute:?} must begin with + or -; write +{MESSAGE_TYPE}=FIFO");
        };
        match key {
            // Removing the attribute makes it a NORMAL topic.
            MESSAGE_TYPE => changes.types = Some(types(value.unwrap_or("NORMAL"))?),
            RESERVE_TIME => {
                changes.retention_ms = Some(parse_reserve_time(value.unwrap_or(BROKER_DEFAULT))?);
            }
            name if TopicAttributes::NAMES.contains(&name) => {
                changes.lite.push(attribute.to_owned());
            }
            other => bail!(
                "attribute {other:?} is not supported; those that are: {MESSAGE_TYPE}, \
                 {RESERVE_TIME}, {}",
                TopicAttributes::NAMES.join(", ")
            ),
        }
    }
    Ok(changes)
}

/// Converts a `reserve.time` value to milliseconds.
pub(crate) fn parse_reserve_time(hours: &str) -> Result<u64> {
    if hours == BROKER_DEFAULT {
        return Ok(0);
    }
    match hours.parse::<u64>().ok().and_then(|hours| hours.checked_mul(HOUR_MS)) {
        Some(ms) if ms > 0 => Ok(ms),
        Some(_) | None => bail!(
            "{RESERVE_TIME}={hours} is not a number of hours; {BROKER_DEFAULT} uses the broker's \
             default"
        ),
    }
}

pub(crate) fn types(name: &str) -> Result<Vec<MessageType>> {
    let name = name.to_ascii_uppercase();
    if name == "MIXED" {
        return Ok(MIXED.to_vec());
    }
    match MessageType::from_str_name(&name) {
        Some(MessageType::Unspecified) | None => bail!(
            "{name:?} is not a message type; choose NORMAL, FIFO, DELAY, TRANSACTION, LITE, \
             PRIORITY or MIXED"
        ),
        Some(one) => Ok(vec![one]),
    }
}

/// Formats the message types that a topic accepts.
pub(crate) fn describe(accepts: &[i32]) -> String {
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
        assert!(error.contains("cleanup.policy") && error.contains(MESSAGE_TYPE), "{error}");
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

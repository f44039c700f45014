//! Bodies in the dialect of fastjson, whose maps may have objects as keys.

pub(super) mod coerce;
pub(super) mod syntax;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

/// Parses a body as leniently as RocketMQ does, which clients rely on: numbers and booleans may be
/// quoted, strings may be numbers, a list may be its only item, null is an absent field, and the
/// names of fields may have any letter case.
///
/// # Errors
/// The body is malformed even so, or lacks a field.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, serde_json::Error> {
    let value = serde_json::from_slice(body)
        .or_else(|_| serde_json::from_str(&syntax::standardize(&String::from_utf8_lossy(body))))?;
    T::deserialize(coerce::Coerced(value))
}

/// The constant of a Java enum that a body gives by its ordinal, or by its name in any case.
pub fn constant(text: &str, constants: &[&'static str]) -> Option<&'static str> {
    let by_ordinal = text.parse().ok().and_then(|ordinal: usize| constants.get(ordinal));
    by_ordinal.or_else(|| constants.iter().find(|name| name.eq_ignore_ascii_case(text))).copied()
}

/// A queue as bodies name it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MessageQueue {
    pub broker_name: String,
    pub queue_id: u32,
    pub topic: String,
}

/// An object with one member, `offsetTable`, that maps queues to values. This is not valid JSON.
///
/// # Panics
/// Never: a queue consists of strings and a number.
pub fn offset_table(entries: impl IntoIterator<Item = (MessageQueue, Value)>) -> String {
    let entry = |(queue, value)| {
        format!("{}:{value}", serde_json::to_string(&queue).expect("texts and a number"))
    };
    let entries: Vec<String> = entries.into_iter().map(entry).collect();
    format!("{{\"offsetTable\":{{{}}}}}", entries.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct Body {
        id: String,
        on: bool,
        queues: Vec<MessageQueue>,
    }

    #[test]
    fn the_forms_that_fastjson_accepts_are_equal() {
        let queues = vec![MessageQueue { queue_id: 3, ..MessageQueue::default() }];
        let expected = Body { id: "7".into(), on: true, queues };
        for text in [
            r#"{"id":"7","on":true,"queues":[{"queueId":3}]}"#,
            r#"{"id":7,"on":"true","queues":[null,{"queueId":"3","topic":null}]}"#,
            r#"{"ID":"7","isOn":true,"Queues":[{"queue_id":3}]}"#,
            r#"{"Id":"0","id":"7","on":true,"queues":[{"QUEUE-ID":3,"queueid":3}]}"#,
            r#"{"id":"0","id":"\x37","on":1,"queues":{"queueId":3.0}}"#,
            "{'id':'7' 'on':true,'other':{0:'\t\"\\''},'queues':Set[{'queueId':3L},],}\0",
        ] {
            assert_eq!(parse::<Body>(text.as_bytes()).unwrap(), expected, "{text}");
        }
        assert_eq!(parse::<Body>(br#"{"id":null,"queues":""}"#).unwrap(), Body::default());
    }

    #[test]
    fn a_queue_that_is_a_key_becomes_a_string() {
        let queue = MessageQueue { queue_id: 3, ..MessageQueue::default() };
        let table: Value = parse(offset_table([(queue.clone(), 7.into())]).as_bytes()).unwrap();
        assert_eq!(table["offsetTable"][serde_json::to_string(&queue).unwrap()], 7);
        let nested = format!("{}{}", "{".repeat(100), "}:1".repeat(100));
        assert!(parse::<Value>(nested.as_bytes()).is_err());
    }

    #[test]
    fn malformed_bodies_are_refused() {
        let deep = "[".repeat(100_000);
        let queue = r#"{"queues":[{"queueId":"x"}]}"#;
        for text in ["", "{", "{} x", "{'id':'7}", "{'id':}", "{'on':'no'}", "[]", queue, &deep] {
            assert!(parse::<Body>(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn constants_are_found_by_ordinal_and_name() {
        let found =
            ["1", "BroadCasting", "2", ""].map(|text| constant(text, &["BROADCASTING", "B"]));
        assert_eq!(found, [Some("B"), Some("BROADCASTING"), None, None]);
    }
}

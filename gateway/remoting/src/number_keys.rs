//! Bodies with maps whose keys are numbers.
//!
//! RocketMQ leaves such keys unquoted for a client before 4.9.4. That is not JSON, but some of these
//! clients look for broker id 0 as a number.

use proto::remoting::Frame;
use serde_json::Value;

use super::call::{Call, json, success};

/// The version ordinal of RocketMQ 4.9.4.
const STANDARD_JSON_VERSION: i32 = 401;
/// The members that map numbers to something.
const BY_NUMBER: [&str; 3] = ["brokerAddrs", "currIdMap", "hostedQueues"];

/// A successful response with this body, in the form that the client's version expects.
pub(super) fn json_for(call: &Call, body: &Value) -> Frame {
    let is_standard = call.frame.version >= STANDARD_JSON_VERSION
        || call.text("acceptStandardJsonOnly").eq_ignore_ascii_case("true");
    if is_standard { json(body) } else { success().with_body(unquoted(body, false)) }
}

fn unquoted(value: &Value, is_by_number: bool) -> String {
    match value {
        Value::Object(members) => {
            let member = |(key, value): (&String, &Value)| {
                let value = unquoted(value, BY_NUMBER.contains(&key.as_str()));
                match key.parse::<u64>() {
                    Ok(number) if is_by_number => format!("{number}:{value}"),
                    Ok(_) | Err(_) => format!("{}:{value}", Value::from(key.as_str())),
                }
            };
            format!("{{{}}}", Vec::from_iter(members.iter().map(member)).join(","))
        }
        Value::Array(items) => {
            format!(
                "[{}]",
                Vec::from_iter(items.iter().map(|item| unquoted(item, false))).join(",")
            )
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

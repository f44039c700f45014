//! Parses the audit log as a log system would: as JSON lines, or as logfmt.

use serde_json::{Deserializer, Value, json};

const MESSAGE: &str = "administrative change";

/// The fields of each change in a log of either format.
pub(crate) fn changes(log: &str) -> Vec<Value> {
    let parse = |line: &str| {
        let mut fields = match serde_json::from_str::<Value>(line) {
            Ok(mut event) => event["fields"].take(),
            Err(_) => logfmt(line.split_once(MESSAGE).expect("it was filtered").1),
        };
        for name in ["old", "new", "request", "result"] {
            if let Some(text) = fields[name].as_str() {
                fields[name] = serde_json::from_str(text).expect(line);
            }
        }
        fields
    };
    log.lines().filter(|line| line.contains(MESSAGE)).map(parse).collect()
}

fn logfmt(mut rest: &str) -> Value {
    let mut fields = json!({});
    while !rest.is_empty() {
        let (name, text) = rest.trim_start().split_once('=').expect(rest);
        let end = if text.starts_with('"') {
            let mut quoted = Deserializer::from_str(text).into_iter();
            fields[name] = quoted.next().and_then(Result::ok).expect(text);
            quoted.byte_offset()
        } else {
            let end = text.find(' ').unwrap_or(text.len());
            fields[name] = text[..end].into();
            end
        };
        rest = &text[end..];
    }
    fields
}

/// The last change with this action has the `expected` fields. Objects may have more.
#[track_caller]
pub(super) fn assert_last(log: &str, action: &str, expected: &Value) {
    let last = changes(log).into_iter().rfind(|it| it["action"] == action);
    let last = last.unwrap_or_else(|| panic!("no {action} in {log}"));
    assert!(includes(&last, expected), "{last} lacks {expected}");
}

fn includes(found: &Value, expected: &Value) -> bool {
    let Some(fields) = expected.as_object() else { return found == expected };
    fields.iter().all(|(name, value)| found.get(name).is_some_and(|it| includes(it, value)))
}

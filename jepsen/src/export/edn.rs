//! Exports events as EDN maps, one per line, for Jepsen's own tools.
//!
//! Jepsen's log checker (`jepsen.tests.kafka`) reads `:send`, `:poll` and `:assign`, and its
//! register models read `:read`, `:write` and `:cas` on a key. Matching operations use those names;
//! all others keep their names from the history file.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write};

use serde_json::Value;

use super::appends::{appended, appends};
use crate::history::{Body, Call, Event, Key, Process, Record, Response};

/// Fields whose values are written as keywords.
const KEYWORDS: [&str; 2] = ["type", "f"];

/// An event in the vocabulary of Jepsen's checkers.
struct Translated {
    kind: &'static str,
    name: &'static str,
    value: String,
}

/// Writes one map per event, and an `:assign` operation wherever a reader seeks.
pub fn edn(events: &[Event], record: &Record, mut to: impl Write) -> io::Result<()> {
    let appends = appends(record);
    let mut in_flight: BTreeMap<u64, (&Call, u64)> = BTreeMap::new();
    let mut readers: BTreeMap<(u64, Key), u64> = BTreeMap::new();
    let mut index = 0;
    for event in events {
        let mut translated = None;
        if let Process::Client(process) = event.process {
            if let Body::Invoke { call, .. } = &event.body {
                in_flight.insert(process, (call, event.index));
            }
            let (call, invocation) = in_flight[&process];
            translated = translate(call, &event.body, appends.get(&invocation).copied());
            if seeks(process, call, &event.body, &mut readers) {
                for kind in ["invoke", "ok"] {
                    let time = event.time;
                    writeln!(
                        to,
                        "{{:index {index}, :time {time}, :process {process}, :type :{kind}, \
                         :f :assign, :value []}}"
                    )?;
                    index += 1;
                }
            }
        }
        let mut line: Value = serde_json::from_str(&event.to_line())?;
        line["index"] = index.into();
        let mut text = String::new();
        match translated {
            Some(translated) => {
                if let Some(fields) = line.as_object_mut() {
                    fields.remove("value");
                }
                line["type"] = translated.kind.into();
                line["f"] = translated.name.into();
                map(&line, &mut text);
                text.truncate(text.len() - 1);
                let _ = write!(text, ", :value {}}}", translated.value);
            }
            None => map(&line, &mut text),
        }
        writeln!(to, "{text}")?;
        index += 1;
    }
    Ok(())
}

/// Whether a client starts a poll away from its position. Updates the position.
fn seeks(process: u64, call: &Call, body: &Body, readers: &mut BTreeMap<(u64, Key), u64>) -> bool {
    let Call::Poll { key, from, .. } = call else { return false };
    match body {
        Body::Invoke { .. } => {
            let Some(from) = *from else { return false };
            readers.insert((process, *key), from).is_some_and(|at| at != from)
        }
        Body::Ok(Response::Poll { entries, .. }) => {
            if let Some(last) = entries.last() {
                readers.insert((process, *key), last.offset + 1);
            }
            false
        }
        _ => false,
    }
}

/// `append` is the completion type of the operation, if it is an append.
fn translate(call: &Call, body: &Body, append: Option<&'static str>) -> Option<Translated> {
    let answer = match body {
        Body::Ok(answer) => Some(answer),
        _ => None,
    };
    let mut kind = match body {
        Body::Invoke { .. } => "invoke",
        Body::Ok(_) => "ok",
        Body::Fail { .. } => "fail",
        Body::Info { .. } | Body::Fault(_) | Body::Observed(_) => "info",
    };
    let (name, value) = match (call, answer) {
        (Call::Send { key, .. } | Call::Prepare { key, .. }, answer) => {
            let append = append?;
            if kind != "invoke" {
                kind = append;
            }
            let offsets: &[u64] = match answer {
                Some(Response::Send { offsets }) => offsets,
                _ => &[],
            };
            let mut value = String::new();
            for (nth, id) in appended(call).iter().enumerate() {
                let sent = match offsets.get(nth) {
                    Some(offset) => format!("[{offset} {}]", id.0),
                    None => id.0.to_string(),
                };
                let _ = write!(value, "{}[:send {key} {sent}]", if nth == 0 { "" } else { " " });
            }
            ("send", format!("[{value}]"))
        }
        (Call::Poll { key, .. }, Some(Response::Poll { entries, .. })) if !entries.is_empty() => {
            let entries: Vec<String> =
                entries.iter().map(|e| format!("[{} {}]", e.offset, e.id.0)).collect();
            ("poll", format!("[[:poll {{{key} [{}]}}]]", entries.join(" ")))
        }
        (Call::Poll { .. }, Some(_)) => ("poll", "[[:poll {}]]".into()),
        (Call::Poll { .. }, None) => ("poll", "[[:poll]]".into()),
        (Call::Write { register, value }, _) => ("write", tuple(register, value)),
        (Call::Cas { register, expected, value }, answer) => {
            if answer == Some(&Response::Cas { done: false }) {
                kind = "fail";
            }
            ("cas", tuple(register, format!("[{expected} {value}]")))
        }
        (Call::Read { register }, Some(Response::Read { value: Some(value) })) => {
            ("read", tuple(register, value))
        }
        (Call::Read { register }, _) => ("read", tuple(register, "nil")),
        (Call::Commit { group, key, offset }, _) => {
            ("write", tuple(&format!("{group}/{key}"), offset))
        }
        (Call::Query { group, key }, Some(Response::Query { offset: Some(offset) })) => {
            ("read", tuple(&format!("{group}/{key}"), offset))
        }
        (Call::Query { group, key }, _) => ("read", tuple(&format!("{group}/{key}"), "nil")),
        _ => return None,
    };
    Some(Translated { kind, name, value })
}

/// A `[key value]` tuple for one of several registers.
fn tuple(register: &str, value: impl std::fmt::Display) -> String {
    let mut text = String::from("[");
    string(register, &mut text);
    let _ = write!(text, " {value}]");
    text
}

fn map(line: &Value, to: &mut String) {
    let Value::Object(fields) = line else { return };
    to.push('{');
    for (nth, (name, value)) in fields.iter().enumerate() {
        if 0 < nth {
            to.push_str(", ");
        }
        to.push_str(&keyword(name));
        to.push(' ');
        match value {
            Value::String(text) if KEYWORDS.contains(&name.as_str()) => to.push_str(&keyword(text)),
            // The nemesis and the observer have names instead of numbers.
            Value::String(text) if name == "process" => to.push_str(&keyword(text)),
            value => term(value, to),
        }
    }
    to.push('}');
}

/// Jepsen writes names with hyphens.
fn keyword(name: &str) -> String {
    format!(":{}", name.replace('_', "-"))
}

fn term(value: &Value, to: &mut String) {
    match value {
        Value::Null => to.push_str("nil"),
        Value::Bool(_) | Value::Number(_) => {
            let _ = write!(to, "{value}");
        }
        Value::String(text) => string(text, to),
        Value::Array(items) => {
            to.push('[');
            for (nth, item) in items.iter().enumerate() {
                if 0 < nth {
                    to.push(' ');
                }
                term(item, to);
            }
            to.push(']');
        }
        Value::Object(_) => map(value, to),
    }
}

fn string(text: &str, to: &mut String) {
    to.push('"');
    for c in text.chars() {
        match c {
            '"' => to.push_str("\\\""),
            '\\' => to.push_str("\\\\"),
            '\n' => to.push_str("\\n"),
            '\r' => to.push_str("\\r"),
            '\t' => to.push_str("\\t"),
            c => to.push(c),
        }
    }
    to.push('"');
}

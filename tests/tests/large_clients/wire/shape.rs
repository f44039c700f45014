//! The members of a frame and their types, without their values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::client::Received;

/// Members whose keys are data, such as the names of topics. So are those that end in `Table`.
const MAPS: [&str; 7] = [
    "attributes",
    "brokerAddrs",
    "currIdMap",
    "data",
    "hostedQueues",
    "table",
    "consumeStatsList[]",
];

/// The type of each member, by its path.
type Shape = BTreeMap<String, &'static str>;

fn shape(Received { frame, header }: &Received) -> Shape {
    let mut shape = Shape::new();
    // A remark is for people, and any client must do without one.
    for (name, value) in header.iter().filter(|(name, _)| *name != "remark") {
        add(&mut shape, format!("header.{name}"), value);
    }
    match proto::remoting::json::parse::<Value>(&frame.body) {
        Ok(body) if body.is_object() || body.is_array() => {
            add(&mut shape, "body".to_owned(), &body);
            let is_standard = serde_json::from_slice::<Value>(&frame.body).is_ok();
            shape.insert("syntax".to_owned(), if is_standard { "standard" } else { "fastjson's" });
        }
        _ if frame.body.is_empty() => {}
        _ => drop(shape.insert("body".to_owned(), "bytes")),
    }
    shape
}

fn add(shape: &mut Shape, path: String, value: &Value) {
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(items) => {
            items.iter().for_each(|item| add(shape, format!("{path}[]"), item));
            "a list"
        }
        Value::Object(members) => {
            let last = path.rsplit('.').next().unwrap_or_default();
            let is_map = last.ends_with("Table") || MAPS.contains(&last);
            for (name, member) in members {
                add(shape, format!("{path}.{}", if is_map { "*" } else { name }), member);
            }
            "an object"
        }
    };
    shape.insert(path, kind);
}

/// What RocketMQ writes and RaftMQ does not, or writes otherwise. Further members do no harm.
pub(super) fn differences(ours: &Received, theirs: &Received) -> BTreeSet<String> {
    let ours = shape(ours);
    let theirs = shape(theirs);
    let has_parent = |path: &str| {
        let parent = path.strip_suffix("[]").or_else(|| Some(path.rsplit_once('.')?.0));
        parent.is_none_or(|parent| parent == "header" || ours.contains_key(parent))
    };
    let difference = |(path, kind): (&String, &&str)| match ours.get(path) {
        None => has_parent(path).then(|| format!("no {path}")),
        Some(found) => (found != kind).then(|| format!("{path} is {found}, not {kind}")),
    };
    theirs.iter().filter_map(difference).collect()
}

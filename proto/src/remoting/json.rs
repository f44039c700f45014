//! Bodies in the dialect of fastjson, whose maps may have objects as keys.

use serde::{Deserialize, Serialize};
use serde_json::Value;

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

//! The records that brokers write, and their index keys.
//!
//! A record names one message by its id, or several by their offsets. The second form costs the same
//! for any number of messages. It is indexed by *spans*: aligned runs of 1, 16, 256 or more offsets.
//! A record takes the shortest spans of which a few cover it, so a query looks up one span of each
//! length.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use prost::Message as _;

use super::{lines, push_line};
use crate::admin::{TraceRecord, trace_event::Kind};
use crate::tag_hash;

/// The first field of a record's line. The second is the record, in Base64.
const MARK: &str = "RaftMQ";
/// Each length of a span has this many more bits than the previous one.
const SPAN_STEP: usize = 4;
/// The bits of the longest span.
const MAX_SPAN_BITS: u32 = 40;
/// A record takes longer spans if it would need more than these.
const MAX_SPANS: u64 = 4;

/// Appends a record to the body of a trace message.
pub fn push_record(body: &mut String, record: &TraceRecord) {
    push_line(body, &[MARK, &BASE64_STANDARD.encode(record.encode_to_vec())]);
}

/// Whether a broker wrote this body. It then begins with a record.
pub fn has_records(body: &str) -> bool {
    body.starts_with(MARK)
}

/// The records of a body, without malformed ones: any producer may write to the trace topic.
pub fn read_records(body: &str) -> impl Iterator<Item = TraceRecord> {
    lines(body).filter_map(|fields| {
        let [MARK, encoded] = fields[..] else { return None };
        let bytes = BASE64_STANDARD.decode(encoded).ok()?;
        TraceRecord::decode(&bytes[..]).ok()
    })
}

/// The keys under which a record is found.
pub fn index_keys(record: &TraceRecord) -> Vec<String> {
    let Some(event) = &record.event else { return Vec::new() };
    if event.kind() == Kind::Gap {
        return vec![gap_key(&event.topic)];
    }

    if let (Some(first), Some(last)) = (record.ranges.first(), record.ranges.last()) {
        let spans = |bits: u32| (first.first_offset >> bits)..=(last.last_offset >> bits);
        let is_short = |bits: &u32| spans(*bits).end() - spans(*bits).start() < MAX_SPANS;
        let bits = span_bits().find(is_short).unwrap_or(MAX_SPAN_BITS);

        let key = |span| span_key(record.topic_id, first.queue_id, bits, span);
        return spans(bits).map(key).collect();
    }

    let ids = [&event.message_id, &event.first_message_id].into_iter().filter(|id| !id.is_empty());
    let keys = event.keys.iter().map(|key| message_key(&event.topic, key));
    ids.map(|id| id_key(id)).chain(keys).collect()
}

/// The key of the records that name a message by its id. Classic tools look the id itself up, but
/// get all keys of a trace message in one property, which has separators.
pub fn id_key(id: &str) -> String {
    if id.contains(|c: char| c == ' ' || c.is_control()) {
        format!("@id:{:x}", tag_hash(id))
    } else {
        id.to_owned()
    }
}

/// The keys of all records that may name a message by its offset.
pub fn offset_keys(topic_id: u32, queue_id: u32, offset: u64) -> impl Iterator<Item = String> {
    span_bits().map(move |bits| span_key(topic_id, queue_id, bits, offset >> bits))
}

/// The key of the sends that had a message key. It includes the topic, so that the keys of other
/// tenants do not crowd a query.
pub fn message_key(topic: &str, key: &str) -> String {
    format!("@key:{:x}:{:x}", tag_hash(topic), tag_hash(key))
}

/// The key of a topic's gaps; with an empty name, of the gaps of all topics.
pub fn gap_key(topic: &str) -> String {
    format!("@gap:{topic}")
}

fn span_bits() -> impl Iterator<Item = u32> {
    (0..=MAX_SPAN_BITS).step_by(SPAN_STEP)
}

fn span_key(topic_id: u32, queue_id: u32, bits: u32, span: u64) -> String {
    format!("@span:{topic_id}:{queue_id}:{bits}:{span}")
}

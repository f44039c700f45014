//! Exports queues for Elle's list-append model: a send appends, and a read returns the list.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};

use super::appends::{appended, appends};
use crate::history::{Call, Key, Op, Outcome, Record, Response};

/// A read is exported only if the list grew by more than `1 / GROWTH` since the reader's previous
/// exported read, or if it is the reader's last. Each read holds the whole list, so the output
/// would otherwise be quadratic.
const GROWTH: usize = 8;

/// The numbers of exported and omitted operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Exported {
    pub appends: u64,
    pub reads: u64,
    /// Omitted reads that returned messages, and so may not have reached the end of the list.
    pub parts: u64,
    /// Omitted reads that did not start at the end of their reader's list.
    pub left_out: u64,
    /// Omitted reads that add little to the previous one.
    pub alike: u64,
}

/// The state of a reader that reads a queue from the beginning.
#[derive(Default)]
struct Reader<'a> {
    list: Vec<u64>,
    /// The next offset.
    at: u64,
    /// The length of the list at the last exported read.
    exported_len: usize,
    /// The last complete read and its length, unless it was exported.
    last: Option<(&'a Op, usize)>,
}

/// Writes an array of single-operation transactions, with separate invocations and completions.
///
/// A poll returns only a window of the log. A reader that has read from the beginning without a gap
/// has seen the whole list once a poll is empty, and that poll is exported as a read of the list.
/// So is a poll that reaches the sentinel, where the final reads stop, unless another poll read
/// further.
pub fn elle(record: &Record, mut to: impl Write) -> io::Result<Exported> {
    let mut exported = Exported::default();
    let mut readers: BTreeMap<(u64, Key), Reader<'_>> = BTreeMap::new();
    let mut lines: Vec<(u64, Value)> = Vec::new();
    let appends = appends(record);
    let ends = ends(record);
    for op in &record.ops {
        if let Some(kind) = appends.get(&op.index) {
            let key = op.call.key();
            let ids = appended(&op.call).iter();
            let value: Value = ids.map(|id| json!(["append", key, id.0])).collect();
            exported.appends += 1;
            pair(op, kind, &value, &value, &mut lines);
        }
        let (Call::Poll { key, from, .. }, Outcome::Ok(Response::Poll { entries, .. })) =
            (&op.call, &op.outcome)
        else {
            continue;
        };
        let reader = readers.entry((op.process, *key)).or_default();
        let from = entries.first().map(|first| first.offset).or(*from).unwrap_or(reader.at);
        reader.at = entries.last().map_or(from, |last| last.offset + 1);
        if from != reader.list.len() as u64 {
            exported.left_out += 1;
            continue;
        }
        reader.list.extend(entries.iter().map(|e| e.id.0));
        let is_last = entries.iter().any(|e| e.id.is_sentinel()) && ends[key] == reader.at;
        if entries.is_empty() || is_last {
            let complete = (op, reader.list.len());
            exported.alike += u64::from(reader.last.replace(complete).is_some());
            if reader.exported_len + reader.exported_len / GROWTH < reader.list.len() {
                exported.reads += read(*key, reader, &mut lines);
            }
        } else {
            exported.parts += 1;
        }
    }
    for ((_, key), reader) in &mut readers {
        exported.reads += read(*key, reader, &mut lines);
    }
    lines.sort_by_key(|(index, _)| *index);
    write!(to, "[")?;
    for (nth, (_, mut line)) in lines.into_iter().enumerate() {
        line["index"] = json!(nth);
        write!(to, "{}{line}", if nth == 0 { "" } else { ",\n" })?;
    }
    writeln!(to, "]")?;
    Ok(exported)
}

/// The offset after the last message that was read from each queue.
fn ends(record: &Record) -> BTreeMap<Key, u64> {
    let mut ends = BTreeMap::new();
    for op in &record.ops {
        if let (Call::Poll { key, .. }, Some(Response::Poll { entries, .. })) =
            (&op.call, op.answer())
            && let Some(last) = entries.last()
        {
            let end = ends.entry(*key).or_insert(0);
            *end = (last.offset + 1).max(*end);
        }
    }
    ends
}

/// Exports a reader's pending complete read, and returns the number of reads exported.
fn read(key: Key, reader: &mut Reader<'_>, lines: &mut Vec<(u64, Value)>) -> u64 {
    let Some((op, len)) = reader.last.take() else { return 0 };
    reader.exported_len = len;
    let invoked = json!([["r", key, null]]);
    let completed = json!([["r", key, reader.list[..len]]]);
    pair(op, "ok", &invoked, &completed, lines);
    1
}

fn pair(op: &Op, kind: &str, invoked: &Value, completed: &Value, lines: &mut Vec<(u64, Value)>) {
    let line = |time: u64, kind: &str, value: &Value| {
        json!({
            "index": 0, "type": kind, "f": "txn", "process": op.process, "time": time,
            "value": value
        })
    };
    lines.push((op.index, line(op.began, "invoke", invoked)));
    if let Some(completion) = op.completion {
        lines.push((completion, line(op.ended, kind, completed)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_without_lists_is_an_empty_array() {
        let mut text = Vec::new();
        elle(&Record::default(), &mut text).unwrap();
        assert_eq!(text, b"[]\n");
    }
}

//! Exports queues for Elle's list-append model: a send appends, and a read returns the list.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};

use super::appends::{appended, appends};
use crate::history::{Answer, Call, Key, Op, Outcome, Record};

/// A list that grew by less than this part of it since its reader told of it is not told again, unless
/// it is the reader's last: each read holds the whole list, and all together would grow with its square.
const GROWTH: usize = 8;

/// What was written, and what the model has no place for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Exported {
    pub appends: u64,
    pub reads: u64,
    /// Reads that got messages: there may have been more.
    pub parts: u64,
    /// Reads that did not go on where their reader's list ended.
    pub left_out: u64,
    /// Reads that show hardly more than the one before.
    pub alike: u64,
}

/// What a reader has seen of a queue that it reads from the beginning.
#[derive(Default)]
struct Reader<'a> {
    list: Vec<u64>,
    /// Where it goes on.
    at: u64,
    /// How much of the list was told.
    told: usize,
    /// The last read of the whole list, if that was not told, and how long the list was.
    last: Option<(&'a Op, usize)>,
}

/// Writes an array of transactions of one operation each, requests and outcomes apart.
///
/// A read of a log shows a window. A reader that has read from the beginning without a hole, and then
/// finds nothing more, has seen the whole list: that is what this last read says. So has one that comes
/// to the sentinel, where the last reads of a run stop, unless somebody has read further.
pub fn elle(record: &Record, mut to: impl Write) -> io::Result<Exported> {
    let mut exported = Exported::default();
    let mut readers: BTreeMap<(u64, Key), Reader<'_>> = BTreeMap::new();
    let mut lines: Vec<(u64, Value)> = Vec::new();
    let (appends, ends) = (appends(record), ends(record));
    for op in &record.ops {
        if let Some(kind) = appends.get(&op.index) {
            let key = op.call.key();
            let ids = appended(&op.call).iter();
            let value: Value = ids.map(|id| json!(["append", key, id.0])).collect();
            exported.appends += 1;
            pair(op, kind, &value, &value, &mut lines);
        }
        let (Call::Poll { key, from, .. }, Outcome::Ok(Answer::Poll { entries, .. })) =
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
            let whole = (op, reader.list.len());
            exported.alike += u64::from(reader.last.replace(whole).is_some());
            if reader.told + reader.told / GROWTH < reader.list.len() {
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

/// For each queue, the offset behind the last message that anybody read.
fn ends(record: &Record) -> BTreeMap<Key, u64> {
    let mut ends = BTreeMap::new();
    for op in &record.ops {
        if let (Call::Poll { key, .. }, Some(Answer::Poll { entries, .. })) =
            (&op.call, op.answer())
            && let Some(last) = entries.last()
        {
            let end = ends.entry(*key).or_insert(0);
            *end = (last.offset + 1).max(*end);
        }
    }
    ends
}

/// Tells of a reader's last read of the whole list, if that was not told; how many reads that is.
fn read(key: Key, reader: &mut Reader<'_>, lines: &mut Vec<(u64, Value)>) -> u64 {
    let Some((op, len)) = reader.last.take() else { return 0 };
    reader.told = len;
    let (asked, told) = (json!([["r", key, null]]), json!([["r", key, reader.list[..len]]]));
    pair(op, "ok", &asked, &told, lines);
    1
}

fn pair(op: &Op, kind: &str, asked: &Value, told: &Value, lines: &mut Vec<(u64, Value)>) {
    let line = |time: u64, kind: &str, value: &Value| json!({"index": 0, "type": kind, "f": "txn", "process": op.process, "time": time, "value": value});
    lines.push((op.index, line(op.began, "invoke", asked)));
    if let Some(completion) = op.completion {
        lines.push((completion, line(op.ended, kind, told)));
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

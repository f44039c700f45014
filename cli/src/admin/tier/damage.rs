//! A missing or corrupt object, as text and as JSON.

use proto::admin::DamagedObject;
use serde_json::{Value, json};

use crate::output::Report;

pub(super) fn json(object: &DamagedObject) -> Value {
    let ranges = object.ranges.iter().map(|it| {
        json!({ "queue": it.queue_id, "first_offset": it.first_offset, "last_offset": it.last_offset })
    });
    json!({
        "name": object.name,
        "topic": object.topic,
        "ranges": ranges.collect::<Value>(),
        "problem": object.problem,
        "skipped": object.skipped,
        "local": object.is_local,
    })
}

pub(super) fn describe(report: Report, object: &DamagedObject) -> Report {
    let DamagedObject { name, topic, problem, .. } = object;
    let mut report = report.line(format!("object {name}: {problem}"));
    for range in &object.ranges {
        let (queue, first, last) = (range.queue_id, range.first_offset, range.last_offset);
        report = report.line(format!("  topic {topic}, queue {queue}, offsets {first} to {last}"));
    }
    report.line(match (object.skipped, object.is_local) {
        (true, _) => "  skipped: consumers pass over these messages",
        (_, true) => "  the replicas still have these messages, and upload them again",
        _ => "  consumers stop here: put an intact copy back, or run skipTierObject",
    })
}

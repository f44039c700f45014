//! A missing or corrupt object: its skip, its text and its JSON.

use proto::admin::{DamagedObject, SkipTierObjectRequest};
use serde_json::{Value, json};

use crate::{admin::session::Session, failure::Failure, output::Report};

/// Returns the messages that were given up.
pub(super) async fn skip(
    session: &Session,
    broker: &str,
    name: &str,
) -> Result<DamagedObject, Failure> {
    let request = SkipTierObjectRequest { broker_name: broker.to_owned(), name: name.to_owned() };
    let response = session.partial_long(request).await?;
    Failure::of(response.error)?;
    Ok(response.object.unwrap_or_default())
}

pub(super) fn json(object: &DamagedObject) -> Value {
    let ranges = object.ranges.iter().map(|range| {
        json!({ "queue": range.queue_id, "first_offset": range.first_offset, "last_offset": range.last_offset })
    });
    json!({
        "name": object.name,
        "topic": object.topic,
        "ranges": ranges.collect::<Value>(),
        "problem": object.problem,
        "skipped": object.skipped,
        "local": object.is_local,
        "unavailable": object.is_unavailable,
    })
}

pub(super) fn describe(report: Report, object: &DamagedObject) -> Report {
    let DamagedObject { name, topic, problem, .. } = object;
    let mut report = report.line(format!("object {name}: {problem}"));
    for range in &object.ranges {
        let queue = range.queue_id;
        let first = range.first_offset;
        let last = range.last_offset;
        report = report.line(format!("  topic {topic}, queue {queue}, offsets {first} to {last}"));
    }
    report.line(match (object.skipped, object.is_local) {
        (true, _) => "  skipped: consumers pass over these messages",
        (_, true) => "  the replicas still have these messages, and upload them again",
        _ if object.is_unavailable => {
            "  the store refuses it, so it may be intact; consumers wait here"
        }
        _ => "  consumers stop here: put an intact copy back, or run skipTierObject",
    })
}

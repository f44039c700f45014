//! A missing or corrupt object: its skip, its text and its JSON.

use proto::admin::{DamagedObject, OffsetRange, SkipTierObjectRequest};
use serde::{Serialize, Serializer};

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

#[derive(Serialize)]
#[serde(remote = "DamagedObject")]
pub(super) struct ObjectFields {
    name: String,
    topic: String,
    #[serde(serialize_with = "serialize_ranges")]
    ranges: Vec<OffsetRange>,
    problem: String,
    skipped: bool,
    #[serde(rename = "local")]
    is_local: bool,
    #[serde(rename = "unavailable")]
    is_unavailable: bool,
}

pub(super) fn serialize_all<S: Serializer>(
    all: &[DamagedObject],
    out: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Object<'a>(#[serde(with = "ObjectFields")] &'a DamagedObject);

    out.collect_seq(all.iter().map(Object))
}

fn serialize_ranges<S: Serializer>(ranges: &[OffsetRange], out: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Range {
        queue: u32,
        first_offset: u64,
        last_offset: u64,
    }

    out.collect_seq(ranges.iter().map(|&OffsetRange { queue_id, first_offset, last_offset }| {
        Range { queue: queue_id, first_offset, last_offset }
    }))
}

pub(super) fn describe(report: Report, object: &DamagedObject) -> Report {
    let DamagedObject { name, topic, problem, .. } = object;
    let mut report = report.line(format!("object {name}: {problem}"));
    for OffsetRange { queue_id, first_offset: first, last_offset: last } in &object.ranges {
        report =
            report.line(format!("  topic {topic}, queue {queue_id}, offsets {first} to {last}"));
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

//! skipTierObject --allMissing.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::Result;
use futures::{StreamExt, stream};
use proto::admin::{DamagedObject, VerifyTierRequest};
use serde::Serialize;

use super::{
    damage::{self, skip},
    selection::Errors,
    verify::{Findings, verify},
};
use crate::{
    admin::{
        session::Session,
        ui::{confirmation::Confirmation, progress},
    },
    failure::Failure,
    output::{Report, Rows},
};

const CONCURRENT_SKIPS: usize = 16;

#[derive(Serialize)]
struct Output<'a> {
    broker: &'a str,
    messages: u64,
    #[serde(serialize_with = "damage::serialize_all")]
    objects: &'a [DamagedObject],
    #[serde(serialize_with = "damage::serialize_all")]
    unavailable: &'a [DamagedObject],
    errors: &'a Errors,
}

/// Offsets by topic and queue, ascending. Adjacent ranges are joined.
struct Messages(BTreeMap<(String, u32), Vec<RangeInclusive<u64>>>);

impl Messages {
    /// `objects` are in the order of their numbers.
    fn of(objects: &[DamagedObject]) -> Self {
        let mut queues: BTreeMap<_, Vec<RangeInclusive<u64>>> = BTreeMap::new();
        for object in objects {
            for range in &object.ranges {
                let ranges = queues.entry((object.topic.clone(), range.queue_id)).or_default();
                let before = ranges.pop_if(|last| *last.end() + 1 == range.first_offset);
                let first = before.map_or(range.first_offset, |before| *before.start());
                ranges.push(first..=range.last_offset);
            }
        }
        Self(queues)
    }

    fn count(&self) -> u64 {
        self.0.values().flatten().map(|range| range.end() + 1 - range.start()).sum()
    }

    fn topics(&self) -> String {
        let mut topics: Vec<&str> = self.0.keys().map(|(topic, _)| topic.as_str()).collect();
        topics.dedup();
        topics.join(", ")
    }

    fn rows(&self) -> Rows {
        let mut rows = Rows::new(["topic", "queue", "first offset", "last offset"]);
        for ((topic, queue), ranges) in &self.0 {
            for range in ranges {
                let (first, last) = range.clone().into_inner();
                rows.push([topic.clone(), queue.to_string(), first.to_string(), last.to_string()]);
            }
        }
        rows
    }
}

pub(super) async fn run(
    session: &Session,
    broker: &str,
    confirmation: &Confirmation,
) -> Result<Report> {
    let request =
        VerifyTierRequest { broker_name: broker.to_owned(), quick: true, ..Default::default() };
    let mut found = Findings::default();
    let counter = progress::counter("objects verified");
    verify(session, request, &mut found, &counter).await.map_err(Failure::from)?;
    counter.finish_and_clear();
    let unavailable: Vec<_> =
        found.damaged.extract_if(.., |object| object.is_unavailable).collect();
    found.damaged.retain(|object| !object.skipped && !object.is_local);
    if !found.damaged.is_empty() {
        let lost = Messages::of(&found.damaged);
        confirmation.get(&format!(
            "give up {} messages of {} in {} objects",
            lost.count(),
            lost.topics(),
            found.damaged.len()
        ))?;
    }

    let counter = progress::counter("objects skipped");
    let skips = stream::iter(&found.damaged).map(|object| skip(session, broker, &object.name));
    let mut skips = skips.buffered(CONCURRENT_SKIPS);
    let mut skipped = Vec::new();
    let mut errors = Errors::default();
    let mut failure = None;
    while let Some(result) = skips.next().await {
        match result {
            Ok(object) => skipped.push(object),
            Err(error) => failure = Some(error),
        }
        counter.inc(1);
    }
    counter.finish_and_clear();
    failure.into_iter().for_each(|failure| errors.push(broker, &failure));

    let lost = Messages::of(&skipped);
    let messages = lost.count();
    let output =
        Output { broker, messages, objects: &skipped, unavailable: &unavailable, errors: &errors };
    let line = format!("{broker}: gave up {messages} messages in {} objects", skipped.len());
    let mut report = Report::new(output).line(line);
    if !skipped.is_empty() {
        report = report.rows(lost.rows());
    }
    report = unavailable.iter().fold(report, damage::describe);
    if !unavailable.is_empty() {
        report = report.not_done(format!("objects that the store refuses: {}", unavailable.len()));
    }
    Ok(errors.add_to(report))
}

//! The timeline that `queryMsgById` shows below its messages.

use std::collections::BTreeSet;

use futures::{StreamExt, stream};
use proto::{
    admin::{QueryTracesRequest, QueryTracesResponse, TraceEvent},
    trace,
};
use serde::Serialize;

use super::fields::is_default;
use crate::{
    admin::{
        session::Session,
        ui::time::{format_time, format_time_with_zone, heading},
    },
    output::{Report, Rows},
};

/// Maximum number of topics that are queried concurrently.
pub(super) const MAX_CONCURRENT_QUERIES: usize = 16;

/// The traces of the messages with one id or key, in each of some topics.
#[derive(Default)]
pub(super) struct Timelines {
    found: Vec<(String, QueryTracesResponse)>,
    /// The topics whose traces could not be read, with the reason.
    failed: Vec<(String, String)>,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Trace<'a> {
    Found { topic: &'a str, traced: bool, may_have_gaps: bool, events: Vec<Event<'a>> },
    Failed { topic: &'a str, error: &'a str },
}

impl Timelines {
    /// `selector` has the id or the key.
    pub(super) async fn read(
        session: &Session,
        topics: BTreeSet<String>,
        selector: &QueryTracesRequest,
    ) -> Self {
        let queries = stream::iter(topics).map(|topic| async move {
            let mut request = selector.clone();
            request.topic.clone_from(&topic);
            (topic, session.call(request).await)
        });
        let results: Vec<_> = queries.buffered(MAX_CONCURRENT_QUERIES).collect().await;

        let mut timelines = Self::default();
        for (topic, result) in results {
            match result {
                Ok(timeline) => timelines.found.push((topic, timeline)),
                Err(failure) => timelines.failed.push((topic, failure.reason().to_owned())),
            }
        }
        timelines
    }

    /// Keeps the timelines that know the message. Returns whether there is one.
    pub(super) fn keep_histories(&mut self) -> bool {
        self.found.retain(|(_, timeline)| trace::has_history(timeline));
        !self.found.is_empty()
    }

    /// Drops the events of all other messages.
    pub(super) fn keep_messages(&mut self, ids: &BTreeSet<&str>) {
        let is_kept = |event: &TraceEvent| {
            event.message_id.is_empty()
                || ids.contains(event.message_id.as_str())
                || ids.contains(event.first_message_id.as_str())
        };

        for (_, timeline) in &mut self.found {
            timeline.events.retain(is_kept);
        }
    }

    /// Whether a traced topic may have lost the records of the message.
    pub(super) fn may_have_gaps(&self) -> bool {
        self.found.iter().any(|(_, timeline)| timeline.is_traced && timeline.may_have_gaps)
    }

    pub(super) fn traces(&self) -> Vec<Trace<'_>> {
        let found = self.found.iter().map(|(topic, timeline)| {
            let events = if is_shown(timeline) { &timeline.events[..] } else { &[] };
            Trace::Found {
                topic,
                traced: timeline.is_traced,
                may_have_gaps: timeline.may_have_gaps,
                events: events.iter().map(Event::of).collect(),
            }
        });
        let failed = self.failed.iter().map(|(topic, error)| Trace::Failed { topic, error });

        found.chain(failed).collect()
    }

    pub(super) fn add_to(&self, mut report: Report) -> Report {
        for (topic, timeline) in &self.found {
            if !is_shown(timeline) {
                let hint = format!("updateTopic -t {topic} --trace true records each delivery");
                report = report.line(format!("topic {topic} is not traced; {hint}"));
                continue;
            }

            report = report.line(format!("timeline in topic {topic}:")).rows(rows(timeline));
            if timeline.truncated {
                report = report.line("the timeline is cut short; query one message with -i");
            } else if timeline.may_have_gaps {
                report = report.line("the timeline may have gaps");
            }
        }

        for (topic, why) in &self.failed {
            report = report.line(format!("the traces of topic {topic} could not be read: {why}"));
        }
        report
    }
}

fn is_shown(timeline: &QueryTracesResponse) -> bool {
    timeline.is_traced || trace::has_history(timeline)
}

fn rows(timeline: &QueryTracesResponse) -> Rows {
    let names_message = trace::has_several_messages(timeline);
    let header = ["time (UTC)", "event", "group", "client", "attempt", "details"];
    let mut rows = Rows::new(header.map(heading));

    for event in &timeline.events {
        let attempt = if event.attempt > 0 { event.attempt.to_string() } else { String::new() };
        rows.push([
            format_time(event.time_ms),
            event.kind().as_str_name().to_owned(),
            event.group.clone(),
            event.client_id.clone(),
            attempt,
            details(event, names_message),
        ]);
    }
    rows
}

fn details(event: &TraceEvent, names_message: bool) -> String {
    let mut parts = Vec::new();

    if names_message && !event.message_id.is_empty() {
        parts.push(format!("id {}", event.message_id));
    }
    if !event.address.is_empty() {
        parts.push(format!("from {}", event.address));
    }
    parts.extend(trace::position(event));
    if !event.first_message_id.is_empty() {
        parts.push(format!("repeats {}", event.first_message_id));
    }
    if event.elapsed_ms > 0 {
        parts.push(format!("after {} ms", event.elapsed_ms));
    }
    if event.due_ms > 0 {
        parts.push(format!("due {}", format_time_with_zone(event.due_ms)));
    }
    if !event.detail.is_empty() {
        parts.push(event.detail.clone());
    }

    parts.join(", ")
}

#[derive(Serialize)]
pub(super) struct Event<'a> {
    event: &'static str,
    time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<u32>,
    #[serde(flatten, with = "EventFields")]
    fields: &'a TraceEvent,
}

impl<'a> Event<'a> {
    fn of(fields: &'a TraceEvent) -> Self {
        let queue = fields.offset.map(|_| fields.queue_id);
        Self {
            event: fields.kind().as_str_name(),
            time: format_time(fields.time_ms),
            queue,
            fields,
        }
    }
}

/// The fields that do not apply to an event are omitted.
#[derive(Serialize)]
#[serde(remote = "TraceEvent")]
struct EventFields {
    #[serde(skip_serializing_if = "is_default")]
    time_ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    message_id: String,
    #[serde(rename = "broker", skip_serializing_if = "is_default")]
    broker_name: String,
    #[serde(skip_serializing_if = "is_default")]
    queue_topic: String,
    #[serde(skip_serializing_if = "is_default")]
    offset: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    group: String,
    #[serde(rename = "client", skip_serializing_if = "is_default")]
    client_id: String,
    #[serde(skip_serializing_if = "is_default")]
    address: String,
    #[serde(skip_serializing_if = "is_default")]
    attempt: u32,
    #[serde(skip_serializing_if = "is_default")]
    due_ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    elapsed_ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    first_message_id: String,
    #[serde(skip_serializing_if = "is_default")]
    detail: String,
}

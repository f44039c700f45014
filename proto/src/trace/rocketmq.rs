//! Writes and reads the lines that RocketMQ's clients put into the trace topic.
//!
//! ```text
//! Pub             time region group topic id tag keys host bytes cost type offset-id success client
//! SubBefore       time region group request id retries keys client
//! SubAfter        request id cost success keys code time group
//! EndTransaction  time region group topic id tag keys host type transaction state from-check
//! Recall          time region group topic id success
//! ```
//! Java drops the empty fields at the end of a line, so a line must not end with one.

use super::summary::Summary;
use super::{lines, push_line};
use crate::admin::{TraceEvent, trace_event::Kind};
use crate::remoting::properties::DEFAULT_REGION;
use crate::tag_hash;

/// The ordinals of RocketMQ's `MessageType`.
const NORMAL: &str = "0";
const HALF: &str = "1";
const COMMITTED: &str = "2";
const DELAYED: &str = "3";

/// The names of RocketMQ's `ConsumeReturnType`, by ordinal.
const CONSUME_RESULTS: [&str; 5] = ["SUCCESS", "TIME_OUT", "EXCEPTION", "RETURNNULL", "FAILED"];
const SUCCESS: &str = "0";
const TIME_OUT: &str = "1";
const FAILED: &str = "4";

/// Whether RocketMQ has a line for a step in the consumption of a message.
pub fn is_consume_step(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Delivered | Kind::Pulled | Kind::Acknowledged | Kind::Retry | Kind::TimedOut
    )
}

/// Appends RocketMQ's line for an event, if it has one.
pub fn push_rocketmq_line(body: &mut String, event: &TraceEvent, message: &Summary, host: &str) {
    let line = Line { event, message, host, time: event.time_ms.to_string() };

    match event.kind() {
        Kind::Sent => line.push_send(body, NORMAL),
        Kind::SentHalf => line.push_send(body, HALF),
        Kind::SentDelayed => line.push_send(body, DELAYED),
        Kind::TransactionCommitted => line.push_end(body, "COMMIT_MESSAGE"),
        Kind::TransactionRolledBack => line.push_end(body, "ROLLBACK_MESSAGE"),
        Kind::Recalled => line.push_recall(body),
        Kind::Delivered | Kind::Pulled => line.push_delivery(body),
        Kind::Acknowledged => line.push_result(body, SUCCESS),
        Kind::TimedOut => line.push_result(body, TIME_OUT),
        Kind::Retry => line.push_result(body, FAILED),
        _ => {}
    }
}

struct Line<'a> {
    event: &'a TraceEvent,
    message: &'a Summary,
    host: &'a str,
    time: String,
}

impl Line<'_> {
    /// Brokers do not know the group of every producer, so the client stands in for it.
    fn client(&self) -> &str {
        let known = [&self.event.client_id, &self.event.address];
        known.into_iter().find(|text| !text.is_empty()).map_or("unknown", String::as_str)
    }

    /// Pairs a delivery with its result. A pull has no delivery id, but each retry has its offset.
    fn request_id(&self) -> String {
        let TraceEvent { group, delivery, .. } = self.event;
        let attempt = if *delivery == 0 { self.event.attempt } else { 0 };
        format!("{group}-{}-{delivery}-{attempt}", self.event.offset())
    }

    fn push_send(&self, body: &mut String, message_type: &str) {
        let Summary { topic, id, tag, keys, body_bytes, .. } = self.message;
        let keys = keys.join(" ");
        let bytes = body_bytes.to_string();
        let cost = self.event.elapsed_ms.min(i32::MAX as u64).to_string();

        let head = ["Pub", &self.time, DEFAULT_REGION, self.client(), topic.as_str(), id, tag];
        let tail = [&keys, self.host, &bytes, &cost, message_type, "", "true", self.client()];
        push_line(body, &[&head[..], &tail].concat());
    }

    fn push_end(&self, body: &mut String, state: &str) {
        let Summary { topic, id, tag, keys, .. } = self.message;
        let keys = keys.join(" ");
        let was_checked = (self.event.attempt > 0).to_string();

        let head = ["EndTransaction", &self.time, DEFAULT_REGION, self.client(), topic.as_str()];
        let tail = [id, tag, &keys, self.host, COMMITTED, id, state, &was_checked];
        push_line(body, &[&head[..], &tail].concat());
    }

    fn push_recall(&self, body: &mut String) {
        let Summary { topic, id, .. } = self.message;
        let client = self.client();
        push_line(
            body,
            &["Recall", &self.time, DEFAULT_REGION, client, topic.as_str(), id, "true"],
        );
    }

    fn push_delivery(&self, body: &mut String) {
        let request = self.request_id();
        let retries = self.event.attempt.saturating_sub(1).min(i32::MAX as u32).to_string();
        let keys = self.message.keys.join(" ");

        let head = ["SubBefore", &self.time, DEFAULT_REGION, &self.event.group, &request];
        let tail = [&self.message.id, &retries, &keys, self.client()];
        push_line(body, &[&head[..], &tail].concat());
    }

    fn push_result(&self, body: &mut String, code: &str) {
        let request = self.request_id();
        let cost = self.event.elapsed_ms.min(i32::MAX as u64).to_string();
        let success = (code == SUCCESS).to_string();
        let keys = self.message.keys.join(" ");

        let head = ["SubAfter", &request, &self.message.id, &cost, &success];
        let tail = [&keys, code, &self.time, &self.event.group];
        push_line(body, &[&head[..], &tail].concat());
    }
}

/// The events of a body that a client wrote, without malformed lines. A line without a time, as of
/// older clients, gets the time 0.
pub fn read_client_events(body: &str) -> impl Iterator<Item = TraceEvent> {
    lines(body).filter_map(|fields| client_event(&fields))
}

fn client_event(fields: &[&str]) -> Option<TraceEvent> {
    let field = |index: usize| fields.get(index).copied().unwrap_or_default();
    let number = |index: usize| field(index).parse::<u64>().unwrap_or_default();
    let event = |kind: Kind, id: usize, keys: &str| TraceEvent {
        kind: kind.into(),
        time_ms: number(1),
        group: field(3).to_owned(),
        message_id: field(id).to_owned(),
        keys: keys.split(' ').map(str::to_owned).collect(),
        ..TraceEvent::default()
    };
    // Only a producer's lines name a topic. A request id pairs those of a consumer.
    let of_producer =
        |kind: Kind, keys: &str| TraceEvent { topic: field(4).to_owned(), ..event(kind, 5, keys) };

    Some(match field(0) {
        "Pub" => {
            let has_failed = [field(12), field(13)].contains(&"false");
            let detail = if has_failed { "failed" } else { "" }.to_owned();
            TraceEvent { detail, elapsed_ms: number(10), ..of_producer(Kind::ClientSent, field(7)) }
        }
        "SubBefore" => {
            let attempt = number(6).saturating_add(1).try_into().ok()?;
            let delivery = tag_hash(field(4));
            TraceEvent { attempt, delivery, ..event(Kind::ClientConsuming, 5, field(7)) }
        }
        "SubAfter" => {
            let result = field(6).parse().ok().and_then(|code: usize| CONSUME_RESULTS.get(code));
            let by_flag = if field(4) == "true" { "SUCCESS" } else { "FAILED" };
            TraceEvent {
                time_ms: number(7),
                group: field(8).to_owned(),
                delivery: tag_hash(field(1)),
                elapsed_ms: number(3),
                detail: result.copied().unwrap_or(by_flag).to_owned(),
                ..event(Kind::ClientConsumed, 2, field(5))
            }
        }
        "EndTransaction" => {
            let detail = field(11).to_owned();
            TraceEvent { detail, ..of_producer(Kind::ClientEndedTransaction, field(7)) }
        }
        "Recall" => {
            let detail = if field(6) == "true" { "" } else { "failed" }.to_owned();
            TraceEvent { detail, ..of_producer(Kind::ClientRecalled, "") }
        }
        _ => return None,
    })
}

//! popInflight.

use anyhow::Result;
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{InFlight, ListInFlightRequest},
};
use serde::Serialize;

use crate::{
    admin::{session::Session, ui::time::format_time},
    failure::Failure,
    output::{Report, Rows},
};

/// Default maximum number of listed messages.
const DEFAULT_LIMIT: u32 = 64;
/// Messages that a broker lists at most.
const BROKER_LIMIT: u32 = 10_000;

#[derive(Debug, Args)]
pub(crate) struct List {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// Only this topic.
    #[arg(short = 't', long = "topic")]
    topic: Option<Topic>,
    /// Maximum number of messages per broker.
    #[arg(short = 'm', long = "maxNum", default_value_t = DEFAULT_LIMIT)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    max: u32,
}

#[derive(Serialize)]
struct Listed<'a> {
    group: &'a str,
    messages: Vec<Message<'a>>,
    truncated: bool,
}

#[derive(Serialize)]
struct Message<'a> {
    topic: &'a str,
    broker: &'a str,
    queue: u32,
    offset: u64,
    client_id: &'a str,
    attempt: u32,
    since_ms: u64,
    due_ms: Option<u64>,
    auto_renew: bool,
    waits: bool,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let topic = self.topic.map(|topic| topic.to_string()).unwrap_or_default();
        let request = ListInFlightRequest { group: self.group.to_string(), topic, max: self.max };
        let response = session.partial(request).await?;
        Failure::of(response.error.clone().filter(|_| response.messages.is_empty()))?;

        let header =
            ["topic", "broker", "queue", "offset", "held by", "attempt", "since", "due", ""];
        let mut rows = Rows::new(header);
        let mut messages = Vec::new();
        for in_flight in &response.messages {
            let message = Message {
                topic: &in_flight.topic,
                broker: &in_flight.broker_name,
                queue: in_flight.queue_id,
                offset: in_flight.offset,
                client_id: &in_flight.client_id,
                attempt: in_flight.attempt,
                since_ms: in_flight.since_ms,
                due_ms: (!in_flight.waits).then_some(in_flight.due_ms),
                auto_renew: in_flight.auto_renew,
                waits: in_flight.waits,
            };
            rows.push([
                in_flight.topic.clone(),
                in_flight.broker_name.clone(),
                in_flight.queue_id.to_string(),
                in_flight.offset.to_string(),
                in_flight.client_id.clone(),
                in_flight.attempt.to_string(),
                format_time(in_flight.since_ms),
                message.due_ms.map_or_else(|| "-".to_owned(), format_time),
                state(in_flight).to_owned(),
            ]);
            messages.push(message);
        }

        let truncated = response.truncated;
        let json = Listed { group: self.group.as_str(), messages, truncated };
        let report = Report::new(json).rows(rows).beside(response.error);
        if !truncated {
            return Ok(report);
        }

        let advice = if self.max < BROKER_LIMIT {
            "there are more; see -m"
        } else {
            "there are more than a broker lists; choose a topic with -t"
        };
        Ok(report.line(advice))
    }
}

fn state(in_flight: &InFlight) -> &'static str {
    match (in_flight.waits, in_flight.auto_renew) {
        (true, _) => "waits for its message group",
        (false, true) => "renewed while the client is connected",
        (false, false) => "",
    }
}

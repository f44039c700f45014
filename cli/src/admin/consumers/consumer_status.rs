//! consumerStatus.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    ClientId, ConsumerGroup,
    admin::{Connection, InFlight, ListInFlightRequest, ListInFlightResponse},
};
use serde_json::{Value, json};

use super::{
    connections, consumer_group, handovers,
    held_back::{Backlog, Blocker},
};
use crate::{
    admin::{session::Session, ui::time::format_time},
    failure::Failure,
    output::{Report, Rows},
};

/// Held messages that are named as the reason why others wait.
const BLOCKERS_SHOWN: usize = 10;

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[arg(short = 'g', long = "consumerGroup")]
    group: ConsumerGroup,
    /// Only this consumer.
    #[arg(short = 'i', long = "clientId")]
    client: Option<ClientId>,
}

/// A consumer's in-flight messages.
#[derive(Debug, Default)]
struct InFlightStats {
    messages: u64,
    oldest_ms: u64,
    redelivered: u64,
}

impl Status {
    /// Shows each consumer of the group and its in-flight messages, as the brokers see them.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let group = self.group.to_string();
        let response = connections::connections(session).await?;
        let mine: Vec<&Connection> = response
            .connections
            .iter()
            .filter(|one| one.group == group)
            .filter(|one| self.client.as_ref().is_none_or(|id| one.client_id == id.as_str()))
            .collect();
        let queues = consumer_group::queues(session, &group, None).await?;
        let request = ListInFlightRequest { group: group.clone(), ..Default::default() };
        let ListInFlightResponse { messages: deliveries, truncated, .. } =
            session.partial(request).await?;
        let in_flight = by_client(&deliveries);
        let connected: BTreeSet<&str> = mine.iter().map(|one| one.client_id.as_str()).collect();
        let gone = |id: &&String| {
            !connected.contains(id.as_str())
                && self.client.as_ref().is_none_or(|wanted| wanted.as_str() == id.as_str())
        };
        if mine.is_empty() && in_flight.keys().filter(gone).count() == 0 {
            let why = match &self.client {
                Some(client) => format!("{client} is not connected and holds nothing of {group}"),
                None => format!("no consumer of {group} is connected; see consumerProgress"),
            };
            bail!(Failure::Rejected(why));
        }
        let header =
            ["client id", "type", "address", "language", "version", "holds", "again", "oldest", ""];
        let mut rows = Rows::new(header);
        let mut json = Vec::new();
        let none = InFlightStats::default();
        let one = |id: &str, connection: Option<&Connection>| {
            let in_flight = in_flight.get(id).unwrap_or(&none);
            let of = |field: fn(&Connection) -> String| connection.map(field).unwrap_or_default();
            let row = [
                id.to_owned(),
                of(connections::client_type),
                of(|c| c.address.clone()),
                of(|c| c.language.clone()),
                of(|c| c.version.clone()),
                in_flight.messages.to_string(),
                in_flight.redelivered.to_string(),
                if in_flight.messages == 0 {
                    "-".to_owned()
                } else {
                    format_time(in_flight.oldest_ms)
                },
                if connection.is_some() { String::new() } else { "not connected".to_owned() },
            ];
            let json = json!({
                "client_id": id,
                "connected": connection.is_some(),
                "type": connection.map(connections::client_type),
                "address": connection.map(|c| &c.address),
                "language": connection.map(|c| &c.language),
                "version": connection.map(|c| &c.version),
                "topics": connection.map(|c| &c.topics),
                "in_flight": in_flight.messages,
                "redelivered": in_flight.redelivered,
                "oldest_since_ms": (in_flight.messages > 0).then_some(in_flight.oldest_ms),
            });
            (row, json)
        };
        let present = mine.iter().map(|c| one(&c.client_id, Some(c)));
        let absent = in_flight.keys().filter(gone).map(|id| one(id, None));
        for (row, line) in present.chain(absent) {
            rows.push(row);
            json.push(line);
        }
        let lag: u64 = queues.iter().map(consumer_group::lag).sum();
        let config = consumer_group::find(session, &self.group).await?.unwrap_or_default();
        let backlog = match (config.disabled, config.fifo) {
            (true, _) => Backlog::default(),
            (_, true) => Backlog::of_ordered_group(session, &queues, &deliveries).await,
            _ => Backlog {
                ready: queues.iter().map(|queue| queue.ready).sum(),
                ..Backlog::default()
            },
        };
        let ready = backlog.ready;
        let mut conflicts = response.conflicts.clone();
        conflicts.retain(|conflict| conflict.starts_with(&group));
        let json = json!({
            "group": group, "lag": lag, "ready": ready, "consumers": json,
            "conflicts": conflicts, "truncated": truncated,
            "enabled": !config.disabled, "waiting": backlog.waiting(), "not_examined": backlog.unknown,
            "blocked_by": backlog.blockers.iter().map(blocker_json).collect::<Vec<_>>(),
        });
        let mut report = Report::new(json)
            .rows(rows)
            .line(format!("total lag: {lag}, of which {ready} could be delivered now"));
        if config.disabled {
            report = report.line("the consumer group is disabled; see updateSubGroup -s true");
        }
        report = waiting_lines(&backlog).into_iter().fold(report, Report::line);
        report = handovers::note(session, &self.group).await.into_iter().fold(report, Report::line);
        for conflict in conflicts {
            report = report.line(format!("conflict: {conflict}"));
        }
        Ok(if truncated {
            report.line("more messages are in flight than were counted")
        } else {
            report
        })
    }
}

fn waiting_lines(backlog: &Backlog) -> Vec<String> {
    let line = |Blocker { delivery, message_group, waiting }: &Blocker| {
        let InFlight { topic, broker_name, queue_id, offset, client_id, .. } = delivery;
        let of_group = message_group.as_ref().map(|name| format!(" of message group {name}"));
        format!(
            "{waiting} messages{} wait for offset {offset} of {topic}, {broker_name} queue {queue_id}, \
             which {client_id} holds until {} unless it is acknowledged",
            of_group.unwrap_or_default(),
            format_time(delivery.due_ms)
        )
    };
    let (shown, rest) = backlog.blockers.split_at(backlog.blockers.len().min(BLOCKERS_SHOWN));
    let mut lines: Vec<_> = shown.iter().map(line).collect();
    if !rest.is_empty() {
        let waiting: u64 = rest.iter().map(|blocker| blocker.waiting).sum();
        lines.push(format!("{waiting} messages wait in {} more message groups", rest.len()));
    }
    if backlog.unknown > 0 {
        let count = backlog.unknown;
        lines.push(format!(
            "{count} more were not examined, and may wait for an unacknowledged message"
        ));
    }
    lines
}

fn blocker_json(Blocker { delivery, message_group, waiting }: &Blocker) -> Value {
    json!({
        "topic": delivery.topic, "broker": delivery.broker_name, "queue": delivery.queue_id,
        "offset": delivery.offset, "client_id": delivery.client_id, "due_ms": delivery.due_ms,
        "message_group": message_group, "waiting": waiting,
    })
}

fn by_client(deliveries: &[InFlight]) -> BTreeMap<String, InFlightStats> {
    let mut all: BTreeMap<String, InFlightStats> = BTreeMap::new();
    // A group that no broker knows yet has no messages in flight.
    for one in deliveries.iter().filter(|one| !one.waits) {
        let in_flight = all.entry(one.client_id.clone()).or_default();
        in_flight.oldest_ms = match in_flight.messages {
            0 => one.since_ms,
            _ => in_flight.oldest_ms.min(one.since_ms),
        };
        in_flight.messages += 1;
        in_flight.redelivered += u64::from(one.attempt > 1);
    }
    all
}

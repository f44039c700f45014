//! consumerStatus.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    ClientId, ConsumerGroup,
    admin::{Connection, InFlight, ListInFlightRequest, ListInFlightResponse, error::Fate},
};
use raftmq_admin::wording;
use serde::Serialize;

use super::{
    connections::{self, ClientDetails},
    consumer_group, handovers,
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

#[derive(Serialize)]
struct GroupStatus<'a> {
    group: &'a str,
    lag: u64,
    ready: u64,
    consumers: &'a [Consumer<'a>],
    conflicts: &'a [String],
    truncated: bool,
    enabled: bool,
    waiting: u64,
    not_examined: u64,
    blocked_by: &'a [Blocker],
}

#[derive(Serialize)]
struct Consumer<'a> {
    client_id: &'a str,
    connected: bool,
    #[serde(flatten)]
    details: ClientDetails<'a>,
    #[serde(flatten)]
    held: InFlightStats,
}

/// A consumer's in-flight messages.
#[derive(Clone, Copy, Default, Serialize)]
struct InFlightStats {
    in_flight: u64,
    oldest_since_ms: Option<u64>,
    redelivered: u64,
}

impl Status {
    /// Shows each consumer of the group and its in-flight messages, as the brokers see them.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let group = self.group.to_string();
        let response = connections::connections(session).await?;
        let queues = consumer_group::queues(session, &group, None).await?;
        let request = ListInFlightRequest { group: group.clone(), ..Default::default() };
        let ListInFlightResponse { messages: deliveries, truncated, error } =
            session.partial(request).await?;

        let mut consumers = consumers(&group, &response.connections, &deliveries);
        if let Some(client) = &self.client {
            consumers.retain(|consumer| consumer.client_id == client.as_str());
        }
        if consumers.is_empty() {
            let why = match &self.client {
                Some(client) => format!("{client} is not connected and holds nothing of {group}"),
                None => format!("no consumer of {group} is connected; see consumerProgress"),
            };
            bail!(Failure::Rejected(why));
        }

        let lag = queues.iter().map(consumer_group::lag).sum();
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
        let conflicts = Vec::from_iter(wording::conflicts(&response.conflicts, &group).cloned());

        let json = GroupStatus {
            group: &group,
            lag,
            ready,
            consumers: &consumers,
            conflicts: &conflicts,
            truncated,
            enabled: !config.disabled,
            waiting: backlog.waiting(),
            not_examined: backlog.unknown,
            blocked_by: &backlog.blockers,
        };
        // Only a group that no broker knows yet is rejected, and it has no messages in flight.
        let mut report = Report::new(json)
            .rows(table(&consumers))
            .beside(error.filter(|error| error.fate() != Fate::Rejected))
            .line(format!("total lag: {lag}, of which {ready} could be delivered now"));
        if config.disabled {
            report = report.line("the consumer group is disabled; see updateSubGroup -s true");
        }
        report = waiting_lines(&backlog).into_iter().fold(report, Report::line);
        report = handovers::note(session, &self.group).await.into_iter().fold(report, Report::line);
        for conflict in conflicts {
            report = report.line(format!("conflict: {conflict}"));
        }
        if truncated {
            report = report.line("more messages are in flight than were counted");
        }
        Ok(report)
    }
}

/// The connected consumers of a group, and then those that are gone but still hold messages.
fn consumers<'a>(
    group: &str,
    connections: &'a [Connection],
    deliveries: &'a [InFlight],
) -> Vec<Consumer<'a>> {
    let mut held = by_client(deliveries);
    let members = connections.iter().filter(|one| one.group == group);
    let mut consumers = Vec::from_iter(members.map(|one| Consumer {
        client_id: &one.client_id,
        connected: true,
        details: ClientDetails::of(one),
        held: held.get(one.client_id.as_str()).copied().unwrap_or_default(),
    }));

    for consumer in &consumers {
        held.remove(consumer.client_id);
    }
    for (client_id, held) in held {
        consumers.push(Consumer {
            client_id,
            connected: false,
            details: ClientDetails::default(),
            held,
        });
    }
    consumers
}

fn table(consumers: &[Consumer<'_>]) -> Rows {
    let header =
        ["client id", "type", "address", "language", "version", "holds", "again", "oldest", ""];
    let mut rows = Rows::new(header);
    for &Consumer { client_id, connected, ref details, held } in consumers {
        rows.push([
            client_id.to_owned(),
            details.r#type.clone().unwrap_or_default(),
            details.address.unwrap_or_default().to_owned(),
            details.language.unwrap_or_default().to_owned(),
            details.version.unwrap_or_default().to_owned(),
            held.in_flight.to_string(),
            held.redelivered.to_string(),
            held.oldest_since_ms.map_or_else(|| "-".to_owned(), format_time),
            if connected { String::new() } else { "not connected".to_owned() },
        ]);
    }
    rows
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

fn by_client(deliveries: &[InFlight]) -> BTreeMap<&str, InFlightStats> {
    let mut all = BTreeMap::<_, InFlightStats>::new();
    for one in deliveries.iter().filter(|one| !one.waits) {
        let held = all.entry(one.client_id.as_str()).or_default();
        held.oldest_since_ms = Some(held.oldest_since_ms.unwrap_or(u64::MAX).min(one.since_ms));
        held.in_flight += 1;
        held.redelivered += u64::from(one.attempt > 1);
    }
    all
}

//! consumerConnection, producerConnection.

use std::collections::HashMap;

use anyhow::Result;
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{Connection, ListConnectionsRequest, ListConnectionsResponse},
    v2::ClientType,
};
use raftmq_admin::wording;
use serde::Serialize;

use crate::{
    admin::session::Session,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Consumers {
    /// Only this consumer group.
    #[arg(short = 'g', long = "consumerGroup")]
    group: Option<ConsumerGroup>,
}

impl Consumers {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut response = connections(session).await?;
        response.connections.retain(|c| {
            !is_producer(c) && self.group.as_ref().is_none_or(|group| c.group == group.as_str())
        });
        if let Some(group) = &self.group {
            response.conflicts =
                wording::conflicts(&response.conflicts, group.as_str()).cloned().collect();
        }

        Ok(report(&response.connections, &response.conflicts))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Producers {
    /// Only producers of this topic.
    #[arg(short = 't', long = "topic")]
    topic: Option<Topic>,
}

impl Producers {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut response = connections(session).await?;
        response.connections.retain(|c| {
            let topic = self.topic.as_ref();
            is_producer(c) && topic.is_none_or(|topic| c.topics.contains_key(topic.as_str()))
        });
        Ok(report(&response.connections, &[]))
    }
}

pub(crate) async fn connections(session: &Session) -> Result<ListConnectionsResponse> {
    let mut response = session.call(ListConnectionsRequest {}).await?;
    response.connections.sort_by(|a, b| (&a.group, &a.client_id).cmp(&(&b.group, &b.client_id)));
    Ok(response)
}

#[derive(Serialize)]
struct Connections<'a> {
    connections: Vec<Client<'a>>,
    conflicts: &'a [String],
}

#[derive(Serialize)]
struct Client<'a> {
    client_id: &'a str,
    group: &'a str,
    user: Option<&'a str>,
    last_seen_ms_ago: u64,
    #[serde(flatten)]
    details: ClientDetails<'a>,
}

/// Every field is null for a client that is not connected.
#[derive(Default, Serialize)]
pub(super) struct ClientDetails<'a> {
    pub(super) r#type: Option<String>,
    pub(super) address: Option<&'a str>,
    pub(super) language: Option<&'a str>,
    pub(super) version: Option<&'a str>,
    topics: Option<&'a HashMap<String, String>>,
}

impl<'a> ClientDetails<'a> {
    pub(super) fn of(one: &'a Connection) -> Self {
        Self {
            r#type: Some(client_type(one)),
            address: Some(&one.address),
            language: Some(&one.language),
            version: Some(&one.version),
            topics: Some(&one.topics),
        }
    }
}

fn report(connections: &[Connection], conflicts: &[String]) -> Report {
    let header = [
        "client id",
        "type",
        "group",
        "address",
        "language",
        "version",
        "last seen",
        "user",
        "topics",
    ];
    let mut rows = Rows::new(header);
    let mut clients = Vec::new();
    for one in connections {
        rows.push([
            one.client_id.clone(),
            client_type(one),
            one.group.clone(),
            one.address.clone(),
            one.language.clone(),
            version(one),
            format!("{} ms ago", one.last_seen_ms_ago),
            one.user.clone(),
            topics(one),
        ]);
        clients.push(Client {
            client_id: &one.client_id,
            group: &one.group,
            user: Some(one.user.as_str()).filter(|user| !user.is_empty()),
            last_seen_ms_ago: one.last_seen_ms_ago,
            details: ClientDetails::of(one),
        });
    }

    let report = Report::new(Connections { connections: clients, conflicts }).rows(rows);
    conflicts.iter().map(|conflict| format!("conflict: {conflict}")).fold(report, Report::line)
}

/// A classic client sends the ordinal of its RocketMQ version.
fn version(one: &Connection) -> String {
    let ordinal = one.version.strip_prefix("remoting ").and_then(|ordinal| ordinal.parse().ok());
    let name = ordinal.and_then(proto::remoting::version_name);
    name.map_or_else(|| one.version.clone(), |name| format!("remoting {name}"))
}

pub(crate) fn is_producer(one: &Connection) -> bool {
    one.client_type == ClientType::Producer as i32
}

fn client_type(one: &Connection) -> String {
    ClientType::try_from(one.client_type)
        .map_or_else(|_| one.client_type.to_string(), |kind| kind.as_str_name().to_owned())
}

fn topics(one: &Connection) -> String {
    let describe = |(topic, filter): (&String, &String)| {
        if filter.is_empty() { topic.clone() } else { format!("{topic} ({filter})") }
    };
    let mut topics: Vec<_> = one.topics.iter().map(describe).collect();
    topics.sort_unstable();
    topics.join(", ")
}

//! consumerConnection, producerConnection.

use anyhow::Result;
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{Connection, ListConnectionsRequest, ListConnectionsResponse},
    v2::ClientType,
};
use serde_json::{Value, json};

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
        let response = connections(session).await?;
        let mine = |c: &Connection| {
            !is_producer(c) && self.group.as_ref().is_none_or(|group| c.group == group.as_str())
        };
        Ok(report(response, mine, true))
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
        let response = connections(session).await?;
        let mine = |c: &Connection| {
            let topic = self.topic.as_ref();
            is_producer(c) && topic.is_none_or(|topic| c.topics.contains_key(topic.as_str()))
        };
        Ok(report(response, mine, false))
    }
}

pub(crate) async fn connections(session: &Session) -> Result<ListConnectionsResponse> {
    let mut response = session.call(ListConnectionsRequest {}).await?;
    response.connections.sort_by(|a, b| (&a.group, &a.client_id).cmp(&(&b.group, &b.client_id)));
    Ok(response)
}

fn report(
    response: ListConnectionsResponse,
    wanted: impl Fn(&Connection) -> bool,
    with_conflicts: bool,
) -> Report {
    let header =
        ["client id", "type", "group", "address", "language", "version", "last seen", "topics"];
    let mut rows = Rows::new(header);
    let mut json = Vec::new();
    for one in response.connections.iter().filter(|one| wanted(one)) {
        rows.push([
            one.client_id.clone(),
            client_type(one),
            one.group.clone(),
            one.address.clone(),
            one.language.clone(),
            version(one),
            format!("{} ms ago", one.last_seen_ms_ago),
            topics(one),
        ]);
        json.push(as_json(one));
    }
    let conflicts = if with_conflicts { response.conflicts } else { Vec::new() };
    let mut report = Report::new(json!({ "connections": json, "conflicts": conflicts })).rows(rows);
    for conflict in conflicts {
        report = report.line(format!("conflict: {conflict}"));
    }
    report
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

pub(crate) fn client_type(one: &Connection) -> String {
    ClientType::try_from(one.client_type)
        .map_or_else(|_| one.client_type.to_string(), |kind| kind.as_str_name().to_owned())
}

fn topics(one: &Connection) -> String {
    let mut topics: Vec<_> = one
        .topics
        .iter()
        .map(
            |(topic, filter)| {
                if filter.is_empty() { topic.clone() } else { format!("{topic} ({filter})") }
            },
        )
        .collect();
    topics.sort_unstable();
    topics.join(", ")
}

fn as_json(one: &Connection) -> Value {
    json!({
        "client_id": one.client_id,
        "type": client_type(one),
        "group": one.group,
        "address": one.address,
        "language": one.language,
        "version": one.version,
        "last_seen_ms_ago": one.last_seen_ms_ago,
        "topics": one.topics,
    })
}

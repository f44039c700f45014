//! brokerStatus, statsAll, brokerConsumeStats.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::{
    Topic,
    admin::{BrokerStatsRequest, BrokerStatsResponse, Flow, GroupStatus},
};
use serde::Serialize;

use super::outputs::{NodeErrors, Nodes};
use crate::{
    admin::{
        consumers::consumer_group,
        session::{
            Session,
            nodes::{self, BrokerSelector, Node},
        },
        topics::lookup,
        ui::{
            progress,
            time::{format_time, heading},
        },
    },
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct BrokerStatus {
    #[command(flatten)]
    of: BrokerSelector,
}

#[derive(Serialize)]
struct NodeRuntime<'a> {
    broker: &'a str,
    node_id: u64,
    address: &'a str,
    leads: bool,
    runtime: BTreeMap<String, String>,
}

impl BrokerStatus {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let selected = self.of.nodes(session).await?;
        let mut nodes = Vec::new();
        let mut tables = Vec::new();
        let mut errors = NodeErrors::default();
        for node @ Node { broker, address, .. } in &selected {
            let runtime = errors.check(node, runtime(session, node).await).unwrap_or_default();
            let mut rows = Rows::new(["key", "value"]);
            runtime.iter().for_each(|(key, value)| rows.push([key.clone(), value.clone()]));
            tables.push(rows);
            nodes.push(NodeRuntime {
                broker,
                node_id: node.node_id,
                address,
                leads: node.leads,
                runtime,
            });
        }

        let mut report = Report::new(Nodes { nodes });
        for (node, rows) in selected.iter().zip(tables) {
            report = report.line(node.title()).rows(rows);
        }
        Ok(errors.add_to(report))
    }
}

#[derive(Serialize)]
pub(super) struct Traffic {
    broker: String,
    node_id: u64,
    version: String,
    in_tps: Option<f64>,
    out_tps: Option<f64>,
    in_today: u64,
    out_today: u64,
}

/// The throughput of each node of these brokers, and its table.
pub(super) async fn traffic(
    session: &Session,
    groups: &[GroupStatus],
    errors: &mut NodeErrors,
) -> (Vec<Traffic>, Rows) {
    let nodes: Vec<Node> = groups.iter().flat_map(nodes::nodes).collect();
    let responses = join_all(nodes.iter().map(|node| runtime(session, node))).await;

    let header = ["broker", "node", "version", "in TPS", "out TPS", "in today", "out today"];
    let mut rows = Rows::new(header);
    let mut all = Vec::new();
    for (node, response) in nodes.into_iter().zip(responses) {
        let Some(runtime) = errors.check(&node, response) else { continue };
        let of = |key: &str| runtime.get(key).map_or("", String::as_str);
        // The first of three windows is that of the last ten seconds.
        let rate = |key: &str| of(key).split(' ').next().unwrap_or_default();
        let count = |key: &str| of(key).parse::<u64>().unwrap_or(0);
        let today = |now: &str, morning: &str| count(now).saturating_sub(count(morning));

        let traffic = Traffic {
            broker: node.broker,
            node_id: node.node_id,
            version: of("brokerVersionDesc").to_owned(),
            in_tps: rate("putTps").parse().ok(),
            out_tps: rate("getFoundTps").parse().ok(),
            in_today: today("msgPutTotalTodayNow", "msgPutTotalTodayMorning"),
            out_today: today("msgGetTotalTodayNow", "msgGetTotalTodayMorning"),
        };
        rows.push([
            traffic.broker.clone(),
            traffic.node_id.to_string(),
            traffic.version.clone(),
            rate("putTps").to_owned(),
            rate("getFoundTps").to_owned(),
            traffic.in_today.to_string(),
            traffic.out_today.to_string(),
        ]);
        all.push(traffic);
    }
    (all, rows)
}

/// The node's runtime statistics, by key.
pub(crate) async fn runtime(session: &Session, node: &Node) -> Result<BTreeMap<String, String>> {
    let entries = stats(session, node).await?.runtime;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

pub(crate) async fn stats(through: &Session, node: &Node) -> Result<BrokerStatsResponse> {
    let session = node.session(through).await?;
    Ok(session.call(BrokerStatsRequest {}).await?)
}

#[derive(Debug, Args)]
pub(crate) struct StatsAll {
    /// Only this topic.
    #[arg(short = 't', long = "topic")]
    topic: Option<Topic>,
    /// Only topics with sends or deliveries in the last minute.
    #[arg(short = 'a', long = "activeTopic")]
    active: bool,
}

#[derive(Serialize)]
struct Lines {
    topics: Vec<Line>,
}

/// A topic and one of its consumer groups, over all brokers.
#[derive(Default, Serialize)]
struct Line {
    topic: String,
    group: Option<String>,
    accumulation: u64,
    #[serde(rename = "in", with = "FlowFields")]
    into: Flow,
    #[serde(with = "FlowFields")]
    out: Flow,
}

#[derive(Serialize)]
#[serde(remote = "Flow")]
struct FlowFields {
    messages_per_second: f64,
    bytes_per_second: f64,
    messages_in_a_day: u64,
    messages: u64,
    bytes: u64,
}

impl StatsAll {
    /// Rates are the leaders' counts over the last minute.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut into: BTreeMap<String, Flow> = BTreeMap::new();
        let mut out: BTreeMap<(String, String), Flow> = BTreeMap::new();
        for node in BrokerSelector::default().leaders(session).await? {
            let stats = stats(session, &node).await?;
            for of in stats.topics {
                add(into.entry(of.topic).or_default(), of.flow);
            }
            for of in stats.groups {
                add(out.entry((of.topic, of.group)).or_default(), of.flow);
            }
        }

        let mut lags: BTreeMap<String, BTreeMap<String, u64>> = BTreeMap::new();
        for queue in queue_lags(session).await? {
            *lags.entry(queue.topic).or_default().entry(queue.group).or_default() += queue.lag;
        }

        let no_group = BTreeMap::from([(String::new(), 0)]);
        let mut lines = Vec::new();
        for topic in BTreeSet::from_iter(lookup::names(session).await?) {
            for (group, lag) in lags.get(&topic).unwrap_or(&no_group) {
                lines.push(Line {
                    topic: topic.clone(),
                    group: (!group.is_empty()).then(|| group.clone()),
                    accumulation: *lag,
                    into: into.get(&topic).copied().unwrap_or_default(),
                    out: out.get(&(topic.clone(), group.clone())).copied().unwrap_or_default(),
                });
            }
        }

        lines.retain(|line| {
            let moves = |flow: &Flow| flow.messages_per_second > 0.0;
            self.topic.as_ref().is_none_or(|topic| topic.as_str() == line.topic)
                && (!self.active || moves(&line.into) || moves(&line.out))
        });
        Ok(report(lines))
    }
}

fn report(lines: Vec<Line>) -> Report {
    let header =
        ["topic", "consumer group", "accumulation", "in TPS", "out TPS", "in 24 h", "out 24 h"];
    let mut rows = Rows::new(header);
    for line in &lines {
        rows.push([
            line.topic.clone(),
            line.group.clone().unwrap_or_default(),
            line.accumulation.to_string(),
            format!("{:.2}", line.into.messages_per_second),
            format!("{:.2}", line.out.messages_per_second),
            line.into.messages_in_a_day.to_string(),
            line.out.messages_in_a_day.to_string(),
        ]);
    }
    Report::new(Lines { topics: lines }).rows(rows)
}

fn add(sum: &mut Flow, more: Option<Flow>) {
    let more = more.unwrap_or_default();
    sum.messages_per_second += more.messages_per_second;
    sum.bytes_per_second += more.bytes_per_second;
    sum.messages_in_a_day += more.messages_in_a_day;
    sum.messages += more.messages;
    sum.bytes += more.bytes;
}

#[derive(Serialize)]
struct QueueLag {
    topic: String,
    group: String,
    broker: String,
    queue: u32,
    max_offset: u64,
    committed_offset: u64,
    lag: u64,
    last_consumed_ms: u64,
}

/// The queues of all consumer groups.
async fn queue_lags(session: &Session) -> Result<Vec<QueueLag>> {
    let mut lags = Vec::new();
    let groups = consumer_group::groups(session).await?;
    let bar = progress::bar("consumer groups", groups.len() as u64);
    for group in groups {
        for queue in consumer_group::queues(session, &group.group, None).await? {
            lags.push(QueueLag {
                lag: consumer_group::lag(&queue),
                topic: queue.topic,
                group: group.group.clone(),
                broker: queue.broker_name,
                queue: queue.queue_id,
                max_offset: queue.max_offset,
                committed_offset: queue.committed_offset,
                last_consumed_ms: queue.last_consumed_ms,
            });
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(lags)
}

#[derive(Debug, Args)]
pub(crate) struct BrokerConsumeStats {
    #[command(flatten)]
    of: BrokerSelector,
    /// Only queues with at least this lag.
    #[arg(short = 'l', long = "level", default_value_t = 0)]
    level: u64,
}

#[derive(Serialize)]
struct ConsumeStats {
    lag: u64,
    queues: Vec<QueueLag>,
}

impl BrokerConsumeStats {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let brokers = self.of.brokers(session).await?;
        let mut queues = queue_lags(session).await?;
        queues.retain(|queue| brokers.contains(&queue.broker) && queue.lag >= self.level);

        let header = [
            "topic",
            "consumer group",
            "broker",
            "queue",
            "broker offset",
            "consumer offset",
            "lag",
            heading("last time (UTC)"),
        ];
        let mut rows = Rows::new(header);
        for queue in &queues {
            rows.push([
                queue.topic.clone(),
                queue.group.clone(),
                queue.broker.clone(),
                queue.queue.to_string(),
                queue.max_offset.to_string(),
                queue.committed_offset.to_string(),
                queue.lag.to_string(),
                format_time(queue.last_consumed_ms),
            ]);
        }

        let lag = queues.iter().map(|queue| queue.lag).sum();
        Ok(Report::new(ConsumeStats { lag, queues }).rows(rows).line(format!("total lag: {lag}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_of_several_brokers_are_added() {
        let one = Flow { messages_per_second: 1.5, messages_in_a_day: 3, ..Default::default() };
        let mut sum = Flow::default();
        add(&mut sum, Some(one));
        add(&mut sum, Some(one));
        add(&mut sum, None);
        assert_eq!((sum.messages_per_second, sum.messages_in_a_day), (3.0, 6));
    }

    #[test]
    fn a_topic_that_nobody_consumes_has_a_line_too() {
        let text = report(vec![Line { topic: "t".to_owned(), ..Line::default() }]).text();
        assert!(text.contains("0.00") && text.contains("accumulation"), "{text}");
    }
}

//! raftStatus.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::{
    BrokerName,
    admin::{
        GroupStatus, NodeStatus, PeerStatus, RaftStatusRequest, RaftStatusResponse,
        SnapshotProgress,
    },
};
use serde_json::{Value, json};

use crate::{
    admin::{
        brokers::stats,
        session::{
            Session,
            nodes::{self, BrokerArg},
        },
    },
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    group: BrokerArg,
}

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let status = fetch(session, &self.group.broker).await;
        if !matches!(&status, Ok(status) if status.members.iter().all(|peer| peer.connected))
            && let Ok(groups) = session.broker_groups().await
            && let Some(group) =
                groups.iter().find(|group| group.broker_name == self.group.broker.as_str())
            && (group.leader_id == 0 && !group.down_node_ids.is_empty()
                || matches!(status, Err(Failure::NotDone(_))))
        {
            return Ok(without_leader(session, group).await);
        }
        let status = status?;
        let measured = measured(session, &self.group.broker, &status).await.unwrap_or_default();
        let header = [
            "node",
            "role",
            "raft address",
            "matched",
            "lag",
            "rate",
            "eta",
            "heard",
            "round trip",
            "",
        ];
        let mut rows = Rows::new(header);
        for peer in &status.members {
            let node = peer.node.clone().unwrap_or_default();
            rows.push([
                node.node_id.to_string(),
                role(&status, &measured, &node).to_owned(),
                node.raft_address.clone(),
                known(peer.matched_index),
                lag(peer),
                format!("{}/s", bytes(peer.bytes_per_second)),
                peer.eta_ms.map_or("-".to_owned(), seconds),
                peer.last_contact_ms
                    .map_or("never".to_owned(), |ms| format!("{} ago", seconds(ms))),
                measured
                    .round_trips
                    .get(&node.node_id)
                    .map_or("-".to_owned(), |ms| format!("{ms:.1} ms")),
                state(peer),
            ]);
        }
        let json = as_json(&self.group.broker, &status, &measured);
        let mut report = Report::new(json).line(format!(
            "broker {}, term {}, last entry {}: {}",
            self.group.broker, status.term, status.last_index, status.survives
        ));
        if !status.change.is_empty() {
            report = report.line(format!("in progress: {}", status.change));
        }
        report = report.rows(rows);
        for one in &status.waiting {
            let text = format!("node {} at {} waits to be added", one.node_id, one.raft_address);
            report = report.line(text);
        }
        Ok(report)
    }
}

/// What the leader's runtime table adds to its status.
#[derive(Default)]
struct LeaderView {
    /// Milliseconds from the leader, by node id.
    round_trips: BTreeMap<u64, f64>,
    standbys: Vec<u64>,
}

/// `None` if the leader cannot be reached directly.
async fn measured(
    session: &Session,
    broker: &BrokerName,
    status: &RaftStatusResponse,
) -> Option<LeaderView> {
    let groups = session.broker_groups().await.ok()?;
    let group = groups.iter().find(|group| group.broker_name == broker.as_str())?;
    let leader = nodes::nodes(group).find(|node| node.node_id == status.leader_id)?;
    let runtime = stats::stats(session, &leader).await.ok()?.runtime;
    let list = |key: &str| {
        let entry = runtime.iter().find(|entry| entry.key == key);
        entry.map_or("", |entry| &entry.value).split(',')
    };
    let round_trips = list("raftRoundTripMicros").filter_map(|pair| {
        let (id, micros) = pair.split_once('=')?;
        Some((id.parse().ok()?, micros.parse::<f64>().ok()? / 1e3))
    });
    let standbys = list("standbyNodes").filter_map(|id| id.parse().ok());
    Some(LeaderView { round_trips: round_trips.collect(), standbys: standbys.collect() })
}

/// Reports each node's local state, with advice on restoring a quorum.
async fn without_leader(session: &Session, group: &GroupStatus) -> Report {
    let nodes: Vec<_> = nodes::nodes(group).collect();
    let responses = join_all(nodes.iter().map(|node| stats::stats(session, node))).await;
    let mut rows = Rows::new(["node", "address", "state", "term", "last entry", "committed"]);
    let mut members = Vec::new();
    for (node, response) in nodes.iter().zip(responses) {
        let [term, last, committed] = ["raftTerm", "raftLast", "raftCommitted"].map(|key| {
            response
                .as_ref()
                .ok()?
                .runtime
                .iter()
                .find(|entry| entry.key == key)?
                .value
                .parse()
                .ok()
        });
        let state = if response.is_ok() { "up" } else { "down" };
        rows.push([
            node.node_id.to_string(),
            node.address.clone(),
            state.to_owned(),
            known(term),
            known(last),
            known(committed),
        ]);
        members.push(json!({
            "node_id": node.node_id,
            "client_address": node.address,
            "connected": response.is_ok(),
            "term": term,
            "last_index": last,
            "committed_index": committed,
        }));
    }
    let voters = group.members.iter().filter(|member| member.voter).count();
    let mut advice = format!(
        "broker {} has no leader: {} of its {voters} voters must be up and reach each other. Start the nodes that are down; if their disks are lost, see docs/operations/restore.md",
        group.broker_name,
        voters / 2 + 1
    );
    if let Some(leader) = nodes.iter().find(|node| node.leads) {
        advice += &format!(
            ". If node {} still leads, check its advertised address, {}",
            leader.node_id, leader.address
        );
    }
    let json = json!({ "broker": group.broker_name, "leader_id": 0, "members": members });
    Report::new(json).rows(rows).not_done(advice)
}

/// Fetches the status from the leader.
pub(crate) async fn fetch(
    session: &Session,
    broker: &BrokerName,
) -> Result<RaftStatusResponse, Failure> {
    let request = RaftStatusRequest { broker_name: broker.to_string() };
    let response = session.call(request).await?;
    Ok(response)
}

fn as_json(broker: &BrokerName, status: &RaftStatusResponse, measured: &LeaderView) -> Value {
    let member = |peer: &PeerStatus| {
        let node = peer.node.clone().unwrap_or_default();
        json!({
            "node_id": node.node_id,
            "role": role(status, measured, &node),
            "raft_address": node.raft_address,
            "client_address": node.client_address,
            "matched_index": peer.matched_index,
            "lag_entries": peer.lag_entries,
            "lag_bytes": peer.lag_bytes,
            "bytes_per_second": peer.bytes_per_second,
            "eta_ms": peer.eta_ms,
            "last_contact_ms": peer.last_contact_ms,
            "round_trip_ms": measured.round_trips.get(&node.node_id),
            "connected": peer.connected,
            "drained": peer.drained,
            "snapshot": peer.snapshot.as_ref().map(|snapshot| json!({
                "sent_bytes": snapshot.sent_bytes,
                "total_bytes": snapshot.total_bytes,
                "spared_bytes": snapshot.spared_bytes,
                "bytes_per_second": snapshot.bytes_per_second,
                "eta_ms": snapshot.eta_ms,
            })),
        })
    };
    let waiting: Vec<Value> = status
        .waiting
        .iter()
        .map(|one| {
            json!({
                "node_id": one.node_id,
                "raft_address": one.raft_address,
                "client_address": one.client_address,
            })
        })
        .collect();
    json!({
        "broker": broker.as_str(),
        "term": status.term,
        "leader_id": status.leader_id,
        "last_index": status.last_index,
        "members": status.members.iter().map(member).collect::<Vec<_>>(),
        "waiting": waiting,
        "change": status.change,
        "survives": status.survives,
    })
}

fn role(status: &RaftStatusResponse, measured: &LeaderView, node: &NodeStatus) -> &'static str {
    match (node.node_id == status.leader_id, node.voter) {
        (true, _) => "leader",
        (false, true) => "follower",
        (false, false) if measured.standbys.contains(&node.node_id) => "standby",
        (false, false) => "learner",
    }
}

fn state(peer: &PeerStatus) -> String {
    let state = match (peer.connected, peer.drained) {
        (false, _) => "not connected",
        (true, true) => "drained",
        (true, false) => "",
    };
    let snapshot = peer.snapshot.as_ref().map(snapshot);
    let parts = [Some(state.to_owned()).filter(|state| !state.is_empty()), snapshot];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Formats the progress of a snapshot transfer.
pub(crate) fn snapshot(progress: &SnapshotProgress) -> String {
    format!(
        "receiving a snapshot: {} of {} at {}/s, left: {}",
        bytes(progress.sent_bytes),
        bytes(progress.total_bytes),
        bytes(progress.bytes_per_second),
        progress.eta_ms.map_or("unknown".to_owned(), seconds),
    )
}

fn known(index: Option<u64>) -> String {
    index.map_or("-".to_owned(), |index| index.to_string())
}

fn lag(peer: &PeerStatus) -> String {
    match (peer.lag_entries, peer.lag_bytes) {
        (Some(entries), Some(lag)) => format!("{entries} ({})", bytes(lag)),
        _ => "-".to_owned(),
    }
}

fn bytes(count: u64) -> String {
    indicatif::BinaryBytes(count).to_string()
}

fn seconds(ms: u64) -> String {
    format!("{}.{} s", ms / 1000, ms % 1000 / 100)
}

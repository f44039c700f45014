//! raftStatus.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::{
    BrokerName,
    admin::{
        GroupStatus, NodeStatus, PeerStatus, RaftStatusRequest, RaftStatusResponse,
        SnapshotProgress, WaitingNode,
    },
};
use serde::Serialize;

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

#[derive(Serialize)]
struct RaftStatus<'a> {
    broker: &'a str,
    term: u64,
    leader_id: u64,
    last_index: u64,
    members: Vec<Member<'a>>,
    waiting: Vec<Addresses>,
    change: &'a str,
    survives: &'a str,
}

#[derive(Serialize)]
pub(super) struct Addresses {
    pub(super) node_id: u64,
    pub(super) raft_address: String,
    pub(super) client_address: String,
}

#[derive(Serialize)]
struct Member<'a> {
    #[serde(flatten)]
    node: Addresses,
    role: &'a str,
    #[serde(flatten, with = "PeerFields")]
    peer: &'a PeerStatus,
    round_trip_ms: Option<f64>,
    snapshot: Option<Snapshot>,
}

#[derive(Serialize)]
#[serde(remote = "PeerStatus")]
struct PeerFields {
    matched_index: Option<u64>,
    lag_entries: Option<u64>,
    lag_bytes: Option<u64>,
    bytes_per_second: u64,
    eta_ms: Option<u64>,
    last_contact_ms: Option<u64>,
    connected: bool,
    drained: bool,
}

#[derive(Serialize)]
struct Snapshot(#[serde(with = "SnapshotFields")] SnapshotProgress);

#[derive(Serialize)]
#[serde(remote = "SnapshotProgress")]
struct SnapshotFields {
    sent_bytes: u64,
    total_bytes: u64,
    spared_bytes: u64,
    bytes_per_second: u64,
    eta_ms: Option<u64>,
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
        let members: Vec<_> =
            status.members.iter().map(|peer| member(&status, &measured, peer)).collect();
        let rows = rows(&members);

        let mut waiting = Vec::new();
        let mut notes = Vec::new();
        for WaitingNode { node_id, raft_address, client_address } in status.waiting.clone() {
            notes.push(format!("node {node_id} at {raft_address} waits to be added"));
            waiting.push(Addresses { node_id, raft_address, client_address });
        }

        let broker = self.group.broker.as_str();
        let RaftStatusResponse { term, leader_id, last_index, ref change, ref survives, .. } =
            status;
        let output =
            RaftStatus { broker, term, leader_id, last_index, members, waiting, change, survives };
        let mut report = Report::new(output)
            .line(format!("broker {broker}, term {term}, last entry {last_index}: {survives}"));
        if !change.is_empty() {
            report = report.line(format!("in progress: {change}"));
        }
        Ok(notes.into_iter().fold(report.rows(rows), Report::line))
    }
}

fn rows(members: &[Member<'_>]) -> Rows {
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
    for Member { node, role, peer, round_trip_ms, .. } in members {
        rows.push([
            node.node_id.to_string(),
            (*role).to_owned(),
            node.raft_address.clone(),
            known(peer.matched_index),
            lag(peer),
            format!("{}/s", bytes(peer.bytes_per_second)),
            peer.eta_ms.map_or("-".to_owned(), seconds),
            peer.last_contact_ms.map_or("never".to_owned(), |ms| format!("{} ago", seconds(ms))),
            round_trip_ms.map_or("-".to_owned(), |ms| format!("{ms:.1} ms")),
            state(peer),
        ]);
    }
    rows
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
    let runtime = stats::runtime(session, &leader).await.ok()?;
    let list = |key: &str| runtime.get(key).map_or("", String::as_str).split(',');
    let round_trips = list("raftRoundTripMicros").filter_map(|pair| {
        let (id, micros) = pair.split_once('=')?;
        Some((id.parse().ok()?, micros.parse::<f64>().ok()? / 1e3))
    });
    let standbys = list("standbyNodes").filter_map(|id| id.parse().ok());
    Some(LeaderView { round_trips: round_trips.collect(), standbys: standbys.collect() })
}

#[derive(Serialize)]
struct Leaderless<'a> {
    broker: &'a str,
    leader_id: u64,
    members: Vec<LocalState<'a>>,
}

#[derive(Serialize)]
struct LocalState<'a> {
    node_id: u64,
    client_address: &'a str,
    connected: bool,
    term: Option<u64>,
    last_index: Option<u64>,
    committed_index: Option<u64>,
}

/// Reports each node's local state, with advice on restoring a quorum.
async fn without_leader(session: &Session, group: &GroupStatus) -> Report {
    let nodes: Vec<_> = nodes::nodes(group).collect();
    let responses = join_all(nodes.iter().map(|node| stats::runtime(session, node))).await;
    let mut rows = Rows::new(["node", "address", "state", "term", "last entry", "committed"]);
    let mut members = Vec::new();
    for (node, response) in nodes.iter().zip(responses) {
        let number = |key: &str| response.as_ref().ok()?.get(key)?.parse().ok();
        let member = LocalState {
            node_id: node.node_id,
            client_address: &node.address,
            connected: response.is_ok(),
            term: number("raftTerm"),
            last_index: number("raftLast"),
            committed_index: number("raftCommitted"),
        };
        rows.push([
            node.node_id.to_string(),
            node.address.clone(),
            if member.connected { "up" } else { "down" }.to_owned(),
            known(member.term),
            known(member.last_index),
            known(member.committed_index),
        ]);
        members.push(member);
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
    let output = Leaderless { broker: &group.broker_name, leader_id: 0, members };
    Report::new(output).rows(rows).not_done(advice)
}

/// Fetches the status from the leader.
pub(crate) async fn fetch(
    session: &Session,
    broker: &BrokerName,
) -> Result<RaftStatusResponse, Failure> {
    session.call(RaftStatusRequest { broker_name: broker.to_string() }).await
}

fn member<'a>(
    status: &RaftStatusResponse,
    measured: &LeaderView,
    peer: &'a PeerStatus,
) -> Member<'a> {
    let NodeStatus { node_id, raft_address, client_address, voter } =
        peer.node.clone().unwrap_or_default();
    let role = match (node_id == status.leader_id, voter) {
        (true, _) => "leader",
        (false, true) => "follower",
        (false, false) if measured.standbys.contains(&node_id) => "standby",
        (false, false) => "learner",
    };
    Member {
        node: Addresses { node_id, raft_address, client_address },
        role,
        peer,
        round_trip_ms: measured.round_trips.get(&node_id).copied(),
        snapshot: peer.snapshot.map(Snapshot),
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

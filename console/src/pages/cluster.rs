//! Broker groups and their replicas. Each node is queried directly, so the page needs no quorum.

use futures::{future::join_all, join};
use minijinja::{Value, context};
use proto::admin::{
    BrokerStatsResponse, BuildInfo, GroupStatus, NodeStatus, RaftStatusRequest, RaftStatusResponse,
    ReplicaComparison,
};

use crate::{api::Api, locale::msgid, problem::Problem, view::format};

/// The threshold of the `BackupStale` alert.
const STALE_BACKUP_SECONDS: u64 = 120;

pub(super) struct Group {
    status: GroupStatus,
    /// Empty without a leader.
    raft: RaftStatusResponse,
    pub(super) replicas: Vec<Replica>,
    /// Its leader has not responded to a user who may not ask the replicas.
    pub(super) is_silent: bool,
}

pub(super) struct Replica {
    pub(super) node: NodeStatus,
    /// `None` if the node was not queried.
    stats: Option<Result<BrokerStatsResponse, Problem>>,
    reported_down: bool,
    /// A peer knows that it runs, but fails to reach its advertised address.
    is_unreached: bool,
}

/// A broker group's standbys, and what the best of them lacks.
#[derive(Clone, Copy)]
pub(super) struct Standbys {
    pub(super) all: usize,
    pub(super) connected: usize,
    /// `None` if no standby has reported since the leader started.
    pub(super) lag_ms: Option<u64>,
    messages: Option<u64>,
}

impl Group {
    pub(super) async fn read(api: &Api, status: GroupStatus) -> Self {
        let permitted = api.may_read_cluster();
        let raft = async {
            if !permitted || status.leader_id == 0 {
                return RaftStatusResponse::default();
            }
            let request = RaftStatusRequest { broker_name: status.broker_name.clone() };
            // Fails during an election, which the replicas' rows show.
            api.call(request).await.unwrap_or_default()
        };
        let replicas = join_all(status.members.iter().map(|node| async {
            let stats = if permitted && !node.client_address.is_empty() {
                Some(api.broker_stats(&node.client_address).await)
            } else {
                None
            };
            let reported_down = status.down_node_ids.contains(&node.node_id);
            Replica { node: node.clone(), stats, reported_down, is_unreached: false }
        }));
        let (raft, replicas) = join!(raft, replicas);
        let mut group = Self { status, raft, replicas, is_silent: false };
        // Standbys have a check of their own.
        let standbys: Vec<u64> =
            group.leader().into_iter().flat_map(|leader| leader.ids("standbyNodes")).collect();
        let is_standby = |node: &NodeStatus| standbys.contains(&node.node_id);
        group.raft.members.retain(|peer| !peer.node.as_ref().is_some_and(is_standby));
        group
    }

    pub(super) fn note_unreached(&mut self, compared: &[ReplicaComparison]) {
        let own = compared.iter().filter(|group| group.broker_name == self.status.broker_name);
        let probes = own.flat_map(|group| &group.unreached).flat_map(|address| &address.probes);
        for probe in probes.filter(|probe| ![0, probe.node_id].contains(&probe.from_node_id)) {
            for replica in &mut self.replicas {
                replica.is_unreached |= replica.node.node_id == probe.node_id;
            }
        }
    }

    pub(super) fn has_unreached_leader(&self) -> bool {
        let is_leader = |replica: &&Replica| replica.node.node_id == self.status.leader_id;
        self.replicas.iter().filter(is_leader).any(|leader| leader.is_unreached && !leader.is_up())
    }

    /// Whether the leader lacks no replica, and those that do not respond here are known to run.
    pub(super) fn has_all_running(&self) -> bool {
        let is_leader = |node: &NodeStatus| node.node_id == self.raft.leader_id;
        let is_running = |replica: &Replica| replica.is_up() || replica.is_unreached;
        self.replicas.iter().all(|replica| is_running(replica) && !replica.reported_down)
            && self
                .raft
                .members
                .iter()
                .all(|peer| peer.connected || peer.node.as_ref().is_some_and(is_leader))
    }

    /// `None` without standbys, and without a leader.
    pub(super) fn standbys(&self) -> Option<Standbys> {
        let leader = self.leader()?;
        let all = leader.ids("standbyNodes").count();
        (all > 0).then(|| Standbys {
            all,
            connected: leader.ids("standbyNodesConnected").count(),
            lag_ms: leader.number("standbyLagMillis"),
            messages: leader.number("standbyLagMessages"),
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.status.broker_name
    }

    /// Whether every replica is up, and connected to the leader.
    pub(super) fn is_complete(&self) -> bool {
        self.has_all_running() && self.replicas.iter().all(Replica::is_up)
    }

    /// Bytes that the slowest replica is behind.
    pub(super) fn replication_lag(&self) -> u64 {
        self.raft.members.iter().filter_map(|peer| peer.lag_bytes).max().unwrap_or(0)
    }

    fn voters(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.node.voter)
    }

    fn has_quorum(&self) -> bool {
        2 * self.voters().filter(|replica| replica.is_up()).count() > self.voters().count()
    }

    /// The directory may still name a leader that has just died.
    pub(super) fn leader(&self) -> Option<&Replica> {
        let named =
            self.replicas.iter().find(|replica| replica.node.node_id == self.status.leader_id);
        named.filter(|leader| leader.is_up() && self.has_quorum() && !self.is_silent)
    }

    pub(super) fn to_value(&self, compared: &[ReplicaComparison]) -> Value {
        let leader = self.leader().map(|leader| leader.node.node_id);
        let health = match leader {
            Some(_) if self.is_complete() => msgid("healthy"),
            Some(_) => msgid("degraded"),
            None if self.has_unreached_leader() || self.is_silent => msgid("not reached"),
            None if self.has_quorum() => msgid("no leader"),
            None => msgid("no quorum"),
        };
        let behind = self.raft.members.iter().filter(|peer| peer.eta_ms != Some(0));
        let behind =
            behind.filter(|peer| peer.node.as_ref().is_some_and(|node| node.voter)).count();
        let described = compared.iter().find(|group| group.broker_name == self.name());
        let replicas = self.replicas.iter().map(|replica| {
            let info = described.and_then(|group| {
                group.replicas.iter().find(|info| info.node_id == replica.node.node_id)
            });
            self.row(replica, leader, info.and_then(|info| info.build.as_ref()))
        });
        context! {
            name => &self.status.broker_name,
            cluster => &self.status.cluster,
            term => self.status.term,
            leader,
            health,
            voters => self.voters().count(),
            voters_up => self.voters().filter(|replica| replica.is_up()).count(),
            survives => (self.voters().count().saturating_sub(1) / 2).saturating_sub(behind),
            backup => self.leader().and_then(Replica::backup),
            standbys => self.standbys().map(|standby| context! {
                all => standby.all,
                connected => standby.connected,
                lag => standby.lag_ms.map_or_else(|| "?".to_owned(), format::seconds),
                messages => standby.messages.map_or_else(|| "?".to_owned(), format::number),
            }),
            change => &self.raft.change,
            replicas => replicas.collect::<Value>(),
        }
    }

    fn row(&self, replica: &Replica, leader: Option<u64>, build: Option<&BuildInfo>) -> Value {
        let id = replica.node.node_id;
        let mut peers = self.raft.members.iter();
        let peer = peers.find(|peer| peer.node.as_ref().is_some_and(|node| node.node_id == id));
        let role = match replica.entry("raftRole") {
            _ if !replica.is_up() => "",
            Some("candidate") => msgid("candidate"),
            Some(role) => role,
            None if leader == Some(id) => msgid("leader"),
            None if replica.node.voter => msgid("follower"),
            None => msgid("learner"),
        };
        let health = match peer {
            _ if !replica.is_up() && replica.is_unreached => msgid("not reached"),
            _ if !replica.is_up() => msgid("down"),
            Some(peer) if !peer.connected && leader != Some(id) => msgid("disconnected"),
            Some(peer) if peer.snapshot.is_some() => msgid("installing snapshot"),
            Some(peer) if peer.drained => msgid("drained"),
            _ => msgid("up"),
        };
        let mut round_trips =
            self.leader().into_iter().flat_map(|leader| leader.pairs("raftRoundTripMicros"));
        let micros = round_trips.find(|(peer, _)| peer.parse() == Ok(id));
        let micros = micros.and_then(|(_, micros)| micros.parse::<f64>().ok());
        let failure = replica.stats.as_ref().and_then(|stats| stats.as_ref().err());
        context! {
            id,
            role,
            health,
            address => &replica.node.client_address,
            voter => replica.node.voter,
            failure => failure.map(|problem| problem.message.as_str()),
            term => replica.number("raftTerm"),
            applied => replica.number("raftApplied"),
            lag_entries => peer.and_then(|peer| peer.lag_entries),
            lag_bytes => peer.and_then(|peer| peer.lag_bytes),
            round_trip => micros.map(|micros| format!("{:.1} ms", micros / 1e3)),
            disk => replica.disk_ratio(),
            disk_bytes => replica.number("commitLogDirCapacity"),
            started => replica.number("bootTimestamp"),
            version => build.map(|build| build.version.as_str()),
            commit => build.map(|build| build.commit.as_str()),
            feature_level => build.map(|build| build.feature_level),
        }
    }
}

impl Replica {
    /// Of the leader's continuous backup; `None` if the node was not queried.
    pub(super) fn backup_health(&self) -> Option<&'static str> {
        self.entry("raftRole").filter(|role| *role == "leader")?;
        Some(match self.number("backupAgeSeconds") {
            None => msgid("off"),
            Some(_) if self.entry("backupError").is_some_and(|error| !error.is_empty()) => {
                msgid("failing")
            }
            Some(_) if self.number("backupTimestamp") == Some(0) => msgid("starting"),
            Some(age) if age > STALE_BACKUP_SECONDS => msgid("behind"),
            Some(_) => msgid("current"),
        })
    }

    fn backup(&self) -> Option<Value> {
        let latest = self.number("backupTimestamp");
        let error = self.entry("backupError");
        self.backup_health().map(|health| context! { health, latest, error })
    }

    pub(super) fn disk_ratio(&self) -> Option<f64> {
        self.entry("commitLogDiskRatio")?.parse().ok()
    }

    /// An entry of the form `NAME=VALUE,NAME=VALUE`.
    pub(super) fn pairs(&self, key: &str) -> impl Iterator<Item = (&str, &str)> {
        self.entry(key).unwrap_or_default().split(',').filter_map(|pair| pair.split_once('='))
    }

    /// An entry that lists node ids.
    fn ids(&self, key: &str) -> impl Iterator<Item = u64> {
        self.entry(key).unwrap_or_default().split(',').filter_map(|id| id.parse().ok())
    }

    pub(super) fn is_up(&self) -> bool {
        self.stats.as_ref().map_or(!self.reported_down, Result::is_ok)
    }

    /// From the node's runtime table.
    pub(super) fn entry(&self, key: &str) -> Option<&str> {
        let table = &self.stats.as_ref()?.as_ref().ok()?.runtime;
        table.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str())
    }

    pub(super) fn number(&self, key: &str) -> Option<u64> {
        self.entry(key)?.parse().ok()
    }
}

//! Broker groups and their replicas. Each node is queried directly, so the page needs no quorum.

use std::hash::{DefaultHasher, Hash, Hasher};

use axum::response::Response;
use futures::{future::join_all, join};
use minijinja::{Value, context};
use proto::admin::{
    BrokerStatsResponse, ClusterStatusRequest, GroupStatus, NodeStatus, RaftStatusRequest,
    RaftStatusResponse,
};

use super::FULL_WIDTH;
use crate::{
    api::{Api, Problem},
    http::RequestContext,
    view::{Sample, chart},
};

/// The threshold of the `BackupStale` alert.
const STALE_BACKUP_SECONDS: u64 = 120;

struct Group {
    status: GroupStatus,
    /// Empty without a leader.
    raft: RaftStatusResponse,
    replicas: Vec<Replica>,
}

struct Replica {
    node: NodeStatus,
    /// `None` if the node was not queried.
    stats: Option<Result<BrokerStatsResponse, Problem>>,
    reported_down: bool,
}

pub(crate) async fn show(ctx: RequestContext) -> Response {
    let api = &ctx.api;
    let statuses = api.read(ClusterStatusRequest {}).await.groups;
    let groups = join_all(statuses.into_iter().map(|status| Group::read(api, status))).await;
    let traffic = api.may_read_cluster().then(|| {
        let trend = ctx.app.history.record(api.user(), "cluster", Some(sample(&groups)));
        chart(FULL_WIDTH, &[("Produced", &trend.produced), ("Delivered", &trend.consumed)])
    });
    let replicas = || groups.iter().flat_map(|group| &group.replicas);
    let page = context! {
        groups => groups.iter().map(Group::to_value).collect::<Value>(),
        writable_groups => groups.iter().filter(|group| group.leader().is_some()).count(),
        replicas => replicas().count(),
        replicas_up => replicas().filter(|replica| replica.is_up()).count(),
        traffic,
    };
    ctx.render("cluster.html", page)
}

fn sample(groups: &[Group]) -> Sample {
    let (mut sources, mut produced, mut consumed) = (DefaultHasher::new(), 0, 0);
    for leader in groups.iter().filter_map(Group::leader) {
        (&leader.node.client_address, leader.entry("bootTimestamp")).hash(&mut sources);
        produced += leader.number("putMessageTimesTotal").unwrap_or(0);
        consumed += leader.number("getMessageTimesTotal").unwrap_or(0);
    }
    Sample { sources: sources.finish(), produced, consumed, lag: 0 }
}

impl Group {
    async fn read(api: &Api, status: GroupStatus) -> Self {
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
            let stats = match permitted && !node.client_address.is_empty() {
                true => Some(api.broker_stats(&node.client_address).await),
                false => None,
            };
            let reported_down = status.down_node_ids.contains(&node.node_id);
            Replica { node: node.clone(), stats, reported_down }
        }));
        let (raft, replicas) = join!(raft, replicas);
        Self { status, raft, replicas }
    }

    fn voters(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.node.voter)
    }

    fn has_quorum(&self) -> bool {
        2 * self.voters().filter(|replica| replica.is_up()).count() > self.voters().count()
    }

    /// The directory may still name a leader that has just died.
    fn leader(&self) -> Option<&Replica> {
        let named = self.replicas.iter().find(|it| it.node.node_id == self.status.leader_id);
        named.filter(|leader| leader.is_up() && self.has_quorum())
    }

    fn to_value(&self) -> Value {
        let leader = self.leader().map(|leader| leader.node.node_id);
        let all_up = self.replicas.iter().all(|it| it.is_up() && !it.reported_down);
        let health = match leader {
            Some(_) if all_up => "healthy",
            Some(_) => "degraded",
            None if self.has_quorum() => "no leader",
            None => "no quorum",
        };
        let replicas = self.replicas.iter().map(|replica| self.row(replica, leader));
        context! {
            name => &self.status.broker_name,
            cluster => &self.status.cluster,
            term => self.status.term,
            leader,
            health,
            voters => self.voters().count(),
            voters_up => self.voters().filter(|replica| replica.is_up()).count(),
            survives => &self.raft.survives,
            backup => self.leader().and_then(Replica::backup),
            change => &self.raft.change,
            replicas => replicas.collect::<Value>(),
        }
    }

    fn row(&self, replica: &Replica, leader: Option<u64>) -> Value {
        let id = replica.node.node_id;
        let mut peers = self.raft.members.iter();
        let peer = peers.find(|peer| peer.node.as_ref().is_some_and(|node| node.node_id == id));
        let role = match replica.entry("raftRole") {
            _ if !replica.is_up() => "",
            Some(role) => role,
            None if leader == Some(id) => "leader",
            None if replica.node.voter => "follower",
            None => "learner",
        };
        let health = match peer {
            _ if !replica.is_up() => "down",
            Some(peer) if !peer.connected && leader != Some(id) => "disconnected",
            Some(peer) if peer.snapshot.is_some() => "installing snapshot",
            Some(peer) if peer.drained => "drained",
            _ => "up",
        };
        let failure = replica.stats.as_ref().and_then(|stats| stats.as_ref().err());
        let disk = replica.entry("commitLogDiskRatio").and_then(|ratio| ratio.parse::<f64>().ok());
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
            disk,
            disk_bytes => replica.number("commitLogDirCapacity"),
            started => replica.number("bootTimestamp"),
        }
    }
}

impl Replica {
    /// The leader's continuous backup; `None` if the node was not queried.
    fn backup(&self) -> Option<Value> {
        self.entry("raftRole").filter(|role| *role == "leader")?;
        let age = self.number("backupAgeSeconds");
        let (latest, error) = (self.number("backupTimestamp"), self.entry("backupError"));
        let health = match age {
            None => "off",
            Some(_) if error.is_some_and(|error| !error.is_empty()) => "failing",
            Some(_) if latest == Some(0) => "starting",
            Some(age) if age > STALE_BACKUP_SECONDS => "behind",
            Some(_) => "current",
        };
        Some(context! { health, latest, error })
    }

    fn is_up(&self) -> bool {
        self.stats.as_ref().map_or(!self.reported_down, Result::is_ok)
    }

    /// From the node's runtime table.
    fn entry(&self, key: &str) -> Option<&str> {
        let table = &self.stats.as_ref()?.as_ref().ok()?.runtime;
        table.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str())
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.entry(key)?.parse().ok()
    }
}

/// The statistics of the leaders that respond; none without the permission.
pub(super) async fn leader_stats(api: &Api) -> Vec<BrokerStatsResponse> {
    if !api.may_read_cluster() {
        return Vec::new();
    }
    let groups = api.read(ClusterStatusRequest {}).await.groups;
    let leaders = groups.iter().flat_map(|group| {
        let leader = group.members.iter().find(|node| node.node_id == group.leader_id);
        leader.map(|leader| api.broker_stats(&leader.client_address))
    });
    join_all(leaders).await.into_iter().flatten().collect()
}

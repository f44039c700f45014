//! Leaders and routes, derived from each broker's latest report. No clock, network or disk.
//!
//! - The claim with the highest Raft term names the leader; a claim without a leader does not
//!   override one that has a leader.
//! - A node is dead after [`DEAD_AFTER`] without a report. A group without live nodes is kept while
//!   it has topics: they still exist, so they stay in routes and are never reported as missing.
//! - A second group under a known broker name is refused while the first one has a live node. A
//!   node is dead at once if another process reports from its addresses, as after a restore.
//! - A group's topics are taken from its leader: all of them, or the changes since the version that
//!   is held here.
//! - A standby is in no route. It tells the NameServers of its region about the active members, and
//!   one standby of each group supplies the topics, so that clients may ask either region.

mod regions;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use gateway_core::{
    GroupView, MemberView,
    directory::{Claim, TopicChanges, TopicUpdate, View, merge_topics},
};
use proto::{
    BrokerName, Topic,
    registry::{RegisterRequest, RegisterResponse, Role, UnregisterRequest},
    standby_rpc::{RegisteredStandby, Standing},
    wire,
};

pub(crate) use self::regions::Target;
use self::regions::{Listed, OtherRegion};
use crate::routes::{self, Routes};

/// Time without a report after which a node is considered dead: three heartbeats.
pub(crate) const DEAD_AFTER: Duration = Duration::from_secs(15);

/// Maximum number of registered nodes; a cluster has a few hundred.
const NODES_MAX: usize = 10_000;

/// The reason a report was refused. The node's earlier report, if any, is kept.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RegisterError {
    #[error("broker name {0:?} is not valid")]
    BrokerName(String),
    #[error("the report has no group id: the group has not formed yet")]
    NoGroup,
    #[error("the report has no node id")]
    NoNode,
    #[error("broker name {name} belongs to group {known}; group {reported} needs another name")]
    SecondGroup { name: BrokerName, known: String, reported: String },
    #[error("node {node_id} reported term {known} before, and {reported} now")]
    StaleTerm { node_id: u64, known: u64, reported: u64 },
    #[error("node {node_id} has deregistered; a restart needs a new boot id")]
    Left { node_id: u64 },
    #[error("the limit of {max} registered nodes is reached")]
    TooManyNodes { max: usize },
    #[error("node {node_id} has an incompatible protocol version: {mismatch}")]
    Wire { node_id: u64, mismatch: wire::Mismatch },
}

/// The registered broker groups, with their nodes and topics.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    groups: BTreeMap<BrokerName, Group>,
    nodes: usize,
    listed: BTreeMap<BrokerName, Listed>,
    /// The topics that changed since [`Self::take_changed`]; `None` if any may have.
    changed: Option<BTreeSet<Topic>>,
}

#[derive(Debug, Default)]
struct Group {
    cluster: String,
    group_id: String,
    nodes: BTreeMap<u64, Node>,
    /// The boot id with which each node deregistered, by node id.
    deregistered: BTreeMap<u64, u64>,
    topics: Topics,
    /// The group's view when its last node was removed; served while it has no nodes.
    last: Option<GroupView>,
    other_region: Option<OtherRegion>,
    /// The last report came from a standby, or was fetched.
    is_active_elsewhere: bool,
}

/// A group's topics, as reported by the leader of `term`.
#[derive(Debug, Default)]
struct Topics {
    term: u64,
    /// `None` until a leader reported.
    version: Option<u64>,
    routes: Routes,
}

/// One node's last report.
#[derive(Debug)]
struct Node {
    last_report: Instant,
    boot_id: u64,
    role: Role,
    client_address: String,
    client_addresses: Vec<String>,
    claim: GroupView,
    /// Set unless the node is in the active region.
    standby: Option<StandbyReport>,
    /// The node is in the other region, and does not report here by itself.
    is_fetched: bool,
}

/// Where a report comes from.
enum Origin {
    Active,
    Standby(StandbyReport),
    Fetched,
}

/// What a node outside the active region adds to its report.
#[derive(Debug)]
pub(crate) struct StandbyReport {
    pub(crate) standing: Standing,
    pub(crate) has_caught_up: bool,
    /// The members that it cannot reach.
    pub(crate) down: Vec<u64>,
}

impl Registry {
    /// Records a broker's report.
    #[cfg(test)]
    pub(crate) fn register(&mut self, now: Instant, report: &RegisterRequest) -> RegisterResponse {
        self.register_since(now, report, None, None)
    }

    /// Records a broker's report. With a `base`, it has the topics that changed since that version.
    pub(crate) fn register_since(
        &mut self,
        now: Instant,
        report: &RegisterRequest,
        base: Option<u64>,
        standby: Option<StandbyReport>,
    ) -> RegisterResponse {
        let origin = standby.map_or(Origin::Active, Origin::Standby);
        match self.try_register(now, report, base, origin) {
            Ok(topics_wanted) => RegisterResponse { topics_wanted, refused: String::new() },
            Err(refused) => RegisterResponse { topics_wanted: false, refused: refused.to_string() },
        }
    }

    fn try_register(
        &mut self,
        now: Instant,
        report: &RegisterRequest,
        base: Option<u64>,
        origin: Origin,
    ) -> Result<bool, RegisterError> {
        let theirs = wire::Versions::advertised(report.wire_oldest, report.wire_newest);
        wire::supported()
            .negotiate(theirs)
            .map_err(|mismatch| RegisterError::Wire { node_id: report.node_id, mismatch })?;
        let name: BrokerName = report
            .broker_name
            .parse()
            .map_err(|_| RegisterError::BrokerName(report.broker_name.clone()))?;
        if report.group_id.is_empty() {
            return Err(RegisterError::NoGroup);
        }
        if report.node_id == 0 {
            return Err(RegisterError::NoNode);
        }
        if let Some(group) = self.groups.get_mut(&name) {
            self.nodes -= group.remove_fetched(report, &origin);
            self.nodes -= group.remove_replaced(report);
            group.check(&name, report)?;
        }
        let known = self.groups.get(&name).is_some_and(|g| g.nodes.contains_key(&report.node_id));
        if !known && self.nodes >= NODES_MAX {
            return Err(RegisterError::TooManyNodes { max: NODES_MAX });
        }
        self.nodes += usize::from(!known);
        let group = self.groups.entry(name.clone()).or_default();
        if group.group_id != report.group_id {
            // The earlier group has no live node, so the name is free and its topics are dropped.
            *group = Group::default();
            self.changed = None;
        }
        if group.cluster != report.cluster {
            group.cluster.clone_from(&report.cluster);
            self.changed = None;
        }
        group.group_id.clone_from(&report.group_id);
        group.deregistered.remove(&report.node_id);
        group.note_region(now, report, &origin);
        let mut node = Node::from_report(name, now, report);
        match origin {
            Origin::Active => {}
            Origin::Standby(standby) => node.standby = Some(standby),
            Origin::Fetched => node.is_fetched = true,
        }
        let before = group.nodes.insert(report.node_id, node);
        // A second restore of the same point keeps the group id, and starts in a lower term.
        if before.is_none_or(|node| node.boot_id != report.boot_id) {
            let highest = group.nodes.values().map(|node| node.claim.term).max();
            group.topics.term = group.topics.term.min(highest.unwrap_or(0));
        }
        let had_topics = group.topics.version.is_some();
        let Some(changed) = group.update_topics(report, base) else { return Ok(true) };
        if group.topics.version.is_some() != had_topics {
            // The group has become foreign to the routes of other clusters.
            self.changed = None;
        } else if let Some(all) = &mut self.changed {
            all.extend(changed);
        }
        Ok(false)
    }

    /// Removes a node from the routes immediately, on a planned shutdown.
    pub(crate) fn unregister(&mut self, request: &UnregisterRequest) {
        let Some(group) = self.groups.get_mut(request.broker_name.as_str()) else { return };
        let same_boot = |node: &Node| node.boot_id == request.boot_id;
        if group.nodes.get(&request.node_id).is_some_and(same_boot) {
            group.retain_nodes(|id, _| id != request.node_id);
            group.deregistered.insert(request.node_id, request.boot_id);
            self.nodes -= 1;
        }
        self.drop_empty_groups();
    }

    /// Removes the nodes that have timed out, and returns their number.
    pub(crate) fn expire(&mut self, now: Instant) -> usize {
        self.expire_lists(now);
        let before = self.nodes;
        for group in self.groups.values_mut() {
            group.retain_nodes(|_, node| {
                now.saturating_duration_since(node.last_report) < DEAD_AFTER
            });
        }
        self.nodes = self.groups.values().map(|group| group.nodes.len()).sum();
        self.drop_empty_groups();
        before - self.nodes
    }

    fn drop_empty_groups(&mut self) {
        let before = self.groups.len();
        self.groups.retain(|_, group| !group.nodes.is_empty() || !group.topics.routes.is_empty());
        if self.groups.len() != before {
            self.changed = None;
        }
    }

    /// The leaders and routes to serve to clients and brokers.
    pub(crate) fn view(&mut self) -> View {
        View { groups: self.group_views(), topics: Arc::new(self.all_routes(None)) }
    }

    pub(crate) fn group_views(&self) -> BTreeMap<BrokerName, Arc<GroupView>> {
        let groups = self.groups.values().filter_map(Group::view);
        groups.map(|group| (group.broker_name.clone(), Arc::new(group))).collect()
    }

    /// The topics that changed since the last call; `None` if any may have.
    pub(crate) fn take_changed(&mut self) -> Option<BTreeSet<Topic>> {
        self.changed.replace(BTreeSet::new())
    }

    /// The routes of `only` these topics or of all, in `cluster`, or in all clusters if it is empty.
    pub(crate) fn routes(&self, cluster: &str, only: Option<&BTreeSet<Topic>>) -> TopicChanges {
        let mut routes = match cluster {
            "" => self.all_routes(only),
            _ => self.routes_of(cluster, only),
        };
        match only {
            Some(names) => names.iter().map(|name| (name.clone(), routes.remove(name))).collect(),
            None => routes.into_iter().map(|(name, route)| (name, Some(route))).collect(),
        }
    }

    fn routes_of(&self, cluster: &str, only: Option<&BTreeSet<Topic>>) -> Routes {
        let groups = self.groups.values().filter(|group| group.cluster == cluster);
        let tables = groups.map(|group| &group.topics.routes);
        match only {
            Some(names) => merge_topics(
                tables.flat_map(|table| names.iter().filter_map(|name| table.get(name))),
            ),
            None => merge_topics(tables.flat_map(Routes::values)),
        }
    }

    fn all_routes(&self, only: Option<&BTreeSet<Topic>>) -> Routes {
        let mut clusters = BTreeMap::new();
        for group in self.groups.values() {
            clusters
                .entry(group.cluster.as_str())
                .or_insert_with(|| self.routes_of(&group.cluster, only));
        }
        routes::merge(&clusters, |cluster, name| {
            self.groups
                .get(name)
                .is_some_and(|group| group.cluster != cluster && group.topics.version.is_some())
        })
    }

    fn standby_nodes(&self) -> impl Iterator<Item = (u64, &Node, &StandbyReport)> {
        let nodes = self.groups.values().flat_map(|group| &group.nodes);
        nodes.filter_map(|(id, node)| Some((*id, node, node.standby.as_ref()?)))
    }

    pub(crate) fn standbys(&self, listener: usize) -> Vec<RegisteredStandby> {
        let describe = |(id, node, report): (u64, &Node, &StandbyReport)| {
            let address = node.client_addresses.get(listener).unwrap_or(&node.client_address);
            RegisteredStandby {
                cluster: node.claim.cluster.clone(),
                broker_name: node.claim.broker_name.to_string(),
                node_id: id,
                client_address: address.clone(),
                standing: report.standing.into(),
            }
        };
        self.standby_nodes().map(describe).collect()
    }

    /// The addresses at which other nodes reach the standbys of each group.
    pub(crate) fn standby_addresses(&self) -> HashMap<BrokerName, Vec<String>> {
        let mut addresses = HashMap::<_, Vec<_>>::new();
        for (_, node, _) in self.standby_nodes() {
            addresses
                .entry(node.claim.broker_name.clone())
                .or_default()
                .push(node.client_address.clone());
        }
        addresses
    }

    /// The number of nodes that reported within [`DEAD_AFTER`].
    pub(crate) fn nodes(&self) -> usize {
        self.nodes
    }
}

impl Group {
    /// Removes the nodes whose client and Raft addresses now belong to a process of another group,
    /// and returns their number.
    fn remove_replaced(&mut self, report: &RegisterRequest) -> usize {
        let own = report.members.iter().find(|member| member.node_id == report.node_id);
        let Some(own) = own.filter(|_| self.group_id != report.group_id) else { return 0 };
        let before = self.nodes.len();
        self.retain_nodes(|id, node| {
            let mut members = node.claim.members.iter();
            node.boot_id == report.boot_id
                || node.client_address != report.client_address
                || !members
                    .any(|member| member.node_id == id && member.raft_address == own.raft_address)
        });
        before - self.nodes.len()
    }

    fn check(&self, name: &BrokerName, report: &RegisterRequest) -> Result<(), RegisterError> {
        if self.group_id != report.group_id && !self.nodes.is_empty() {
            return Err(RegisterError::SecondGroup {
                name: name.clone(),
                known: self.group_id.clone(),
                reported: report.group_id.clone(),
            });
        }
        let node_id = report.node_id;
        if self.deregistered.get(&node_id) == Some(&report.boot_id) {
            return Err(RegisterError::Left { node_id });
        }
        // Reports of one process can arrive out of order.
        match self.nodes.get(&node_id) {
            Some(node) if node.boot_id == report.boot_id && report.term < node.claim.term => {
                let known = node.claim.term;
                let reported = report.term;
                Err(RegisterError::StaleTerm { node_id, known, reported })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the topics in this report count. Standbys differ in their lag, so without a leader
    /// here only one of them is heard: the first that has caught up, or any while there are none.
    fn supplies_topics(&self, report: &RegisterRequest) -> bool {
        if self.nodes[&report.node_id].standby.is_none() {
            return report.role() == Role::Leader;
        }
        let leads = |node: &Node| node.role == Role::Leader && node.claim.term >= report.term;
        if self.nodes.values().any(leads) {
            return false;
        }
        let is_current =
            |report: &StandbyReport| report.standing == Standing::Standby && report.has_caught_up;
        let mut nodes = self.nodes.iter();
        match nodes.find(|(_, node)| node.standby.as_ref().is_some_and(is_current)) {
            Some((id, _)) => *id == report.node_id,
            None => self.topics.routes.is_empty(),
        }
    }

    /// Stores the topics of a leader's report, and returns those that changed. `None` if the node
    /// must send all its topics.
    fn update_topics(&mut self, report: &RegisterRequest, base: Option<u64>) -> Option<Vec<Topic>> {
        if !self.supplies_topics(report) || report.term < self.topics.term {
            return Some(Vec::new());
        }
        if self.topics.version == Some(report.topics_version) {
            self.topics.term = report.term;
            return Some(Vec::new());
        }
        if !report.has_topics && self.topics.version != Some(base?) {
            return None;
        }
        self.topics.term = report.term;
        self.topics.version = Some(report.topics_version);
        let update = TopicUpdate::from_wire(&report.broker_name, &report.topics, report.has_topics);
        Some(update.apply(&mut self.topics.routes))
    }

    /// Removes the nodes that fail `predicate`. Removing the last node clears the leader but keeps
    /// the group.
    fn retain_nodes(&mut self, predicate: impl Fn(u64, &Node) -> bool) {
        if !self.nodes.is_empty() && !self.nodes.iter().any(|(id, node)| predicate(*id, node)) {
            let mut last = self.view();
            if let Some(view) = &mut last {
                view.leader_id = None;
                view.leader = None;
                view.members.iter_mut().for_each(|member| member.alive = false);
            }
            self.last = last;
        }
        self.nodes.retain(|id, node| predicate(*id, node));
    }

    /// The highest claim, completed with the members' own reports.
    fn view(&self) -> Option<GroupView> {
        let best = self.nodes.values().max_by_key(|node| {
            // On a tie the leader's report wins: it is the authority on its own address.
            (Claim::of(&node.claim), node.role == Role::Leader)
        });
        let Some(best) = best else { return self.last.clone() };
        let mut view = best.claim.clone();
        // A node that has deregistered is no longer the leader.
        if view.leader_id.is_some_and(|id| self.deregistered.contains_key(&id)) {
            view.leader_id = None;
        }
        view.cluster.clone_from(&self.cluster);
        self.merge_members(&mut view.members);
        view.leader = view.leader_id.and_then(|id| {
            let leader = view.members.iter().find(|member| member.node_id == id)?;
            (!leader.client_address.is_empty()).then(|| leader.client_address.clone())
        });
        Some(view)
    }

    fn merge_members(&self, members: &mut Vec<MemberView>) {
        for (id, node) in &self.nodes {
            if let Some(standby) = &node.standby {
                for member in members.iter_mut() {
                    let is_known =
                        node.claim.members.iter().any(|known| known.node_id == member.node_id);
                    member.alive |= is_known && !standby.down.contains(&member.node_id);
                }
                continue;
            }
            match members.iter_mut().find(|member| member.node_id == *id) {
                Some(member) => {
                    member.alive = true;
                    member.client_address.clone_from(&node.client_address);
                    member.client_addresses.clone_from(&node.client_addresses);
                }
                None => members.push(MemberView {
                    node_id: *id,
                    raft_address: String::new(),
                    client_address: node.client_address.clone(),
                    client_addresses: node.client_addresses.clone(),
                    voter: false,
                    alive: true,
                }),
            }
        }
        members.sort_by_key(|member| member.node_id);
    }
}

impl Node {
    fn from_report(name: BrokerName, now: Instant, report: &RegisterRequest) -> Self {
        let leader_id = match report.role() {
            Role::Leader => Some(report.node_id),
            Role::Unspecified | Role::Follower | Role::Learner | Role::Candidate => {
                (report.leader_id != 0).then_some(report.leader_id)
            }
        };
        let members = report.members.iter().map(|member| MemberView {
            node_id: member.node_id,
            raft_address: member.raft_address.clone(),
            client_address: member.client_address.clone(),
            client_addresses: member.client_addresses.clone(),
            voter: member.voter,
            alive: false,
        });
        Self {
            last_report: now,
            boot_id: report.boot_id,
            role: report.role(),
            client_address: report.client_address.clone(),
            client_addresses: report.client_addresses.clone(),
            claim: GroupView {
                cluster: report.cluster.clone(),
                broker_name: name,
                group_id: report.group_id.clone(),
                term: report.term,
                leader_id,
                leader: None,
                members: members.collect(),
            },
            standby: None,
            is_fetched: false,
        }
    }
}

#[cfg(test)]
#[path = "registry_test.rs"]
mod tests;

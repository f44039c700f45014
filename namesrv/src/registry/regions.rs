//! The registry's knowledge of the other region.
//!
//! Brokers register only in their own region. If no replica here knows a broker group's leader, the
//! NameServer fetches the registrations of its active replicas from the other region. Brokers there
//! also list the broker groups that they know. Such a list only says whom to ask, so two regions
//! cannot keep a broker group alive by repeating each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use proto::{
    BrokerName,
    registry::{GroupRoute, Member, RegisterRequest, Role},
    standby::epoch_of,
    standby_rpc::{MissingGroup, ReportStandbysRequest},
};

use super::{DEAD_AFTER, Group, Node, Origin, Registry};

/// A node whose last report is this old has missed a heartbeat.
const SILENT_AFTER: Duration = Duration::from_secs(7);

/// The client addresses of a broker group's replicas in the other region.
#[derive(Debug)]
pub(super) struct OtherRegion {
    addresses: Vec<String>,
    learned_at: Instant,
}

/// A broker group that a broker of the other region has listed.
#[derive(Debug)]
pub(super) struct Listed {
    cluster: String,
    replicas: OtherRegion,
}

/// A replica whose registration is to be fetched.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) broker_name: BrokerName,
    pub(crate) address: String,
    pub(crate) topics_version: u64,
}

impl OtherRegion {
    fn new(members: &[Member], now: Instant) -> Self {
        let addresses = members.iter().map(|member| member.client_address.clone());
        let addresses = addresses.filter(|address| !address.is_empty()).collect();
        Self { addresses, learned_at: now }
    }

    fn is_outdated(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.learned_at) >= DEAD_AFTER
    }
}

impl Registry {
    pub(crate) fn record_standbys(&mut self, now: Instant, report: &ReportStandbysRequest) {
        if let Some(group) = self.groups.get_mut(report.broker_name.as_str()) {
            group.other_region = Some(OtherRegion::new(&report.standbys, now));
        }
    }

    /// Records the broker groups that `source`, a broker of the other region, knows.
    pub(crate) fn record_list(
        &mut self,
        now: Instant,
        source: &RegisterRequest,
        groups: &[GroupRoute],
    ) {
        // The address may belong to a broker of an unrelated cluster by now.
        let known = self.groups.get(source.broker_name.as_str());
        if known.is_none_or(|group| group.group_id != source.group_id) {
            return;
        }

        for group in groups {
            let Ok(name) = group.broker_name.parse::<BrokerName>() else { continue };
            let replicas = OtherRegion::new(&group.members, now);
            self.listed.insert(name, Listed { cluster: source.cluster.clone(), replicas });
        }

        // A retired broker group may have stopped before its last change of topics arrived here.
        let count = self.groups.len();
        self.groups.retain(|name, group| {
            let is_gone = group.is_active_elsewhere && group.nodes.is_empty();
            !is_gone || group.cluster != source.cluster || self.listed.contains_key(name)
        });
        if self.groups.len() != count {
            self.changed = None;
        }
    }

    pub(super) fn expire_lists(&mut self, now: Instant) {
        self.listed.retain(|_, listed| !listed.replicas.is_outdated(now));
    }

    /// Records a fetched registration, and returns whether it counts.
    pub(crate) fn record_fetched(&mut self, now: Instant, report: &RegisterRequest) -> bool {
        let group = self.groups.get(report.broker_name.as_str());
        let is_wanted = group.is_none_or(|group| group.accepts_fetched(now, report));
        is_wanted && self.try_register(now, report, None, Origin::Fetched).is_ok()
    }

    /// The addresses of the other region's brokers, for each cluster that has any.
    pub(crate) fn list_sources(&self) -> Vec<Vec<String>> {
        let mut clusters = BTreeMap::<&str, Vec<String>>::new();
        for group in self.groups.values() {
            for address in group.other_addresses() {
                clusters.entry(group.cluster.as_str()).or_default().push(address.clone());
            }
        }
        clusters.into_values().collect()
    }

    pub(crate) fn fetch_targets(&self, now: Instant) -> Vec<Target> {
        let names: BTreeSet<&BrokerName> = self.groups.keys().chain(self.listed.keys()).collect();
        let mut targets = Vec::new();
        for name in names {
            let group = self.groups.get(name);
            if group.is_some_and(|group| group.is_described_here(now)) {
                continue;
            }

            let mut addresses = BTreeSet::<&String>::new();
            addresses.extend(group.into_iter().flat_map(Group::other_addresses));
            if let Some(listed) = self.listed.get(name) {
                addresses.extend(&listed.replicas.addresses);
            }

            let topics_version = group.and_then(|group| group.topics.version).unwrap_or(0);
            targets.extend(addresses.into_iter().map(|address| Target {
                broker_name: name.clone(),
                address: address.clone(),
                topics_version,
            }));
        }
        targets
    }

    /// The broker groups without a replica in this region, among the listed and the `routed` ones.
    pub(crate) fn missing_groups(&self, now: Instant, routed: &[BrokerName]) -> Vec<MissingGroup> {
        let names: BTreeSet<&BrokerName> = routed.iter().chain(self.listed.keys()).collect();
        let is_here = |node: &Node| node.standby.is_some() || node.reports_here(now);

        let mut missing = Vec::new();
        for name in names {
            let group = self.groups.get(name);
            if group.is_some_and(|group| group.nodes.values().any(is_here)) {
                continue;
            }

            let listed_cluster = self.listed.get(name).map(|listed| &listed.cluster);
            let cluster = group.map(|group| &group.cluster).or(listed_cluster);
            let entry = MissingGroup {
                cluster: cluster.cloned().unwrap_or_default(),
                broker_name: name.to_string(),
            };
            missing.push(entry);
        }
        missing
    }

    /// Whether `cluster` has a second region. An empty name stands for any cluster.
    pub(crate) fn has_two_regions(&self, cluster: &str) -> bool {
        let mut groups = self.groups.values().filter(|group| group.other_region.is_some());
        groups.any(|group| cluster.is_empty() || group.cluster == cluster)
    }
}

impl Group {
    fn other_addresses(&self) -> &[String] {
        self.other_region.as_ref().map(|other| other.addresses.as_slice()).unwrap_or_default()
    }

    /// Whether a replica in this region is active, or is in contact with the leader.
    fn is_described_here(&self, now: Instant) -> bool {
        let mut nodes = self.nodes.values().filter(|node| node.reports_here(now));
        nodes.any(|node| node.standby.is_none() || node.claim.leader_id.is_some())
    }

    /// The other region may still run a history that a failover or a restore has ended here. Clients
    /// must not be sent back to it while the brokers here restart.
    fn accepts_fetched(&self, now: Instant, report: &RegisterRequest) -> bool {
        let is_current = if self.group_id == report.group_id {
            report.term >= self.topics.term
        } else {
            self.is_active_elsewhere
        };

        // Both histories of a failover can give out the same node id.
        let namesake = self.nodes.get(&report.node_id);
        let is_id_taken = namesake.is_some_and(|node| node.standby.is_some());
        is_current && !is_id_taken && !self.is_described_here(now)
    }

    /// Removes the fetched nodes if this report takes their place, and returns their number.
    pub(super) fn remove_fetched(&mut self, report: &RegisterRequest, origin: &Origin) -> usize {
        let replaces = match origin {
            Origin::Active => true,
            Origin::Standby(_) => report.leader_id != 0 || report.group_id != self.group_id,
            Origin::Fetched => false,
        };

        let count = self.nodes.len();
        if replaces && self.nodes.values().any(|node| node.is_fetched) {
            self.retain_nodes(|_, node| !node.is_fetched);
            self.topics.term = self.topics.term.min(report.term);
        }
        count - self.nodes.len()
    }

    pub(super) fn note_region(&mut self, now: Instant, report: &RegisterRequest, origin: &Origin) {
        self.is_active_elsewhere = !matches!(origin, Origin::Active);
        if self.is_active_elsewhere {
            self.other_region = Some(OtherRegion::new(&report.members, now));
        } else if epoch_of(report.term) > 0 {
            // The region that a failover has left behind is no standby yet, but may be resumed.
            self.other_region.get_or_insert_with(|| OtherRegion::new(&[], now));
        } else if report.role() == Role::Leader {
            // A leader that had standbys would have reported them.
            self.other_region.take_if(|other| other.is_outdated(now));
        }
    }
}

impl Node {
    fn reports_here(&self, now: Instant) -> bool {
        !self.is_fetched && now.saturating_duration_since(self.last_report) < SILENT_AFTER
    }
}

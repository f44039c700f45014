//! Merges the views of one cluster from several sources. No clock, no network.
//!
//! Sources are the NameServers and, on a broker, the node's own group. A claim that names a leader
//! beats one that names none, and among those the higher Raft term wins; so a partitioned
//! NameServer cannot bring back a deposed leader.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{BrokerName, Topic};

use super::{GroupView, MemberView, TopicChanges, TopicRoute, TopicUpdate};

/// How long the last snapshot of a restarted source stays in use. A restarted NameServer knows
/// nothing until the brokers' next heartbeat.
pub(super) const WARM_UP: Duration = Duration::from_secs(15);

/// The version of a topic that a broker group has rebuilt from its tiered objects. It is above that
/// of a topic created on use, and below any administrator's.
pub const REBUILT_VERSION: u64 = 2;

/// Orders claims about a group's leader. The greater one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    names_leader: bool,
    term: u64,
}

impl Claim {
    pub fn of(group: &GroupView) -> Self {
        Self { names_leader: group.leader_id.is_some(), term: group.term }
    }
}

/// Whether `new` replaces `old`. An equal claim does: it is a later report of the same fact.
pub(crate) fn better_claim(old: &GroupView, new: &GroupView) -> bool {
    Claim::of(new) >= Claim::of(old)
}

/// A snapshot of the directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    pub groups: BTreeMap<BrokerName, Arc<GroupView>>,
    /// Shared, because it is large and rarely changes.
    pub topics: Arc<HashMap<Topic, Arc<TopicRoute>>>,
}

/// The latest state of one source.
#[derive(Debug, Default)]
struct Source {
    boot_id: u64,
    current: Snapshot,
    /// Its last snapshot before it restarted, with the time at which that expires.
    before: Option<(Instant, Snapshot)>,
}

#[derive(Debug, Default)]
struct Snapshot {
    groups: Vec<Arc<GroupView>>,
    topics: HashMap<Topic, Arc<TopicRoute>>,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    sources: BTreeMap<String, Source>,
    /// The topics that changed in any source since [`Self::take_changes`].
    changed: HashSet<Topic>,
}

impl Table {
    /// Replaces the source's snapshot. If the source restarted, the old one is kept for
    /// [`WARM_UP`].
    pub(super) fn put(
        &mut self,
        source: &str,
        boot_id: u64,
        groups: Vec<GroupView>,
        topics: TopicUpdate,
        now: Instant,
    ) {
        let known_boot_id = self.sources.get(source).map_or(0, |entry| entry.boot_id);
        if known_boot_id != 0 && known_boot_id != boot_id {
            self.retire(source, now);
        }
        self.sources.entry(source.to_owned()).or_default().boot_id = boot_id;
        self.put_groups(source, groups);
        self.put_topics(source, topics);
    }

    /// Drops the source's snapshot after [`WARM_UP`], in which the brokers register with its
    /// successor.
    pub(super) fn retire(&mut self, source: &str, now: Instant) {
        let Some(entry) = self.sources.get_mut(source) else { return };
        let last = (now + WARM_UP, std::mem::take(&mut entry.current));
        if let Some((_, dropped)) = entry.before.replace(last) {
            self.changed.extend(dropped.topics.into_keys());
        }
        entry.boot_id = 0;
    }

    pub(super) fn put_groups(&mut self, source: &str, groups: Vec<GroupView>) {
        let entry = self.sources.entry(source.to_owned()).or_default();
        entry.current.groups = groups.into_iter().map(Arc::new).collect();
    }

    pub(super) fn put_topics(&mut self, source: &str, topics: TopicUpdate) {
        let entry = self.sources.entry(source.to_owned()).or_default();
        self.changed.extend(topics.apply(&mut entry.current.topics));
    }

    /// A group as one source reported it last.
    pub(super) fn group_at(&self, source: &str, name: &BrokerName) -> Option<&Arc<GroupView>> {
        self.sources.get(source)?.current.groups.iter().find(|group| group.broker_name == *name)
    }

    /// The merged groups, and when to recompute them even if no source changes.
    pub(super) fn groups(
        &mut self,
        now: Instant,
    ) -> (BTreeMap<BrokerName, Arc<GroupView>>, Option<Instant>) {
        let mut groups = BTreeMap::new();
        let mut refresh_at: Option<Instant> = None;
        for source in self.sources.values_mut() {
            if let Some((_, expired)) = source.before.take_if(|(until, _)| *until <= now) {
                self.changed.extend(expired.topics.into_keys());
            }
            if let Some((until, snapshot)) = &source.before {
                refresh_at = Some(refresh_at.map_or(*until, |at| at.min(*until)));
                merge_groups(&mut groups, &snapshot.groups);
            }
            merge_groups(&mut groups, &source.current.groups);
        }
        (groups, refresh_at)
    }

    /// The merged routes of the topics that changed since the last call.
    pub(super) fn take_changes(&mut self) -> TopicChanges {
        let changed = std::mem::take(&mut self.changed);
        let before = self.sources.values().filter_map(|source| Some(&source.before.as_ref()?.1));
        let snapshots = before.chain(self.sources.values().map(|source| &source.current));
        let routes = snapshots
            .flat_map(|snapshot| changed.iter().filter_map(|name| snapshot.topics.get(name)));
        let mut merged = merge_topics(routes);
        changed.iter().map(|name| (name.clone(), merged.remove(name))).collect()
    }
}

/// The highest version of each topic; the later one on a tie. Each broker group creates its
/// dead-letter topics and rebuilds topics by itself, so their placement is the union of all
/// versions.
pub fn merge_topics<'a>(
    routes: impl IntoIterator<Item = &'a Arc<TopicRoute>>,
) -> HashMap<Topic, Arc<TopicRoute>> {
    let mut newest: HashMap<Topic, Arc<TopicRoute>> = HashMap::new();
    for route in routes {
        let Some(known) = newest.get_mut(&route.topic) else {
            newest.insert(route.topic.clone(), Arc::clone(route));
            continue;
        };
        let (newer, older) =
            if known.version <= route.version { (route, &*known) } else { (&*known, route) };
        let merges_placements = route.topic.is_dead_letters() || newer.version == REBUILT_VERSION;
        *known = if merges_placements { merge_placements(newer, older) } else { Arc::clone(newer) };
    }
    newest
}

/// The newer route, extended by the broker groups that only the older one names.
fn merge_placements(newer: &Arc<TopicRoute>, older: &TopicRoute) -> Arc<TopicRoute> {
    let names = |name: &BrokerName| newer.placement.iter().any(|(known, _)| known == name);
    let more: Vec<_> = older.placement.iter().filter(|(name, _)| !names(name)).cloned().collect();
    if more.is_empty() {
        return Arc::clone(newer);
    }
    let mut route = TopicRoute::clone(newer);
    route.placement.extend(more);
    route.placement.sort();
    Arc::new(route)
}

fn merge_groups(merged: &mut BTreeMap<BrokerName, Arc<GroupView>>, current: &[Arc<GroupView>]) {
    for group in current {
        match merged.get_mut(&group.broker_name) {
            None => {
                merged.insert(group.broker_name.clone(), Arc::clone(group));
            }
            Some(known) => *known = Arc::new(combine(known, group)),
        }
    }
}

/// The better claim, completed with the other one's member details.
fn combine(old: &GroupView, new: &GroupView) -> GroupView {
    let (better, other) = if better_claim(old, new) { (new, old) } else { (old, new) };
    let mut merged = better.clone();
    if better.group_id != other.group_id {
        return merged;
    }
    for member in &other.members {
        match merged.members.iter_mut().find(|known| known.node_id == member.node_id) {
            Some(known) => complete(known, member),
            None => merged.members.push(member.clone()),
        }
    }
    merged.members.sort_by_key(|member| member.node_id);
    if merged.cluster.is_empty() {
        merged.cluster.clone_from(&other.cluster);
    }
    if merged.leader.is_none() {
        merged.leader = merged.leader_id.and_then(|id| {
            let leader = merged.members.iter().find(|member| member.node_id == id)?;
            (!leader.client_address.is_empty()).then(|| leader.client_address.clone())
        });
    }
    merged
}

fn complete(known: &mut MemberView, other: &MemberView) {
    known.alive |= other.alive;
    if known.client_address.is_empty() {
        known.client_address.clone_from(&other.client_address);
    }
    if known.client_addresses.is_empty() {
        known.client_addresses.clone_from(&other.client_addresses);
    }
    if known.raft_address.is_empty() {
        known.raft_address.clone_from(&other.raft_address);
    }
}

#[cfg(test)]
mod tests {
    use proto::v2::{MessageType, Permission};

    use super::*;

    fn group(term: u64, leader: Option<u64>) -> GroupView {
        let members = [1, 2, 3].map(|node_id| MemberView {
            node_id,
            raft_address: String::new(),
            client_address: format!("127.0.0.1:808{node_id}"),
            client_addresses: Vec::new(),
            voter: true,
            alive: true,
        });
        GroupView {
            cluster: "DefaultCluster".into(),
            broker_name: "broker-a".parse().expect("valid"),
            group_id: "g".into(),
            term,
            leader_id: leader,
            leader: leader.map(|id| format!("127.0.0.1:808{id}")),
            members: members.to_vec(),
        }
    }

    fn topic(version: u64, queues: u32) -> TopicRoute {
        TopicRoute {
            topic: "orders".parse().expect("valid"),
            permission: Permission::ReadWrite,
            accepts: vec![MessageType::Normal],
            placement: vec![("broker-a".parse().expect("valid"), queues)],
            version,
        }
    }

    /// The new queue count of each changed topic.
    fn changes(table: &mut Table) -> Vec<Option<u32>> {
        table.take_changes().into_values().map(|route| Some(route?.placement[0].1)).collect()
    }

    fn leader(table: &mut Table, now: Instant) -> Option<u64> {
        table.groups(now).0.values().next().and_then(|group| group.leader_id)
    }

    #[test]
    fn the_highest_term_wins_whoever_says_it() {
        let now = Instant::now();
        let mut table = Table::default();
        table.put("n1", 1, vec![group(5, Some(2))], TopicUpdate::all(vec![]), now);
        table.put("n2", 1, vec![group(4, Some(1))], TopicUpdate::all(vec![]), now);
        assert_eq!(leader(&mut table, now), Some(2));
        table.put("n2", 1, vec![group(6, Some(3))], TopicUpdate::all(vec![]), now);
        assert_eq!(leader(&mut table, now), Some(3));
    }

    #[test]
    fn a_claim_without_a_leader_does_not_hide_one() {
        let now = Instant::now();
        let mut table = Table::default();
        table.put("n1", 1, vec![group(5, Some(2))], TopicUpdate::all(vec![]), now);
        table.put("own", 1, vec![group(9, None)], TopicUpdate::all(vec![]), now);
        assert_eq!(leader(&mut table, now), Some(2));
    }

    #[test]
    fn a_restarted_source_keeps_its_last_word_until_it_is_warm() {
        let now = Instant::now();
        let mut table = Table::default();
        table.put("n1", 1, vec![group(5, Some(2))], TopicUpdate::all(vec![topic(1, 8)]), now);
        table.put("n1", 2, vec![], TopicUpdate::all(vec![]), now);
        let (groups, refresh_at) = table.groups(now);
        assert_eq!((groups.len(), changes(&mut table)), (1, vec![Some(8)]));
        assert_eq!(refresh_at, Some(now + WARM_UP));
        let (groups, refresh_at) = table.groups(now + WARM_UP);
        assert_eq!((groups.len(), changes(&mut table), refresh_at), (0, vec![None], None));
    }

    #[test]
    fn the_higher_version_of_a_topic_wins() {
        let now = Instant::now();
        let mut table = Table::default();
        table.put("n1", 1, vec![], TopicUpdate::all(vec![topic(2, 16)]), now);
        table.put("n2", 1, vec![], TopicUpdate::all(vec![topic(1, 8)]), now);
        assert_eq!(changes(&mut table), [Some(16)]);
    }

    #[test]
    fn dead_letters_are_wherever_any_group_says() {
        let route = |name: &str, version, groups: &[&str]| {
            let placement = groups.iter().map(|name| (name.parse().expect("valid"), 1)).collect();
            let base = topic(version, 1);
            Arc::new(TopicRoute { topic: name.parse().expect("valid"), placement, ..base })
        };
        let placed = |name: &str| -> Vec<String> {
            let all = [
                route(name, 2, &["broker-b", "broker-c"]),
                route(name, 3, &["broker-b", "broker-d"]),
                route(name, 2, &["broker-a", "broker-b"]),
            ];
            let merged = merge_topics(&all).remove(&all[0].topic).expect("it is there");
            assert_eq!(merged.version, 3);
            merged.placement.iter().map(|(name, _)| name.as_str()[7..].to_owned()).collect()
        };
        assert_eq!(placed("%DLQ%audit"), ["a", "b", "c", "d"]);
        assert_eq!(placed("orders"), ["b", "d"]);
    }

    #[test]
    fn topics_that_are_as_before_stay() {
        let now = Instant::now();
        let mut table = Table::default();
        table.put("n1", 1, vec![group(1, Some(1))], TopicUpdate::all(vec![topic(2, 16)]), now);
        assert_eq!(changes(&mut table), [Some(16)]);
        table.put("n1", 1, vec![group(2, Some(2))], TopicUpdate::default(), now);
        table.put_topics("n1", TopicUpdate::all(vec![topic(2, 16)]));
        assert_eq!((leader(&mut table, now), changes(&mut table)), (Some(2), vec![]));
    }

    #[test]
    fn a_dropped_topic_is_gone_at_once_when_the_source_did_not_restart() {
        let now = Instant::now();
        let mut table = Table::default();
        table.put("n1", 1, vec![], TopicUpdate::all(vec![topic(2, 16)]), now);
        table.put("n1", 1, vec![], TopicUpdate::all(vec![]), now);
        assert_eq!(changes(&mut table), [None]);
    }
}

//! Sorts the superseded replicas by their history, and finds the ones that have not responded.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use futures::future::join_all;
use proto::admin::GroupStatus;
use proto::raft_rpc::LogId;
use proto::standby::epoch_of;
use proto::standby_rpc::{Export, Standing, View};

use crate::admin::session::{Session, nodes};
use crate::admin::standby::groups::{Group, Replica};

/// The superseded replicas of a broker group whose logs end in the same epoch.
pub(super) struct History<'a> {
    pub(super) group: &'a Group,
    /// At least one, the longest log first.
    pub(super) replicas: Vec<&'a Replica>,
}

pub(super) fn last_of(replica: &Replica) -> LogId {
    replica.status.replica.as_ref().and_then(|own| own.last).unwrap_or_default()
}

/// Orders the ends of logs as an election does.
fn rank(last: LogId) -> (u64, u64) {
    (last.term, last.index)
}

impl<'a> History<'a> {
    /// By broker group, the oldest history first.
    pub(super) fn all(groups: &'a [Group]) -> Vec<Self> {
        let mut histories = Vec::new();
        for group in groups {
            let mut by_epoch = BTreeMap::<u64, Vec<&Replica>>::new();
            for replica in group.superseded() {
                by_epoch.entry(epoch_of(last_of(replica).term)).or_default().push(replica);
            }
            histories.extend(by_epoch.into_values().map(|replicas| History { group, replicas }));
        }
        histories
    }

    pub(super) fn longest(&self) -> &'a Replica {
        self.replicas[0]
    }

    fn successor(&self) -> View {
        self.longest().status.view.clone().unwrap_or_default()
    }

    /// The region's other members, which have not responded as superseded replicas. Each has its
    /// Raft address, if that is known.
    fn absent_members(&self) -> BTreeMap<u64, Option<String>> {
        let longest = self.longest();
        let own = longest.status.left_behind.iter().flat_map(|left| &left.members);
        let mut members: BTreeMap<u64, Option<String>> =
            own.map(|(id, address)| (*id, Some(address.clone()))).collect();

        // The failover knows the members better than a log that ends before it.
        let promotion = self.successor().promotion.unwrap_or_default();
        let is_behind = rank(last_of(longest)) < rank(promotion.base.unwrap_or_default());
        let removed = promotion.removed_node_ids;
        if (is_behind || members.is_empty()) && removed.contains(&longest.node.node_id) {
            members = removed.iter().map(|id| (*id, members.get(id).cloned().flatten())).collect();
        }

        members.retain(|id, _| self.group.superseded().all(|replica| replica.node.node_id != *id));
        members
    }

    /// The absent members that may still have their data.
    pub(super) fn unheard_members(&self) -> Vec<u64> {
        let successor = self.successor();
        let absent = self.absent_members();

        // A resumed region still lists the promoted replicas as its standbys.
        let rejoined =
            successor.standbys.iter().filter(|member| !absent.contains_key(&member.node_id));
        let members = successor.active.iter().chain(rejoined);
        let responded =
            self.group.replicas.iter().filter_map(|replica| replica.status.replica.as_ref());
        let mut reused: Vec<&String> = members.map(|member| &member.raft_address).collect();
        reused.extend(responded.map(|replica| &replica.raft_address));

        let unheard = absent.iter().filter(|(_, address)| match address {
            Some(address) => !reused.contains(&address),
            None => successor.standbys.len() < absent.len(),
        });
        unheard.map(|(id, _)| *id).collect()
    }

    fn exports(&self) -> Vec<&'a Export> {
        let replicas = self.replicas.iter().copied();
        replicas
            .filter_map(|replica| replica.status.left_behind.as_ref()?.export.as_ref())
            .collect()
    }

    /// Whether an export has all the lost messages that these replicas retain.
    pub(super) fn is_exported(&self) -> bool {
        let end = rank(last_of(self.longest()));
        self.exports().iter().any(|export| export.is_complete && export.last.map(rank) >= Some(end))
    }

    pub(super) async fn record_export(&self, session: &Session, is_complete: bool) {
        // The files of an earlier, complete export still count.
        if !is_complete && self.is_exported() {
            return;
        }

        for replica in self.replicas.iter().filter(|replica| replica.status.left_behind.is_some()) {
            let export = Export { last: Some(last_of(self.longest())), is_complete };

            let mut client = replica.client.clone();
            if let Err(status) = client.record_export(session.operator.request(export)).await {
                crate::terminal::warn(&format!(
                    "node {} has not recorded this export, so rejoinStandby may not know of it: {}",
                    replica.node.node_id,
                    replica.failure(&status).reason()
                ));
            }
        }
    }
}

/// A line for each replica that may have lost messages, and cannot be asked.
pub(super) fn unheard(groups: &[Group], histories: &[History<'_>]) -> Vec<String> {
    let mut lines = Vec::new();
    for group in groups {
        let mut reasons = group.unreachable.clone();
        let own = histories.iter().filter(|history| history.group.name == group.name);
        for id in own.flat_map(History::unheard_members) {
            reasons
                .entry(id)
                .or_insert_with(|| format!("node {id} is down, or not superseded yet"));
        }

        let name = &group.name;
        lines.extend(reasons.values().map(|why| format!("{name}: a replica may have more: {why}")));
    }
    lines
}

/// A line for each broker group that has failed over, and has no replica that responds here. This
/// region's NameServer does not know those, so the active region is asked.
pub(super) async fn absent_groups(
    session: &Session,
    groups: &[Group],
    histories: &[History<'_>],
) -> Vec<String> {
    // A standby that missed the failover is in the active region itself.
    let in_old_region =
        |history: &&History<'_>| !history.group.is_active_member(history.longest().node.node_id);
    let Some(history) = histories.iter().find(in_old_region) else { return Vec::new() };

    let mut others = match active_groups(session, history.group).await {
        Ok(others) => others,
        Err(error) => {
            crate::terminal::warn(&format!(
                "the active region cannot be asked, so a broker group that is down here is left \
                 out unnoticed: {error:#}"
            ));
            return Vec::new();
        }
    };
    others.retain(|other| {
        groups.iter().all(|group| group.name != other.broker_name || group.replicas.is_empty())
    });

    let lines = join_all(others.iter().map(|other| absent_group(session, other))).await;
    lines.into_iter().flatten().collect()
}

async fn active_groups(session: &Session, group: &Group) -> Result<Vec<GroupStatus>> {
    let leader = group.leader().with_context(|| format!("{} has no leader", group.name))?;
    Ok(leader.session(session).await?.broker_groups().await?)
}

async fn absent_group(session: &Session, group: &GroupStatus) -> Option<String> {
    let name = &group.broker_name;
    let node = nodes::nodes(group).max_by_key(|node| node.leads)?;
    let replica = match Replica::reach(session, node).await {
        Ok(replica) => replica,
        Err(error) => return Some(format!("{name}: it may have failed over too: {error:#}")),
    };

    let view = replica.status.view.as_ref()?;
    let awaits_rejoin = replica.standing() == Standing::Active
        && view.promotion.is_some()
        && replica.status.standbys.iter().all(|standby| !standby.is_connected);
    awaits_rejoin.then(|| format!("{name}: it has failed over too, and no replica here responds"))
}

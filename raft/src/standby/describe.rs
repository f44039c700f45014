//! This node's report on itself and its group, and the status of the standbys.

use bytes::Bytes;
use commitlog::position::LogId;
use openraft::async_runtime::watch::WatchReceiver as _;
use proto::standby::epoch_of;
use proto::standby_rpc::{
    Activity, Backlog, GetStatusResponse, Loss, Replica, Report, Standing, View,
};
use proto::{Timestamp, raft_rpc, registry};

use super::loss::{LogEnd, estimate};
use crate::membership::regions;
use crate::replica::handles::Consensus;
use crate::replica::health::is_acknowledged;
use crate::replica::members;
use crate::replica::shared::Shared;
use crate::{Member, NodeId};

/// Orders the ends of logs as an election does.
pub(super) fn rank(last: Option<raft_rpc::LogId>) -> Option<(u64, u64)> {
    last.map(|id| (id.term, id.index))
}

pub(super) fn group_id(shared: &Shared) -> Bytes {
    let group = shared.local.group.get().map(|group| group.0.to_be_bytes());
    group.map(|id| Bytes::copy_from_slice(&id)).unwrap_or_default()
}

pub(super) fn report(shared: &Shared) -> Report {
    let mut report = Report { group_id: group_id(shared), ..Default::default() };
    report.broker_name.clone_from(&shared.local.broker_name);
    report.replica = Some(replica(shared));
    report.view = Some(view(shared));
    report
}

/// Whether a quorum has acknowledged `node` as the leader recently, and this node is in contact
/// with it. That may have been in an earlier term.
fn is_confirmed_leader(shared: &Shared, node: NodeId) -> bool {
    if node == shared.local.node {
        shared.local.leads_quorum()
    } else {
        shared.presence.is_alive(node) && shared.presence.leads_quorum(node)
    }
}

pub(super) fn sees_leader(shared: &Shared) -> bool {
    members::all(shared).into_iter().any(|member| is_confirmed_leader(shared, member.node_id))
}

pub(super) fn replica(shared: &Shared) -> Replica {
    let local = &shared.local;
    let mut replica = Replica { node_id: local.node.0, ..Default::default() };
    replica.raft_address.clone_from(&local.raft_addr);
    replica.client_address.clone_from(&local.client_addr);
    replica.set_standing(local.regions.standing());
    replica.is_connected = true;
    replica.supported_level = shared.config.feature_level;
    replica.is_waiting = local.regions.is_waiting();
    replica.tier_error.clone_from(&shared.reports.known().tier_error);
    let shorter_limits = shared.reports.known().shorter_limits.clone();
    replica.limits_compared = shorter_limits.is_some();
    replica.shorter_limits = shorter_limits.unwrap_or_default();
    let Some(consensus) = shared.consensus.get() else { return replica };
    let last = consensus.log.last();
    replica.term = consensus.log.vote().map_or(0, |vote| vote.leader_id().term);
    replica.last = last.map(|id| raft_rpc::LogId { term: id.term.0, index: id.index.0 });
    replica.last_stamp_ms = consensus.log.last_stamp();
    replica.sees_leader = sees_leader(shared);
    replica.is_suspect = consensus.suspect_flag.is_suspect();
    replica.is_complete = local.members().borrow().contains_key(&local.node)
        && consensus.receiver.remover.is_complete();
    if matches!(replica.standing(), Standing::Standby | Standing::Promoting) {
        let index = last.map_or(0, |id| id.index.0);
        let end = LogEnd { index, stamp: Timestamp(replica.last_stamp_ms) };
        replica.loss = own_loss(shared, end);
    }
    replica
}

fn own_loss(shared: &Shared, end: LogEnd) -> Option<Loss> {
    let has_leader = sees_leader(shared);
    let known = shared.reports.known();
    match &known.backlog {
        Some(heard) if has_leader && heard.is_recent() => heard.value.backlog.loss,
        heard => {
            let backlog = heard.as_ref().map(|heard| &heard.value);
            Some(estimate(backlog, known.tally.latest(), end, shared.clock.wall()))
        }
    }
}

/// The group as clients should see it. On a superseded node, that is the one that has taken over.
pub(super) fn view(shared: &Shared) -> View {
    let successor = shared.reports.known().successor();
    successor.unwrap_or_else(|| own_view(shared))
}

/// The history that this node's log is in.
pub(super) fn own_view(shared: &Shared) -> View {
    let mut view = View { group_id: group_id(shared), ..Default::default() };
    let Some(consensus) = shared.consensus.get() else { return view };
    // The sends are read first, so that they are never from a later history than the promotion.
    view.activity = activity(shared, consensus);
    let position = shared.local.regions.position().borrow().clone();
    view.promotion = if position.is_elected {
        regions::promotion(&consensus.membership()).cloned()
    } else {
        shared.local.applied_members.get().promotion().cloned()
    };
    // NameServers take the two as a pair.
    let role = *shared.role.borrow();
    view.term = role.term.0;
    view.leader_id = role
        .leader
        .filter(|leader| is_confirmed_leader(shared, *leader))
        .map_or(0, |leader| leader.0);
    for member in members::all(shared) {
        if position.standbys.contains(&member.node_id) {
            view.standbys.push(to_wire(member));
        } else {
            view.active.push(to_wire(member));
        }
    }
    let known = shared.reports.known();
    let address =
        if position.is_elected { &known.remoting_address } else { &known.leader_remoting_address };
    view.remoting_address.clone_from(address);
    view
}

fn activity(shared: &Shared, consensus: &Consensus) -> Option<Activity> {
    let term = consensus.log.vote().map_or(0, |vote| vote.leader_id().term);
    let has_leader = sees_leader(shared);
    let now = shared.clock.wall();
    let running_since = shared.reports.known().uptime.update(has_leader, epoch_of(term), now);

    // The role does not show this, because a leader whose region waits has none.
    let is_elected = shared.local.regions.position().borrow().is_elected;
    let has_applied_all = consensus.log.watermarks.applied_id().is_some_and(|id| id.term.0 == term);
    let max_ack_age = 2 * shared.config.timing.election_max;

    let unapplied_until = unapplied_until(shared, consensus);
    let sends = consensus.log.sends()?;
    let mut activity = Activity {
        sends: sends.count,
        last_send_ms: sends.last.0.max(unapplied_until),
        last_applied_send_ms: Some(sends.last.0),
        is_restored: sends.is_restored,
        ..Default::default()
    };
    if sends.is_restored {
        // A replica that has joined later knows only when the first command came.
        let first_command = sends.restored_at.unwrap_or(running_since);
        let own_restore = shared.reports.known().restored_at;
        activity.restored_ms = own_restore.map_or(first_command, |time| time.min(first_command)).0;
    }
    activity.running_since_ms = running_since.0;
    activity.is_confirmed = is_elected
        && has_applied_all
        && is_acknowledged(&consensus.raft, shared.local.node, max_ack_age);
    Some(activity)
}

/// The stamp up to which acknowledged messages may be unapplied; 0 if none are. After a crash, the
/// end of the log is applied only once there is a leader.
pub(super) fn unapplied_until(shared: &Shared, consensus: &Consensus) -> u64 {
    let log = &consensus.log;
    let applied = log.watermarks.applied_id();
    let applied = applied.or_else(|| *shared.local.divergence.applied_at_start.get()?);

    let epoch = |id: Option<LogId>| id.map_or(0, |id| epoch_of(id.term.0));
    let is_pending = applied < log.last_at_start && epoch(applied) == epoch(log.last_at_start);
    if is_pending { log.stamp_at_start } else { 0 }
}

fn to_wire(member: Member) -> registry::Member {
    registry::Member {
        node_id: member.node_id.0,
        raft_address: member.raft_addr,
        client_address: member.client_addr,
        client_addresses: member.client_addrs,
        voter: member.voter,
    }
}

/// The loss of a standby as this node counts it. `None` unless this node leads, and knows where
/// that standby's log ends.
fn counted_loss(shared: &Shared, standby: &Replica) -> Option<Loss> {
    // A promoted leader's count says nothing about the failover that the caller has yet to learn of.
    let is_standby = shared.local.regions.is_standby(NodeId(standby.node_id));
    (is_standby && shared.role.borrow().is_leader()).then_some(())?;
    let metrics = shared.consensus.get()?.raft.data_metrics();
    let matched = *metrics.borrow_watched().replication.as_ref()?.get(&standby.node_id)?;
    // A new leader has no position for a standby that it cannot reach.
    let index = matched.map(|id| id.index()).or(standby.last.map(|id| id.index));
    let index = index.or(standby.is_connected.then_some(0))?;
    let stamp = (standby.last_stamp_ms > 0).then_some(Timestamp(standby.last_stamp_ms));
    let now = shared.clock.wall();
    Some(shared.reports.known().tally.loss_after(index, stamp, now))
}

pub(super) fn backlog(shared: &Shared, standby: &Replica, counted_index: u64) -> Option<Backlog> {
    let loss = counted_loss(shared, standby)?;
    Some(shared.reports.known().tally.backlog(loss, counted_index, shared.clock.wall()))
}

pub(super) fn status(shared: &Shared) -> GetStatusResponse {
    let own = replica(shared);
    let view = view(shared);
    let describe = |member: &registry::Member| {
        if member.node_id == own.node_id {
            return own.clone();
        }
        let mut standby = shared.reports.known().replica(NodeId(member.node_id));
        standby.raft_address.clone_from(&member.raft_address);
        standby.client_address.clone_from(&member.client_address);
        let reported = standby.loss.filter(|_| standby.is_connected);
        standby.loss = counted_loss(shared, &standby).or(reported);
        standby
    };
    let mut status = GetStatusResponse {
        broker_name: shared.local.broker_name.clone(),
        standbys: view.standbys.iter().map(describe).collect(),
        ..Default::default()
    };
    // A failover needs the standby that it picks, so those that respond come first.
    let best = status.standbys.iter().max_by_key(|standby| {
        let loss =
            standby.loss.map(|loss| (loss.complete_until_ms, std::cmp::Reverse(loss.messages)));
        (standby.is_connected, loss)
    });
    status.loss = best.and_then(|standby| standby.loss);
    status.replica = Some(own);
    status.view = Some(view);
    status
}

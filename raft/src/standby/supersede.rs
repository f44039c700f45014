//! A replica's reaction to a higher history. Unless its own history prevails, it follows the new one
//! if that has all its committed entries and names it as a member. Otherwise it is superseded, and
//! keeps its data.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use commitlog::position::LogId;
use openraft::raft::AppendEntriesRequest;
use prost::Message as _;
use proto::Timestamp;
use proto::standby::{epoch_of, first_term};
use proto::standby_rpc::{Activity, Promotion, Replica, Standing, View};
use proto::{ErrorChain, replace_file};
use tonic::Status;

use super::describe;
use super::lineage::{self, HistoryId, outranks};
use super::precedence::prevails;
use super::reports::Heard;
use super::standing::FENCE;
use crate::Refusal;
use crate::blocking::run_blocking_log;
use crate::consensus::types::{RaftVote, TypeConfig, from_raft, to_raft};
use crate::membership::{self, regions};
use crate::replica::handles::Consensus;
use crate::replica::shared::Shared;

/// Holds the [`View`] of the group that has superseded this replica.
const FILE: &str = "superseded";

/// Restores the standing of a node that was superseded before it started.
pub(crate) fn load(shared: &Shared) -> io::Result<()> {
    let bytes = match fs::read(shared.config.data_dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        bytes => bytes?,
    };
    // The next report replaces a corrupt view.
    let mut view = View::decode(&*bytes).unwrap_or_default();
    if view.group_id.is_empty() {
        view.group_id = describe::group_id(shared);
    }
    shared.reports.known().successor = Some(Heard::now(view));
    shared.local.regions.supersede();
    Ok(())
}

fn store(data_dir: &Path, view: &View) -> io::Result<()> {
    replace_file(&data_dir.join(FILE), &data_dir.join("superseded.new"), &view.encode_to_vec())
}

/// An empty append in `term`. A replica that accepts it refuses every leader of an earlier term.
pub(super) fn fence(term: u64) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: RaftVote::new_committed(term, FENCE),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

/// Reacts to the `view` in a report of `sender`.
pub(super) async fn react(shared: Shared, sender: Replica, mut view: View) {
    let Some(consensus) = shared.consensus.get() else { return };

    // 1. Record the sender's history. A superseded sender relays the view of its successor.
    let is_relayed = sender.standing() == Standing::Superseded;
    if is_relayed {
        mark_unconfirmed(&mut view);
    }
    record_history(&shared, &sender, &view);
    update_waiting(&shared);

    // If this node is busy with another report or with a promotion, it reacts to the next report.
    let Ok(_deciding) = shared.reports.deciding.try_lock() else { return };
    let own = describe::own_view(&shared);
    let regions = &shared.local.regions;
    if is_confirmed(&view) && shared.reports.known().uptime.stands_still() {
        stop_waiting_for_leader(&shared, &own, &view);
    }

    // 2. Go on only if this node has entries, and the other history would replace them.
    if consensus.log.last().is_none() || !takes_over(&shared, &own, &sender, &view) {
        return;
    }

    // 3. Keep the own history if it prevails and can still have a leader. `keep_serving` then
    // resumes the region above the challenger's epoch.
    let keeps_own_history = !regions.is_superseded()
        && prevails(&own, &view)
        && has_quorum_left(&shared, consensus, &own);
    if keeps_own_history {
        if is_confirmed(&view) {
            shared.reports.known().challenger = Some(Heard::now(view));
        }
        return;
    }

    // A lagging replica understates how its history has served. Its leader decides, unless the
    // other history serves already.
    let has_other_leader = own.leader_id != 0 && own.leader_id != shared.local.node.0;
    if has_other_leader && view.leader_id == 0 && !is_member(&shared, &view) {
        return;
    }

    // 4. Follow the other history, if it names this node and has all its committed entries.
    let is_own_group = view.group_id == own.group_id;
    let epoch = if is_own_group { HistoryId::of(&view).epoch } else { 0 };
    if let Some(promotion) = view.promotion.as_ref().filter(|_| is_own_group) {
        let Some(can_follow) = can_follow(&shared, consensus, &view, promotion).await else {
            return;
        };
        if can_follow {
            if reinstate(&shared).await.is_ok() {
                regions.follow(epoch);
            }
            return;
        }
    }

    // 5. Otherwise this node is superseded: it acknowledges nothing more, and keeps its data.
    set_successor(&shared, view).await;
    freeze(&shared, consensus, epoch).await;
}

/// Removes the claim to a current leader from a relayed view, which may be out of date.
fn mark_unconfirmed(view: &mut View) {
    if let Some(activity) = &mut view.activity {
        activity.is_confirmed = false;
        if view.leader_id == 0 {
            activity.running_since_ms = u64::MAX;
        }
    }
    view.leader_id = 0;
}

/// Handles a leader's `view` on a node that has long been without a leader.
fn stop_waiting_for_leader(shared: &Shared, own: &View, view: &View) {
    let regions = &shared.local.regions;
    if view.group_id != own.group_id || regions.is_superseded() {
        return;
    }

    // The history that this node began to follow may never send its entries.
    if HistoryId::of(view).epoch < regions.followed() {
        regions.unfollow();
    }

    // The members that this node knows may all be gone, so none can report its removal.
    let is_same_history = view.promotion == logged_view(shared).promotion;
    if is_same_history && is_member(shared, own) && !is_member(shared, view) {
        shared.failure.report(Refusal::Removed { node: shared.local.node }.into());
    }
}

fn is_member(shared: &Shared, view: &View) -> bool {
    let local = &shared.local;
    let mut members = view.active.iter().chain(&view.standbys);
    members.any(|member| member.node_id == local.node.0 && member.raft_address == local.raft_addr)
}

fn is_confirmed(view: &View) -> bool {
    view.activity.is_some_and(|activity| activity.is_confirmed)
}

/// This node's view with the last promotion in its log, which it may not know to be committed yet.
fn logged_view(shared: &Shared) -> View {
    let mut view = describe::own_view(shared);
    if let Some(consensus) = shared.consensus.get() {
        view.promotion = regions::promotion(&consensus.membership()).cloned();
    }
    view
}

/// Records which history `sender` is in.
fn record_history(shared: &Shared, sender: &Replica, view: &View) {
    let own = logged_view(shared);
    let mut known = shared.reports.known();
    known.rivals.remove(&sender.raft_address);

    let is_superseded = sender.standing() == Standing::Superseded;
    if outranks(view, &own) || outranks(&own, view) && !is_superseded {
        known.rivals.insert(sender.raft_address.clone(), view.clone());
    } else if let Some(activity) = view.activity
        && view.group_id == own.group_id
        && !is_superseded
    {
        known.uptime.extend_to(Timestamp(activity.running_since_ms));
    }
}

/// Keeps this node from serving while it knows of a lower history that prevails over its own.
pub(super) fn update_waiting(shared: &Shared) {
    let own = logged_view(shared);
    let regions = &shared.local.regions;
    let known = shared.reports.known();
    let prevailing = known.rivals.iter().find(|(_, rival)| prevails(rival, &own));
    let prevailing = prevailing.filter(|_| !regions.is_superseded());

    if let Some((address, _)) = prevailing.filter(|_| !regions.is_waiting()) {
        tracing::warn!(
            %address,
            "the other region was resumed or restored later, or this one was stopped unused, so this \
             one does not take over (docs/operations/standby.md#two-active-regions)"
        );
    }
    regions.set_waiting(prevailing.is_some());
}

/// Whether `view` describes a history that would replace this node's, and is not older than the
/// successor that this node has recorded.
fn takes_over(shared: &Shared, own: &View, sender: &Replica, view: &View) -> bool {
    let regions = &shared.local.regions;
    let successor = shared.reports.known().successor();
    let current = successor.as_ref().unwrap_or(own);

    // A superseded node keeps track of its successor's members and leader.
    let history = HistoryId::of(view);
    if successor.is_some() && view.group_id == current.group_id && history == HistoryId::of(current)
    {
        return sender.standing() != Standing::Superseded && view.term >= current.term;
    }

    if view.group_id == own.group_id {
        // The log of a node that is catching up has yet to show the history that it follows.
        let is_unknown =
            history.epoch > regions.followed() || regions.followed() == HistoryId::of(own).epoch;
        return is_unknown
            && history.epoch >= regions.epoch()
            && outranks(view, own)
            && outranks(view, current);
    }

    // A restore at the addresses of the active region orphans the standbys.
    let is_inactive = regions.is_superseded() || regions.is_standby(shared.local.node);
    let is_orphaned = is_inactive
        && current.leader_id == 0
        && view.activity.is_some_and(|activity| activity.is_restored)
        && current.active.iter().any(|member| member.raft_address == sender.raft_address);
    is_confirmed(view) && (is_orphaned || outranks(view, current))
}

/// False once so many voters have moved to a higher history that this one cannot have a leader.
fn has_quorum_left(shared: &Shared, consensus: &Consensus, own: &View) -> bool {
    let members = consensus.membership();
    let known = shared.reports.known();
    membership::is_quorum_by(&members, |id| {
        let rival = members.get_node(&id).and_then(|node| known.rivals.get(&node.raft_addr));
        rival.is_none_or(|rival| !outranks(rival, own))
    })
}

/// Whether this node can follow the history that `promotion` began without losing a committed
/// entry. It may fence the node. `None` if Raft has stopped or the log is empty.
async fn can_follow(
    shared: &Shared,
    consensus: &Consensus,
    view: &View,
    promotion: &Promotion,
) -> Option<bool> {
    let local = &shared.local;
    let epoch = epoch_of(promotion.term);
    if !is_member(shared, view) {
        return Some(false);
    }

    // A superseded node has applied its whole log, with entries that may never have been
    // committed. So the new history must contain all of it.
    if local.regions.is_superseded() {
        let can_vote = epoch_of(vote_term(consensus)) <= epoch;
        return Some(can_vote && lineage::contains(promotion, consensus.log.last()?) == Some(true));
    }

    // Fence before reading the commit index, so that the old leader cannot advance it afterwards.
    stop_elections(shared, consensus, epoch);
    drop(consensus.raft.append_entries(fence(first_term(epoch))).await.ok()?);
    let committed = consensus.raft.with_raft_state(|state| state.local_committed().map(from_raft));
    let committed = committed.await.ok()?;

    // A power cut can lose the commit index, so a promotion that has had a leader counts as
    // committed. Its region may have the only copies of acknowledged entries.
    let membership = consensus.membership();
    let logged = regions::promotion(&membership);
    let last = consensus.log.last()?;
    let elected = logged.filter(|logged| logged.term < last.term.0);
    let elected_start = elected.map(|elected| LogId::new(elected.term, 0));
    let Some(must_keep) = committed.max(elected_start) else { return Some(true) };

    // The new history must contain that entry. If its promotion cannot tell, the point where the
    // two histories diverge decides.
    let applied = local.applied_members.get();
    let is_before_fork = lineage::fork(promotion, elected.or(applied.promotion()), must_keep)
        .is_some_and(|fork| Some(must_keep) <= fork.base.map(lineage::log_id));
    let is_in_log = logged == Some(promotion);
    Some(is_in_log || lineage::contains(promotion, must_keep).unwrap_or(is_before_fork))
}

fn vote_term(consensus: &Consensus) -> u64 {
    consensus.log.vote().map_or(0, |vote| vote.leader_id().term)
}

/// Keeps this node from starting elections until it has a membership from `epoch`.
pub(super) fn stop_elections(shared: &Shared, consensus: &Consensus, epoch: u64) {
    shared.local.regions.enter(epoch);
    consensus.raft.runtime_config().elect(false);
}

/// Marks this node as superseded by the group in `view`, and stores that for the next start.
async fn set_successor(shared: &Shared, view: View) {
    let stored = durable_part(&view);
    let previous = shared.reports.known().successor.replace(Heard::now(view));
    shared.local.regions.supersede();

    if previous.is_none() {
        tracing::error!(
            "a failover or a restore has superseded this replica: it acknowledges nothing, and \
             keeps its data. See mqadmin exportLostMessages and rejoinStandby \
             (docs/operations/standby.md#the-way-back)"
        );
    }

    // Reports repeat, so the file is written only when its content changes.
    if previous.is_none_or(|previous| durable_part(&previous.value) != stored) {
        let data_dir = shared.config.data_dir.clone();
        let result = run_blocking_log(move || Ok(store(&data_dir, &stored))).await;
        if let Ok(Err(error)) = result {
            tracing::error!(error = %ErrorChain(&error), "failed to record that this replica is superseded");
        }
    }
}

/// `view` without the fields that change all the time. Such a view supersedes only a replica that
/// has stored no message since the promotion.
fn durable_part(view: &View) -> View {
    let mut view = view.clone();
    view.leader_id = 0;
    view.activity = view.activity.map(|_| Activity::default());
    view
}

/// Lets a superseded node take part in Raft again. Its vote still keeps it from its old epoch.
pub(super) async fn reinstate(shared: &Shared) -> Result<(), Status> {
    if !shared.local.regions.is_superseded() {
        return Ok(());
    }

    let data_dir = shared.config.data_dir.clone();
    let remove = move || match fs::remove_file(data_dir.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::open(&data_dir)?.sync_all(),
    };
    if let Ok(Err(error)) = run_blocking_log(move || Ok(remove())).await {
        tracing::error!(error = %ErrorChain(&error), "failed to record that this replica is no longer superseded");
        return Err(Status::internal(format!("remove the file {FILE}: {error}")));
    }

    shared.reports.known().successor = None;
    shared.local.regions.reinstate();
    Ok(())
}

/// Ends any leadership, and commits the whole log: an acknowledged entry may be on this node
/// without its commit, and must be readable. The vote leaves its epoch, for `lowest_epoch` at least.
pub(super) async fn freeze(shared: &Shared, consensus: &Consensus, lowest_epoch: u64) {
    let epoch = lowest_epoch.max(shared.local.regions.epoch() + 1);
    stop_elections(shared, consensus, epoch);

    let term = vote_term(consensus);
    let marks = consensus.log.watermarks.marks();
    let is_frozen = term >= first_term(epoch) && marks.committed == marks.last;
    if is_frozen {
        return;
    }

    // One empty append does both: its higher term ends any leadership, and its commit index is the
    // end of the log.
    let last = consensus.log.last().map(to_raft);
    let request = fence(first_term(epoch).max(term + 1));
    let request = AppendEntriesRequest { prev_log_id: last, leader_commit: last, ..request };
    // It fails only if Raft has stopped.
    drop(consensus.raft.append_entries(request).await);
}

/// The addresses through which this node can join again, once it has discarded its data.
pub(super) fn rejoin_seeds(shared: &Shared) -> Result<Vec<String>, Status> {
    let regions = &shared.local.regions;
    if !regions.is_fenced() {
        return Err(Status::failed_precondition("no failover has left this replica behind"));
    }

    let view = describe::view(shared);
    let has_leader =
        if regions.is_superseded() { view.leader_id != 0 } else { describe::sees_leader(shared) };
    if !has_leader || regions.is_waiting() {
        return Err(Status::aborted(
            "no leader is in reach in the active region, so this replica keeps its data; start that \
             region, or run resumeRegion in the region that is to go on",
        ));
    }
    Ok(view.active.into_iter().map(|member| member.raft_address).collect())
}

//! A replica's reaction to a failover: it follows the new history if that has all its committed
//! entries and names it as a member. Otherwise it is superseded for good, and keeps its data.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use commitlog::position::{LogId, LogIndex, LogOffset};
use openraft::raft::AppendEntriesRequest;
use prost::Message as _;
use proto::Timestamp;
use proto::internal::standby::{epoch_of, first_term};
use proto::standby_rpc::{Promotion, View};
use tonic::Status;

use super::reports::Heard;
use super::standing::FENCE;
use crate::blocking::run_blocking_log;
use crate::consensus::types::{RaftVote, TypeConfig, from_raft, to_raft};
use crate::replica::handles::Consensus;
use crate::replica::shared::Shared;

/// Holds the [`View`] of the group that has superseded this replica.
const FILE: &str = "superseded";

/// The part of a superseded replica's log that the new history lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostEntries {
    /// They begin at this offset.
    pub start: LogOffset,
    /// None has an earlier stamp.
    pub since: Timestamp,
}

/// Restores the standing of a node that was superseded before it started.
pub(crate) fn load(shared: &Shared) -> io::Result<()> {
    let bytes = match fs::read(shared.config.data_dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        bytes => bytes?,
    };
    // The next report replaces a corrupt view.
    let view = View::decode(&*bytes).unwrap_or_default();
    shared.reports.known().successor = Some(Heard::now(view));
    shared.local.regions.supersede();
    Ok(())
}

fn store(data_dir: &Path, view: &View) -> io::Result<()> {
    let fresh = data_dir.join("superseded.new");
    let mut file = File::create(&fresh)?;
    file.write_all(&view.encode_to_vec())?;
    file.sync_all()?;
    fs::rename(&fresh, data_dir.join(FILE))?;
    File::open(data_dir)?.sync_all()
}

/// An empty append in `term`. Whoever takes it refuses every leader of an earlier term.
pub(super) fn fence(term: u64) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: RaftVote::new_committed(term, FENCE),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

fn base_of(promotion: &Promotion) -> Option<LogId> {
    promotion.base.map(|base| LogId::new(base.term, base.index))
}

/// Reacts to the `view` of a group that has had a failover. `is_hearsay`: it comes from a
/// superseded node, and may be out of date.
pub(super) async fn decide(shared: Shared, mut view: View, is_hearsay: bool) {
    let regions = &shared.local.regions;
    let (Some(consensus), Some(promotion)) = (shared.consensus.get(), view.promotion.clone())
    else {
        return;
    };
    let epoch = epoch_of(promotion.term);
    let is_decided = || !regions.is_superseded() && epoch <= regions.followed();
    if is_decided() {
        return;
    }
    // The next report is taken, if this node is busy with another one or with a promotion.
    let Ok(_deciding) = shared.reports.deciding.try_lock() else { return };
    if is_hearsay {
        view.leader_id = 0;
    }
    if !regions.is_superseded() {
        if is_decided() || consensus.log.last().is_none() {
            return;
        }
        match can_follow(&shared, consensus, &view, &promotion).await {
            Some(true) => return regions.follow(epoch),
            Some(false) => tracing::error!(
                "a failover has superseded this replica: it acknowledges nothing, and keeps its \
                 data. See mqadmin exportLostMessages and rejoinStandby \
                 (docs/operations/standby.md#the-way-back)"
            ),
            None => return,
        }
    }
    set_successor(&shared, view, is_hearsay).await;
    freeze(consensus, epoch).await;
}

/// `None` if Raft has stopped.
async fn can_follow(
    shared: &Shared,
    consensus: &Consensus,
    view: &View,
    promotion: &Promotion,
) -> Option<bool> {
    let local = &shared.local;
    let mut members = view.active.iter().chain(&view.standbys);
    if !members.any(|it| it.node_id == local.node.0 && it.raft_address == local.raft_addr) {
        return Some(false);
    }
    // First, so that the old leader cannot commit more here afterwards.
    let epoch = epoch_of(promotion.term);
    drop(consensus.raft.append_entries(fence(first_term(epoch))).await.ok()?);
    let committed = consensus.raft.with_raft_state(|state| state.local_committed().map(from_raft));
    let committed = committed.await.ok()?;
    let is_following = committed.is_some_and(|id| epoch_of(id.term.0) >= epoch);
    let base = base_of(promotion);
    Some(is_following || committed <= base && !has_missed_a_failover(shared, consensus, base))
}

/// Whether there was another failover between this node's log and `base`.
fn has_missed_a_failover(shared: &Shared, consensus: &Consensus, base: Option<LogId>) -> bool {
    let epoch = |id: Option<LogId>| id.map_or(0, |id| epoch_of(id.term.0));
    epoch(base) > epoch(consensus.log.last()).max(shared.local.regions.followed())
}

async fn set_successor(shared: &Shared, view: View, is_hearsay: bool) {
    let durable = |view: &View| {
        let mut view = view.clone();
        view.leader_id = 0;
        view
    };
    let promoted_in = |view: &View| view.promotion.as_ref().map(|it| it.term);
    let before = shared.reports.known().successor();
    if let Some(before) = &before {
        let is_older = match is_hearsay {
            true => promoted_in(&view) <= promoted_in(before),
            false => (promoted_in(&view), view.term) < (promoted_in(before), before.term),
        };
        if is_older {
            return;
        }
    }
    let stored = durable(&view);
    shared.reports.known().successor = Some(Heard::now(view));
    shared.local.regions.supersede();
    if before.as_ref().map(durable).as_ref() != Some(&stored) {
        let data_dir = shared.config.data_dir.clone();
        let result = run_blocking_log(move || Ok(store(&data_dir, &stored))).await;
        if let Ok(Err(error)) = result {
            tracing::error!(%error, "failed to record that this replica is superseded");
        }
    }
}

/// Ends any leadership, and commits the whole log: an acknowledged entry may be on this node
/// without its commit, and must be readable.
async fn freeze(consensus: &Consensus, epoch: u64) {
    consensus.raft.runtime_config().elect(false);
    let vote = consensus.log.vote();
    let term = vote.map_or(0, |vote| vote.leader_id().term);
    let marks = consensus.log.watermarks.marks();
    if term >= first_term(epoch) && marks.committed == marks.last {
        return;
    }
    let last = consensus.log.last().map(to_raft);
    let request = fence(first_term(epoch).max(term + 1));
    let request = AppendEntriesRequest { prev_log_id: last, leader_commit: last, ..request };
    // It fails only if Raft has stopped.
    drop(consensus.raft.append_entries(request).await);
}

/// # Errors
/// This node is not superseded, or does not know where the histories part.
pub(super) async fn lost_entries(shared: &Shared) -> Result<LostEntries, Status> {
    let view = shared.reports.known().successor();
    let view = view.ok_or_else(|| Status::failed_precondition("this replica is not superseded"))?;
    let consensus = shared.consensus.get().ok_or_else(|| Status::unavailable("not open yet"))?;
    let promotion = view.promotion.unwrap_or_default();
    let base =
        base_of(&promotion).filter(|base| !has_missed_a_failover(shared, consensus, Some(*base)));
    let base = base.ok_or_else(|| {
        Status::failed_precondition(
            "this replica has missed more than one failover, and cannot tell what was lost; save \
             it with mqadmin backup --without-leader",
        )
    })?;
    freeze(consensus, epoch_of(promotion.term)).await;
    let marks = consensus.log.watermarks.marks();
    if marks.applied < marks.last {
        return Err(Status::unavailable("this replica is still applying its log"));
    }
    let after_base = LostEntries {
        start: LogOffset(promotion.base_end),
        since: Timestamp(promotion.base_stamp_ms),
    };
    let reader = consensus.receiver.log.reader();
    let retained = marks.purged.map_or(0, |index| index.0 + 1)..marks.last.map_or(0, |it| it.0 + 1);
    let found = run_blocking_log(move || last_up_to(&reader, retained, base)).await;
    let found = found.map_err(|error| Status::data_loss(error.to_string()))?;
    Ok(found.map_or(after_base, |entry| LostEntries {
        start: entry.end,
        since: Timestamp(entry.stamp),
    }))
}

/// The last entry among `indexes` whose id is at most `base`. It is not `base` itself if that came
/// from a deposed leader, and was overwritten here.
fn last_up_to(
    log: &commitlog::Reader,
    mut indexes: std::ops::Range<u64>,
    base: LogId,
) -> Result<Option<commitlog::EntryInfo>, commitlog::Error> {
    let mut found = None;
    while !indexes.is_empty() {
        let middle = indexes.start.midpoint(indexes.end);
        match log.entry_info(LogIndex(middle))?.filter(|entry| entry.log_id <= base) {
            Some(entry) => {
                found = Some(entry);
                indexes.start = middle + 1;
            }
            None => indexes.end = middle,
        }
    }
    Ok(found)
}

//! Keeps replicas apart that have committed different entries.
//!
//! A replica that returns from an old copy of its disk can help to elect a leader that lacks
//! committed entries. openraft assumes that this never happens, and would let a replica that has
//! them follow that leader.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use commitlog::EntryInfo;
use commitlog::position::{LogId, LogIndex};
use parking_lot::{Mutex, MutexGuard};
use proto::raft_rpc as rpc;
use tonic::Status;

use super::view::LogView;
use crate::NodeId;
use crate::blocking::run_blocking_log;

#[derive(Debug, Default)]
pub(crate) struct Divergence {
    peers: Mutex<BTreeSet<NodeId>>,
    /// The last entry applied before this process started.
    pub(crate) applied_at_start: OnceLock<Option<LogId>>,
}

impl Divergence {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.peers.lock()
    }

    pub(crate) fn peers(&self) -> Vec<NodeId> {
        self.lock().iter().copied().collect()
    }

    pub(crate) fn retain(&self, keep: impl FnMut(&NodeId) -> bool) {
        self.lock().retain(keep);
    }

    pub(crate) fn report(&self, peer: NodeId, index: LogIndex) {
        if self.lock().insert(peer) {
            tracing::error!(
                %peer,
                %index,
                "the logs have diverged: this peer lacks entries that are committed here, as after \
                 a replica returned from an old copy of its disk. This node keeps them, and \
                 refuses the peer. Save the replica that has no leader with mqadmin backup \
                 --without-leader (docs/operations/restore.md#diverged-replicas)"
            );
        }
    }

    pub(crate) fn check_peer(&self, peer: NodeId) -> Result<(), Status> {
        if self.lock().contains(&peer) {
            return Err(Status::failed_precondition("the logs have diverged"));
        }
        Ok(())
    }

    /// Refuses a request whose log ids show that the leader lacks the last applied entry.
    pub(crate) fn check_append(
        &self,
        log: &LogView,
        leader: NodeId,
        request: &rpc::AppendRequest,
    ) -> Result<(), Status> {
        let applied = log.watermarks.applied_id().or_else(|| *self.applied_at_start.get()?);
        let Some(applied) = applied else { return Ok(()) };
        let ids =
            request.previous.iter().chain(&request.leader_commit).map(|id| (id.term, id.index));
        let mut ids = ids.chain(request.records.iter().map(|record| (record.term, record.index)));
        // A deposed leader may lack it, and is told the newer term.
        let is_current = || {
            let term = log.vote().map_or(0, |vote| vote.leader_id().term).max(applied.term.0);
            request.vote.as_ref().is_some_and(|vote| vote.term >= term)
        };
        if ids.any(|(term, index)| contradict(LogId::new(term, index), applied)) && is_current() {
            self.report(leader, applied.index);
        }
        self.check_peer(leader)
    }
}

/// Whether no log can hold both entries.
fn contradict(a: LogId, b: LogId) -> bool {
    a.term != b.term && a.index.cmp(&b.index) != a.term.cmp(&b.term)
}

/// Tells an entry from others with its log id; `None` if it cannot be read.
pub(crate) async fn fingerprint(
    log: commitlog::Reader,
    index: LogIndex,
) -> Option<rpc::Fingerprint> {
    let EntryInfo { log_id, stamp, body_crc, end } =
        run_blocking_log(move || log.entry_info(index)).await.ok()??;
    Some(rpc::Fingerprint { index: index.0, term: log_id.term.0, stamp, body_crc, end: end.0 })
}

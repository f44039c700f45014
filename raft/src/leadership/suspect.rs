//! Withholds the vote of a node that may have lost acknowledged entries.
//!
//! With asynchronous flush a power cut can lose the end of the log. A majority made up of such a
//! node and a lagging one could then elect a leader that lacks a committed entry. So after an
//! unclean stop and a reboot, the node neither votes nor starts elections until a leader has caught
//! it up to the commit index. If no leader appears in time the group would be stuck, so the node
//! then votes again, and logs that entries may be lost. The identity file keeps the node suspect
//! across further restarts.
//!
//! The same applies to a node whose log was truncated at corruption, but without the timeout: the
//! other replicas still have the entries.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proto::ErrorChain;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::consensus::machine::RaftNode;

/// Why a node may have lost entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SuspectReason {
    /// This node had acknowledged unsynced entries when the operating system stopped.
    Unsynced,
    /// The disk lost synced entries. The other replicas are unaffected, so the node never needs to
    /// vote before it has caught up.
    Corrupt,
}

#[derive(Debug, Default)]
pub(crate) struct SuspectFlag(AtomicBool);

impl SuspectFlag {
    pub(crate) fn new(suspect: bool) -> SuspectFlag {
        SuspectFlag(AtomicBool::new(suspect))
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn may_vote(&self) -> Result<(), Status> {
        if self.is_suspect() {
            return Err(Status::failed_precondition(
                "this node may have lost entries and does not vote until it has caught up",
            ));
        }
        Ok(())
    }

    /// Lets the node vote again, and start elections if it `may_campaign`.
    pub(crate) fn clear(&self, raft: &RaftNode, may_campaign: bool) {
        self.0.store(false, Ordering::Release);
        raft.runtime_config().elect(may_campaign);
    }
}

/// Waits until the node has caught up with a leader; for [`SuspectReason::Unsynced`], for at most
/// `limit`.
pub(crate) async fn wait_for_catch_up(
    raft: &RaftNode,
    suspect: SuspectReason,
    limit: Duration,
    flush: crate::Flush,
) {
    let started = Instant::now();
    let recovered = match suspect {
        SuspectReason::Unsynced => {
            tracing::warn!(
                patience = ?limit,
                "restored from a backup, or rebooted after an unclean stop with asynchronous \
                 flush: this node may lack entries that it had acknowledged, and does not vote \
                 until a leader has brought it up to date"
            );
            timeout(limit, raft.wait_for_recovery(None)).await
        }
        SuspectReason::Corrupt => {
            tracing::warn!(
                "the end of the log was corrupt: not voting until a leader has brought this node \
                 up to date"
            );
            Ok(raft.wait_for_recovery(None).await)
        }
    };
    match recovered {
        Ok(Ok(_)) => tracing::info!(after = ?started.elapsed(), "caught up, voting again"),
        Ok(Err(error)) => {
            tracing::warn!(error = %ErrorChain(&error), "stopped before this node had caught up");
        }
        // A restored group of which a member has not started.
        Err(_) if flush == crate::Flush::Sync => {
            tracing::warn!(after = ?started.elapsed(), "no leader: voting again with the entries that this node has");
        }
        Err(_) => tracing::error!(
            after = ?started.elapsed(),
            "no leader: voting again; what only this node had acknowledged may be lost"
        ),
    }
}

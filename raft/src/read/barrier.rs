//! Decides when a read may proceed: a quorum has acknowledged the leader's term in response to
//! requests sent after the read arrived, and the entries committed at its arrival are applied.
//!
//! A ticket needs no term. The acknowledgements show that no later term had a leader at the
//! ticket's time, and a node has the leader's role only once it has applied all earlier terms.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use commitlog::Bug;
use commitlog::position::LogIndex;
use openraft::ServerState;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::metrics::RaftServerMetrics;
use proto::clock::wall_now;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use crate::Role;
use crate::consensus::types::{RaftVote, TypeConfig};
use crate::log::view::LogView;
use crate::network::term_acks::TermAcks;

/// The wall time at which the lease expires; only for [`Bug::B28`].
static LEASE: AtomicU64 = AtomicU64::new(0);

/// The moment at which a read arrived; see [`Group::confirm_read`](crate::Group::confirm_read).
/// Valid only for the replica that issued it, in any later term too.
#[derive(Debug, Clone, Copy)]
pub struct ReadTicket {
    pub(crate) sequence: u64,
    pub(crate) committed: Option<LogIndex>,
}

/// Another node leads, or a quorum did not confirm in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NotConfirmed;

pub(crate) struct ReadBarrier {
    pub(crate) acks: Arc<TermAcks>,
    pub(crate) log: Arc<LogView>,
    pub(crate) server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    pub(crate) role: watch::Receiver<Role>,
    /// How long a read waits for a quorum, however late its deadline is.
    pub(crate) quorum_timeout: Duration,
    /// The highest sequence number for which a read has requested a round.
    pub(crate) wanted: AtomicU64,
    pub(crate) round_requested: Notify,
}

impl std::fmt::Debug for ReadBarrier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadBarrier").field("acks", &self.acks).finish_non_exhaustive()
    }
}

impl ReadBarrier {
    pub(crate) fn ticket(&self) -> ReadTicket {
        let committed = self.log.watermarks.marks().committed;
        ReadTicket { sequence: self.acks.next_sequence(), committed }
    }

    pub(crate) async fn confirm(
        &self,
        ticket: ReadTicket,
        deadline: Instant,
    ) -> Result<(), NotConfirmed> {
        if Bug::B28.is_injected() && LEASE.load(Ordering::Relaxed) > wall_now().0 {
            return Ok(());
        }
        let term = self.leading_term().ok_or(NotConfirmed)?;
        let acknowledged = || self.is_acknowledged(term, ticket.sequence);
        // The waits are boxed to keep the futures of parked reads small.
        if !acknowledged() {
            self.wanted.fetch_max(ticket.sequence, Ordering::SeqCst);
            self.round_requested.notify_one();
            let deadline = deadline.min(Instant::now() + self.quorum_timeout);
            Box::pin(self.wait(term, &self.acks.changed, acknowledged, deadline)).await?;
        }
        let applied = || self.log.watermarks.marks().applied >= ticket.committed;
        if !applied() {
            Box::pin(self.wait(term, &self.log.applied, applied, deadline)).await?;
        }
        if Bug::B28.is_injected() {
            LEASE.store(wall_now().0 + 5_000, Ordering::Relaxed);
        }
        Ok(())
    }

    pub(super) fn leading_term(&self) -> Option<u64> {
        let role = *self.role.borrow();
        role.is_leader().then_some(role.term.0)
    }

    pub(super) fn is_acknowledged(&self, term: u64, sequence: u64) -> bool {
        let server = self.server.borrow_watched();
        // This node counts itself, so it must not have voted for a successor. The role and the
        // metrics may show that only after the successor has won; the stored vote shows it before.
        server.state == ServerState::Leader
            && self.acks.has_quorum(
                server.membership_config.membership(),
                server.id,
                term,
                sequence,
            )
            && self.log.vote() == Some(RaftVote::new_committed(term, server.id))
    }

    /// Waits for `condition`, which `changed` announces, while this node leads `term`.
    async fn wait(
        &self,
        term: u64,
        changed: &Notify,
        condition: impl Fn() -> bool,
        deadline: Instant,
    ) -> Result<(), NotConfirmed> {
        let met = async {
            loop {
                let changed = changed.notified();
                if condition() {
                    return;
                }
                changed.await;
            }
        };
        let mut role = self.role.clone();
        tokio::select! {
            biased;
            met = timeout_at(deadline, met) => met.map_err(|_elapsed| NotConfirmed),
            _ = role.wait_for(|role| !role.is_leader() || role.term.0 != term) => Err(NotConfirmed),
        }
    }
}

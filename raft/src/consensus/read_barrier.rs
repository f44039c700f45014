//! Linearizable reads (ReadIndex): the leader confirms its leadership with a round of heartbeats
//! sent after the read arrived, then waits until it has applied the entries committed before.
//!
//! Reads that arrive during a round share the next one.

use std::sync::atomic::{AtomicU64, Ordering};

use commitlog::Bug;
use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use proto::clock::wall_now;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::machine::RaftNode;
use super::types::TypeConfig;

/// Capacity of the read queue. Further reads wait for a slot, until their deadline.
const QUEUE_CAPACITY: usize = 4096;

/// The wall time at which the lease expires; only for [`Bug::B28`].
static LEASE: AtomicU64 = AtomicU64::new(0);

/// Whether this node leads, confirmed by a quorum.
type Confirmed = bool;

#[derive(Debug, Clone)]
pub(crate) struct ReadBarrier(mpsc::Sender<oneshot::Sender<Confirmed>>);

/// Why a read must not proceed. Neither case has any effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BarrierError {
    /// Another node leads, or a quorum did not confirm in time.
    NotConfirmed,
    Stopped,
}

impl ReadBarrier {
    /// Returns the handle, and the task that must run to serve it.
    pub(crate) fn new(raft: RaftNode) -> (ReadBarrier, impl Future<Output = ()>) {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        (ReadBarrier(sender), rounds(raft, receiver))
    }

    pub(crate) async fn wait(&self, deadline: Instant) -> Result<(), BarrierError> {
        if Bug::B28.is_injected() && LEASE.load(Ordering::Relaxed) > wall_now().0 {
            return Ok(());
        }
        let (reply, confirmed) = oneshot::channel();
        let waiting = async {
            self.0.send(reply).await.map_err(|_closed| BarrierError::Stopped)?;
            match confirmed.await {
                Ok(true) => Ok(()),
                Ok(false) => Err(BarrierError::NotConfirmed),
                Err(_) => Err(BarrierError::Stopped),
            }
        };
        timeout_at(deadline, waiting).await.unwrap_or(Err(BarrierError::NotConfirmed))
    }
}

async fn rounds(raft: RaftNode, mut waiting: mpsc::Receiver<oneshot::Sender<Confirmed>>) {
    let mut readers = Vec::new();
    while waiting.recv_many(&mut readers, QUEUE_CAPACITY).await > 0 {
        let result = raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
        if let Err(error) = &result {
            tracing::debug!(%error, "read barrier");
        }
        if matches!(&result, Err(error) if is_fatal(error)) {
            return;
        }
        if Bug::B28.is_injected() && result.is_ok() {
            LEASE.store(wall_now().0 + 5_000, Ordering::Relaxed);
        }
        for reader in readers.drain(..) {
            // A reader whose deadline has passed has dropped its receiver.
            let _ = reader.send(result.is_ok());
        }
    }
}

fn is_fatal(error: &RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> bool {
    match error {
        RaftError::Fatal(_) => true,
        RaftError::APIError(_) => false,
    }
}

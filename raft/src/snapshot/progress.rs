//! Progress of the snapshot transfers to other replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::NodeId;

/// The progress of a snapshot transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotProgress {
    /// Bytes sent so far, and to send in total.
    pub sent: u64,
    pub total: u64,
    /// Bytes that the replica had already.
    pub spared: u64,
    /// The average rate since the transfer began.
    pub bytes_per_second: u64,
    /// Estimated time remaining at this rate; `None` while the rate is 0.
    pub eta: Option<Duration>,
}

impl SnapshotProgress {
    fn after(elapsed: Duration, sent: u64, total: u64, spared: u64) -> SnapshotProgress {
        let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
        let bytes_per_second = sent.saturating_mul(1000) / millis;
        let left = total.saturating_sub(sent).saturating_mul(1000);
        let eta = left.checked_div(bytes_per_second).map(Duration::from_millis);
        SnapshotProgress { sent, total, spared, bytes_per_second, eta }
    }
}

#[derive(Debug)]
struct Transfer {
    total: u64,
    spared: u64,
    sent: AtomicU64,
    started: Instant,
}

/// The transfers in progress, at most one per replica.
#[derive(Debug, Default)]
pub(crate) struct Transfers(Mutex<BTreeMap<NodeId, Arc<Transfer>>>);

impl Transfers {
    fn map(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Transfer>>> {
        self.0.lock()
    }

    /// The progress of the transfer to `peer`, if any.
    pub(crate) fn to(&self, peer: NodeId) -> Option<SnapshotProgress> {
        let transfer = self.map().get(&peer).cloned()?;
        let Transfer { total, spared, ref sent, started } = *transfer;
        let sent = sent.load(Ordering::Relaxed);
        Some(SnapshotProgress::after(started.elapsed(), sent, total, spared))
    }
}

/// Registers a transfer until it is dropped.
pub(crate) struct TransferGuard {
    peer: NodeId,
    transfer: Arc<Transfer>,
    transfers: Arc<Transfers>,
}

impl TransferGuard {
    /// `total` bytes are sent to `peer`, which has `spared` bytes already.
    pub(crate) fn start(
        transfers: &Arc<Transfers>,
        peer: NodeId,
        total: u64,
        spared: u64,
    ) -> TransferGuard {
        let sent = AtomicU64::new(0);
        let transfer = Arc::new(Transfer { total, spared, sent, started: Instant::now() });
        transfers.map().insert(peer, transfer.clone());
        TransferGuard { peer, transfer, transfers: transfers.clone() }
    }

    /// Counts `bytes` as sent, and returns the total.
    pub(crate) fn sent(&self, bytes: u64) -> u64 {
        self.transfer.sent.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.transfer.started.elapsed()
    }
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        let mut transfers = self.transfers.map();
        // A later transfer to the same replica stays registered.
        if transfers.get(&self.peer).is_some_and(|at| Arc::ptr_eq(at, &self.transfer)) {
            transfers.remove(&self.peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_takes_as_long_as_the_rate_says() {
        let at = SnapshotProgress::after(Duration::from_secs(2), 100, 400, 50);
        assert_eq!((at.bytes_per_second, at.eta), (50, Some(Duration::from_secs(6))));
        let nothing = SnapshotProgress::after(Duration::ZERO, 0, 400, 0);
        assert_eq!((nothing.bytes_per_second, nothing.eta), (0, None));
    }

    #[test]
    fn a_transfer_is_seen_until_it_ends_and_a_later_one_outlives_it() {
        let transfers = Arc::<Transfers>::default();
        let peer = NodeId(3);
        let first = TransferGuard::start(&transfers, peer, 400, 100);
        assert_eq!(first.sent(30) + first.sent(10), 70);
        let seen = transfers.to(peer).expect("the transfer is in progress");
        assert_eq!((seen.sent, seen.total, seen.spared), (40, 400, 100));
        assert_eq!(transfers.to(NodeId(2)), None);
        let second = TransferGuard::start(&transfers, peer, 200, 300);
        drop(first);
        assert_eq!(transfers.to(peer).map(|at| at.total), Some(200));
        drop(second);
        assert_eq!(transfers.to(peer), None);
    }
}

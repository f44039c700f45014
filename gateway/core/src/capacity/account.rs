//! One connection's part of a node's budget. As the budget fills, the connections that hold much
//! of it get no more, so that the rest remains for the others.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::{sync::Notify, time::sleep};

use super::budget::Budget;

/// Bytes accounted for a request in addition to its content.
pub const REQUEST_OVERHEAD: usize = 4 << 10;
/// A transfer is stalled if in this time it moves less than one part in [`STALL_SHARE`], and less
/// than [`STALL_BYTES`].
pub const STALL_TIME: Duration = Duration::from_secs(5);
const STALL_SHARE: usize = 8;
const STALL_BYTES: usize = 1 << 20;
/// A light connection holds at most one part in this many of the budget.
const LIGHT_SHARE: usize = 256;
/// Eighths of the budget above which stalled connections are closed, only light connections get
/// more, and the first request of a connection must be light too.
const CLOSE_STALLED: usize = 5;
const LIGHT_ONLY: usize = 6;
const SMALL_ONLY: usize = 7;

#[derive(Debug, Clone)]
pub struct Accounts {
    pub requests: Arc<Account>,
    pub responses: Arc<Account>,
}

#[derive(Debug)]
pub struct Account {
    budget: Arc<Budget>,
    held: AtomicUsize,
    /// All bytes released so far; wraps.
    released: AtomicUsize,
    /// Notified when it begins to hold bytes.
    opened: Notify,
}

/// Bytes of an account, released on drop.
#[derive(Debug)]
pub struct Charge {
    account: Arc<Account>,
    bytes: usize,
}

impl Account {
    /// The warning when [`Self::stalled`] returns.
    pub const STALLED: &str = "a client does not read its responses, and limits.receive_bytes is nearly reached; closing the connection";

    pub(super) fn new(budget: &Arc<Budget>) -> Arc<Self> {
        let budget = Arc::clone(budget);
        let held = 0.into();
        let released = 0.into();
        Arc::new(Self { budget, held, released, opened: Notify::new() })
    }

    pub fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    /// Counts bytes that exist already, even beyond the limit.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.budget.used.fetch_add(bytes, Relaxed);
        if self.held.fetch_add(bytes, Relaxed) == 0 {
            self.opened.notify_one();
        }
        Charge { account: Arc::clone(self), bytes }
    }

    /// Counts the bytes if this connection may hold them.
    pub fn try_charge(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        let held = self.held();
        let used = self.budget.used();
        let limit = match held {
            _ if self.is_light(held + bytes) => self.budget.bound(),
            0 => self.eighths(SMALL_ONLY),
            _ => self.eighths(LIGHT_ONLY),
        };
        (used == 0 || used + bytes <= limit).then(|| self.charge(bytes))
    }

    /// Counts `bytes` until their last slice is dropped.
    pub(crate) fn track(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Tracked { _charge: self.charge(bytes.len()), bytes })
    }

    /// Whether the connection must get no further response. `own` bytes belong to that response.
    pub fn is_congested(&self, own: usize) -> bool {
        self.budget.used() > self.eighths(LIGHT_ONLY) && !self.is_light(self.held() - own)
    }

    /// Whether the budget is used up even without these bytes of this account.
    pub fn is_exhausted(&self, own: usize) -> bool {
        self.budget.used() - own > self.budget.bound()
    }

    /// Whether a connection that moved so few of its bytes in [`STALL_TIME`] must be closed.
    pub fn is_stalled(&self, moved: usize, of: usize) -> bool {
        moved < STALL_BYTES.min(of / STALL_SHARE)
            && self.budget.used() > self.eighths(CLOSE_STALLED)
    }

    /// Returns when the client does not read its responses, and the node needs their memory.
    pub async fn stalled(&self) {
        loop {
            if self.held() == 0 {
                self.opened.notified().await;
            }
            let released = self.released.load(Relaxed);
            let held = self.held();
            sleep(STALL_TIME).await;
            if self.is_stalled(self.released.load(Relaxed).wrapping_sub(released), held) {
                return;
            }
        }
    }

    fn is_light(&self, held: usize) -> bool {
        held <= self.budget.bound() / LIGHT_SHARE
    }

    fn eighths(&self, count: usize) -> usize {
        self.budget.bound() / 8 * count
    }
}

impl Charge {
    pub fn shrink_to(&mut self, bytes: usize) {
        let freed = self.bytes.saturating_sub(bytes);
        self.bytes -= freed;
        self.account.held.fetch_sub(freed, Relaxed);
        self.account.released.fetch_add(freed, Relaxed);
        self.account.budget.used.fetch_sub(freed, Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

struct Tracked {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Tracked {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_connections_leave_room_for_light_ones() {
        let budget = Budget::new(25_600);
        let fill =
            |account: &Arc<Account>| Vec::from_iter(std::iter::from_fn(|| account.try_charge(200)));
        let heavy = [(); 100].map(|()| Account::new(&budget));
        let charges = heavy.each_ref().map(fill);
        assert_eq!((heavy[0].held(), budget.used()), (19_200, 22_400));
        let light = Account::new(&budget);
        assert!(light.try_charge(100).is_some());
        assert!(heavy[0].is_congested(0) && !light.is_congested(0));
        drop(charges);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn tracked_bytes_count_until_their_last_slice_is_dropped() {
        let account = Account::new(&Budget::new(100));
        let slice = account.track(Bytes::from_static(b"response")).slice(..1);
        assert_eq!(account.held(), 8);
        drop(slice);
        assert_eq!(account.held(), 0);
    }
}

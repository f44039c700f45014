//! Limits the requests in flight, on a connection and on the node. At a limit, a connection is not
//! read.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use gateway_core::{
    capacity::account::{Accounts, Charge, REQUEST_OVERHEAD},
    status::Overload,
};
use proto::remoting::FRAME_BYTES;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};

/// Maximum bytes of the requests in flight on one connection: at most 8,192 requests.
const CONNECTION_BYTES: u32 = 32 << 20;
const _: () = assert!(FRAME_BYTES + REQUEST_OVERHEAD < CONNECTION_BYTES as usize);
/// Bytes of its connection's limit that a parked pull counts as, beside its filter.
const PARKED_BYTES: usize = 1 << 10;
/// A request waits for the node's budget this many times this long: 30 s.
const ATTEMPTS: usize = 3000;
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// The requests in flight on one connection.
pub(super) struct Permits {
    connection: Arc<Semaphore>,
    issued: AtomicU64,
    pub(super) accounts: Accounts,
}

/// Held by a request until it ends.
pub(super) struct Permit {
    connection: OwnedSemaphorePermit,
    node: Charge,
}

impl Permits {
    pub(super) fn new(accounts: Accounts) -> Self {
        let connection = Arc::new(Semaphore::new(CONNECTION_BYTES as usize));
        Self { connection, issued: AtomicU64::new(0), accounts }
    }

    /// Waits for room for a request of this size, and for its response.
    pub(super) async fn acquire(&self, bytes: usize) -> io::Result<Permit> {
        let bytes = bytes + REQUEST_OVERHEAD;
        let count = u32::try_from(bytes).unwrap_or(u32::MAX).min(CONNECTION_BYTES);
        let connection = Arc::clone(&self.connection).acquire_many_owned(count).await;
        let connection = connection.expect("never closed");
        let mut reason = Overload::Requests;
        for _ in 0..ATTEMPTS {
            if self.accounts.responses.is_congested(0) {
                reason = Overload::Responses;
            } else if let Some(node) = self.accounts.requests.try_charge(bytes) {
                self.issued.fetch_add(1, Ordering::Relaxed);
                return Ok(Permit { connection, node });
            }
            sleep(RETRY_DELAY).await;
        }
        Err(io::Error::new(io::ErrorKind::OutOfMemory, reason))
    }

    /// The number of requests so far.
    pub(super) fn issued(&self) -> u64 {
        self.issued.load(Ordering::Relaxed)
    }

    /// Whether no request is in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.connection.available_permits() == CONNECTION_BYTES as usize
    }

    /// Returns when no request is in flight.
    pub(super) async fn drained(&self) {
        drop(self.connection.acquire_many(CONNECTION_BYTES).await);
    }
}

impl Permit {
    /// For a long poll, of which `limits.long_polls` covers all but these bytes.
    pub(super) fn begin_poll(&mut self, bytes: usize) {
        self.node.shrink_to(bytes);
    }

    /// For a pull that is only a record from now on.
    pub(super) fn park(&mut self, filter_bytes: usize) {
        let freed = self.connection.num_permits().saturating_sub(PARKED_BYTES + filter_bytes);
        drop(self.connection.split(freed));
    }
}

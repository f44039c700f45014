//! A replica's access to the objects of tiered storage: their format, cached reads and checks.
//!
//! Requests run on a runtime of their own, and never under the lock of the state.

mod access;
mod cache;
mod check;
mod damage;
mod failures;
pub(crate) mod format;
#[cfg(test)]
mod format_test;
pub(crate) mod name;
pub(crate) mod owner;
mod read;
mod read_ahead;
pub(crate) mod readers;
pub mod rebuild;
pub(crate) mod search;
mod upload_rate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use proto::Timestamp;
use proto::admin::DamagedObject;
use proto::clock::millis;
use raftmq_backup::{Store, StoreUrl};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use crate::machine::SharedState;
use crate::machine::queues::EntryKey;
use crate::machine::tier::ObjectId;
use crate::monitoring::tier::{Activity, TierMetrics};
use crate::settings::Config;
use crate::store;
use cache::Cache;
pub(crate) use format::Block;
use format::Index;
use read::BlockKey;

/// Bytes of whole objects that uploads and verifications hold at a time.
const TRANSFER_BYTES: u32 = 96 << 20;
/// Indexes take one part in this many of `tier.cache_size`.
const INDEX_SHARE: usize = 8;

/// A failure of tiered storage. Requests that meet one can be retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TierError(pub(crate) String);

impl From<raftmq_backup::Error> for TierError {
    fn from(error: raftmq_backup::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<store::Error> for TierError {
    fn from(error: store::Error) -> Self {
        Self(error.to_string())
    }
}

impl TierError {
    pub(crate) fn timed_out() -> Self {
        Self("the store at tier.url did not respond in time".into())
    }

    pub(crate) fn not_configured() -> Self {
        Self("tier.url is not set on this replica".into())
    }

    fn stopped() -> Self {
        Self("this node is stopping".into())
    }
}

#[derive(Debug)]
pub struct Tier {
    pub url: String,
    broker_name: String,
    /// `tier.allow_missing`.
    allow_missing: bool,
    /// The prefix of this broker name.
    pub store: Store,
    pub runtime: Handle,
    pub metrics: Arc<TierMetrics>,
    state: SharedState,
    blocks: Cache<BlockKey, Block>,
    /// By serial number.
    indexes: Cache<u64, Index>,
    /// The messages from which a read-ahead is being planned.
    reading_ahead: Mutex<BTreeSet<EntryKey>>,
    reads: Semaphore,
    transfers: Semaphore,
    damaged: Mutex<BTreeMap<ObjectId, DamagedObject>>,
    failures: Mutex<failures::Failures>,
    access: Mutex<access::Access>,
    lapsed: Mutex<readers::Lapsed>,
    /// See [`Self::denies_objects`].
    denies_objects: AtomicBool,
    pub(crate) upload_rate: upload_rate::UploadRate,
    local_time_ms: AtomicU64,
    /// See [`Self::pressure`].
    pressure: AtomicU64,
}

impl Tier {
    /// Sends no request.
    pub fn new(
        url: &StoreUrl,
        config: &Config,
        state: SharedState,
        runtime: Handle,
    ) -> Result<Self, TierError> {
        let index_bytes = config.tier.cache_size / INDEX_SHARE;
        Ok(Self {
            url: url.to_string(),
            broker_name: config.broker_name.clone(),
            store: Store::open(url)?.child(&config.broker_name),
            allow_missing: config.tier.allow_missing,
            metrics: Arc::default(),
            state,
            blocks: Cache::new(config.tier.cache_size - index_bytes, runtime.clone()),
            indexes: Cache::new(index_bytes, runtime.clone()),
            runtime,
            reading_ahead: Mutex::default(),
            reads: Semaphore::new(read::MAX_READS as usize),
            transfers: Semaphore::new(TRANSFER_BYTES as usize),
            damaged: Mutex::default(),
            failures: Mutex::default(),
            access: Mutex::default(),
            lapsed: Mutex::default(),
            denies_objects: AtomicBool::new(false),
            upload_rate: upload_rate::UploadRate::default(),
            local_time_ms: AtomicU64::new(millis(config.tier.local_time)),
            pressure: AtomicU64::new(0),
        })
    }

    /// The current value of `tier.local_time`.
    pub(crate) fn local_time_ms(&self) -> u64 {
        self.local_time_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_live_settings(&self, config: &Config) {
        self.local_time_ms.store(millis(config.tier.local_time), Ordering::Relaxed);
        self.upload_rate.set(config.tier.upload_rate);
    }

    /// Messages before this time must leave the replicas early, to make room.
    pub(crate) fn pressure(&self) -> Timestamp {
        Timestamp(self.pressure.load(Ordering::Relaxed))
    }

    pub(crate) fn set_pressure(&self, before: Option<Timestamp>) {
        self.pressure.store(before.unwrap_or_default().0, Ordering::Relaxed);
    }

    /// Keeps the cache of a quiet broker from filling up with expired messages.
    pub(crate) fn evict_unused(&self) {
        let now = std::time::Instant::now();
        self.blocks.evict_unused(now);
        self.indexes.evict_unused(now);
    }

    pub(crate) fn cache_bytes(&self) -> u64 {
        (self.blocks.bytes() + self.indexes.bytes()) as u64
    }

    /// Runs `work` on the runtime of the store's connections, until the returned future is dropped.
    pub fn run<T: Send + 'static, F>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<T, TierError>> + use<T, F>
    where
        F: Future<Output = Result<T, TierError>> + Send + 'static,
    {
        let (mut sender, result) = oneshot::channel();
        let task = async move {
            tokio::select! {
                () = sender.closed() => {}
                result = work => drop(sender.send(result)),
            }
        };
        self.runtime.spawn(task.boxed());
        result.map(|result| result.unwrap_or_else(|_| Err(TierError::stopped())))
    }

    /// Waits for the memory to hold a whole object.
    pub(crate) async fn reserve_transfer(&self, bytes: u32) -> SemaphorePermit<'_> {
        self.transfers.acquire_many(bytes.min(TRANSFER_BYTES)).await.expect("it is never closed")
    }

    /// Counts a client's wait for the store that timed out. The request itself may still succeed.
    pub(crate) fn read_timed_out(&self) -> TierError {
        self.metrics.read_timeouts.inc();
        match self.metrics.status().problems.get(&Activity::Read) {
            Some(problem) => TierError(format!("{}; earlier, {problem}", TierError::timed_out())),
            None => TierError::timed_out(),
        }
    }

    /// Counts a read or write in the metrics.
    pub(crate) fn counted<T, E>(&self, result: Result<T, E>) -> Result<T, E> {
        self.metrics.requests.inc();
        self.metrics.failures.inc_by(result.is_err().into());
        result
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

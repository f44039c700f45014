//! Repairs a replica's corrupt or lost data from its peers.
//!
//! ```text
//!   read, apply, replicate ─┐
//!   scrub ──────────────────┼─▶ Repairer: fetch the segment ─▶ verify ─▶ replace it in the log
//!   open ───────────────────┘
//!   state lost or corrupt ───▶ refill: a peer's snapshot, and the log after it
//! ```
//!
//! Segments are identical on all replicas, so any peer that has the segment can help, leader or
//! not. Fetched data is verified before it replaces anything. Corrupt data that cannot be repaired
//! is never returned: operations that need it wait or fail.

pub(crate) mod closed;
pub(crate) mod fetch;
pub(crate) mod refill;
pub(crate) mod scrub;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use commitlog::position::{LogIndex, LogOffset};
use commitlog::{CommitLog, Extent, RepairCopy};
use proto::ErrorChain;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};

use crate::Startup;
use crate::blocking::run_blocking_log;
use crate::network::links::Link;
use crate::replica::peers::Peers;
use crate::replica::startup::WaitGuard;
use crate::replica::stats::MaintenanceCounters;

use self::fetch::FetchError;

/// Rounds over all peers before a repair attempt fails.
const ROUNDS: usize = 5;
/// The same during startup, which cannot continue without the segment: about ten minutes.
const ROUNDS_AT_START: usize = 2_000;
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// How long a read waits for a repair.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes per read when verifying a segment.
const VERIFY_CHUNK: u64 = 1 << 20;

/// Why a segment was not repaired.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RepairError {
    #[error("there is no other replica")]
    NoPeers,
    #[error("no other replica has it: {last}")]
    NoPeerHasSegment { last: String },
    #[error(transparent)]
    Log(#[from] commitlog::Error),
}

/// The segment that an error concerns, if a peer's copy can fix the error.
pub(crate) fn corrupt_segment(error: &commitlog::Error) -> Option<LogOffset> {
    match error {
        commitlog::Error::Corrupt { segment, .. } => Some(*segment),
        // The disk can no longer read it; a new file is stored elsewhere on the disk.
        commitlog::Error::Io { action: "read" | "map" | "open", file, .. }
        | commitlog::Error::Missing { file } => {
            file.strip_suffix(".seg")?.parse().ok().map(LogOffset)
        }
        _ => None,
    }
}

/// Repairs segments of an open log, one at a time.
pub(crate) struct Repairer {
    log: Arc<CommitLog>,
    peers: Arc<Peers>,
    stats: Arc<MaintenanceCounters>,
    startup: Startup,
    /// Raft has not started yet.
    is_starting: AtomicBool,
    lock: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for Repairer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repairer").finish_non_exhaustive()
    }
}

impl Repairer {
    pub(crate) fn new(
        log: Arc<CommitLog>,
        peers: Arc<Peers>,
        stats: Arc<MaintenanceCounters>,
        startup: Startup,
    ) -> Repairer {
        let is_starting = AtomicBool::new(true);
        Repairer { log, peers, stats, startup, is_starting, lock: tokio::sync::Mutex::default() }
    }

    /// Records that Raft has started.
    pub(crate) fn started(&self) {
        self.is_starting.store(false, Ordering::Relaxed);
    }

    /// Returns once the segment `base` is intact, whether this call or a concurrent one repaired
    /// it.
    pub(crate) async fn repair(&self, base: LogOffset) -> Result<(), RepairError> {
        let _guard = self.lock.lock().await;
        let Err(corruption) = self.verify(base).await else {
            tracing::warn!(%base, "a segment was reported as corrupt, but is intact now");
            return Ok(());
        };
        self.stats.record_corruption();
        tracing::error!(%base, error = %ErrorChain(&corruption), "a segment is corrupt, fetching it from a peer");
        let started = Instant::now();
        let peers = self.peers.others();
        if peers.is_empty() {
            return Err(RepairError::NoPeers);
        }
        let is_starting = self.is_starting.load(Ordering::Relaxed);
        let rounds = if is_starting { ROUNDS_AT_START } else { ROUNDS };
        let _waiting = is_starting.then(|| wait_for_segment(&self.startup, base));
        let mut last = String::new();
        for round in 0..rounds {
            if round > 0 {
                sleep(RETRY_INTERVAL).await;
            }
            for (peer, link) in &peers {
                // Boxed, so that this large, rare future does not enlarge every read.
                match Box::pin(self.repair_from(link, base)).await {
                    Ok(extent) => {
                        self.stats.record_repair();
                        tracing::warn!(
                            %base, %peer, bytes = extent.len, took = ?started.elapsed(),
                            "a corrupt segment was replaced by the peer's"
                        );
                        return Ok(());
                    }
                    Err(error) => {
                        last = format!("node {peer}: {}", ErrorChain(&error));
                        if round < ROUNDS {
                            tracing::info!(%base, %peer, error = %ErrorChain(&error), "failed to fetch the segment from this peer");
                        }
                    }
                }
            }
        }
        self.log.drop_copy(base);
        tracing::error!(%base, last, "a corrupt segment could not be repaired yet");
        Err(RepairError::NoPeerHasSegment { last })
    }

    /// Reads and verifies an entire segment.
    async fn verify(&self, base: LogOffset) -> Result<(), commitlog::Error> {
        let reader = self.log.reader();
        let verify = move || {
            let mut scrub = reader.scrub(base)?;
            while scrub.step(VERIFY_CHUNK)? > 0 {}
            Ok(())
        };
        run_blocking_log(verify).await
    }

    async fn repair_from(&self, link: &Link, base: LogOffset) -> Result<Extent, FetchError> {
        let state = self.log.state();
        let last = state.last.map_or(LogIndex(0), |last| last.index);
        match self.repair_upto(link, base, last).await {
            // The peer's log diverges after this node's commit index.
            Err(FetchError::Log(commitlog::Error::UnknownEntry { .. })) => {
                self.repair_upto(link, base, state.committed.unwrap_or(LogIndex(0))).await
            }
            verified => verified,
        }
    }

    async fn repair_upto(
        &self,
        link: &Link,
        base: LogOffset,
        upto: LogIndex,
    ) -> Result<Extent, FetchError> {
        let log = self.log.clone();
        let begin = move |extent: Extent| -> Result<RepairCopy, commitlog::Error> {
            log.begin_repair(extent)
        };
        let (extent, verified) = fetch::fetch(link, base, upto, begin).await?;
        let (sender, done) = oneshot::channel();
        let done_with = Box::new(move |result| {
            // The receiver is awaited below.
            let _ = sender.send(result);
        });
        self.log.repair(verified, done_with)?;
        done.await.unwrap_or(Err(commitlog::Error::Closed))?;
        Ok(extent)
    }

    /// Blocks a runtime thread for a repair; returns whether the read should be retried.
    pub(crate) fn repair_blocking(&self, base: LogOffset) -> bool {
        let Ok(runtime) = Handle::try_current() else { return false };
        if runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
            return false;
        }
        let waited = block_in_place(|| runtime.block_on(timeout(READ_TIMEOUT, self.repair(base))));
        matches!(waited, Ok(Ok(())))
    }
}

/// Reports that startup is blocked on the repair of this segment.
fn wait_for_segment(startup: &Startup, base: LogOffset) -> WaitGuard<'_> {
    startup.wait_for(format!("repairing the log at offset {base} from the other replicas"))
}

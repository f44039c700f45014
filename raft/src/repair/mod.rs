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
use commitlog::{CommitLog, Extent, Mending};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};

use crate::NodeId;
use crate::failure::Chain;
use crate::network::links::Link;
use crate::parts::Parts;
use crate::snapshot::send::blocking;
use crate::startup::Waiting;

use self::fetch::FetchError;

/// Rounds over all peers before a repair attempt fails.
const ROUNDS: usize = 5;
/// The same during startup, which cannot continue without the segment: about ten minutes.
const ROUNDS_AT_START: usize = 2_000;
const PAUSE: Duration = Duration::from_millis(300);
/// How long a read waits for a repair.
const READ_PATIENCE: Duration = Duration::from_secs(5);
/// Bytes per read when verifying a segment.
const LOOK: u64 = 1 << 20;

/// Why a segment was not repaired.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MendError {
    #[error("there is no other replica")]
    NoPeers,
    #[error("no other replica has it: {last}")]
    Nobody { last: String },
    #[error(transparent)]
    Log(#[from] commitlog::Error),
}

/// The segment that an error concerns, if a peer's copy can fix the error.
pub(crate) fn damaged(error: &commitlog::Error) -> Option<LogOffset> {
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
pub(crate) struct Mender {
    parts: Parts,
    log: Arc<CommitLog>,
    /// Raft has not started yet.
    is_starting: AtomicBool,
    one: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for Mender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mender").finish_non_exhaustive()
    }
}

impl Mender {
    pub(crate) fn new(parts: Parts, log: Arc<CommitLog>) -> Mender {
        // They name this very mender, which would then never go, nor would the log.
        let parts =
            Parts { mender: Arc::default(), log: Arc::default(), reader: Arc::default(), ..parts };
        let is_starting = AtomicBool::new(true);
        Mender { parts, log, is_starting, one: tokio::sync::Mutex::default() }
    }

    /// Records that Raft has started.
    pub(crate) fn started(&self) {
        self.is_starting.store(false, Ordering::Relaxed);
    }

    /// Returns once the segment `base` is intact, whether this call or a concurrent one repaired
    /// it.
    pub(crate) async fn mend(&self, base: LogOffset) -> Result<(), MendError> {
        let _one = self.one.lock().await;
        let Err(damage) = self.look(base).await else {
            tracing::warn!(%base, "a segment was reported as corrupt, but is intact now");
            return Ok(());
        };
        self.parts.upkeep.damage_found();
        tracing::error!(%base, error = %Chain(&damage), "a segment is corrupt, fetching it from a peer");
        let started = Instant::now();
        let peers = self.parts.others();
        if peers.is_empty() {
            return Err(MendError::NoPeers);
        }
        let is_starting = self.is_starting.load(Ordering::Relaxed);
        let rounds = if is_starting { ROUNDS_AT_START } else { ROUNDS };
        let _waiting = is_starting.then(|| wait_for_segment(&self.parts, base));
        let mut last = String::new();
        for round in 0..rounds {
            if round > 0 {
                sleep(PAUSE).await;
            }
            for (peer, link) in &peers {
                // Boxed, so that this large, rare future does not enlarge every read.
                match Box::pin(self.mend_from(link, base)).await {
                    Ok(extent) => {
                        self.parts.upkeep.damage_repaired();
                        tracing::warn!(
                            %base, %peer, bytes = extent.len, took = ?started.elapsed(),
                            "a corrupt segment was replaced by the peer's"
                        );
                        return Ok(());
                    }
                    Err(error) => {
                        last = format!("node {peer}: {}", Chain(&error));
                        if round < ROUNDS {
                            tracing::info!(%base, %peer, error = %Chain(&error), "failed to fetch the segment from this peer");
                        }
                    }
                }
            }
        }
        self.log.drop_copy(base);
        tracing::error!(%base, last, "a corrupt segment could not be repaired yet");
        Err(MendError::Nobody { last })
    }

    /// Reads and verifies an entire segment.
    async fn look(&self, base: LogOffset) -> Result<(), commitlog::Error> {
        let reader = self.log.reader();
        let look = move || {
            let mut scrub = reader.scrub(base)?;
            while scrub.step(LOOK)? > 0 {}
            Ok(())
        };
        off_thread(look).await
    }

    async fn mend_from(&self, link: &Link, base: LogOffset) -> Result<Extent, FetchError> {
        let state = self.log.state();
        let last = state.last.map_or(LogIndex(0), |last| last.index);
        match self.mend_upto(link, base, last).await {
            // The peer's log diverges after this node's commit index.
            Err(FetchError::Log(commitlog::Error::UnknownEntry { .. })) => {
                self.mend_upto(link, base, state.committed.unwrap_or(LogIndex(0))).await
            }
            mended => mended,
        }
    }

    async fn mend_upto(
        &self,
        link: &Link,
        base: LogOffset,
        upto: LogIndex,
    ) -> Result<Extent, FetchError> {
        let log = self.log.clone();
        let begin =
            move |extent: Extent| -> Result<Mending, commitlog::Error> { log.mending(extent) };
        let (extent, mended) = fetch::fetch(link, base, upto, begin).await?;
        let (sender, done) = oneshot::channel();
        let done_with = Box::new(move |result| {
            // The receiver is awaited below.
            let _ = sender.send(result);
        });
        self.log.mend(mended, done_with)?;
        done.await.unwrap_or(Err(commitlog::Error::Closed))?;
        Ok(extent)
    }

    /// Blocks a runtime thread for a repair; returns whether the read should be retried.
    pub(crate) fn mended(&self, base: LogOffset) -> bool {
        let Ok(runtime) = Handle::try_current() else { return false };
        if runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
            return false;
        }
        let waited = block_in_place(|| runtime.block_on(timeout(READ_PATIENCE, self.mend(base))));
        matches!(waited, Ok(Ok(())))
    }
}

/// Reports that startup is blocked on the repair of this segment.
fn wait_for_segment(parts: &Parts, base: LogOffset) -> Waiting<'_> {
    parts
        .config
        .startup
        .wait_for(format!("repairing the log at offset {base} from the other replicas"))
}

impl Parts {
    /// The other replicas, and the links to them.
    pub(crate) fn others(&self) -> Vec<(NodeId, Link)> {
        let mut members = self.members();
        if members.is_empty() {
            members = self.config.peers.clone().into_iter().collect();
        }
        let own = self.local.node;
        let others = members.into_iter().filter(|(node, _)| *node != own);
        others.map(|(node, addr)| (node, self.links.to(node, &addr))).collect()
    }
}

/// [`blocking`] for an operation of the log.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, commitlog::Error> + Send + 'static,
) -> Result<T, commitlog::Error> {
    let done = blocking(move || Ok(work())).await;
    done.unwrap_or(Err(commitlog::Error::Closed))
}

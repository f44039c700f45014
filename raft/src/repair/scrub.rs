//! The scrubber: slowly reads the sealed segments, the snapshot and the state, and triggers the
//! repair of any corruption.

use std::sync::Arc;
use std::time::Duration;

use commitlog::CommitLog;
use commitlog::position::LogOffset;
use futures::FutureExt as _;
use proto::{ErrorChain, TokenBucket};
use tokio::time::{Instant, sleep_until};

use super::{Repairer, corrupt_segment};
use crate::blocking::{run_blocking, run_blocking_log};
use crate::consensus::machine::{Machine, RaftNode};
use crate::replica::fatal::FatalError;
use crate::replica::stats::MaintenanceCounters;
use crate::snapshot::store::SnapshotStore;
use crate::state_machine::Scrub;
use crate::{ApplyError, Error};

/// Bytes per read.
const CHUNK: u64 = 256 << 10;

pub(crate) struct Scrubber {
    pub(crate) raft: RaftNode,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) store: Arc<SnapshotStore>,
    pub(crate) repairer: Arc<Repairer>,
    pub(crate) stats: Arc<MaintenanceCounters>,
    pub(crate) failure: FatalError,
    /// Bytes per second; 0 disables scrubbing.
    pub(crate) rate: u64,
    pub(crate) interval: Duration,
}

impl Scrubber {
    pub(crate) async fn run(self) {
        if self.rate == 0 {
            return std::future::pending().await;
        }
        loop {
            let started = Instant::now();
            let mut limiter = TokenBucket::without_burst(self.rate, started);
            for base in self.log.reader().sealed() {
                self.segment(base, &mut limiter).await;
            }
            self.state(&mut limiter).await;
            self.snapshot(&mut limiter).await;
            self.stats.scrubbed_all();
            tracing::debug!(took = ?started.elapsed(), "everything was read again");
            sleep_until(started + self.interval).await;
        }
    }

    async fn read(&self, bytes: u64, limiter: &mut TokenBucket) {
        self.stats.scrubbed(bytes);
        // Pauses before the next chunk, rather than before this one.
        limiter.reserve(bytes, Instant::now());
        sleep_until(limiter.reserve(0, Instant::now())).await;
    }

    async fn segment(&self, base: LogOffset, limiter: &mut TokenBucket) {
        let reader = self.log.reader();
        let mut scrub = match run_blocking_log(move || reader.scrub(base)).await {
            Ok(scrub) => scrub,
            // The segment was removed meanwhile.
            Err(commitlog::Error::Missing { .. }) => return,
            Err(error) => return self.found(&error).await,
        };
        loop {
            let step = run_blocking_log(move || scrub.step(CHUNK).map(|read| (scrub, read))).await;
            match step {
                Ok((_, 0)) => return,
                Ok((again, read)) => {
                    scrub = again;
                    self.read(read, limiter).await;
                }
                Err(error) => return self.found(&error).await,
            }
        }
    }

    async fn found(&self, error: &commitlog::Error) {
        let Some(base) = corrupt_segment(error) else {
            return tracing::warn!(error = %ErrorChain(error), "failed to scrub a segment");
        };
        // The repairer logs the outcome; the next round retries.
        let _ = self.repairer.repair(base).await;
    }

    async fn state(&self, limiter: &mut TokenBucket) {
        let scrub = self.raft.with_state_machine(|machine: &mut Machine| {
            let scrub = machine.scrub();
            async move { scrub }.boxed()
        });
        // Raft has stopped, or the state is not on disk.
        let Ok(Some(mut scrub)) = scrub.await else { return };
        loop {
            let step = move || -> (Scrub, Result<u64, ApplyError>) {
                let read = scrub(CHUNK);
                (scrub, read)
            };
            let Ok((again, read)) = run_blocking(move || Ok(step())).await else { return };
            scrub = again;
            match read {
                Ok(0) => return,
                Ok(read) => self.read(read, limiter).await,
                Err(source) => {
                    self.stats.record_corruption();
                    return self.failure.report(Error::StateDamaged { source });
                }
            }
        }
    }

    /// Marks a corrupt snapshot, which [`crate::log::purge`] then rebuilds.
    async fn snapshot(&self, limiter: &mut TokenBucket) {
        let Some(stored) = self.store.current() else { return };
        for file in 0..stored.manifest.files.len() {
            let len = stored.manifest.files[file].len;
            let checked = stored.clone();
            let check = move || checked.check_file(&checked.manifest.files[file]);
            if let Err(error) = run_blocking(check).await {
                // A newer snapshot may have replaced it.
                let current = self.store.current();
                if current.is_some_and(|current| Arc::ptr_eq(&current, &stored)) {
                    tracing::error!(error = %ErrorChain(&error), "this node's snapshot is corrupt");
                    stored.mark_corrupt();
                }
                return;
            }
            let mut left = len;
            while left > 0 {
                let now = left.min(CHUNK);
                self.read(now, limiter).await;
                left -= now;
            }
        }
    }
}

//! Removes the dead segments: those below the state's floor, and those that it has released. Each
//! node does so independently, since equal states have equal dead segments.
//!
//! Raft purges entries only up to a snapshot, because a replica that lacks them needs one. A new
//! snapshot is created only if the last does not cover the entries to purge. Each one covers
//! the log up to its end at the time. Older segments that are still live stay as plain data files.
//!
//! A replica that is offered a snapshot may remove more, see [`Remover::make_room`].

use std::sync::Arc;
use std::time::Duration;

use commitlog::position::{LogId, LogOffset};
use commitlog::{Bug, CommitLog, Removable, Spans};
use futures::FutureExt as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use proto::ErrorChain;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::reserve::{Loan, Reserve};
use super::space::Space;
use super::view::LogView;
use crate::blocking::run_blocking;
use crate::consensus::machine::{Machine, RaftNode};
use crate::consensus::types::from_raft;
use crate::replica::fatal::FatalError;
use crate::replica::local::LocalNode;
use crate::replica::stats::MaintenanceCounters;
use crate::snapshot::store::{SnapshotStore, StoredSnapshot};
use crate::{Applied, ApplyError, Error, snapshot};

/// Interval between checks for dead segments.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while the log grows on a disk with less than [`SCARCE_BYTES`] free, which it could
/// otherwise fill between two checks.
const URGENT_INTERVAL: Duration = Duration::from_millis(100);
const SCARCE_BYTES: u64 = 2 << 30;
/// How long to wait for Raft to purge entries; the next check retries.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failed snapshot, for example for lack of space.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// An existing snapshot is renewed after this many segments, because its receiver must apply the
/// rest of the log.
const RENEW_SEGMENTS: u64 = 16;

pub(crate) struct Purger {
    pub(crate) remover: Remover,
    pub(crate) space: Arc<Space>,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) segment_size: u64,
    pub(crate) failure: FatalError,
}

impl Purger {
    pub(crate) async fn run(self) {
        let Remover { log, view, store, .. } = &self.remover;
        let mut ticks = interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut renewed_at = log.state().end;
        let mut refreshed_at = None;
        loop {
            ticks.tick().await;
            self.refill_reserve().await;
            self.rebuild_if_corrupt().await;

            // 1. Find the segments to remove, and whether the current snapshot is recent enough.
            let applied = view.watermarks.marks().applied;
            if std::mem::replace(&mut refreshed_at, applied) != applied {
                self.remover.refresh_released().await;
                if self.is_space_scarce() {
                    ticks.reset_after(URGENT_INTERVAL);
                }
            }
            let removable = self.remover.removable(&view.dead());
            let is_snapshot_outdated = match &removable {
                Some(removable) => !self.remover.covers(removable),
                None => store.last().is_some() && self.is_old(renewed_at),
            };
            // A state that cannot be flushed blocks every command, deletions too. A snapshot
            // flushes it, and may use the reserve.
            let is_state_blocked =
                self.remover.reserve.is_enabled() && !self.space.state_has_room();

            // 2. Create a snapshot if one is needed. The loan is held through step 3, so that the
            // reserve is refilled from the space of the removed segments.
            let mut _loan = None;
            if is_snapshot_outdated || is_state_blocked {
                renewed_at = log.state().end;
                match self.remover.build().await {
                    Ok(loan) => _loan = loan,
                    Err(error) => {
                        tracing::warn!(error = %ErrorChain(&error), "failed to create a snapshot; the log is not purged");
                        sleep(RETRY_INTERVAL).await;
                        continue;
                    }
                }
            }

            // 3. Remove the segments, which a snapshot now covers.
            if let Some(removable) = removable {
                self.remover.remove(removable).await;
            }
        }
    }

    async fn refill_reserve(&self) {
        let reserve = self.remover.reserve.clone();
        if reserve.is_enabled() {
            let refilled = run_blocking(move || {
                reserve.refill();
                Ok(())
            });
            // It fails only when the runtime ends.
            let _ = refilled.await;
        }
    }

    /// Rebuilds the current snapshot if it was marked corrupt.
    async fn rebuild_if_corrupt(&self) {
        let Remover { raft, store, stats, .. } = &self.remover;
        let Some(corrupt) = store.current().filter(|stored| stored.is_corrupt()) else {
            return;
        };
        stats.record_corruption();
        match create_snapshot(raft, store, stats, Some(corrupt)).await {
            Ok(stored) => match run_blocking(move || stored.check()).await {
                Ok(()) => stats.record_repair(),
                // The state shares the corrupt file.
                Err(error) => {
                    let source = ApplyError::new(error);
                    self.failure.report(Error::StateDamaged { source });
                }
            },
            Err(error) => {
                tracing::warn!(error = %ErrorChain(&error), "failed to replace a corrupt snapshot");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    fn is_space_scarce(&self) -> bool {
        let disk = self.local.disk();
        disk.total > 0 && disk.free < SCARCE_BYTES
    }

    fn is_old(&self, since: LogOffset) -> bool {
        let end = self.remover.log.state().end;
        end.0.saturating_sub(since.0) > RENEW_SEGMENTS * self.segment_size
    }
}

/// Removes segments in a crash-safe order: create a snapshot, purge in Raft, delete the files.
#[derive(Clone)]
pub(crate) struct Remover {
    pub(crate) raft: RaftNode,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) view: Arc<LogView>,
    pub(crate) store: Arc<SnapshotStore>,
    pub(crate) stats: Arc<MaintenanceCounters>,
    pub(crate) reserve: Arc<Reserve>,
}

impl Remover {
    /// Removes the applied segments within `dead`, which another replica has removed from its log.
    ///
    /// They are dead in a committed state, so they will never be read again, even on this node,
    /// which has not reached that state: a replica leads only after applying all committed entries.
    /// The newest segment stays, and with it the last entry, which decides whom this node may vote
    /// for. If another leader catches this node up from the log instead, it is complete again once
    /// it has reached that state.
    ///
    /// # Errors
    /// No snapshot of the applied state could be created, and nothing was removed.
    pub(crate) async fn make_room(&self, dead: &Spans) -> Result<(), snapshot::Error> {
        let Some(removable) = self.removable(dead) else { return Ok(()) };
        let _loan = if self.covers(&removable) { None } else { self.build().await? };
        self.remove(removable).await;
        Ok(())
    }

    /// Whether the log holds all data that the state refers to. It does not after
    /// [`Remover::make_room`] or after an installation, until the state has caught up.
    pub(crate) fn is_complete(&self) -> bool {
        // In this order, because a segment is dead before it is removed.
        let removed = self.log.reader().removed();
        let dead = self.view.dead();
        removed.iter().all(|span| dead.covers(&span))
    }

    /// Brings the view's released segments up to the applied state.
    pub(crate) async fn refresh_released(&self) {
        let refreshed = self.raft.with_state_machine(|machine: &mut Machine| {
            machine.publish_released();
            async {}.boxed()
        });
        // It fails only if Raft has stopped, and an older value removes less.
        let _ = refreshed.await;
    }

    /// The segments within `dead` that are applied, like the first entry after them.
    fn removable(&self, dead: &Spans) -> Option<Removable> {
        self.log.removable(dead, self.view.watermarks.marks().applied?)
    }

    /// Whether the current snapshot covers the entries to purge. Its own entry must stay in the
    /// log, which is sent with it up to that entry.
    fn covers(&self, removable: &Removable) -> bool {
        Some(removable.purge) < self.store.last()
    }

    /// Creates a snapshot of the applied state, using the reserve if the disk is full. Keep the
    /// loan until the segments are removed, so that the reserve is refilled from their space.
    async fn build(&self) -> Result<Option<Loan<'_>>, snapshot::Error> {
        let attempt = || create_snapshot(&self.raft, &self.store, &self.stats, None);
        let Err(error) = attempt().await else { return Ok(None) };
        let Some(loan) = self.reserve.lend() else { return Err(error) };
        attempt().await.map(|_made| Some(loan))
    }

    /// Asks Raft to purge up to `upto`, and returns whether it did in time.
    async fn purge_in_raft(&self, upto: LogId) -> bool {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if self.view.watermarks.marks().purged >= Some(upto.index) {
                return true;
            }

            // Raft purges only up to a snapshot that it knows of, which may not be the newest yet.
            let metrics = self.raft.data_metrics().borrow_watched().clone();
            let covered = metrics.snapshot.as_ref().map(from_raft) >= Some(upto);
            let asked = if covered {
                self.raft.trigger().purge_log(upto.index.0).await
            } else {
                self.raft.trigger().snapshot().await
            };
            if asked.is_err() {
                return false;
            }

            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Purges the entries in Raft, and deletes their segments. A snapshot must cover them.
    async fn remove(&self, removable: Removable) {
        let Removable { purge, segments } = removable;

        // 1. Raft must give up the entries before their files are deleted.
        if !self.purge_in_raft(purge).await {
            return;
        }

        // 2. An entry that is not applied yet must never be deleted.
        let applied = self.view.watermarks.marks().applied;
        assert!(Some(purge.index) <= applied, "removing up to {purge:?}, but applied {applied:?}");

        // 3. Delete the files. The marker of a gap is empty, but a full disk may refuse even that.
        let mut deleted = self.delete_segments(segments.clone()).await;
        if deleted.as_ref().is_err_and(commitlog::Error::is_disk_full)
            && let Some(_loan) = self.reserve.lend()
        {
            deleted = self.delete_segments(segments).await;
        }
        match deleted {
            Ok(()) => {
                let start = self.log.state().start;
                tracing::info!(%start, bytes = self.log.bytes(), "log purged");
            }
            Err(error) => {
                tracing::warn!(error = %ErrorChain(&error), "failed to remove dead segments; the next check retries");
            }
        }
    }

    async fn delete_segments(&self, segments: Spans) -> Result<(), commitlog::Error> {
        let (sender, removed) = oneshot::channel();
        let done = Box::new(move |result| {
            // The receiver is awaited below.
            let _ = sender.send(result);
        });
        self.log.remove(segments, done)?;
        removed.await.unwrap_or(Err(commitlog::Error::Closed))
    }
}

/// Creates a snapshot of the applied state, replacing `corrupt` if given.
pub(crate) async fn create_snapshot(
    raft: &RaftNode,
    store: &Arc<SnapshotStore>,
    stats: &MaintenanceCounters,
    corrupt: Option<Arc<StoredSnapshot>>,
) -> Result<Arc<StoredSnapshot>, snapshot::Error> {
    let started = Instant::now();
    let checkpoint = raft.with_state_machine(|machine: &mut Machine| {
        let checkpoint = machine.checkpoint();
        async move { checkpoint }.boxed()
    });
    let checkpoint = checkpoint.await.map_err(|_fatal| snapshot::Error::Stopped)?;
    let faked = if Bug::B29.is_injected() { Some(applied(raft).await?) } else { None };
    let store = store.clone();
    let stored = run_blocking(move || match (faked, corrupt) {
        (Some(applied), _) => store.fake_snapshot(applied),
        (None, None) => store.build(checkpoint),
        (None, Some(corrupt)) => store.rebuild(checkpoint, &corrupt),
    });
    let stored = stored.await?;
    let took = started.elapsed();
    stats.snapshot_made(took);
    tracing::info!(last = %stored.manifest.last, ?took, "snapshot made");
    // Raft learns of the snapshot by requesting one.
    raft.trigger().snapshot().await.map_err(|_fatal| snapshot::Error::Stopped)?;
    Ok(stored)
}

/// The applied position; only for [`Bug::B29`].
async fn applied(raft: &RaftNode) -> Result<Applied, snapshot::Error> {
    let applied = raft.with_state_machine(|machine: &mut Machine| {
        let applied = machine.applied_position();
        async move { applied }.boxed()
    });
    applied.await.map_err(|_fatal| snapshot::Error::Stopped)
}

//! Purges the log below the state's floor. Each node does so independently, since equal states have
//! equal floors.
//!
//! Raft purges entries only up to a snapshot, because a replica that lacks them needs one. A new
//! snapshot is created only if the last does not cover the entries to purge. That is rare, since
//! each one covers the log up to its end at the time.
//!
//! A replica that is offered a snapshot may remove more, see [`Remover::remove_below`].

use std::sync::Arc;
use std::time::Duration;

use commitlog::position::{LogId, LogOffset};
use commitlog::{Bug, CommitLog, Removable};
use futures::FutureExt as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::failure::{Chain, Failure};
use crate::log_view::LogView;
use crate::machine::Machine;
use crate::network::server::RaftNode;
use crate::reserve::{Loan, Reserve};
use crate::snapshot;
use crate::snapshot::send::blocking;
use crate::snapshot::store::{Store, Stored};
use crate::space::Space;
use crate::types::from_raft;
use crate::upkeep::Counters;
use crate::{Applied, ApplyError, Error};

/// Interval between checks of the floor.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long to wait for Raft to purge entries; the next check retries.
const PATIENCE: Duration = Duration::from_secs(10);
/// Pause after a failed snapshot, for example for lack of space.
const RETRY: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);
/// An existing snapshot is renewed after this many segments, because its receiver must apply the
/// rest of the log.
const RENEW_SEGMENTS: u64 = 16;

pub(crate) struct Purger {
    pub(crate) remover: Remover,
    pub(crate) space: Arc<Space>,
    pub(crate) segment_size: u64,
    pub(crate) failure: Failure,
}

impl Purger {
    pub(crate) async fn run(self) {
        let Remover { log, view, store, .. } = &self.remover;
        let mut looks = interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut renewed_at = log.state().end;
        loop {
            looks.tick().await;
            self.refill_reserve().await;
            self.replace_damaged().await;
            let removable = self.remover.removable(view.floor());
            let covers = match removable {
                Some(removable) => self.remover.covers(removable),
                None => store.last().is_none() || !self.is_old(renewed_at),
            };
            // A state that cannot be flushed blocks every command, deletions too. A snapshot
            // flushes it, and may use the reserve.
            let blocked = self.remover.reserve.is_enabled() && !self.space.state_has_room();
            let mut _loan = None;
            if !covers || blocked {
                renewed_at = log.state().end;
                match self.remover.build().await {
                    Ok(loan) => _loan = loan,
                    Err(error) => {
                        tracing::warn!(error = %Chain(&error), "failed to create a snapshot; the log is not purged");
                        sleep(RETRY).await;
                        continue;
                    }
                }
            }
            if let Some(removable) = removable {
                self.remover.remove(removable).await;
            }
        }
    }

    async fn refill_reserve(&self) {
        let reserve = self.remover.reserve.clone();
        if reserve.is_enabled() {
            let refilled = blocking(move || {
                reserve.refill();
                Ok(())
            });
            // It fails only when the runtime ends.
            let _ = refilled.await;
        }
    }

    /// Rebuilds the current snapshot if it was marked corrupt.
    async fn replace_damaged(&self) {
        let Remover { raft, store, upkeep, .. } = &self.remover;
        let Some(damaged) = store.current().filter(|stored| stored.is_suspect()) else {
            return;
        };
        upkeep.damage_found();
        match make(raft, store, upkeep, Some(damaged)).await {
            Ok(stored) => match blocking(move || stored.check()).await {
                Ok(()) => upkeep.damage_repaired(),
                // The state shares the corrupt file.
                Err(error) => {
                    let source = ApplyError::new(error);
                    self.failure.report(Error::StateDamaged { source });
                }
            },
            Err(error) => {
                tracing::warn!(error = %Chain(&error), "failed to replace a corrupt snapshot");
                sleep(RETRY).await;
            }
        }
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
    pub(crate) store: Arc<Store>,
    pub(crate) upkeep: Arc<Counters>,
    pub(crate) reserve: Arc<Reserve>,
}

impl Remover {
    /// Removes the applied segments that are entirely below `start`, where another replica's log
    /// begins.
    ///
    /// They are below the floor of a committed state, so they will never be read again, even on
    /// this node, which has not reached that state: a replica leads only after applying all
    /// committed entries. The newest segment stays, and with it the last entry, which decides whom
    /// this node may vote for. If another leader catches this node up from the log instead, it is
    /// complete again once it has applied that floor.
    ///
    /// # Errors
    /// No snapshot of the applied state could be created, and nothing was removed.
    pub(crate) async fn remove_below(&self, start: LogOffset) -> Result<(), snapshot::Error> {
        let Some(removable) = self.removable(start) else { return Ok(()) };
        let _loan = if self.covers(removable) { None } else { self.build().await? };
        self.remove(removable).await;
        Ok(())
    }

    /// Whether the log holds all data that the state refers to. It does not after
    /// [`Remover::remove_below`], until the newer state arrives.
    pub(crate) fn is_whole(&self) -> bool {
        self.log.state().start <= self.view.floor()
    }

    /// The fully applied segments that are entirely below `floor`.
    fn removable(&self, floor: LogOffset) -> Option<Removable> {
        let applied = self.view.watermarks.marks().applied;
        let mut removable = self.log.removable_below(floor)?;
        while Some(removable.purge.index) > applied {
            removable = self.log.removable_below(LogOffset(removable.below.0 - 1))?;
        }
        Some(removable)
    }

    /// Whether the current snapshot covers the entries to purge.
    fn covers(&self, removable: Removable) -> bool {
        Some(removable.purge) <= self.store.last()
    }

    /// Creates a snapshot of the applied state, using the reserve if the disk is full. Keep the
    /// loan until the segments are removed, so that the reserve is refilled from their space.
    async fn build(&self) -> Result<Option<Loan<'_>>, snapshot::Error> {
        let attempt = || make(&self.raft, &self.store, &self.upkeep, None);
        let Err(error) = attempt().await else { return Ok(None) };
        let Some(loan) = self.reserve.lend() else { return Err(error) };
        attempt().await.map(|_made| Some(loan))
    }

    /// Asks Raft to purge up to `upto`, and returns whether it did in time.
    async fn purged(&self, upto: LogId) -> bool {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if self.view.watermarks.marks().purged >= Some(upto.index) {
                return true;
            }
            let metrics = self.raft.data_metrics().borrow_watched().clone();
            let covered = metrics.snapshot.as_ref().map(from_raft) >= Some(upto);
            // Raft may not know of the snapshot yet.
            let asked = match covered {
                true => self.raft.trigger().purge_log(upto.index.0).await,
                false => self.raft.trigger().snapshot().await,
            };
            if asked.is_err() {
                return false;
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL).await;
        }
    }

    async fn remove(&self, Removable { purge, below }: Removable) {
        if !self.purged(purge).await {
            return;
        }
        let (sender, removed) = oneshot::channel();
        let done = Box::new(move |result| {
            // The receiver is awaited below.
            let _ = sender.send(result);
        });
        let queued = self.log.remove_below(below, done);
        let result = match queued {
            Ok(()) => removed.await.unwrap_or(Err(commitlog::Error::Closed)),
            Err(error) => Err(error),
        };
        match result {
            Ok(()) => {
                tracing::info!(start = %self.log.state().start, "log purged");
            }
            Err(error) => tracing::warn!(%error, "failed to remove the log's oldest segments"),
        }
    }
}

/// Creates a snapshot of the applied state, replacing `damaged` if given.
pub(crate) async fn make(
    raft: &RaftNode,
    store: &Arc<Store>,
    upkeep: &Counters,
    damaged: Option<Arc<Stored>>,
) -> Result<Arc<Stored>, snapshot::Error> {
    let started = Instant::now();
    let checkpoint = raft.with_state_machine(|machine: &mut Machine| {
        let checkpoint = machine.checkpoint();
        async move { checkpoint }.boxed()
    });
    let checkpoint = checkpoint.await.map_err(|_fatal| snapshot::Error::Stopped)?;
    let promised = if Bug::B29.is_sown() { Some(applied(raft).await?) } else { None };
    let store = store.clone();
    let stored = blocking(move || match (promised, damaged) {
        (Some(applied), _) => store.promise(applied),
        (None, None) => store.build(checkpoint),
        (None, Some(damaged)) => store.rebuild(checkpoint, &damaged),
    });
    let stored = stored.await?;
    let took = started.elapsed();
    upkeep.snapshot_made(took);
    tracing::info!(last = %stored.manifest.last, ?took, "snapshot made");
    // Raft learns of the snapshot by requesting one.
    raft.trigger().snapshot().await.map_err(|_fatal| snapshot::Error::Stopped)?;
    Ok(stored)
}

/// The applied position; only for [`Bug::B29`].
async fn applied(raft: &RaftNode) -> Result<Applied, snapshot::Error> {
    let applied = raft.with_state_machine(|machine: &mut Machine| {
        let applied = machine.kept();
        async move { applied }.boxed()
    });
    applied.await.map_err(|_fatal| snapshot::Error::Stopped)
}

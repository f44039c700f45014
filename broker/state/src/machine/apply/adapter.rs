//! Adapts the broker state to Raft's `StateMachine` trait.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use commitlog::{Bug, Spans, position::LogOffset};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use proto::{QueueId, QueueOffset, Timestamp};
use raft::Sends;
use raft::{ApplyError, Checkpoint, CheckpointError, DiskSpaceCheck, Entry, Scrub, StateMachine};

use crate::machine::base::keys::membership;
use crate::machine::base::{self, Effect, Outcome};
use crate::machine::state::State;
use crate::store::{self, Kv};

/// An apply that takes longer is logged, because it delays every pending response.
const SLOW: Duration = Duration::from_millis(200);

/// Applies the log to a [`State`] that is shared with readers.
pub struct Machine {
    state: SharedState,
    /// The last result of [`State::must_flush`], for callers that cannot wait for the state lock.
    must_flush: Arc<AtomicBool>,
    on_effects: Box<Listener>,
}

type Listener = dyn Fn(&[Effect]) + Send + Sync;

#[cfg(not(count_steps))]
type ReadGuard<'a> = RwLockReadGuard<'a, State>;
/// `broker/costs` counts the steps for which a reader keeps applies waiting.
#[cfg(count_steps)]
type ReadGuard<'a> = broker_steps::Held<RwLockReadGuard<'a, State>>;

/// A shared read handle to the state. Reads never see a partial `apply`, and block the next one:
/// hold the guard briefly, and never wait while holding it.
#[derive(Debug, Clone)]
pub struct SharedState(Arc<RwLock<State>>);

impl SharedState {
    /// # Panics
    /// If an apply has panicked, in which case the process is already exiting.
    pub fn read(&self) -> ReadGuard<'_> {
        ReadGuard::from(self.0.read())
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write()
    }
}

impl Machine {
    /// Loads the state from the store, for a log with segments of `segment` bytes. `on_effects`
    /// receives the effects after each call of `apply`, on the apply thread; it must be fast, and
    /// may read the state.
    ///
    /// # Errors
    /// The store cannot be read, is corrupt, or was written by a version that this one cannot read.
    pub fn open(
        kv: Arc<dyn Kv>,
        segment: u64,
        on_effects: impl Fn(&[Effect]) + Send + Sync + 'static,
    ) -> Result<Self, store::Error> {
        let state = SharedState(Arc::new(RwLock::new(State::open(kv, segment)?)));
        Ok(Self { state, must_flush: Arc::default(), on_effects: Box::new(on_effects) })
    }

    pub fn state(&self) -> SharedState {
        self.state.clone()
    }
}

impl SharedState {
    /// Makes everything applied so far durable, so that nothing is replayed after a clean shutdown.
    ///
    /// # Errors
    /// The store failed.
    pub fn flush(&self) -> Result<(), store::Error> {
        self.write().flush()
    }

    /// Starts a background flush, if there is disk space for it.
    ///
    /// # Errors
    /// The store failed.
    pub fn flush_soon(&self) -> Result<(), store::Error> {
        self.write().flush_soon()
    }

    /// The same if changes have waited too long for one.
    pub fn flush_if_old(&self, now: Timestamp) -> Result<(), store::Error> {
        let is_old = self.read().has_old_changes(now);
        if is_old { self.write().flush_old_changes() } else { Ok(()) }
    }
}

impl StateMachine for Machine {
    type Outcome = Outcome;

    fn applied(&self) -> raft::Applied {
        let state = self.state.read();
        raft::Applied { log_id: state.applied(), membership: state.membership().cloned() }
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Vec<Outcome>>, ApplyError> {
        let begun = Instant::now();
        let count = entries.len();
        let (applied, waited) = {
            let mut state = self.state.write();
            let waited = begun.elapsed();
            let applied = state.apply_entries(entries).map_err(ApplyError::new)?;
            self.must_flush.store(state.must_flush(), Ordering::Relaxed);
            (applied, waited)
        };
        let took = begun.elapsed();
        if took >= SLOW {
            let took_ms = took.as_millis();
            let for_readers_ms = waited.as_millis();
            tracing::warn!(took_ms, for_readers_ms, entries = count, "slow apply");
        }
        if !applied.effects.is_empty() {
            (self.on_effects)(&applied.effects);
        }
        Ok(applied.outcomes)
    }

    fn floor(&self) -> LogOffset {
        self.state.read().floor()
    }

    fn released(&self) -> Spans {
        self.state.read().released_segments()
    }

    fn sends(&self) -> Option<Sends> {
        self.state.read().total_sends()
    }

    fn checkpoint(&self) -> Checkpoint {
        let written = self.state.write().write_changes();
        let kv = self.state.read().store();
        let state = self.state.clone();
        let must_flush = Arc::clone(&self.must_flush);
        Box::new(move |into| {
            written.map_err(CheckpointError::new)?;
            let was_blocked = must_flush.load(Ordering::Relaxed);
            let mut applied = raft::Applied::default();
            let copied = kv.checkpoint(into, &mut |copy| {
                applied.log_id = base::Frontier::load(copy)?.applied;
                applied.membership = membership::load(copy)?;
                Ok(())
            });
            if copied.is_err() {
                // If the store itself has failed, the next write reports it.
                state.write().core.write_now = true;
            }
            copied.map_err(CheckpointError::new)?;
            // A checkpoint flushes the store.
            if was_blocked {
                let mut state = state.write();
                state.core.unflushed.store_bytes = 0;
                must_flush.store(false, Ordering::Relaxed);
            }
            Ok(applied)
        })
    }

    fn room(&self) -> DiskSpaceCheck {
        // The callback must not keep the store open.
        let kv = Arc::downgrade(&self.state.read().store());
        let must_flush = Arc::clone(&self.must_flush);
        let has_room = move || kv.upgrade().is_none_or(|kv| kv.has_room());
        Box::new(move || !must_flush.load(Ordering::Relaxed) || has_room())
    }

    fn scrub(&self) -> Option<Scrub> {
        let kv = self.state.read().store();
        let mut left = store::Family::ALL.into_iter();
        let mut at = left.next().map(|family| (family, Vec::new()));
        Some(Box::new(move |bytes| {
            let mut read = 0;
            while let Some((family, from)) = at.take() {
                let (more, next) = kv.reread(family, &from, bytes).map_err(ApplyError::new)?;
                read += more;
                at = match next {
                    Some(next) => Some((family, next)),
                    None => left.next().map(|family| (family, Vec::new())),
                };
                if read > 0 {
                    break;
                }
            }
            Ok(read)
        }))
    }

    fn verify(&self, checkpoint: &Path) -> Result<(), ApplyError> {
        match self.state.read().store().verify_checkpoint(checkpoint) {
            Err(error) if error.is_corruption() => Err(ApplyError::new(error)),
            // The installation reports other failures.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        let mut state = self.state.write();
        let kv = state.store();
        kv.restore(from).map_err(ApplyError::new)?;
        *state = State::open(kv, state.segment()).map_err(ApplyError::new)?;
        self.must_flush.store(false, Ordering::Relaxed);
        if Bug::B18.is_injected() {
            state.inject_message_loss();
        }
        drop(state);
        (self.on_effects)(&[Effect::UsersChanged]);
        Ok(())
    }
}

impl State {
    /// The offsets of the segments that are released and have no references.
    #[must_use]
    pub fn released_segments(&self) -> Spans {
        let below = self.released_below();
        let live = self.live_segments().map(|(base, _)| base).take_while(|base| *base < below);
        let live: Spans = live.map(|base| base..base + self.segment()).collect();
        live.complement_below(below)
    }

    /// Only for the injected bug [`Bug::B18`].
    fn inject_message_loss(&mut self) {
        for topic in self.catalog.topics.ids().collect::<Vec<_>>() {
            let topic = self.catalog.topics.get_mut(topic);
            for queue in (0..topic.readable()).map(QueueId) {
                let head = topic.head_mut(queue).expect("it is readable");
                head.min = QueueOffset(head.min.0.midpoint(head.max.0));
            }
        }
    }
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").field("applied", &self.applied()).finish_non_exhaustive()
    }
}

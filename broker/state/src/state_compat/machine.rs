//! The state machine with the released outcomes and effects.

use std::path::Path;
use std::sync::Arc;

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Topic};
use raft::internal::Sends;
use raft::{ApplyError, Checkpoint, DiskSpaceCheck, Entry, Scrub, StateMachine};

use crate::machine::apply::entries::Error;
use crate::machine::queues::keys::retry::Retry;
use crate::machine::state::State;
use crate::machine::{self, SharedState};
use crate::state_compat::outcome::{Effect, Outcome, Rejection};
use crate::store::{self, Kv};

/// Applies the log to a [`State`] that is shared with readers.
#[derive(Debug)]
pub struct Machine(machine::Machine);

/// The result of a call of [`State::apply`].
#[derive(Debug, Default)]
pub struct Applied {
    /// For each entry, one outcome per command.
    pub outcomes: Vec<Vec<Outcome>>,
    /// The effects, in order of occurrence.
    pub effects: Vec<Effect>,
}

fn to_outcomes(by_entry: Vec<Vec<machine::Outcome>>) -> Vec<Vec<Outcome>> {
    by_entry.into_iter().map(|entry| entry.into_iter().map(Outcome::from).collect()).collect()
}

fn to_effects(effects: &[machine::Effect]) -> Vec<Effect> {
    let released = effects.iter().filter(|effect| !matches!(effect, machine::Effect::Traced(_)));
    released.cloned().map(Effect::from).collect()
}

impl Machine {
    /// Loads the state from the store, for a log with segments of `segment` bytes. `on_effects`
    /// receives the effects after each call of `apply`, on the apply thread.
    ///
    /// # Errors
    /// The store cannot be read, is corrupt, or was written by a version that this one cannot read.
    pub fn open(
        kv: Arc<dyn Kv>,
        segment: u64,
        on_effects: impl Fn(&[Effect]) + Send + Sync + 'static,
    ) -> Result<Self, store::Error> {
        machine::Machine::open(kv, segment, move |effects| on_effects(&to_effects(effects)))
            .map(Self)
    }

    #[must_use]
    pub fn state(&self) -> SharedState {
        self.0.state()
    }
}

impl StateMachine for Machine {
    type Outcome = Outcome;

    fn applied(&self) -> raft::Applied {
        self.0.applied()
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Vec<Outcome>>, ApplyError> {
        self.0.apply(entries).map(to_outcomes)
    }

    fn floor(&self) -> LogOffset {
        self.0.floor()
    }

    fn sends(&self) -> Option<Sends> {
        self.0.sends()
    }

    fn checkpoint(&self) -> Checkpoint {
        self.0.checkpoint()
    }

    fn room(&self) -> DiskSpaceCheck {
        self.0.room()
    }

    fn scrub(&self) -> Option<Scrub> {
        self.0.scrub()
    }

    fn verify(&self, checkpoint: &Path) -> Result<(), ApplyError> {
        self.0.verify(checkpoint)
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        self.0.install(from)
    }
}

impl State {
    /// Applies entries that directly follow [`State::applied`].
    ///
    /// # Errors
    /// The store failed, or a command cannot be decoded. The state must not be used afterwards.
    ///
    /// # Panics
    /// If the entries are not consecutive, or an invariant of the state is broken.
    pub fn apply(&mut self, entries: Vec<Entry>) -> Result<Applied, Error> {
        let applied = self.apply_entries(entries)?;
        Ok(Applied {
            outcomes: to_outcomes(applied.outcomes),
            effects: to_effects(&applied.effects),
        })
    }

    /// The retry record of an entry, if it has one; rejected if the queue does not hold the entry.
    ///
    /// # Errors
    /// The store failed.
    pub fn retry(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Result<Option<Retry>, Rejection>, store::Error> {
        Ok(self.retry_record(topic, queue, offset)?.map_err(Rejection::from))
    }
}

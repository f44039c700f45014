//! Opens the state machine and its store.

use std::path::Path;
use std::sync::{Arc, Weak};

use proto::ErrorChain;
use tokio::sync::watch;
use tracing::warn;

use super::error::ServerError;
use crate::machine::Machine;
use crate::replica::Signals;
use crate::settings::store::store_config;
use crate::store::{self, data_dir::DataDir};

/// The opened state machine and its store.
pub(super) struct OpenedState {
    pub(super) machine: Machine,
    pub(super) store: Weak<store::Rocks>,
    pub(super) damaged: watch::Receiver<bool>,
}

/// Opens the state, removing it if it is corrupt. It is rebuilt from the log and, where that was
/// purged, from a local snapshot or one of another replica.
pub(super) fn open_state(
    data_dir: &DataDir,
    segment: u64,
    signals: &Arc<Signals>,
) -> Result<OpenedState, ServerError> {
    let path = data_dir.state();
    let removed = |source| ServerError::RemoveState { path: data_dir.state(), source };
    if data_dir.is_state_marked_corrupt() {
        warn!(path = %path.display(), "the state was found corrupt and is removed");
        data_dir.remove_state().map_err(removed)?;
    }
    let failed = |source| ServerError::State { path: path.clone(), source };
    match try_open_state(&path, segment, signals) {
        Err(error) if error.is_corruption() => {
            tracing::error!(error = %ErrorChain(&error), path = %path.display(), "the state is corrupt and is removed");
            data_dir.remove_state().map_err(removed)?;
            try_open_state(&path, segment, signals).map_err(failed)
        }
        opened => opened.map_err(failed),
    }
}

fn try_open_state(
    path: &Path,
    segment: u64,
    signals: &Arc<Signals>,
) -> Result<OpenedState, store::Error> {
    let rocks = Arc::new(store::Rocks::open(&store_config(path))?);
    let store = Arc::downgrade(&rocks);
    let damaged = rocks.corruption_detected();
    let signals = Arc::clone(signals);
    let machine = Machine::open(rocks, segment, move |effects| signals.dispatch(effects))?;
    Ok(OpenedState { machine, store, damaged })
}

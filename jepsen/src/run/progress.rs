//! Client progress, used to detect that everything has been read.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};

use crate::history::{Call, Key, Outcome, Response};

/// Counts writes in flight, and tracks each group's latest deliveries.
#[derive(Debug, Default)]
pub(super) struct Progress {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Operations in flight that may add messages.
    writes_in_flight: u64,
    /// The time of each group's latest delivery, definite or indeterminate, in ns.
    last_delivery: BTreeMap<String, u64>,
    /// The invocation time of the latest empty receive.
    last_empty: BTreeMap<(String, Key), u64>,
    operations: u64,
}

fn adds_messages(call: &Call) -> bool {
    matches!(call, Call::Send { .. } | Call::Prepare { .. } | Call::End { .. })
}

impl Progress {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn on_invoke(&self, call: &Call) {
        let mut state = self.state();
        state.operations += 1;
        state.writes_in_flight += u64::from(adds_messages(call));
    }

    pub(super) fn on_complete(&self, call: &Call, outcome: &Outcome, began: u64, ended: u64) {
        let mut state = self.state();
        state.writes_in_flight -= u64::from(adds_messages(call));
        match (call, outcome) {
            (
                Call::Receive { group, key, .. },
                Outcome::Ok(Response::Receive { deliveries, .. }),
            ) if deliveries.is_empty() => {
                let last_empty = state.last_empty.entry((group.clone(), *key)).or_default();
                *last_empty = (*last_empty).max(began);
            }
            (Call::Receive { group, .. } | Call::ChangeInvisible { group, .. }, outcome)
                if !matches!(outcome, Outcome::Failed(_)) =>
            {
                state.last_delivery.insert(group.clone(), ended);
            }
            _ => {}
        }
    }

    /// Whether no operation in flight can add messages.
    #[must_use]
    pub(super) fn is_quiet(&self) -> bool {
        self.state().writes_in_flight == 0
    }

    #[must_use]
    pub(super) fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Whether each of a group's queues had an empty receive that was invoked at least `quiet` ns
    /// after both `since` and the group's last delivery.
    #[must_use]
    pub(super) fn is_drained(&self, group: &str, keys: &[Key], since: u64, quiet: u64) -> bool {
        let state = self.state();
        let last_delivery = state.last_delivery.get(group).copied().unwrap_or(0);
        let from = last_delivery.max(since) + quiet;
        let last_empty = |key: &Key| state.last_empty.get(&(group.to_owned(), *key)).copied();
        keys.iter().all(|key| last_empty(key).is_some_and(|at| from <= at))
    }
}

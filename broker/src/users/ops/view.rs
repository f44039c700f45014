//! The users in this node's state.

use std::sync::Arc;

use proto::users::Record;
use tokio::sync::watch;

use crate::engine::{State, View, signals::UsersHook};

fn records(state: &State) -> Vec<Arc<Record>> {
    state.users().values().cloned().collect()
}

impl View {
    /// Every record, deleted users included.
    pub(crate) fn users(&self) -> Vec<Arc<Record>> {
        records(&self.state.read())
    }

    /// 0 for a user that never existed.
    pub(crate) fn user_version(&self, name: &str) -> u64 {
        self.state.read().users().get(name).map_or(0, |record| record.version)
    }

    /// Changes when the users do.
    pub(crate) fn users_changed(&self) -> watch::Receiver<u64> {
        self.signals.users.subscribe()
    }

    /// Calls `take` with every record now and after each change, before that change is
    /// acknowledged. So a new leader never authorizes with older users than those in its state.
    ///
    /// # Panics
    /// If called twice.
    pub(crate) fn on_users(&self, take: impl Fn(Vec<Arc<Record>>) + Send + Sync + 'static) {
        let state = self.state.clone();
        let hook = move || {
            // Held throughout, so that older records cannot overtake newer ones.
            let state = state.read();
            take(records(&state));
        };
        self.signals.on_users.set(UsersHook(Box::new(hook))).expect("set once");
        self.signals.on_users.get().inspect(|hook| hook.run());
    }
}

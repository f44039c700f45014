//! The broker groups with whose leaders this access point has a session.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use proto::BrokerName;

#[derive(Default)]
pub(crate) struct OpenSessions(Mutex<HashMap<BrokerName, Weak<()>>>);

impl OpenSessions {
    /// The session counts as open until the result is dropped.
    pub(super) fn add(&self, group: &BrokerName) -> Arc<()> {
        let open = Arc::new(());
        let mut sessions = self.0.lock();
        sessions.retain(|_, session| session.strong_count() > 0);
        sessions.insert(group.clone(), Arc::downgrade(&open));
        open
    }

    pub(crate) fn contains(&self, group: &BrokerName) -> bool {
        let sessions = self.0.lock();
        sessions.get(group).is_some_and(|session| session.strong_count() > 0)
    }
}

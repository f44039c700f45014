//! The consumer groups that have received messages lately.

use std::collections::HashMap;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use proto::ConsumerGroup;

/// The last delivery to each consumer group. One that pulls and never commits, as in broadcasting,
/// may be missing from the state without having been deleted.
#[derive(Debug, Default)]
pub struct ActiveGroups(Mutex<HashMap<ConsumerGroup, Instant>>);

impl ActiveGroups {
    pub fn lock(&self) -> MutexGuard<'_, HashMap<ConsumerGroup, Instant>> {
        self.0.lock()
    }

    pub(crate) fn delivered(&self, group: &ConsumerGroup) {
        self.lock().insert(group.clone(), Instant::now());
    }
}

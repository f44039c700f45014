//! The consumer groups that have received messages lately.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use proto::{ConsumerGroup, internal::Unpoisoned};

/// The last delivery to each consumer group. One that pulls and never commits, as in broadcasting,
/// may be missing from the state without having been deleted.
#[derive(Debug, Default)]
pub struct ActiveGroups(Mutex<HashMap<ConsumerGroup, Instant>>);

impl ActiveGroups {
    pub fn lock(&self) -> MutexGuard<'_, HashMap<ConsumerGroup, Instant>> {
        self.0.lock().unpoisoned()
    }

    pub(crate) fn delivered(&self, group: &ConsumerGroup) {
        self.lock().insert(group.clone(), Instant::now());
    }
}

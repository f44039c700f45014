//! Facts about consumers that the leader learns from their requests, and keeps only in memory.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard};

use proto::{ClientId, ConsumerGroup, Queue, Topic, internal::Unpoisoned};

use super::Names;

/// Entries of each table. Beyond it all are forgotten, and learned again.
const MAX_ENTRIES: usize = 262_144;

#[derive(Debug, Default)]
pub(crate) struct ConsumerActivity(Mutex<Tables>);

#[derive(Debug, Default)]
struct Tables {
    last_pullers: HashMap<(ConsumerGroup, Queue), ClientId>,
    max_attempts: HashMap<ConsumerGroup, u32>,
}

impl ConsumerActivity {
    fn lock(&self) -> MutexGuard<'_, Tables> {
        self.0.lock().unpoisoned()
    }

    pub(crate) fn note_pull(&self, group: ConsumerGroup, queue: Queue, client: ClientId) {
        with_room(&mut self.lock().last_pullers).insert((group, queue), client);
    }

    pub(crate) fn last_puller(&self, group: &ConsumerGroup, queue: &Queue) -> Option<ClientId> {
        self.lock().last_pullers.get(&(group.clone(), queue.clone())).cloned()
    }

    /// The topics that these consumer groups have pulled, even without a subscription.
    pub(crate) fn topics_pulled_by(&self, names: &Names) -> HashSet<Topic> {
        let tables = self.lock();
        let pulls = tables.last_pullers.keys().filter(|(group, _)| names.has_group(group));
        pulls.map(|(_, queue)| queue.topic.clone()).collect()
    }

    /// A classic consumer names its limit only when it sends a message back.
    pub(crate) fn note_max_attempts(&self, group: ConsumerGroup, attempts: u32) {
        with_room(&mut self.lock().max_attempts).insert(group, attempts);
    }

    pub(crate) fn max_attempts(&self, group: &ConsumerGroup) -> Option<u32> {
        self.lock().max_attempts.get(group).copied()
    }

    pub(super) fn retain(&self, names: &Names) {
        let mut tables = self.lock();
        tables.last_pullers.retain(|(group, queue), _| names.has_both(group, &queue.topic));
        tables.max_attempts.retain(|group, _| names.has_group(group));
    }

    pub(crate) fn clear(&self) {
        *self.lock() = Tables::default();
    }
}

fn with_room<K, V>(table: &mut HashMap<K, V>) -> &mut HashMap<K, V> {
    if table.len() >= MAX_ENTRIES {
        table.clear();
    }
    table
}

//! Facts about consumers that the leader learns from their requests, and keeps only in memory.

use std::collections::{HashMap, HashSet};

use parking_lot::{Mutex, MutexGuard};
use proto::{ClientId, ConsumerGroup, Queue, QueueId, Topic};

use super::Names;
use super::acks::RecentAcks;

/// Entries of each table. Beyond it all are forgotten, and learned again.
const MAX_ENTRIES: usize = 262_144;
/// The same for the known pullers of one topic.
const MAX_KNOWN_PULLERS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct ConsumerActivity {
    tables: Mutex<Tables>,
    pub(crate) acks: RecentAcks,
}

/// The last known client that has pulled each queue of a topic.
type Pullers = HashMap<(ConsumerGroup, QueueId), Option<ClientId>>;

#[derive(Debug, Default)]
struct Tables {
    last_pullers: HashMap<Topic, Pullers>,
    puller_count: usize,
    known_pullers: KnownPullers,
    /// The last client that got each lock, unless it has released it.
    last_lockers: HashMap<(ConsumerGroup, Queue), ClientId>,
    max_attempts: HashMap<ConsumerGroup, u32>,
    /// The consumer groups that have announced a member, or pulled, since this was last taken.
    announced: HashSet<ConsumerGroup>,
}

impl Tables {
    fn note_member(&mut self, group: &ConsumerGroup) {
        if !self.announced.contains(group) && self.announced.len() < MAX_ENTRIES {
            self.announced.insert(group.clone());
        }
    }
}

/// The clients that have pulled each topic. One that has stopped may return with its offsets.
#[derive(Debug, Default)]
struct KnownPullers {
    by_topic: HashMap<Topic, HashSet<(ConsumerGroup, ClientId)>>,
    len: usize,
}

impl KnownPullers {
    fn add(&mut self, topic: &Topic, group: &ConsumerGroup, client: &ClientId) {
        if self.len >= MAX_ENTRIES {
            *self = Self::default();
        }
        if self.by_topic.get(topic).is_some_and(|pullers| pullers.len() >= MAX_KNOWN_PULLERS) {
            self.remove_topic(topic);
        }

        let pullers = self.by_topic.entry(topic.clone()).or_default();
        self.len += usize::from(pullers.insert((group.clone(), client.clone())));
    }

    fn remove_topic(&mut self, topic: &Topic) {
        self.len -= self.by_topic.remove(topic).map_or(0, |pullers| pullers.len());
    }
}

impl ConsumerActivity {
    fn lock(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock()
    }

    pub(crate) fn note_pull(&self, group: &ConsumerGroup, queue: &Queue, client: Option<ClientId>) {
        let tables = &mut *self.lock();
        tables.note_member(group);
        if tables.puller_count >= MAX_ENTRIES {
            tables.last_pullers.clear();
            tables.puller_count = 0;
        }

        let pullers = tables.last_pullers.entry(queue.topic.clone()).or_default();
        let last = pullers.entry((group.clone(), queue.id)).or_insert_with(|| {
            tables.puller_count += 1;
            None
        });
        if let Some(client) = client.filter(|client| last.as_ref() != Some(client)) {
            tables.known_pullers.add(&queue.topic, group, &client);
            *last = Some(client);
        }
    }

    pub(crate) fn last_puller(&self, group: &ConsumerGroup, queue: &Queue) -> Option<ClientId> {
        self.lock().last_pullers.get(&queue.topic)?.get(&(group.clone(), queue.id))?.clone()
    }

    /// Those that have pulled a topic at this leader, with repeats.
    pub(crate) fn pullers_of(&self, topic: &Topic) -> Vec<(ConsumerGroup, Option<ClientId>)> {
        let tables = self.lock();
        let last = tables.last_pullers.get(topic).into_iter().flatten();
        let known = tables.known_pullers.by_topic.get(topic).into_iter().flatten();

        let last = last.map(|((group, _), client)| (group.clone(), client.clone()));
        last.chain(known.map(|(group, client)| (group.clone(), Some(client.clone())))).collect()
    }

    /// The topics that these consumer groups have pulled, even without a subscription.
    pub(crate) fn topics_pulled_by(&self, names: &Names) -> HashSet<Topic> {
        let tables = self.lock();
        let is_named = |pullers: &Pullers| pullers.keys().any(|(group, _)| names.has_group(group));
        let pulled = tables.last_pullers.iter().filter(|(_, pullers)| is_named(pullers));
        pulled.map(|(topic, _)| topic.clone()).collect()
    }

    pub(crate) fn remove_topic(&self, topic: &Topic) {
        let mut tables = self.lock();
        tables.puller_count -= tables.last_pullers.remove(topic).map_or(0, |pullers| pullers.len());
        tables.known_pullers.remove_topic(topic);
    }

    pub(super) fn note_lock(&self, group: &ConsumerGroup, queue: &Queue, client: &ClientId) {
        let key = (group.clone(), queue.clone());
        with_room(&mut self.lock().last_lockers).insert(key, client.clone());
    }

    pub(super) fn note_unlock(&self, group: &ConsumerGroup, queue: &Queue, client: &ClientId) {
        let key = (group.clone(), queue.clone());
        let lockers = &mut self.lock().last_lockers;
        if lockers.get(&key) == Some(client) {
            lockers.remove(&key);
        }
    }

    pub(crate) fn last_locker(&self, group: &ConsumerGroup, queue: &Queue) -> Option<ClientId> {
        self.lock().last_lockers.get(&(group.clone(), queue.clone())).cloned()
    }

    /// A classic consumer names its limit only when it sends a message back.
    pub(crate) fn note_max_attempts(&self, group: ConsumerGroup, attempts: u32) {
        with_room(&mut self.lock().max_attempts).insert(group, attempts);
    }

    pub(crate) fn max_attempts(&self, group: &ConsumerGroup) -> Option<u32> {
        self.lock().max_attempts.get(group).copied()
    }

    /// Notes a member, which may be gone before anyone looks at the connected ones.
    pub(crate) fn note_member(&self, group: &ConsumerGroup) {
        self.lock().note_member(group);
    }

    pub(crate) fn take_announced(&self) -> HashSet<ConsumerGroup> {
        std::mem::take(&mut self.lock().announced)
    }

    pub(super) fn retain(&self, names: &Names) {
        self.acks.retain(names);

        let mut tables = self.lock();
        tables.last_pullers.retain(|topic, pullers| {
            pullers.retain(|(group, _), _| names.has_both(group, topic));
            !pullers.is_empty()
        });
        tables.puller_count = tables.last_pullers.values().map(HashMap::len).sum();

        tables.last_lockers.retain(|(group, queue), _| names.has_both(group, &queue.topic));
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

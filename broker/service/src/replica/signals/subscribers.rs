//! For each polling lite consumer, the lite topics that may have messages for it.
//!
//! A client subscribes to thousands of lite topics, of which few have messages. A poll looks only at
//! the pending ones: effects add them, and the poll removes those that it finds consumed. The members
//! of a wildcard group all read the same lite topics, so they share one set.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use proto::{ClientId, ConsumerGroup, QueueId, Topic};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    clients: Mutex<HashMap<(ConsumerGroup, ClientId), Arc<Subscriber>>>,
    /// By parent topic.
    wildcards: Mutex<HashMap<Topic, HashMap<ConsumerGroup, WildcardGroup>>>,
}

#[derive(Debug, Default)]
struct WildcardGroup {
    subscriber: Arc<Subscriber>,
    /// Whether a member has polled since the last [`Subscribers::prune_wildcards`].
    was_polled: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Subscriber {
    pending: Mutex<Pending>,
    pub(crate) changed: Notify,
}

#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub(crate) queues: BTreeSet<QueueId>,
    /// False until a poll has added all subscriptions: earlier effects were not recorded.
    pub(crate) complete: bool,
    /// Until then, where the polls of a wildcard group continue to add the parent's lite topics.
    pub(crate) unlisted: QueueId,
    /// The next poll starts here, so that lite topics take turns.
    pub(crate) cursor: QueueId,
}

impl Subscriber {
    pub(crate) fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }

    fn add(&self, queue: QueueId) {
        self.pending().queues.insert(queue);
        self.changed.notify_waiters();
    }

    /// Makes its polls look at all its lite topics again.
    fn restart(&self) {
        *self.pending() = Pending::default();
        self.changed.notify_waiters();
    }
}

impl Subscribers {
    fn lock(&self) -> MutexGuard<'_, HashMap<(ConsumerGroup, ClientId), Arc<Subscriber>>> {
        self.clients.lock()
    }

    fn wildcards(&self) -> MutexGuard<'_, HashMap<Topic, HashMap<ConsumerGroup, WildcardGroup>>> {
        self.wildcards.lock()
    }

    pub(crate) fn of(&self, group: &ConsumerGroup, client: &ClientId) -> Arc<Subscriber> {
        Arc::clone(self.lock().entry((group.clone(), client.clone())).or_default())
    }

    /// The subscriber that the members of a wildcard group share.
    pub(crate) fn of_wildcard(&self, group: &ConsumerGroup, parent: &Topic) -> Arc<Subscriber> {
        let mut wildcards = self.wildcards();
        let known = wildcards.entry(parent.clone()).or_default().entry(group.clone()).or_default();
        known.was_polled = true;
        Arc::clone(&known.subscriber)
    }

    /// Wakes the client's polls, if it has polled this leader.
    pub(crate) fn changed(&self, group: &ConsumerGroup, client: &ClientId, queue: QueueId) {
        let known = self.lock().get(&(group.clone(), client.clone())).cloned();
        if let Some(subscriber) = known {
            subscriber.add(queue);
        }
    }

    /// Wakes the polls of the wildcard groups of a parent topic, or of `only` one of them.
    pub(crate) fn lite_topic_changed(
        &self,
        parent: &Topic,
        queue: QueueId,
        only: Option<&ConsumerGroup>,
    ) {
        let wildcards = self.wildcards();
        for (group, known) in wildcards.get(parent).into_iter().flatten() {
            if only.is_none_or(|only| only == group) {
                known.subscriber.add(queue);
            }
        }
    }

    /// The consumer group may have gained or lost its wildcard, so its waiting polls start over.
    pub(crate) fn group_changed(&self, group: &ConsumerGroup) {
        for known in self.wildcards().values().filter_map(|groups| groups.get(group)) {
            known.subscriber.restart();
        }
        for (_, subscriber) in self.lock().iter().filter(|((of, _), _)| of == group) {
            subscriber.changed.notify_waiters();
        }
    }

    /// Makes every wildcard group look at all its lite topics again.
    pub(crate) fn restart_wildcards(&self) {
        for known in self.wildcards().values().flat_map(HashMap::values) {
            known.subscriber.restart();
        }
    }

    /// Forgets the wildcard groups that have not polled since the last call. Only polls shrink a
    /// pending set.
    pub(crate) fn prune_wildcards(&self) {
        self.wildcards().retain(|_, groups| {
            groups.retain(|_, known| {
                std::mem::take(&mut known.was_polled) || Arc::strong_count(&known.subscriber) > 1
            });
            !groups.is_empty()
        });
    }

    /// Forgets the clients that are not polling now, except those to keep.
    pub(crate) fn prune(&self, keep: impl Fn(&(ConsumerGroup, ClientId)) -> bool) {
        self.lock().retain(|key, subscriber| Arc::strong_count(subscriber) > 1 || keep(key));
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
        self.wildcards().clear();
    }
}

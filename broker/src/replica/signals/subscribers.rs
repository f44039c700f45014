//! For each polling lite consumer, the lite topics that may have messages for it.
//!
//! A client subscribes to thousands of lite topics, of which few have messages. A poll looks only at
//! the pending ones: effects add them, and the poll removes those that it finds consumed.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};

use proto::{ClientId, ConsumerGroup, QueueId};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct Subscribers(Mutex<HashMap<(ConsumerGroup, ClientId), Arc<Subscriber>>>);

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
    /// The next poll starts here, so that lite topics take turns.
    pub(crate) cursor: QueueId,
}

impl Subscriber {
    pub(crate) fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().expect("no holder panics")
    }
}

impl Subscribers {
    fn lock(&self) -> MutexGuard<'_, HashMap<(ConsumerGroup, ClientId), Arc<Subscriber>>> {
        self.0.lock().expect("no holder panics")
    }

    pub(crate) fn of(&self, group: &ConsumerGroup, client: &ClientId) -> Arc<Subscriber> {
        Arc::clone(self.lock().entry((group.clone(), client.clone())).or_default())
    }

    /// Wakes the client's polls, if it has polled this leader.
    pub(crate) fn changed(&self, group: &ConsumerGroup, client: &ClientId, queue: QueueId) {
        let known = self.lock().get(&(group.clone(), client.clone())).cloned();
        if let Some(subscriber) = known {
            subscriber.pending().queues.insert(queue);
            subscriber.changed.notify_waiters();
        }
    }

    /// Forgets the clients that are not polling now, except those to keep.
    pub(crate) fn prune(&self, keep: impl Fn(&(ConsumerGroup, ClientId)) -> bool) {
        self.lock().retain(|key, subscriber| Arc::strong_count(subscriber) > 1 || keep(key));
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }
}

//! The latest filter of each client that has a receive call or a pop in progress.
//!
//! The messages that a call's filter rejects count as consumed. So a call must take none once its
//! client has subscribed with another filter.

use std::collections::{HashMap, HashSet};

use parking_lot::{Mutex, MutexGuard};
use proto::{ClientId, ConsumerGroup, Filter, Topic};

/// A client's subscription to a topic.
pub(crate) type Subscriber = (ClientId, ConsumerGroup, Topic);

#[derive(Debug, Default)]
pub(crate) struct CurrentFilters(Mutex<HashMap<Subscriber, Entry>>);

#[derive(Debug)]
struct Entry {
    filter: Filter,
    calls: usize,
}

/// A call in progress, deregistered on drop.
pub(crate) struct Registration<'a> {
    filters: &'a CurrentFilters,
    subscriber: Subscriber,
}

impl CurrentFilters {
    fn lock(&self) -> MutexGuard<'_, HashMap<Subscriber, Entry>> {
        self.0.lock()
    }

    /// Registers a call. Its filter replaces that of the client's earlier calls.
    pub(crate) fn register(&self, subscriber: Subscriber, filter: Filter) -> Registration<'_> {
        let mut entries = self.lock();
        let calls = entries.get(&subscriber).map_or(0, |entry| entry.calls) + 1;
        entries.insert(subscriber.clone(), Entry { filter, calls });
        Registration { filters: self, subscriber }
    }

    /// Records the filter of a heartbeat or of settings, if the client has a call in progress.
    pub(crate) fn update(&self, subscriber: &Subscriber, filter: impl FnOnce() -> Option<Filter>) {
        // Parsed without the lock.
        let is_registered = self.lock().contains_key(subscriber);
        if let Some(filter) = is_registered.then(filter).flatten()
            && let Some(entry) = self.lock().get_mut(subscriber)
        {
            entry.filter = filter;
        }
    }

    pub(crate) fn has_call(&self, subscriber: &Subscriber) -> bool {
        self.lock().contains_key(subscriber)
    }

    pub(crate) fn is_outdated(&self, subscriber: &Subscriber, filter: &Filter) -> bool {
        self.lock().get(subscriber).is_some_and(|entry| entry.filter != *filter)
    }

    /// The consumer groups and topics of the calls in progress.
    pub(crate) fn subscriptions(&self) -> HashSet<(ConsumerGroup, Topic)> {
        self.lock().keys().map(|(_, group, topic)| (group.clone(), topic.clone())).collect()
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut entries = self.filters.lock();
        let entry = entries.get_mut(&self.subscriber).expect("it was registered");
        entry.calls -= 1;
        if entry.calls == 0 {
            entries.remove(&self.subscriber);
        }
    }
}

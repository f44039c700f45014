//! Reads the tables that grow with the number of tenants.
//!
//! No entry is applied while the state is locked, so a listing locks it for one page at a time. Its
//! rows therefore come from several states. It has every row that existed throughout, once.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use proto::{ConsumerGroup, Topic};

use super::log::View;
use crate::machine::{State, TopicState};

/// Rows per lock of the state. Work that costs more than a copy of its row takes a lock of its own.
pub(super) const PAGE: usize = 32;

impl View {
    /// Collects what `read` returns for each row of a table, in the order of its keys.
    pub(crate) fn list<K: Ord + Clone, V, R: IntoIterator>(
        &self,
        table: impl Fn(&State) -> &BTreeMap<K, V>,
        mut read: impl FnMut(&State, &K, &V) -> R,
    ) -> Vec<R::Item> {
        // Later ids are left out, so a name that is created again meanwhile is not listed twice.
        let last_key = self.read(|state| table(state).keys().next_back().cloned());
        let Some(last_key) = last_key else { return Vec::new() };

        let mut items = Vec::new();
        let mut start = Unbounded;
        loop {
            let state = self.state.read();
            let page = table(&state).range((start.as_ref(), Included(&last_key))).take(PAGE);

            let mut last_read = None;
            for (key, value) in page {
                items.extend(read(&state, key, value));
                last_read = Some(key);
            }

            match last_read {
                Some(key) if *key < last_key => start = Excluded(key.clone()),
                Some(_) | None => return items,
            }
        }
    }

    /// [`Self::list`] of the topics, in the order of creation.
    pub(crate) fn list_topics<R: IntoIterator>(
        &self,
        mut read: impl FnMut(&TopicState) -> R,
    ) -> Vec<R::Item> {
        self.list(|state| state.catalog.topics.by_id(), |_, _, topic| read(topic))
    }

    /// In the order of creation.
    pub fn topic_names(&self) -> Vec<Topic> {
        self.list_topics(|topic| [topic.name().clone()])
    }

    /// In the order of creation, with the deleted ones whose offsets are left.
    pub fn group_names(&self) -> Vec<ConsumerGroup> {
        self.list(|state| state.catalog.groups.by_id(), |_, _, group| [group.name.clone()])
    }

    /// Collects what `read` returns for each consumer group that has messages in flight, with one
    /// lock of the state for each.
    pub(crate) fn list_deliveries<R: IntoIterator>(
        &self,
        read: impl Fn(&State, &ConsumerGroup) -> R,
    ) -> Vec<R::Item> {
        let groups = self.list(
            |state| state.subscriptions.records_by_group(),
            |state, id, _| [state.catalog.groups.name(*id).clone()],
        );
        groups.iter().flat_map(|group| self.read(|state| read(state, group))).collect()
    }
}

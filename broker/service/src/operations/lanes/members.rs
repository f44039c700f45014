//! Follows the members of lanes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::{ConsumerGroup, Filter, Topic, queues};

use super::LaneOps;
use crate::replica::SubscriptionKey;

/// A pull consumer need not subscribe, so its filter counts for this long after a pull has begun.
/// This outlasts any long poll.
const PULL_MEMORY: Duration = Duration::from_secs(35);

/// What the leader has seen of a lane's members in one topic.
#[derive(Debug)]
pub(super) struct Sightings {
    /// When it last had a member, or when this leader began to watch.
    last_seen: Instant,
    /// The filters that pulls have brought, each with the time of its last pull.
    pulls: Vec<(Filter, Instant)>,
}

impl Default for Sightings {
    fn default() -> Self {
        Self { last_seen: Instant::now(), pulls: Vec::new() }
    }
}

impl LaneOps {
    pub(super) fn note_read(&self, key: &SubscriptionKey, own_filter: Option<&Filter>) {
        let now = Instant::now();
        let mut all = self.sightings.lock();
        let sightings = all.entry(key.clone()).or_default();

        sightings.last_seen = now;
        if let Some(filter) = own_filter {
            sightings.pulls.retain(|(known, at)| known != filter && now - *at < PULL_MEMORY);
            sightings.pulls.push((filter.clone(), now));
        }
    }

    /// The filters of the members that have subscribed. A disabled lane counts as having none.
    pub(crate) fn subscribed_filters(&self, key: &SubscriptionKey) -> Vec<Filter> {
        // A rollout remembers the filter of a pop for a while after its member has left.
        if !self.view.is_enabled(&key.group) || self.clients.member_ids(&key.group).is_empty() {
            return Vec::new();
        }

        let filters = self.rollouts.present_filters(key);
        if !filters.is_empty() {
            self.note_read(key, None);
        }
        filters
    }

    /// Adds the filters of recent pulls.
    pub(super) fn with_pulled(
        &self,
        key: &SubscriptionKey,
        mut filters: Vec<Filter>,
    ) -> Vec<Filter> {
        let all = self.sightings.lock();
        for (filter, at) in all.get(key).into_iter().flat_map(|sightings| &sightings.pulls) {
            if at.elapsed() < PULL_MEMORY && !filters.contains(filter) {
                filters.push(filter.clone());
            }
        }
        filters
    }

    /// How long the lane has had no member in the topic.
    pub(crate) fn absence(&self, key: &SubscriptionKey) -> Duration {
        self.sightings.lock().entry(key.clone()).or_default().last_seen.elapsed()
    }

    /// Forgets the lanes and topics that are not open, once their pulls are old.
    pub(crate) fn prune(&self) {
        let mut old = Vec::new();
        for (key, sightings) in self.sightings.lock().iter() {
            old.extend((sightings.last_seen.elapsed() >= PULL_MEMORY).then(|| key.clone()));
        }

        for key in old {
            if !self.share_of(&key).is_some_and(|share| share.is_readable()) {
                self.sightings.lock().remove(&key);
            }
        }
    }

    /// The topics of this broker group that the lane's members have subscribed to.
    pub(crate) fn subscribed_topics(&self, lane: &ConsumerGroup) -> BTreeSet<Topic> {
        let mut topics = BTreeSet::new();
        for member in self.clients.classic.members(lane.as_str()) {
            let subscriptions = member.consumer().subscriptions.iter();
            topics.extend(subscriptions.filter_map(|wire| wire.topic.parse::<Topic>().ok()));
        }
        for (_, client) in self.clients.registry().connected_members(lane) {
            topics.extend(client.topics.keys().cloned());
        }

        topics.retain(|topic| {
            !queues::is_internal(topic) && self.view.read(|state| state.topic(topic).is_some())
        });
        topics
    }
}

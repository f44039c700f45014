//! Reads deliveries from this node's state.

use std::sync::Arc;

use proto::{ClientId, ConsumerGroup, Timestamp, Topic};

use crate::{
    Error,
    delivery::{
        plan::{queue_view::QueueView, skipped::Skipped},
        polls::pull_waiters::PullWaiters,
        state::{in_flight_view::InFlightAt, view::RenewalCandidate},
    },
    engine::View,
};

impl View {
    /// A group's unacknowledged deliveries, up to one more than `most`; `None` if the group does
    /// not exist.
    pub fn in_flight(
        &self,
        group: &ConsumerGroup,
        topic: Option<&Topic>,
        most: usize,
    ) -> Option<Vec<InFlightAt>> {
        self.state.read().in_flight(group, topic, most)
    }

    /// Whether a receive call would find a message.
    pub fn has_available(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let now = self.now();
        self.state.read().has_available(group, topic, None, now)
    }

    /// When the group's next delivery in the topic expires.
    pub fn next_due(&self, group: &ConsumerGroup, topic: &Topic) -> Option<Timestamp> {
        self.state.read().next_due(group, topic)
    }

    /// Clients with confirmed auto-renewed deliveries that expire by `until`; see
    /// `State::renewal_candidates`.
    pub fn renewal_candidates(
        &self,
        until: Timestamp,
        most: usize,
        trusted_since: impl Fn(&ClientId) -> Timestamp,
    ) -> Vec<RenewalCandidate> {
        self.state.read().renewal_candidates(until, most, trusted_since)
    }

    /// Whether a receive call with this attempt id would repeat an earlier call's deliveries.
    pub fn is_repeated(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        client: &ClientId,
        attempt_id: u64,
    ) -> bool {
        self.state.read().is_repeated(group, topic, client, attempt_id)
    }

    /// Runs a planner on a group's view of a topic's queues; `None` if the topic does not exist. It
    /// blocks applying, so it must be short.
    pub(crate) fn plan<T>(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        skipped: &mut Skipped,
        planner: impl FnOnce(&QueueView<'_>) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let state = self.state.read();
        if state.topic(topic).is_none() {
            return Ok(None);
        }
        skipped.validate(state.topics_version());
        planner(&QueueView { state: &state, group, topic, skipped }).map(Some)
    }

    /// The pulls waiting at the ends of queues.
    pub(crate) fn readers(&self) -> Arc<PullWaiters> {
        Arc::clone(&self.signals.readers)
    }

    /// Number of pulls waiting at the ends of queues.
    pub fn pulls_waiting(&self) -> usize {
        self.signals.readers.len()
    }
}

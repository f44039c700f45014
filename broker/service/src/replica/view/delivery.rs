//! Reads deliveries from this node's state.

use std::sync::Arc;

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use super::log::View;
use crate::machine::{InFlightAt, RenewalCandidate};
use crate::replica::signals::pull_waiters::PullWaiters;
use crate::replica::signals::subscribers::Subscribers;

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

    /// Clients with confirmed auto-renewed deliveries that expire by `until`.
    pub fn renewal_candidates(&self, until: Timestamp) -> Vec<RenewalCandidate> {
        self.list_deliveries(|state, group| state.renewals_of(group, until))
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

    /// The pulls waiting at the ends of queues.
    pub(crate) fn readers(&self) -> Arc<PullWaiters> {
        Arc::clone(&self.signals.readers)
    }

    /// Number of pulls waiting at the ends of queues.
    pub fn pulls_waiting(&self) -> usize {
        self.signals.readers.len()
    }

    /// The offset up to which a dead-letter queue has been redriven.
    pub fn redriven_to(&self, topic: &Topic, queue: QueueId) -> QueueOffset {
        self.state.read().redriven_to(topic, queue)
    }

    /// The lite consumers that poll this leader.
    pub(crate) fn subscribers(&self) -> &Subscribers {
        &self.signals.subscribers
    }
}

//! Admin queries on unacknowledged deliveries.

use std::collections::BTreeSet;

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::{machine::state::State, machine::subscriptions::Delivery};

/// An in-flight message: its location, client and delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InFlightAt {
    pub topic: Topic,
    pub queue: QueueId,
    pub offset: QueueOffset,
    pub client: ClientId,
    /// Attempt 0 means that the message is waiting for its message group.
    pub delivery: Delivery,
}

impl State {
    /// Deliveries of a group, by topic, queue and offset, at most `most`; of one topic if one is
    /// named. `None` when there is no such group.
    #[must_use]
    pub fn in_flight(
        &self,
        group: &ConsumerGroup,
        topic: Option<&Topic>,
        most: usize,
    ) -> Option<Vec<InFlightAt>> {
        let group = self.catalog.groups.id(group)?;
        let mut topics: Vec<_> = self
            .subscriptions
            .of_group(group)
            .map(|(topic, subscription)| (self.catalog.topics.get(topic).name(), subscription))
            .filter(|(name, _)| topic.is_none_or(|wanted| wanted == *name))
            .collect();
        topics.sort_by_key(|(name, _)| *name);
        let all = topics.into_iter().flat_map(|(name, subscription)| {
            subscription.in_flight.messages().map(move |(queue, offset, record)| InFlightAt {
                topic: name.clone(),
                queue,
                offset,
                client: self.subscriptions.client(record.client).clone(),
                delivery: record.delivery,
            })
        });
        Some(all.take(most).collect())
    }

    /// Those of one client and subscription are adjacent.
    pub fn unrenewed_responses(&self, group: &ConsumerGroup) -> Vec<UnrenewedResponse> {
        let Some(id) = self.catalog.groups.id(group) else { return Vec::new() };

        let mut responses = Vec::new();
        for (topic, subscription) in self.subscriptions.of_group(id) {
            let records = subscription.in_flight.unrenewed();
            let distinct: BTreeSet<_> = records
                .map(|record| (record.client, record.delivery.id, record.delivery.since))
                .collect();
            responses.extend(distinct.into_iter().map(|(client, id, since)| UnrenewedResponse {
                group: group.clone(),
                topic: self.catalog.topics.get(topic).name().clone(),
                client: self.subscriptions.client(client).clone(),
                id,
                since,
            }));
        }
        responses
    }
}

/// A response to a push consumer with deliveries that were never renewed.
#[derive(Debug, Clone)]
pub struct UnrenewedResponse {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub client: ClientId,
    /// The delivery id of its messages.
    pub id: u64,
    pub since: Timestamp,
}

#[cfg(test)]
mod tests {

    use crate::machine::apply::script::{Script, group, handle, topic};

    #[test]
    fn what_is_held_is_listed_until_it_is_acknowledged() {
        let mut script = Script::with_messages(9);
        let granted = script.at(100).pops_range(0..3);
        let offsets = |script: &Script, most| {
            let found = script.state.in_flight(&group(), Some(&topic()), most).unwrap();
            found.iter().map(|at| (at.offset.0, at.delivery.attempt)).collect::<Vec<_>>()
        };
        assert_eq!(offsets(&script, 9), [(0, 1), (1, 1), (2, 1)]);
        assert_eq!(offsets(&script, 2), [(0, 1), (1, 1)]);
        script.acks(&[handle(&granted[1])]);
        assert_eq!(offsets(&script, 9), [(0, 1), (2, 1)]);
        assert_eq!(script.state.in_flight(&"other".parse().unwrap(), None, 9), None);
        assert_eq!(script.state.in_flight(&group(), Some(&"no".parse().unwrap()), 9), Some(vec![]));
    }
}

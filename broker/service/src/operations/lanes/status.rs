//! Describes lanes, for `consumerProgress` and the console.

use proto::ConsumerGroup;
use proto::admin::{LaneStatus, LaneTopic, lane_topic::State};
use proto::clock::millis;

use super::LaneOps;
use crate::machine::lanes::{Lane, LaneState};
use crate::replica::SubscriptionKey;

impl LaneOps {
    /// The lanes of a consumer group, or the lane that it is.
    pub(crate) fn statuses(&self, group: &ConsumerGroup) -> Vec<LaneStatus> {
        let lanes = self.view.read(|state| {
            let lanes = &state.catalog.lanes;
            let related = lanes.of_base(group).chain(lanes.get(group).map(|lane| (group, lane)));
            Vec::from_iter(related.map(|(name, lane)| (name.clone(), lane.clone())))
        });

        let mut statuses = Vec::from_iter(lanes.iter().map(|(name, lane)| self.status(name, lane)));
        statuses
            .retain(|status| !status.deleted || !status.topics.is_empty() || status.retries > 0);
        statuses
    }

    fn status(&self, name: &ConsumerGroup, lane: &Lane) -> LaneStatus {
        let (states, retries) =
            self.view.read(|state| (state.lane_topics(name), state.lane_retries(name)));
        let mut topics = Vec::new();

        for topic in self.subscribed_topics(name) {
            let now = self.view.now();
            let refusal = self.view.read(|state| state.lane_refusal(name, &topic, now));
            if let Some(refusal) = refusal.filter(|_| states.iter().all(|(open, _)| *open != topic))
            {
                let state = State::Refused.into();
                topics.push(LaneTopic {
                    topic: topic.to_string(),
                    state,
                    refusal,
                    closes_in_ms: None,
                });
            }
        }

        for (topic, state) in states {
            let mut wire = LaneTopic { topic: topic.to_string(), ..LaneTopic::default() };
            let key = SubscriptionKey { group: name.clone(), topic };
            match state {
                LaneState::Open => wire.set_state(State::Open),
                LaneState::Closing => wire.set_state(State::Closing),
            }
            if state == LaneState::Open && self.subscribed_filters(&key).is_empty() {
                let left = lane.spec.fallback().saturating_sub(self.absence(&key));
                wire.closes_in_ms = Some(millis(left));
            }
            topics.push(wire);
        }

        LaneStatus {
            lane: name.to_string(),
            spec: Some(lane.spec.clone()),
            deleted: lane.is_deleted,
            topics,
            retries,
        }
    }
}

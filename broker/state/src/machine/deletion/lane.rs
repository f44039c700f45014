//! Closes and deletes lanes.

use prost::Message as _;
use proto::admin::GroupOptions;
use proto::{ConsumerGroup, QueueId, QueueOffset};

use crate::machine::base::keys::purge;
use crate::machine::base::{Effect, Outcome, Rejection};
use crate::machine::catalog::QuotaTarget;
use crate::machine::lanes::{Division, Lane, LaneState};
use crate::machine::state::State;
use crate::store::TopicId;

impl State {
    /// Closes a lane everywhere, and marks it as deleted. Its record stays until `RemoveLane`: it has
    /// messages to return, and members that still run must not become a new consumer group.
    pub(super) fn delete_lane(&mut self, group: &ConsumerGroup, lane: Lane) -> Outcome {
        let Some(id) = self.catalog.groups.id(group).filter(|_| !lane.is_deleted) else {
            return Outcome::Rejected(Rejection::GroupNotFound);
        };
        for (topic, _) in self.catalog.lanes.topics_of(&lane.base, group) {
            self.close_lane(&lane.base, topic, group);
        }

        let options = GroupOptions {
            group: group.to_string(),
            deleted: true,
            version: self.catalog.highest_group_version(group),
            lane: Some(lane.spec),
            ..GroupOptions::default()
        };
        self.reset_group_settings(id, group.clone());
        purge::lite_subscriptions(&mut self.core.batch, id);
        self.catalog.remove_quota(&mut self.core, &QuotaTarget::Group(group.clone()));
        self.catalog.group_options.put(&mut self.core.batch, id.0, &options.encode_to_vec());
        self.catalog.index_lane(group);

        self.core.effects.push(Effect::GroupChanged { group: group.clone() });
        Outcome::Done
    }

    /// Does nothing unless the lane is open in the topic.
    pub(crate) fn close_lane(
        &mut self,
        base: &ConsumerGroup,
        topic: TopicId,
        lane: &ConsumerGroup,
    ) {
        let division = self.catalog.lanes.division(base, topic);
        if division.is_some_and(|known| known.lanes().get(lane) == Some(&LaneState::Open)) {
            let ends = self.queue_ends_of(topic);
            self.edit_division(base, topic, |division| division.close(lane, ends));
        }
    }

    /// Also wakes the receive calls that wait, because each plans with the division that it has read.
    pub(crate) fn edit_division(
        &mut self,
        base: &ConsumerGroup,
        topic: TopicId,
        change: impl FnOnce(&mut Division),
    ) {
        self.catalog.lanes.edit(&mut self.core.batch, base, topic, change);

        let lanes = self.catalog.lanes.of_base(base).map(|(lane, _)| lane);
        self.core.effects.extend(lanes.chain([base]).map(|group| Effect::Visible {
            group: group.clone(),
            topic: self.catalog.topics.get(topic).name().clone(),
            queue: QueueId(0),
            at: self.core.stamp,
        }));
    }

    pub(crate) fn queue_ends_of(&self, topic: TopicId) -> Vec<QueueOffset> {
        self.catalog.topics.get(topic).heads().iter().map(|head| head.max).collect()
    }
}

//! The rules that lanes add to other features.

use proto::{ConsumerGroup, queues};

use super::Catalog;
use crate::machine::lanes::{Lane, LaneState};
use crate::store::{ConsumerGroupId, TopicId};

impl Catalog {
    /// Follows a change of a consumer group's options, and returns its previous settings as a lane.
    pub(crate) fn index_lane(&mut self, group: &ConsumerGroup) -> Option<Lane> {
        let lane = self.options_of_group(group).and_then(Lane::of);
        self.lanes.index(group, lane)
    }

    pub(super) fn index_all_lanes(&mut self) {
        for (id, (_, options)) in self.group_options.by_id() {
            if let Some(lane) = Lane::of(options) {
                self.lanes.index(self.groups.name(ConsumerGroupId(*id)), Some(lane));
            }
        }
    }

    /// The settings of a lane, for a topic that it divides with its base. It reads retry and
    /// dead-letter topics like any consumer group.
    pub(crate) fn lane_in(&self, group: &ConsumerGroup, topic: TopicId) -> Option<&Lane> {
        self.lanes.get(group).filter(|_| !queues::is_internal(self.topics.get(topic).name()))
    }

    /// A closed lane gets no offsets in the topic, so it neither has a lag nor holds messages.
    pub(crate) fn is_closed_lane(&self, group: &ConsumerGroup, topic: TopicId) -> bool {
        self.lane_in(group, topic).is_some() && self.lanes.state(group, topic).is_none()
    }

    pub(crate) fn is_open_lane(&self, group: &ConsumerGroup, topic: TopicId) -> bool {
        self.lanes.state(group, topic) == Some(LaneState::Open)
    }

    /// Who gets a message that is sent again to a consumer group: the base of a lane that is not open.
    pub(crate) fn recipient(&self, group: ConsumerGroupId, topic: TopicId) -> ConsumerGroupId {
        let name = self.groups.name(group);
        let lane = self.lane_in(name, topic).filter(|_| !self.is_open_lane(name, topic));
        lane.and_then(|lane| self.groups.id(&lane.base)).unwrap_or(group)
    }
}

//! Queries about lanes.

use std::ops::Range;
use std::sync::Arc;

use proto::v2::MessageType;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, queues, remoting};

use crate::machine::dead_letters::SendBack;
use crate::machine::lanes::{Division, LaneState};
use crate::machine::state::State;
use crate::store::TopicId;

/// The messages of a topic that belong to one consumer group: a base, or one of its lanes.
#[derive(Debug, Clone)]
pub struct Share {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub is_lane: bool,
    pub division: Arc<Division>,
}

impl Share {
    /// A lane that is not open must neither get a message nor pass one.
    pub fn is_readable(&self) -> bool {
        !self.is_lane || self.division.lanes().get(&self.group) == Some(&LaneState::Open)
    }
}

/// Compares two shares of one subscription.
impl PartialEq for Share {
    fn eq(&self, other: &Self) -> bool {
        self.is_lane == other.is_lane && self.division == other.division
    }
}

/// The messages of a queue that a closing lane has not finished.
#[derive(Debug)]
pub struct Unfinished {
    /// In flight, or set aside in a rollout.
    pub taken: Vec<QueueOffset>,
    /// The lane has not read these, so they include messages of the base.
    pub unread: Range<QueueOffset>,
}

impl State {
    /// `None` if the consumer group gets all messages of the topic.
    pub fn share(&self, group: &ConsumerGroup, name: &Topic) -> Option<Share> {
        let lanes = &self.catalog.lanes;
        if lanes.is_empty() {
            return None;
        }
        let topic = self.catalog.topics.id(name)?;

        // A deleted lane does not even read its retries.
        let deleted = || lanes.get(group).filter(|lane| lane.is_deleted);
        let (is_lane, division) = match self.catalog.lane_in(group, topic).or_else(deleted) {
            Some(lane) => (true, lanes.division(&lane.base, topic).cloned().unwrap_or_default()),
            None => (false, Arc::clone(lanes.division(group, topic)?)),
        };
        // A base that has become ordered skips nothing; its lanes are about to close.
        let applies = is_lane || !self.receives_in_order(group, name);
        applies.then(|| Share { group: group.clone(), topic: name.clone(), is_lane, division })
    }

    /// Whether an entry was resent to this consumer group; `None` if it is for all of them.
    pub fn is_resent_to(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Option<bool> {
        if self.dead_letters.exclusive.is_empty() {
            return None;
        }

        let only = self.dead_letters.recipient((self.catalog.topics.id(topic)?, queue, offset))?;
        Some(self.catalog.groups.id(group) == Some(only))
    }

    pub fn is_closed_lane(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let id = || self.catalog.topics.id(topic);
        !self.catalog.lanes.is_empty()
            && id().is_some_and(|id| self.catalog.is_closed_lane(group, id))
    }

    /// The topics in which a lane is open or closing.
    pub fn lane_topics(&self, lane: &ConsumerGroup) -> Vec<(Topic, LaneState)> {
        let Some(settings) = self.catalog.lanes.get(lane) else { return Vec::new() };

        let topics = self.catalog.lanes.topics_of(&settings.base, lane).into_iter();
        topics.map(|(id, state)| (self.catalog.topics.get(id).name().clone(), state)).collect()
    }

    /// The retries of a lane's classic members, waiting or due.
    pub fn lane_retries(&self, lane: &ConsumerGroup) -> u64 {
        let retries = remoting::retry_topic(lane);
        let due = self.progress(lane, &retries, SendBack::QUEUE);

        self.timers_pending_of(&retries) + due.map_or(0, |progress| progress.lag())
    }

    /// Whether a lane may still have messages to finish or to return.
    pub fn lane_has_messages(&self, lane: &ConsumerGroup) -> bool {
        !self.lane_topics(lane).is_empty() || self.lane_retries(lane) > 0
    }

    /// Whether a consumer group shows that it needs the order of a topic's messages. An expired lock
    /// counts, because the members that held it may return.
    pub fn needs_order(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let ignores_order =
            self.catalog.options_of_group(group).is_some_and(|options| options.ignore_order);
        self.is_ordered_group(group, topic) || (self.is_ordered_topic(topic) && !ignores_order)
    }

    /// Why a lane cannot be open in a topic.
    pub fn lane_refusal(
        &self,
        lane: &ConsumerGroup,
        name: &Topic,
        now: Timestamp,
    ) -> Option<String> {
        let settings = self.catalog.lanes.get(lane)?;
        let base = &settings.base;
        if settings.is_deleted {
            return Some(format!("it was deleted; create it again, or consume as {base}"));
        }
        let (id, topic) = self.catalog.topics.find(name).filter(|_| !queues::is_internal(name))?;

        let holds_lock = |id| {
            self.lock_holder_at(lane, &proto::Queue { topic: name.clone(), id }, now).is_some()
        };
        let is_orderly =
            self.is_ordered_group(lane, name) && (0..topic.readable()).map(QueueId).any(holds_lock);
        let is_full = self.catalog.lanes.division(base, id).is_some_and(|known| known.is_full());

        if self.needs_order(base, name) {
            Some(format!("{base} consumes {name} in order, which a lane would break"))
        } else if is_orderly || self.receives_in_order(lane, name) {
            Some(format!("it consumes {name} in order, which a lane cannot keep"))
        } else if topic.config().accepts.contains(&MessageType::Lite) {
            Some(format!("{name} has lite topics"))
        } else if is_full && self.catalog.is_closed_lane(lane, id) {
            let max = Division::MAX_PERIODS;
            Some(format!("{base} has yet to consume the messages of {max} earlier lane changes"))
        } else {
            None
        }
    }

    /// The first queue from `from` on in which a closing lane has unfinished messages, with at most
    /// `most` of each kind.
    pub fn unfinished(
        &self,
        lane: &ConsumerGroup,
        name: &Topic,
        from: QueueId,
        most: usize,
    ) -> Option<(QueueId, Unfinished)> {
        let (id, topic) = self.catalog.topics.find(name)?;
        let division = self.catalog.lanes.division(&self.catalog.lanes.get(lane)?.base, id)?;
        let subscription = self.subscriptions.get(self.catalog.groups.id(lane)?, id)?;

        (from.0..topic.readable()).map(QueueId).find_map(|queue| {
            let in_flight = subscription.in_flight.deliveries_of(queue).map(|(offset, _)| offset);
            let set_aside = self.set_aside(lane, name, queue).into_iter();
            let set_aside = set_aside.flat_map(|offsets| offsets.iter_from(QueueOffset(0)));
            let mut taken = Vec::from_iter(in_flight.chain(set_aside).take(most));
            taken.sort_unstable();
            taken.dedup();

            let next = self.next_offset(lane, name, queue);
            let end = division.end_of(lane, queue).min(QueueOffset(next.0 + most as u64));
            (!taken.is_empty() || next < end)
                .then_some((queue, Unfinished { taken, unread: next..end }))
        })
    }

    /// Whether `LaneChange::Tidy` would change anything.
    pub fn needs_tidying(&self, base: &ConsumerGroup, topic: TopicId) -> bool {
        !self.emptied_lanes(base, topic).is_empty() || self.passed_periods(base, topic) > 0
    }

    /// The closing lanes that have returned all their messages.
    pub(crate) fn emptied_lanes(&self, base: &ConsumerGroup, topic: TopicId) -> Vec<ConsumerGroup> {
        let name = self.catalog.topics.get(topic).name();
        let division = self.catalog.lanes.division(base, topic);

        let lanes = division.into_iter().flat_map(|division| division.lanes());
        let emptied = lanes.filter(|(lane, state)| {
            **state == LaneState::Closing && self.unfinished(lane, name, QueueId(0), 1).is_none()
        });
        emptied.map(|(lane, _)| lane.clone()).collect()
    }

    pub(crate) fn passed_periods(&self, base: &ConsumerGroup, topic: TopicId) -> usize {
        let Some(division) = self.catalog.lanes.division(base, topic) else { return 0 };
        let name = self.catalog.topics.get(topic).name();

        division.passed_periods(|lane, queue| {
            let progress = self.progress(lane.unwrap_or(base), name, queue);
            progress.map_or(QueueOffset(u64::MAX), |progress| progress.committed)
        })
    }
}

//! Finds the consumer groups that wait for the messages of a queue.
//!
//! A consumer group waits for what it has yet to consume in a topic where it has a position, and for
//! its own retries. Its dead letters wait until they are consumed or sent again.

use std::collections::{BTreeMap, BTreeSet};

use proto::lite::is_lite;
use proto::remoting::retrying_group;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::dead_letters::commands::DEAD_LETTER_PREFIX;
use crate::machine::state::State;
use crate::machine::subscriptions::state::Subscription;
use crate::store::{ConsumerGroupId, TopicId};

/// A consumer group for which a queue keeps its messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiter {
    pub group: ConsumerGroup,
    /// The first message that it waits for; the queue's end if it has consumed all.
    pub from: QueueOffset,
    /// Whether the queue holds the dead letters of this consumer group.
    pub is_dead_letters: bool,
}

impl State {
    /// Whether a consumer group waits for the messages of a topic.
    pub fn has_position(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let ids = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic));
        ids.is_some_and(|(group, topic)| {
            let subscription = self.subscriptions.get(group, topic);
            subscription.is_some_and(Subscription::has_position) && !self.is_deleted(group)
        })
    }

    pub fn waiters(&self, name: &Topic, queue: QueueId) -> Vec<Waiter> {
        let Some((topic, known)) = self.catalog.topics.find(name) else { return Vec::new() };
        let Some(held) = known.offsets(queue) else { return Vec::new() };

        let mut waiters = Vec::new();
        for id in self.waiting_groups(topic, queue) {
            let group = self.catalog.groups.name(id);
            let committed = self.subscriptions.committed(&self.catalog, (id, topic, queue));
            let set_aside = self.set_aside(group, name, queue);
            let set_aside = set_aside.and_then(|offsets| offsets.iter_from(held.start).next());
            let from = set_aside.map_or(committed, |first| first.min(committed));
            waiters.push(Waiter { group: group.clone(), from, is_dead_letters: false });
        }

        // Dead letters outlast their consumer group, so its existence is not checked.
        let owner =
            name.as_str().strip_prefix(DEAD_LETTER_PREFIX).and_then(|group| group.parse().ok());
        if let Some(group) = owner {
            let consumed = waiters.iter().map(|reader| reader.from).max().unwrap_or(held.start);
            let mut from = consumed.max(self.redriven_to(name, queue));
            while self.dead_letters.resent.contains(&(topic, queue, from)) {
                from = from.next();
            }
            waiters.push(Waiter { group, from, is_dead_letters: true });
        }

        waiters
    }

    fn waiting_groups(&self, topic: TopicId, queue: QueueId) -> BTreeSet<ConsumerGroupId> {
        let name = self.catalog.topics.get(topic).name();

        // A lite topic concerns only its subscribers, and the consumer groups that have read it.
        let has_position = |group: &ConsumerGroupId| {
            let subscription = self.subscriptions.get(*group, topic).expect("it was listed");
            if is_lite(queue) { subscription.of(queue).known } else { subscription.has_position() }
        };
        let readers = self.subscriptions.groups_of(topic).into_iter().filter(has_position);
        let owner = retrying_group(name).and_then(|group| self.catalog.groups.id(&group));

        let all = readers.chain(self.lite_subscribed_groups(name, queue)).chain(owner);
        all.filter(|group| !self.is_deleted(*group)).collect()
    }

    /// A deleted lane still holds the messages that it has to return.
    fn is_deleted(&self, group: ConsumerGroupId) -> bool {
        let options = self.catalog.group_options.get(group.0);
        options.is_some_and(|options| options.deleted && options.lane.is_none())
    }

    /// For each consumer group, the messages below `end` that it waits for.
    pub fn awaited_below(
        &self,
        topic: &Topic,
        queue: QueueId,
        end: QueueOffset,
    ) -> BTreeMap<ConsumerGroup, u64> {
        let mut waiters = self.waiters(topic, queue);
        waiters.retain(|waiter| waiter.from < end);
        if waiters.is_empty() {
            return BTreeMap::new();
        }

        // Messages after a reader's first unconsumed one may have been acknowledged.
        let unread = self.unread_below(topic, &[(queue, end)]);
        let mut awaited = BTreeMap::new();
        for Waiter { group, from, is_dead_letters } in waiters {
            let all = self.held_below(topic, queue, end) - self.held_below(topic, queue, from);
            let count = unread.get(&group).filter(|_| !is_dead_letters).copied().unwrap_or(all);
            if count > 0 {
                let most = awaited.entry(group).or_default();
                *most = count.max(*most);
            }
        }
        awaited
    }

    /// When a consumer group last gave up all messages of the topic.
    pub fn forgotten_at(&self, topic: &Topic) -> Option<Timestamp> {
        self.absences.forgotten(self.catalog.topics.id(topic)?)
    }

    /// The last recorded time at which a consumer group had a member.
    pub fn last_active(&self, group: &ConsumerGroup) -> Option<Timestamp> {
        self.absences.last_active(self.catalog.groups.id(group)?)
    }

    /// The messages of a topic that were deleted before the consumer group had consumed them.
    pub fn expired_unread(&self, group: &ConsumerGroup, topic: &Topic) -> u64 {
        let ids = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic));
        ids.map_or(0, |(group, topic)| self.absences.expired(group, topic))
    }

    /// [`State::expired_unread`] for each topic that has any.
    pub fn expired_unread_of(&self, group: &ConsumerGroup) -> Vec<(&Topic, u64)> {
        let Some(group) = self.catalog.groups.id(group) else { return Vec::new() };
        let counts = self.absences.expired_of(group);
        counts.map(|(topic, count)| (self.catalog.topics.get(topic).name(), count)).collect()
    }
}

//! Read-only queries on consumer offsets and backlogs.

use std::ops::Range;

use proto::{ClientId, ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic};

use super::delivery::QueueProgress;
use crate::machine::base::Rejection;
use crate::machine::base::outcome::QueueReset;
use crate::machine::catalog::TopicState;
use crate::machine::locks::keys::Locked;
use crate::machine::offsets::commands::ResetTo;
use crate::machine::state::State;
use crate::machine::subscriptions::Reset;
use crate::store::{self, TopicId};

/// A consumer group's backlog in a queue. Exact except for filters: messages that would be filtered
/// out count until they are evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backlog {
    pub progress: QueueProgress,
    /// Messages that are not in flight: never delivered, or due for redelivery. With FIFO, an
    /// earlier message of the same message group may have to be acknowledged first.
    pub ready: u64,
    /// Delivered messages that are neither acknowledged nor due for redelivery.
    pub in_flight: u64,
    /// When the last message below the committed offset entered the queue, if there is one.
    pub last_consumed: Option<Timestamp>,
    /// See [`State::is_at_limit`].
    pub at_limit: bool,
}

impl Backlog {
    /// Messages that are not consumed.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.ready + self.in_flight
    }
}

/// The effect of a reset in one queue.
#[derive(Debug, Clone)]
pub struct ResetPlan {
    pub reset: QueueReset,
    /// Unconsumed messages that will not be delivered.
    pub skipped: u64,
    /// Consumed messages that will be delivered again.
    pub replayed: u64,
}

/// The status of one message in a consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consumption {
    /// Acknowledged, committed, skipped, or filtered out.
    Consumed,
    /// Delivered and not acknowledged.
    InFlight {
        /// The delivery time.
        since: Timestamp,
        /// When the message may be redelivered. In the past if the redelivery is overdue.
        due: Timestamp,
        attempt: u32,
    },
    /// Not delivered yet.
    Waiting,
}

impl State {
    /// The group's committed offset in the queue. `None` if the group has never received or
    /// committed anything there.
    #[must_use]
    pub fn committed_offset(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
    ) -> Option<QueueOffset> {
        let group = self.catalog.groups.id(group)?;
        let topic = self.catalog.topics.id(topic)?;
        let known = self.subscriptions.get(group, topic)?.of(queue).known;
        known.then(|| self.subscriptions.committed(&self.catalog, (group, topic, queue)))
    }

    /// Whether the group may consume; one that does not exist may.
    #[must_use]
    pub fn may_consume(&self, group: &ConsumerGroup) -> bool {
        self.catalog
            .groups
            .id(group)
            .is_none_or(|group| self.catalog.groups.metadata(group).enabled)
    }

    /// The reset of the group in the queue that no pull has followed yet.
    #[must_use]
    pub fn pending_reset(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
    ) -> Option<Reset> {
        let group = self.catalog.groups.id(group)?;
        let topic = self.catalog.topics.id(topic)?;
        self.subscriptions.reset(group, topic, queue).filter(|reset| reset.pending)
    }

    /// Whether the group is beyond both the start and the last reset of any queue of the topic.
    pub fn has_consumed(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let Some((group, (id, topic))) =
            self.catalog.groups.id(group).zip(self.catalog.topics.find(topic))
        else {
            return false;
        };
        (0..).map(QueueId).zip(topic.heads()).any(|(queue, head)| {
            let reset = self.subscriptions.reset(group, id, queue);
            self.subscriptions.committed(&self.catalog, (group, id, queue))
                > reset.map_or(head.min, |reset| reset.to.max(head.min))
        })
    }

    /// The group's backlog in the queue at `now`; `None` if there is no such queue.
    ///
    /// # Errors
    /// The store failed.
    pub fn backlog(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        now: Timestamp,
    ) -> Result<Option<Backlog>, store::Error> {
        let Some(mut backlog) = self.backlog_counts(group, topic, queue, now) else {
            return Ok(None);
        };
        if let Some(last) = backlog.progress.committed.0.checked_sub(1) {
            backlog.last_consumed = self.entry_time(topic, queue, QueueOffset(last))?;
        }
        Ok(Some(backlog))
    }

    /// [`State::backlog`] without `last_consumed`, and so without a read of the store.
    pub fn backlog_counts(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        now: Timestamp,
    ) -> Option<Backlog> {
        let progress = self.progress(group, topic, queue)?;
        let ids = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic));
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));

        let held = u64::from(subscription.map_or(0, |s| s.in_flight.active_count(queue, now)));
        let ended = u64::from(progress.in_flight) + u64::from(progress.waiting) - held;
        let set_aside = self.set_aside_below(group, topic, queue, progress.next);
        let undelivered = progress.next.max(progress.min)..progress.max;
        Some(Backlog {
            progress,
            ready: self.count_for(group, topic, queue, &undelivered) + ended + set_aside,
            in_flight: held,
            at_limit: self.is_at_limit(group, topic, queue),
            last_consumed: None,
        })
    }

    /// The sum of [`Backlog::lag`] over these queues of a topic.
    pub fn lag_in(&self, group: &ConsumerGroup, topic: &Topic, queues: Range<u32>) -> u64 {
        let mut lag = 0;
        for progress in self.progress_of_queues(group, topic, queues) {
            let undelivered = progress.next.max(progress.min)..progress.max;
            lag += self.count_for(group, topic, progress.queue, &undelivered);
            lag += u64::from(progress.in_flight) + u64::from(progress.waiting);
            lag += self.set_aside_below(group, topic, progress.queue, progress.next);
        }
        lag
    }

    /// The messages at these offsets, without the copies that are for another consumer group.
    pub(super) fn count_for(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        offsets: &Range<QueueOffset>,
    ) -> u64 {
        let all = offsets.end.0.saturating_sub(offsets.start.0);
        if all == 0 || self.dead_letters.exclusive.is_empty() {
            return all;
        }

        let Some(topic) = self.catalog.topics.id(topic) else { return all };
        all - self.dead_letters.for_others(self.catalog.groups.id(group), topic, queue, offsets)
    }

    /// What [`ResetOffsets`](crate::machine::ResetOffsets) would do in one queue now.
    pub fn plan_reset(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        target: ResetTo,
    ) -> Result<ResetPlan, Rejection> {
        let (id, known) = self.catalog.topics.find(topic).ok_or(Rejection::TopicNotFound)?;
        let held = known.offsets(queue);
        let held = held.ok_or(Rejection::QueueNotFound { queues: known.readable() })?;
        let to = match target {
            ResetTo::Begin => held.start,
            ResetTo::End => held.end,
            ResetTo::Offset(offset) if (held.start..=held.end).contains(&offset) => offset,
            ResetTo::Offset(_) => {
                return Err(Rejection::OffsetOutOfRange { min: held.start, max: held.end });
            }
        };
        let group_id = self.catalog.groups.id(group).ok_or(Rejection::GroupNotFound)?;
        if self.catalog.is_closed_lane(group, id) {
            return Err(Rejection::LaneClosed);
        }
        let next = self.subscriptions.next(group_id, id, queue).max(held.start);

        // Below `next`, all messages are consumed but those in flight and those set aside.
        let in_flight = self.subscriptions.get(group_id, id).into_iter();
        let in_flight = in_flight.flat_map(|known| known.in_flight.deliveries_of(queue));
        let (passed, kept): (Vec<_>, Vec<_>) =
            in_flight.map(|(offset, _)| offset).partition(|offset| *offset < to);
        let set_aside = |end| self.set_aside_below(group, topic, queue, end);

        let mut skipped = passed.len() as u64 + self.count_for(group, topic, queue, &(next..to));
        if target == ResetTo::End {
            skipped += set_aside(next);
        }
        let unconsumed = kept.len() as u64 + set_aside(next) - set_aside(to.min(next));
        let replayed = self.count_for(group, topic, queue, &(to..next)).saturating_sub(unconsumed);

        let reset = QueueReset {
            queue,
            from: self.subscriptions.committed(&self.catalog, (group_id, id, queue)),
            to,
            ended: (passed.len() + kept.len()).try_into().unwrap_or(u32::MAX),
        };
        Ok(ResetPlan { reset, skipped, replayed })
    }

    /// The first topic from this id on that the consumer group subscribes to.
    pub fn next_subscribed_topic(
        &self,
        group: &ConsumerGroup,
        from: TopicId,
    ) -> Option<(TopicId, &TopicState)> {
        let topic = self.subscriptions.next_topic(self.catalog.groups.id(group)?, from)?;
        Some((topic, self.catalog.topics.get(topic)))
    }

    /// Whether an in-flight limit keeps the group from getting new messages of the queue.
    #[must_use]
    pub fn is_at_limit(&self, group: &ConsumerGroup, topic: &Topic, queue: QueueId) -> bool {
        let ids = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic));
        ids.is_some_and(|(group, topic)| self.subscriptions.capacity(group, topic, queue) == 0)
    }

    /// The consumer groups that are at an in-flight limit in any queue.
    #[cfg(test)]
    pub(crate) fn groups_at_limit(&self) -> impl Iterator<Item = &ConsumerGroup> {
        let holders = self.subscriptions.records_by_group().keys();
        let at_limit = holders.filter(|group| self.subscriptions.is_at_limit(**group));
        at_limit.map(|group| self.catalog.groups.name(*group))
    }

    /// Whether a consumer group is at an in-flight limit in any queue.
    pub fn is_group_at_limit(&self, group: &ConsumerGroup) -> bool {
        self.catalog.groups.id(group).is_some_and(|id| self.subscriptions.is_at_limit(id))
    }

    /// The status of a message in every consumer group that has received or committed anything of
    /// its topic.
    #[must_use]
    pub fn consumptions(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Vec<(&ConsumerGroup, Consumption)> {
        let Some(id) = self.catalog.topics.id(topic) else { return vec![] };
        let of = self.subscriptions.groups_of(id).into_iter().map(|group| {
            let subscription = self.subscriptions.get(group, id).expect("it was listed");
            let group = self.catalog.groups.name(group);
            let held = subscription.in_flight.get(queue, offset).map(|record| record.delivery);
            let consumption = match held {
                Some(held) if held.attempt > 0 => Consumption::InFlight {
                    since: held.since,
                    due: held.due,
                    attempt: held.attempt,
                },
                None if self.is_set_aside(group, topic, queue, offset) => Consumption::Waiting,
                None if offset < subscription.of(queue).next => Consumption::Consumed,
                Some(_) | None => Consumption::Waiting,
            };
            (group, consumption)
        });
        of.collect()
    }

    /// See [`Subscribe::since`]. `None` if the group does not read the topic.
    pub fn subscribed_since(&self, group: &ConsumerGroup, topic: &Topic) -> Option<Timestamp> {
        let subscription = self
            .subscriptions
            .get(self.catalog.groups.id(group)?, self.catalog.topics.id(topic)?)?;
        Some(subscription.since.unwrap_or_default())
    }

    /// On this node, changes whenever a subscription begins or ends, or a topic changes.
    pub fn subscriptions_version(&self) -> u64 {
        self.subscriptions.version() + self.catalog.topics_version
    }

    /// The client whose lock on a queue lasts beyond the current log time.
    #[must_use]
    pub fn lock_holder(&self, group: &ConsumerGroup, queue: &Queue) -> Option<&ClientId> {
        self.lock_holder_at(group, queue, self.core.stamp)
    }

    /// The same at a later time than that of the log, which stands still in an idle broker group.
    pub fn lock_holder_at(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        now: Timestamp,
    ) -> Option<&ClientId> {
        let lock = self.locks.held.get(&Locked { group: group.clone(), queue: queue.clone() })?;
        (lock.until > now).then_some(&lock.client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, commit, group, handle, reset, topic};
    use crate::machine::apply::table;
    use crate::machine::catalog;

    #[test]
    fn a_reset_counts_the_messages_that_were_acknowledged_out_of_order() {
        // Of the offsets 0 to 7, only 1 and 5 are in flight; 8 and 9 were not delivered.
        let mut script = Script::with_messages(10);
        let granted = script.pops_range(0..8);
        script.acks(&[0, 2, 3, 4, 6, 7].map(|offset| handle(&granted[offset])));

        for (to, skipped, replayed) in [(10, 4, 0), (8, 2, 0), (3, 1, 4), (1, 0, 5), (0, 0, 6)] {
            let to = ResetTo::Offset(QueueOffset(to));
            let plan = script.state.plan_reset(&group(), &topic(), QueueId(0), to).unwrap();
            assert_eq!((plan.skipped, plan.replayed, plan.reset.ended), (skipped, replayed, 2));
        }
    }

    #[test]
    fn a_reset_is_not_consumption() {
        let mut script = Script::with_messages(3);
        let has_consumed = |script: &Script| script.state.has_consumed(&group(), &topic());
        script.execute(commit(0, 0));
        assert!(!has_consumed(&script));
        script.execute(reset(&[(0, ResetTo::Offset(QueueOffset(2)))]));
        let granted = script.pops_range(2..3);
        assert!(!has_consumed(&script));
        script.acks(&[handle(&granted[0])]);
        assert!(has_consumed(&script));
    }

    #[test]
    fn a_backlog_is_what_is_ready_and_what_is_in_flight() {
        let mut script = Script::with_messages(9);
        let granted = script.at(100).pops_range(0..5);
        script.acks(&[handle(&granted[0])]);
        script.at(200).pops_range(5..6);
        let at = |script: &Script, now| {
            let backlog =
                script.state.backlog(&group(), &topic(), QueueId(0), Timestamp(now)).unwrap();
            let backlog = backlog.unwrap();
            (backlog.ready, backlog.in_flight, backlog.lag())
        };
        assert_eq!(at(&script, 300), (3, 5, 8));
        assert_eq!(at(&script, 60_100), (7, 1, 8));
        assert_eq!(at(&script, 60_200), (8, 0, 8));
        assert_eq!(script.state.lag_in(&group(), &topic(), 0..1), 8);
        let backlog = script.state.backlog(&group(), &topic(), QueueId(0), Timestamp(0)).unwrap();
        assert_eq!(backlog.unwrap().last_consumed, Some(Timestamp(0)));
        let nowhere = script.state.backlog(&group(), &topic(), QueueId(1), Timestamp(0)).unwrap();
        assert_eq!(nowhere, None);
    }

    #[test]
    fn a_group_may_consume_unless_it_is_stopped() {
        let mut script = Script::with_messages(1);
        assert!(script.state.may_consume(&group()));
        let stop = catalog::SwitchGroup { group: group(), enabled: false };
        script.execute(table::Command::SwitchGroup(stop));
        assert!(!script.state.may_consume(&group()));
    }

    #[test]
    fn a_message_is_waiting_then_in_flight_then_consumed() {
        let mut script = Script::with_messages(3);
        let of = |script: &Script| {
            let all = script.state.consumptions(&topic(), QueueId(0), QueueOffset(1));
            all.into_iter().map(|(_, consumption)| consumption).collect::<Vec<_>>()
        };
        assert_eq!(of(&script), []);
        script.execute(commit(0, 1));
        assert_eq!(of(&script), [Consumption::Waiting]);
        let granted = script.at(50).pops_range(1..2);
        let in_flight =
            Consumption::InFlight { since: Timestamp(50), due: Timestamp(60_050), attempt: 1 };
        assert_eq!(of(&script), [in_flight]);
        script.acks(&[handle(&granted[0])]);
        assert_eq!(of(&script), [Consumption::Consumed]);
    }
}

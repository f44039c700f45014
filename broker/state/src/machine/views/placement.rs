//! Queries about hand-overs and deduplication keys.

use std::time::Duration;

use proto::admin::{HandoverBacklog, HeldQueue, TopicOptions};
use proto::placement_rpc::PlacementHistory;
use proto::v2::MessageType;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::catalog::TopicState;
use crate::machine::queues::KeyRecord;
use crate::machine::state::State;
use crate::machine::subscriptions::state::Subscription;
use crate::store;

/// The unacknowledged messages of a queue that a backlog names. Later ones count as undelivered.
const MAX_LISTED: usize = 4096;

/// How far a consumer group has come with the hand-overs of a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HandoverMark {
    /// It has finished the messages of all placements below this version.
    pub finished: u64,
    /// The id of its latest reset; 0 for none.
    pub reset: u64,
    /// Tells it from an earlier consumer group of the same name; 0 if it does not exist.
    pub born: u64,
}

impl State {
    pub(super) fn subscription(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Option<&Subscription> {
        self.subscriptions.get(self.catalog.groups.id(group)?, self.catalog.topics.id(topic)?)
    }

    pub fn handover_mark(&self, group: &ConsumerGroup, topic: &Topic) -> HandoverMark {
        let subscription = self.subscription(group, topic);
        HandoverMark {
            finished: subscription.map_or(0, Subscription::finished_version),
            reset: subscription.map_or(0, Subscription::last_reset),
            born: self
                .catalog
                .groups
                .id(group)
                .map_or(0, |id| self.catalog.groups.metadata(id).born),
        }
    }

    /// Whether the consumer group's settings or its locks show that it consumes in order.
    pub fn is_ordered_group(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.group(group).is_some_and(|config| config.fifo) || self.locks.has_any(group, topic)
    }

    /// Whether the consumer group's receive calls and pops get the topic's message groups in order.
    pub fn receives_in_order(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.catalog.receives_in_order(group, topic, self.level())
    }

    /// The FIFO topics of a consumer group that has turned their order off.
    pub fn unordered_fifo_topics(&self, group: &ConsumerGroup) -> Vec<Topic> {
        if !self.catalog.options_of_group(group).is_some_and(|options| options.ignore_order) {
            return Vec::new();
        }

        let is_unordered_fifo = |topic: &Topic| {
            self.topic(topic).is_some_and(|known| known.config().accepts == [MessageType::Fifo])
                && !self.receives_in_order(group, topic)
        };
        self.topics_read_by(group).into_iter().filter(is_unordered_fifo).collect()
    }

    /// Whether the topic takes only FIFO messages, or is marked as ordered.
    pub fn is_ordered_topic(&self, topic: &Topic) -> bool {
        let is_fifo =
            self.topic(topic).is_some_and(|known| known.config().accepts == [MessageType::Fifo]);
        is_fifo || self.catalog.options_of_topic(topic).is_some_and(TopicOptions::order)
    }

    /// Whether the consumer group's pulls wait for the topic's hand-overs; see decision 48.
    pub fn pulls_in_order(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let is_held_subscriber = self.subscription(group, topic).is_some_and(|subscription| {
            self.holds_subscribers(topic, subscription.finished_version())
        });
        is_held_subscriber || self.is_ordered_group(group, topic)
    }

    /// Whether the placements above version `finished` hold the pulls of every subscribed consumer
    /// group. They do in an ordered topic, and after a move of the whole topic.
    pub fn holds_subscribers(&self, topic: &Topic, finished: u64) -> bool {
        let Some(history) = self.catalog.placement_history(topic) else { return false };

        if self.is_ordered_topic(topic) {
            return history.has_arrivals(finished);
        }
        history.epochs.iter().any(|epoch| epoch.is_move && epoch.version > finished)
    }

    /// The offset at which the placement of a message ends in its queue; `None` for the current one.
    pub fn placement_end(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Option<QueueOffset> {
        let epochs = &self.catalog.placement_history(topic)?.epochs;
        epochs.iter().map(|epoch| epoch.first_offset(queue)).find(|first| offset < *first)
    }

    /// What a consumer group has not finished of the messages from earlier placements. The names
    /// are left empty.
    pub fn handover_backlogs(&self, group: &ConsumerGroup, topic: &Topic) -> Vec<HandoverBacklog> {
        let Some(history) = self.catalog.placement_history(topic) else { return Vec::new() };
        let queues = self.topic(topic).map_or(0, TopicState::readable);
        let of_queue = |queue| self.backlogs_in(group, topic, history, QueueId(queue));
        (0..queues).flat_map(of_queue).collect()
    }

    fn backlogs_in(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        history: &PlacementHistory,
        queue: QueueId,
    ) -> Vec<HandoverBacklog> {
        let Some(progress) = self.progress(group, topic, queue) else { return Vec::new() };
        let last_change =
            history.epochs.last().map(|epoch| epoch.first_offset(queue)).unwrap_or_default();
        let deliveries = self
            .subscription(group, topic)
            .map(|subscription| subscription.in_flight.deliveries_of(queue));
        let deliveries = deliveries.into_iter().flatten();
        let mut unacknowledged: Vec<_> =
            deliveries.take_while(|(at, _)| *at < last_change).take(MAX_LISTED + 1).collect();
        let next = unacknowledged.get(MAX_LISTED).map_or(progress.next, |(offset, _)| *offset);
        unacknowledged.truncate(MAX_LISTED);

        let mut backlogs = Vec::new();
        // The oldest placement also stands for those that were forgotten.
        let mut start = QueueOffset(0);
        for (epoch, successor) in history.changes() {
            let offsets = start..successor.first_offset(queue);
            start = offsets.end;
            let own = unacknowledged.iter().filter(|(offset, _)| offsets.contains(offset));
            let mut backlog = HandoverBacklog {
                undelivered: offsets.end.0.saturating_sub(next.max(offsets.start).0),
                unacknowledged: own.clone().count() as u64,
                ..Default::default()
            };
            if backlog.undelivered + backlog.unacknowledged == 0 {
                continue;
            }
            if backlog.undelivered == 0 {
                // A delivery from before the consumer group was ordered has no message group.
                let blocks = own.map(|(_, delivery)| Some(delivery.order?.block));
                backlog.message_groups = blocks.collect::<Option<_>>().unwrap_or_default();
                backlog.message_groups.sort_unstable();
                backlog.message_groups.dedup();
            }
            backlog.queue_id = queue.0;
            backlog.placement_version = epoch.version;
            backlog.keys = epoch.keys_of(queue);
            backlogs.push(backlog);
        }
        backlogs
    }

    /// The queues in which a consumer group may have to wait, if it is ordered. The names are left
    /// empty.
    pub fn held_queues(&self, group: &ConsumerGroup, topic: &Topic) -> Vec<HeldQueue> {
        let Some(history) = self.catalog.placement_history(topic) else { return Vec::new() };
        let finished = self.handover_mark(group, topic).finished;
        let held = |queue: QueueId| {
            let progress = self.progress(group, topic, queue)?;
            let first = history.arrivals_in(finished, queue).last()?.first_offset(queue);
            Some(HeldQueue {
                queue_id: queue.0,
                placement_version: history.arrivals_in(finished, queue).next()?.version,
                messages: progress.lag().min(progress.max.0.saturating_sub(first.0)),
                ..Default::default()
            })
        };
        let queues = self.topic(topic).map_or(0, TopicState::readable);
        (0..queues).map(QueueId).filter_map(held).collect()
    }

    /// The in-flight records of a consumer group, in all topics.
    pub fn in_flight_records(&self, group: &ConsumerGroup) -> usize {
        self.catalog.groups.id(group).map_or(0, |id| self.subscriptions.records_of(id))
    }

    /// The consumer groups with a lock on a queue of the topic, even an expired one.
    pub fn orderly_groups(&self, topic: &Topic) -> Vec<&ConsumerGroup> {
        self.locks.groups_in(topic).collect()
    }

    /// The first message with this key, if that is in the topic's window at `now`.
    pub fn find_key(
        &self,
        topic: &Topic,
        key: u128,
        now: Timestamp,
    ) -> Result<Option<KeyRecord>, store::Error> {
        let Some(id) = self.catalog.topics.id(topic) else { return Ok(None) };
        self.queues.key_windows.find(id, key, now.minus(self.dedup_window(id)))
    }

    /// How long the topic's last key stays in its window.
    pub fn keys_remain(&self, topic: &Topic, now: Timestamp) -> Duration {
        let id = self.catalog.topics.id(topic);
        let end =
            id.and_then(|id| Some(self.queues.key_windows.newest(id)?.plus(self.dedup_window(id))));
        end.map_or(Duration::ZERO, |end| end.since(now))
    }

    /// The number of keys in a topic's window, and whether it has keys to remove.
    pub fn key_window_status(&self, topic: &Topic, now: Timestamp) -> (u64, bool) {
        let Some(id) = self.catalog.topics.id(topic) else { return (0, false) };
        let windows = &self.queues.key_windows;
        let window = self.dedup_window(id);
        (windows.count(id, now.minus(window)), windows.has_expired(id, window, now))
    }
}

//! Reads retention statistics and expired messages from this node's state.

use std::ops::Range;

use proto::{QueueId, QueueOffset, Timestamp, Topic};
use raft::LogOffset;

use super::log::View;
use crate::machine::{
    ExpiryBounds, LiveRefs, MessageLocation, ReferenceCursor, Retention, RetentionStats, TopicState,
};
use crate::replica::error::{Error, store};

/// The cached first message of a queue: its offset, and when it entered the queue.
pub type Head = Option<(QueueOffset, Timestamp)>;

impl View {
    /// A topic's retention setting.
    pub fn retention(&self, topic: &Topic) -> Retention {
        self.state.read().topic(topic).map(TopicState::retention).unwrap_or_default()
    }

    /// Every topic with its retention setting and number of queues.
    pub(crate) fn topic_retentions(&self) -> Vec<(Topic, Retention, u32)> {
        self.list_topics(|topic| [(topic.name().clone(), topic.retention(), topic.readable())])
    }

    /// Retention statistics of the log.
    pub fn retention_stats(&self) -> RetentionStats {
        self.state.read().retention_stats()
    }

    /// The retained data of a topic.
    pub fn retained_of(&self, topic: &Topic) -> LiveRefs {
        self.state.read().retained_of(topic)
    }

    /// When the segment at `base` began, or the first one after it.
    pub fn segment_started(&self, base: LogOffset) -> Option<Timestamp> {
        self.state.read().segment_started(base)
    }

    /// For each queue that is due for trimming, the offset below which all messages have expired,
    /// covering at most `most` messages. `heads` caches each queue's first message, which is read
    /// again only when it has changed.
    pub(crate) fn find_expired(
        &self,
        topic: &Topic,
        queues: Range<u32>,
        bounds: ExpiryBounds,
        most: u64,
        heads: &mut Vec<Head>,
    ) -> Result<Vec<(QueueId, QueueOffset)>, Error> {
        let state = self.state.read();
        let Some(known) = state.topic(topic) else { return Ok(vec![]) };
        heads.resize(heads.len().max(queues.end as usize), None);
        let mut found = Vec::new();
        for queue in queues.map(QueueId) {
            let Some(held) = known.offsets(queue).filter(|held| !held.is_empty()) else { continue };
            let head = &mut heads[queue.0 as usize];
            if head.is_none_or(|(offset, _)| offset != held.start) {
                let time =
                    state.entry_time(topic, queue, held.start).map_err(|error| store(&error))?;
                *head = time.map(|time| (held.start, time));
            }
            if head.is_some_and(|(_, visible)| visible < bounds.first_before) {
                let to = state.older_than(topic, queue, bounds.keep_since, most);
                found.extend(to.map_err(|error| store(&error))?.map(|to| (queue, to)));
            }
        }
        Ok(found)
    }

    /// See [`crate::machine::State::oldest_of`].
    pub(crate) fn oldest_entries(
        &self,
        topic: &Topic,
        excess: u64,
        most: usize,
    ) -> Result<Vec<(QueueId, QueueOffset)>, Error> {
        self.state.read().oldest_of(topic, excess, most).map_err(|error| store(&error))
    }

    /// See [`crate::machine::State::parked_before`].
    pub fn parked_before(
        &self,
        most: usize,
        until: impl Fn(&Topic) -> Option<Timestamp>,
    ) -> Vec<u64> {
        let mut numbers = self.list(
            |state| state.transactions.by_number(),
            |state, number, half| {
                let topic = state.catalog.topics.get(half.topic).name();
                until(topic).is_some_and(|time| half.is_parked_before(time)).then_some(*number)
            },
        );
        numbers.truncate(most);
        numbers
    }

    /// See [`crate::machine::State::relocation_candidate`].
    pub fn relocation_candidate(
        &self,
        share: u64,
        over_limit: bool,
    ) -> Option<(LogOffset, LiveRefs)> {
        self.state.read().relocation_candidate(share, over_limit)
    }

    /// See [`crate::machine::State::references_in`].
    pub(crate) fn segment_references(
        &self,
        base: LogOffset,
        from: ReferenceCursor,
        most: usize,
    ) -> Result<(Vec<MessageLocation>, ReferenceCursor), Error> {
        self.state.read().references_in(base, from, most).map_err(|error| store(&error))
    }
}

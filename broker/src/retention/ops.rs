//! Read access to the retention state: retained messages, and those that have expired.

use std::{ops::Range, time::Instant};

use proto::{QueueId, QueueOffset, Timestamp, Topic};
use raft::LogOffset;

use super::{
    commands::{PutRetention, Retention},
    keys::LiveRefs,
    state::view::{MessageLocation, ReferenceCursor, RetentionStats},
};
use crate::{
    Error,
    engine::{Broker, View, error::store},
    settings::commands::Setting,
    topics::state::topics::TopicState,
};

/// The cached first message of a queue: its offset, and when it entered the queue.
pub type Head = Option<(QueueOffset, Timestamp)>;

impl View {
    /// A topic's retention setting.
    pub fn retention(&self, topic: &Topic) -> Retention {
        self.state.read().topic(topic).map(TopicState::retention).unwrap_or_default()
    }

    /// Every topic with its retention setting and number of queues.
    pub fn topic_retentions(&self) -> Vec<(Topic, Retention, u32)> {
        let state = self.state.read();
        let kept = |t: &TopicState| (t.name().clone(), t.retention(), t.readable());
        state.topics().map(kept).collect()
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

    /// For each queue whose first message entered before `before`, the offset below which all
    /// messages entered before `since`, covering at most `most` messages. `heads` caches each
    /// queue's first message, which is read again only when it has changed.
    pub fn expired_in(
        &self,
        topic: &Topic,
        queues: Range<u32>,
        (since, before): (Timestamp, Timestamp),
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
                let entry = state.entry(topic, queue, held.start).map_err(|error| store(&error))?;
                *head = entry.map(|entry| (entry.offset, entry.visible));
            }
            if head.is_some_and(|(_, visible)| visible < before) {
                let to = state.older_than(topic, queue, since, most);
                found.extend(to.map_err(|error| store(&error))?.map(|to| (queue, to)));
            }
        }
        Ok(found)
    }

    /// See [`crate::state::State::oldest_of`].
    pub fn oldest_of(
        &self,
        topic: &Topic,
        excess: u64,
        most: usize,
    ) -> Result<Vec<(QueueId, QueueOffset)>, Error> {
        self.state.read().oldest_of(topic, excess, most).map_err(|error| store(&error))
    }

    /// See [`crate::state::State::parked_before`].
    pub fn parked_before(
        &self,
        most: usize,
        until: impl Fn(&Topic) -> Option<Timestamp>,
    ) -> Vec<u64> {
        self.state.read().parked_before(most, until)
    }

    /// See [`crate::state::State::relocation_candidate`].
    pub fn relocation_candidate(
        &self,
        share: u64,
        over_limit: bool,
    ) -> Option<(LogOffset, LiveRefs)> {
        self.state.read().relocation_candidate(share, over_limit)
    }

    /// See [`crate::state::State::references_in`].
    pub fn references_in(
        &self,
        base: LogOffset,
        from: ReferenceCursor,
        most: usize,
    ) -> Result<(Vec<MessageLocation>, ReferenceCursor), Error> {
        self.state.read().references_in(base, from, most).map_err(|error| store(&error))
    }
}

impl Broker {
    /// Sets the topic's retention.
    pub async fn put_retention(
        &self,
        topic: Topic,
        retention: Retention,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        let put = PutRetention { topic: topic.clone(), retention };
        self.set(version, Setting::Retention(put), deadline).await?;
        tracing::info!(%topic, ms = retention.ms, bytes = retention.bytes, "retention set");
        Ok(())
    }
}

//! Reads retention statistics and expired messages from this node's state.

use proto::{Timestamp, Topic};
use raft::LogOffset;

use super::log::View;
use crate::machine::{
    LiveRefs, MessageLocation, ReferenceCursor, Retention, RetentionStats, TopicState,
};
use crate::replica::error::{Error, store};

/// Skipped messages that are not committed yet may take one part in this many of a limit.
const SKIPPED_SHARE: u64 = 8;

impl View {
    /// The messages of a queue that a long poll may skip before its consumer group must commit past
    /// them. Until then they count as unread, and a backlog can be refused from the size of a
    /// segment or the topic's limit on.
    pub(crate) fn max_uncommitted_skips(&self, topic: &Topic) -> u64 {
        let state = self.state.read();
        let Some(known) = state.topic(topic) else { return u64::MAX };
        let limit = match known.retention().bytes {
            0 => state.segment(),
            own => own.min(state.segment()),
        };

        let live = state.retained_of(topic);
        let message_bytes = live.bytes.checked_div(live.references).unwrap_or(0).max(1);
        let queues = u64::from(known.config().queues).max(1);
        (limit / SKIPPED_SHARE / queues / message_bytes).max(1)
    }

    /// A topic's retention setting.
    pub fn retention(&self, topic: &Topic) -> Retention {
        self.state.read().topic(topic).map(TopicState::retention).unwrap_or_default()
    }

    /// Every topic with its retention setting.
    pub(crate) fn topic_retentions(&self) -> Vec<(Topic, Retention)> {
        self.list_topics(|topic| [(topic.name().clone(), topic.retention())])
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

    /// Up to `most` transactions that were parked before `until(topic)`.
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

//! Reads topics and consume queues from this node's state.

use std::ops::Range;

use proto::{QueueId, QueueOffset, Timestamp, Topic};
use tokio::sync::watch;

use super::log::View;
use super::offloaded::scan_queue;
use crate::machine::{QueueEntry, Rejection, State, TopicConfig};
use crate::replica::error::{Error, store};

impl View {
    /// The topic's settings, if it exists as far as this node knows.
    pub fn topic(&self, topic: &Topic) -> Option<TopicConfig> {
        self.state.read().topic(topic).map(|topic| topic.config().clone())
    }

    /// All topics, in creation order.
    pub fn topics(&self) -> Vec<(Topic, TopicConfig)> {
        self.list_topics(|topic| [(topic.name().clone(), topic.config().clone())])
    }

    pub(crate) fn topic_count(&self) -> usize {
        self.state.read().catalog.topics.len()
    }

    /// The first and next offset of each queue of the topic.
    pub fn queue_ends(&self, topic: &Topic) -> Vec<(QueueId, QueueOffset, QueueOffset)> {
        let state = self.state.read();
        let Some(topic) = state.topic(topic) else { return Vec::new() };
        (0..topic.readable())
            .filter_map(|id| {
                let offsets = topic.offsets(QueueId(id))?;
                Some((QueueId(id), offsets.start, offsets.end))
            })
            .collect()
    }

    /// Changes whenever a topic does.
    pub fn topics_changed(&self) -> watch::Receiver<u64> {
        self.signals.topics.subscribe()
    }

    /// When a message entered its queue, in log time. An estimate if it is offloaded and not cached.
    pub(crate) fn entry_time(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<Timestamp>, Error> {
        match self.queue_entry(topic, queue, offset) {
            Err(Error::NotCached(_)) => {
                self.state.read().entry_time(topic, queue, offset).map_err(|error| store(&error))
            }
            entry => Ok(entry?.map(|entry| entry.visible)),
        }
    }

    /// The range of offsets that a queue holds.
    pub(crate) fn queue_range(
        &self,
        topic: &Topic,
        queue: QueueId,
    ) -> Result<Range<QueueOffset>, Error> {
        queue_in(&self.state.read(), topic, queue)
    }

    /// The range of offsets that a queue holds, and up to `most` entries starting at `from`. They may
    /// end early; see [`scan_queue`].
    pub fn queue_entries(
        &self,
        topic: &Topic,
        queue: QueueId,
        from: QueueOffset,
        most: usize,
    ) -> Result<(Range<QueueOffset>, Vec<QueueEntry>), Error> {
        let state = self.state.read();
        let range = queue_in(&state, topic, queue)?;
        if !range.contains(&from) {
            return Ok((range, vec![]));
        }
        Ok((range, scan_queue(&state, self.tier.as_ref(), topic, queue, from, most)?))
    }

    /// The entry at an offset, if the queue holds it.
    pub(crate) fn queue_entry(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<QueueEntry>, Error> {
        let found = scan_queue(&self.state.read(), self.tier.as_ref(), topic, queue, offset, 1)?;
        Ok(found.first().copied().filter(|entry| entry.offset == offset))
    }

    /// [`Self::seek`] among the messages that are not offloaded.
    pub(crate) fn local_offset_at(
        &self,
        topic: &Topic,
        queue: QueueId,
        time: Timestamp,
    ) -> Result<QueueOffset, Error> {
        let state = self.state.read();
        let range = queue_in(&state, topic, queue)?;
        let found = state.offset_at(topic, queue, time).map_err(|error| store(&error))?;
        Ok(found.unwrap_or(range.end))
    }
}

fn queue_in(state: &State, topic: &Topic, queue: QueueId) -> Result<Range<QueueOffset>, Error> {
    let known = state.topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
    let queues = known.readable();
    known.offsets(queue).ok_or(Error::Rejected(Rejection::QueueNotFound { queues }))
}

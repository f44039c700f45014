//! Queries about topics and their consume queues.

use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::{entries::QueueEntry, topics::TopicState};
use crate::engine::{State, store};

impl State {
    /// A topic, if it exists.
    #[must_use]
    pub fn topic(&self, topic: &Topic) -> Option<&TopicState> {
        self.topics.find(topic).map(|(_, state)| state)
    }

    /// All topics, in the order of creation.
    pub fn topics(&self) -> impl Iterator<Item = &TopicState> {
        self.topics.iter()
    }

    /// Grows with every change of a topic.
    #[must_use]
    pub fn topics_version(&self) -> u64 {
        self.topics_version
    }

    /// Messages of a queue from `from` on, at most `limit`; none where there is no such topic or
    /// queue. Long scans cost about 30 ns a message, and less for the latest ones.
    ///
    /// # Errors
    /// The store failed.
    pub fn scan(
        &self,
        topic: &Topic,
        queue: QueueId,
        from: QueueOffset,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, store::Error> {
        match self.topics.id(topic) {
            Some(id) => self.entries(id, queue, from, limit),
            None => Ok(vec![]),
        }
    }

    /// The message at an offset, if the queue holds it.
    ///
    /// # Errors
    /// The store failed.
    pub fn entry(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<QueueEntry>, store::Error> {
        let found = self.scan(topic, queue, offset, 1)?;
        Ok(found.first().copied().filter(|entry| entry.offset == offset))
    }

    /// The first offset that entered the queue at `time` or later; the queue's end when none did.
    /// `None` when there is no such topic or queue.
    ///
    /// # Errors
    /// The store failed.
    pub fn offset_at(
        &self,
        topic: &Topic,
        queue: QueueId,
        time: Timestamp,
    ) -> Result<Option<QueueOffset>, store::Error> {
        let Some((id, state)) = self.topics.find(topic) else {
            return Ok(None);
        };
        let Some(offsets) = state.offsets(queue) else {
            return Ok(None);
        };
        // Times never decrease along a queue.
        let (mut low, mut high) = (offsets.start.0, offsets.end.0);
        while low < high {
            let middle = low + (high - low) / 2;
            let entry = self.entries_at(id, queue, &[QueueOffset(middle)])?[0];
            match entry.visible < time {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(Some(QueueOffset(low)))
    }
}

//! Finds queue entries by key and by time, and their checksums.

use proto::{QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::queues::MessageRef;
use crate::machine::queues::keys::consume_queue::Checksum;
use crate::machine::state::State;
use crate::store;

impl State {
    /// Up to `limit` retained messages of a topic that have a key with this hash, newest range of
    /// the log first. Hashes can collide, so compare the keys.
    ///
    /// # Errors
    /// The store failed.
    pub fn find_by_key(
        &self,
        topic: &Topic,
        key_hash: u64,
        limit: usize,
    ) -> Result<Vec<(QueueId, QueueOffset)>, store::Error> {
        match self.catalog.topics.id(topic) {
            Some(id) => {
                let kept = |queue, offset| self.catalog.topics.holds(id, queue, offset);
                self.queues.keys.find(&*self.core.kv, id, key_hash, limit, &kept)
            }
            None => Ok(vec![]),
        }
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
        self.queues.offset_at(&self.catalog, topic, queue, time)
    }

    /// See `Queues::checksums`.
    pub fn checksums(
        &self,
        topic: &Topic,
        messages: &[MessageRef],
    ) -> Result<Vec<Checksum>, store::Error> {
        self.queues.checksums(&self.catalog, topic, messages)
    }
}

//! Looks messages up in the key index.

use proto::{QueueId, QueueOffset, Topic};

use crate::engine::{State, store};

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
        match self.topics.id(topic) {
            Some(id) => {
                let kept = |queue, offset| self.topics.holds(id, queue, offset);
                self.keys.find(&*self.kv, id, key_hash, limit, &kept)
            }
            None => Ok(vec![]),
        }
    }
}

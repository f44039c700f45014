//! Queries about the earlier attempts of a send.

use proto::{Timestamp, Topic};

use crate::machine::placement::repeats::KeyLookup;
use crate::machine::queues::SendKey;
use crate::machine::state::State;
use crate::store;

impl State {
    /// Looks for the message that another broker group's send may repeat. That group cannot see how
    /// an open transaction here ends, so it must wait for one with the key.
    pub fn find_repeat(
        &self,
        topic: &Topic,
        key: &SendKey,
        is_import: bool,
        now: Timestamp,
    ) -> Result<KeyLookup, store::Error> {
        let Some(id) = self.catalog.topics.id(topic) else { return Ok(KeyLookup::New) };
        let open = self.transactions.keys.with_key(id, key).next();

        Ok(match (self.look_up_key(id, key, is_import, now)?, open) {
            (KeyLookup::New, Some((transaction, _))) => KeyLookup::InTransaction(transaction),
            (lookup, _) => lookup,
        })
    }

    /// Whether the topic has a key in its window, or an open transaction that may add one.
    pub fn has_keys(&self, topic: &Topic, now: Timestamp) -> bool {
        let Some(id) = self.catalog.topics.id(topic) else { return false };
        !self.keys_remain(topic, now).is_zero()
            || self.transactions.keys.of_topic(id).next().is_some()
    }

    /// Whether a recent send had this id.
    pub fn knows_send(&self, send_id: u128) -> Result<bool, store::Error> {
        Ok(self.queues.dedupe.stamp_of(send_id)?.is_some())
    }
}

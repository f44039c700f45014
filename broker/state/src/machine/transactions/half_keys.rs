//! The deduplication keys of unresolved transactions, in memory and in the store.
//!
//! ```text
//! key    22 | transaction 8
//! value  topic id 4 | is repeat 1 | send key
//! ```
//! A half message takes its key only when it is committed, so several may wait with the same one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::{Buf, BufMut, Bytes};

use crate::machine::base::DigestHasher;
use crate::machine::queues::SendKey;
use crate::store::{self, Batch, Family, Kv, TopicId, prefix};

#[derive(Debug, Clone)]
pub(crate) struct HalfKey {
    pub(crate) topic: TopicId,
    /// The message was stored by another send. Unlike that one's key, this does not expire.
    pub(crate) is_repeat: bool,
    pub(crate) key: SendKey,
}

impl HalfKey {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u32(self.topic.0);
        out.put_u8(self.is_repeat.into());
        self.key.encode(&mut out);
        out
    }

    fn decode(mut input: Bytes) -> Option<Self> {
        Some(Self {
            topic: TopicId(input.try_get_u32().ok()?),
            is_repeat: input.try_get_u8().ok()? != 0,
            key: SendKey::decode(&mut input)?,
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct HalfKeys {
    by_transaction: BTreeMap<u64, HalfKey>,
    /// Holds the topic, an index key and the transaction.
    index: BTreeSet<(TopicId, u128, u64)>,
}

impl HalfKeys {
    pub(super) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut all = Self::default();
        kv.scan(Family::State, &[prefix::HALF_KEY], &[prefix::HALF_KEY + 1], &mut |key, value| {
            let invalid = || store::corrupt("key of a half message", "record is truncated", key);
            let transaction = u64::from_be_bytes(key[1..].try_into().map_err(|_| invalid())?);
            let half = HalfKey::decode(Bytes::copy_from_slice(value)).ok_or_else(invalid)?;

            all.insert(transaction, half);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(all)
    }

    pub(crate) fn get(&self, transaction: u64) -> Option<&HalfKey> {
        self.by_transaction.get(&transaction)
    }

    pub(crate) fn put(&mut self, batch: &mut Batch, transaction: u64, mut half: HalfKey) {
        self.remove(batch, transaction);

        // A slice would keep the whole command in memory.
        half.key.message_id = Bytes::copy_from_slice(&half.key.message_id);
        batch.put(Family::State, &record_key(transaction), &half.encode());
        self.insert(transaction, half);
    }

    fn insert(&mut self, transaction: u64, half: HalfKey) {
        for key in half.key.index_keys() {
            self.index.insert((half.topic, key, transaction));
        }
        self.by_transaction.insert(transaction, half);
    }

    pub(crate) fn remove(&mut self, batch: &mut Batch, transaction: u64) -> Option<HalfKey> {
        let half = self.by_transaction.remove(&transaction)?;
        for key in half.key.index_keys() {
            self.index.remove(&(half.topic, key, transaction));
        }
        batch.delete(Family::State, &record_key(transaction));
        Some(half)
    }

    pub(crate) fn remove_topic(&mut self, batch: &mut Batch, topic: TopicId) {
        for transaction in self.of_topic(topic).collect::<Vec<_>>() {
            self.remove(batch, transaction);
        }
    }

    /// The transactions of a topic that have a key. One may be listed several times.
    pub(crate) fn of_topic(&self, topic: TopicId) -> impl Iterator<Item = u64> {
        let entries = self.index.range((topic, 0, 0)..=(topic, u128::MAX, u64::MAX));
        entries.map(|(.., transaction)| *transaction)
    }

    /// The transactions that wait with this key, or with one of its aliases.
    pub(crate) fn with_key(
        &self,
        topic: TopicId,
        key: &SendKey,
    ) -> impl Iterator<Item = (u64, &HalfKey)> {
        key.index_keys()
            .flat_map(move |key| self.index.range((topic, key, 0)..=(topic, key, u64::MAX)))
            .map(|(.., transaction)| (*transaction, &self.by_transaction[transaction]))
    }

    /// Marks the half messages that equal a message which has just taken its key.
    pub(crate) fn mark_repeats(&mut self, batch: &mut Batch, topic: TopicId, stored: &SendKey) {
        let mut repeats = Vec::new();
        for (transaction, half) in self.with_key(topic, stored) {
            if !half.is_repeat && half.key.digests.content == stored.digests.content {
                repeats.push((transaction, HalfKey { is_repeat: true, ..half.clone() }));
            }
        }

        for (transaction, half) in repeats {
            self.put(batch, transaction, half);
        }
    }

    pub(super) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (transaction, half) in &self.by_transaction {
            fold = fold.word(*transaction).bytes(&half.encode());
        }
        fold
    }
}

fn record_key(transaction: u64) -> [u8; 9] {
    let mut key = [prefix::HALF_KEY; 9];
    key[1..].copy_from_slice(&transaction.to_be_bytes());
    key
}

//! Copies: the entries that a resend, a redrive or a moved retry adds to a topic.
//!
//! A topic's size limit leaves them out, because otherwise one consumer group could evict the
//! messages of another. Their lengths are recorded, since an offloaded entry cannot be read when it
//! expires. Only the total of each topic is in memory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use proto::{QueueId, QueueOffset};

use super::keys;
use crate::machine::base::DigestHasher;
use crate::machine::queues::EntryKey;
use crate::machine::queues::keys::retained::LiveRefs;
use crate::store::{self, Batch, Kv, TopicId};

#[derive(Debug)]
pub(crate) struct Copies {
    kv: Arc<dyn Kv>,
    /// Topics without copies are omitted.
    totals: BTreeMap<TopicId, LiveRefs>,
    /// The lengths that the store does not have yet.
    pub(crate) unwritten: BTreeMap<EntryKey, u32>,
}

impl Copies {
    pub(super) fn load(kv: &Arc<dyn Kv>) -> Result<Self, store::Error> {
        let totals = keys::copy::load_totals(&**kv)?;
        Ok(Self { kv: Arc::clone(kv), totals, unwritten: BTreeMap::new() })
    }

    pub(crate) fn total(&self, topic: TopicId) -> LiveRefs {
        self.totals.get(&topic).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, batch: &mut Batch, entry: EntryKey, len: u32) {
        keys::copy::put(batch, entry, len);
        self.unwritten.insert(entry, len);

        let topic = entry.0;
        let total = self.totals.entry(topic).or_default();
        total.references += 1;
        total.bytes += u64::from(len);
        keys::copy::put_total(batch, topic, *total);
    }

    /// Visits the offset and the length of each copy. The offsets must not have expired, because
    /// the store may still have the records of those.
    pub(crate) fn visit(
        &self,
        topic: TopicId,
        queue: QueueId,
        offsets: &Range<QueueOffset>,
        mut visit: impl FnMut(QueueOffset, u32),
    ) -> Result<(), store::Error> {
        if offsets.is_empty() || !self.totals.contains_key(&topic) {
            return Ok(());
        }

        let entries = (topic, queue, offsets.start)..(topic, queue, offsets.end);
        keys::copy::scan(&*self.kv, &entries, &mut visit)?;
        for ((.., offset), len) in self.unwritten.range(entries) {
            visit(*offset, *len);
        }
        Ok(())
    }

    /// Removes the copies among the offsets that a queue has just lost.
    pub(crate) fn expire(
        &mut self,
        batch: &mut Batch,
        topic: TopicId,
        queue: QueueId,
        offsets: &Range<QueueOffset>,
    ) -> Result<(), store::Error> {
        let mut left = self.total(topic);
        self.visit(topic, queue, offsets, |_, len| {
            left.references -= 1;
            left.bytes -= u64::from(len);
        })?;
        if left == self.total(topic) {
            return Ok(());
        }

        keys::copy::delete(batch, &((topic, queue, offsets.start)..(topic, queue, offsets.end)));
        keys::copy::put_total(batch, topic, left);
        if left.references == 0 {
            self.totals.remove(&topic);
        } else {
            self.totals.insert(topic, left);
        }
        Ok(())
    }

    /// Forgets a deleted topic. Its records are deleted by range.
    pub(crate) fn forget(&mut self, topic: TopicId) {
        self.totals.remove(&topic);
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (topic, total) in &self.totals {
            fold = fold.word(topic.0.into()).word(total.references).word(total.bytes);
        }
        fold
    }
}

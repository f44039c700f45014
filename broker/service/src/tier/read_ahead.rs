//! Fetches the blocks that a consumer will read next.

use std::sync::Arc;

use futures::FutureExt;
use proto::QueueOffset;

use super::{Tier, TierError, lock};
use crate::machine::queues::EntryKey;

/// The distance that is read ahead in a queue. The blocks of small objects are small.
const WINDOW_BYTES: u64 = 2 << 20;
const WINDOW_BLOCKS: usize = 24;
/// Maximum read-aheads that wait for indexes.
const MAX_PLANNED: usize = 256;

impl Tier {
    /// Notes that a consumer reads a queue from this message on. Never waits.
    pub(crate) fn read_ahead(self: &Arc<Self>, key: EntryKey) {
        if self.enter_block(key) {
            self.start_window(key, WINDOW_BYTES);
        }
    }

    /// Fetches only the block of this message, if the cache has room. Never waits.
    pub(crate) fn prefetch(self: &Arc<Self>, key: EntryKey) {
        if self.blocks.lock().holding(key).next().is_none() {
            self.start_window(key, 1);
        }
    }

    fn start_window(self: &Arc<Self>, key: EntryKey, bytes: u64) {
        let mut planned = lock(&self.reading_ahead);
        if planned.len() < MAX_PLANNED && planned.insert(key) {
            let tier = Arc::clone(self);
            let task = async move {
                // The consumer gets the error when it reaches the block.
                let _ = tier.fill_window(key, bytes).await;
                lock(&tier.reading_ahead).remove(&key);
            };
            self.runtime.spawn(task.boxed());
        }
    }

    /// Returns whether the consumer has just reached the message's block. The blocks before it
    /// then count as read.
    fn enter_block(&self, key: EntryKey) -> bool {
        let mut slots = self.blocks.lock();
        let Some((&current, slot)) = slots.holding(key).next() else { return true };
        if std::mem::replace(&mut slot.is_followed, true) {
            return false;
        }
        slot.is_unread = true;
        let mut start = current.1;
        for ((end, first), slot) in slots.by_key.range_mut(..current).rev() {
            if *end != (key.0, key.1, start) || !std::mem::take(&mut slot.is_unread) {
                break;
            }
            start = *first;
        }
        true
    }

    async fn fill_window(self: &Arc<Self>, from: EntryKey, bytes: u64) -> Result<(), TierError> {
        let (topic, queue, mut offset) = from;
        let mut left = bytes.min(self.blocks.spare_bytes() as u64);
        let mut wanted = Vec::new();
        for step in 0..WINDOW_BLOCKS {
            if left == 0 {
                break;
            }
            let key = (topic, queue, offset);
            let cached =
                self.blocks.lock().holding(key).next().map(|((end, _), slot)| (end.2, slot.bytes));
            let (end, bytes) = if let Some((end, bytes)) = cached {
                // The current block does not count, since it alone may fill the window.
                (end, if step == 0 { 0 } else { bytes as u64 })
            } else {
                let Some(object) = self.object_at(key)? else { break };
                let average = u64::from(object.record.size).div_ceil(object.record.messages());
                let end = object
                    .record
                    .range(queue)
                    .end
                    .min(QueueOffset(offset.0 + left.div_ceil(average)));
                wanted.push((self.index(&object), object, offset..end));
                (end, (end.0 - offset.0) * average)
            };
            offset = end;
            left = left.saturating_sub(bytes);
        }
        for (index, object, offsets) in wanted {
            let index = index.wait().await?;
            let mut spare = self.blocks.spare_bytes();
            for info in index
                .blocks_from(queue, offsets.start)
                .take_while(|block| block.offsets().start < offsets.end)
            {
                if spare == 0 {
                    return Ok(());
                }
                spare = spare.saturating_sub(info.memory());
                self.block(&object, info, true);
            }
        }
        Ok(())
    }
}

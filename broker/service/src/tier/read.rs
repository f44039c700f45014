//! Reads the indexes and blocks of objects through the cache.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use proto::{QueueId, QueueOffset, Timestamp};
use raftmq_backup::Error;

use super::cache::{Load, Loaded, Slot, Slots};
use super::damage::BAD_CHECKSUM;
use super::format::{BLOCK_BYTES, Block, BlockInfo, Index, Part};
use super::name::ObjectName;
use super::{Tier, TierError};
use crate::machine::queues::EntryKey;
use crate::machine::tier::{Object, ObjectRecord};

/// Maximum reads in flight. One that is larger than a block counts as several.
pub(super) const MAX_READS: u32 = 64;
/// Maximum wait for a turn among those.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// The message after a block, and the block's first offset.
pub(super) type BlockKey = (EntryKey, QueueOffset);

impl Slots<BlockKey, Block> {
    /// The slots whose blocks hold a message. A stand-in may overlap other blocks.
    pub(super) fn holding(
        &mut self,
        entry: EntryKey,
    ) -> impl Iterator<Item = (&BlockKey, &mut Slot<Block>)> {
        let (topic, queue, offset) = entry;
        let key = |ahead| ((topic, queue, QueueOffset(offset.0 + ahead)), QueueOffset(0));
        let candidates = self.by_key.range_mut(key(1)..key(ObjectRecord::MAX_MESSAGES + 1));
        candidates.filter(move |((_, first), _)| *first <= offset)
    }
}

impl Tier {
    /// The block of a message, if it is in memory.
    pub(crate) fn cached(&self, key: EntryKey) -> Option<Arc<Block>> {
        self.blocks.lock().holding(key).find_map(|(_, slot)| slot.value())
    }

    /// The block of a message; `None` if that is not offloaded, or no longer retained.
    pub(crate) async fn fetch(
        self: &Arc<Self>,
        key: EntryKey,
    ) -> Result<Option<Arc<Block>>, TierError> {
        let Some(object) = self.object_at(key)? else { return Ok(None) };
        let Some(info) = self.index(&object).wait().await?.blocks_from(key.1, key.2).next() else {
            return Ok(None);
        };
        self.block(&object, info, false).wait().await.map(Some)
    }

    /// The first offset of a queue in an object that entered at `time` or later, or their end.
    pub(crate) async fn offset_at(
        self: &Arc<Self>,
        object: &Object,
        queue: QueueId,
        time: Timestamp,
    ) -> Result<QueueOffset, TierError> {
        let range = object.record.range(queue);
        if range.is_empty() || time.0 <= object.record.first_time {
            return Ok(range.start);
        }
        let index = self.index(object).wait().await?;
        let info = index.blocks_from(queue, range.start).find(|block| time.0 <= block.last_time);
        let Some(info) = info else { return Ok(range.end) };
        let block = self.block(object, info, false).wait().await?;
        let found = block.messages.iter().find(|(entry, _)| time <= entry.visible);
        Ok(found.map_or(info.offsets().end, |(entry, _)| entry.offset))
    }

    pub(super) fn object_at(&self, key: EntryKey) -> Result<Option<Object>, TierError> {
        Ok(self.state.read().tier.object_at(key)?)
    }

    pub(super) fn index(self: &Arc<Self>, object: &Object) -> Load<Index> {
        let part = Part::index_of(&object.record);
        self.indexes.get_or_load(object.record.serial, 2 * part.len as usize, false, || {
            let tier = Arc::clone(self);
            let object = object.clone();
            async move {
                let lost = Index::lost(&object.record);
                match tier.read_part(&object, part, &lost.blocks).await? {
                    Some(bytes) => {
                        Index::parse(&bytes).map(Loaded::Intact).ok_or_else(|| undecodable(&object))
                    }
                    None => Ok(Loaded::StandIn(lost)),
                }
            }
            .boxed()
        })
    }

    pub(super) fn block(
        self: &Arc<Self>,
        object: &Object,
        info: BlockInfo,
        is_unread: bool,
    ) -> Load<Block> {
        let key =
            ((object.id.topic, QueueId(info.queue), info.offsets().end), info.offsets().start);
        self.blocks.get_or_load(key, info.memory(), is_unread, || {
            let tier = Arc::clone(self);
            let object = object.clone();
            async move {
                let bytes = match info.part.len {
                    0 => None,
                    _ => tier.read_part(&object, info.part, &[info]).await?,
                };
                let loaded = if bytes.is_some() { Loaded::Intact } else { Loaded::StandIn };
                Block::parse(object.record.serial, &info, bytes)
                    .map(loaded)
                    .ok_or_else(|| undecodable(&object))
            }
            .boxed()
        })
    }

    /// Reads a part that these blocks need. `None` if it is damaged, and they were skipped.
    pub(super) async fn read_part(
        &self,
        object: &Object,
        part: Part,
        blocks: &[BlockInfo],
    ) -> Result<Option<Bytes>, TierError> {
        let turn = self.reads.acquire_many(part.len.div_ceil(BLOCK_BYTES).min(MAX_READS / 4));
        let _turn =
            tokio::time::timeout(QUEUE_TIMEOUT, turn).await.map_err(|_| TierError::timed_out())?;
        let result = match self.get_part(object, part).await {
            Ok(bytes) => {
                self.metrics.fetched_bytes.inc_by(part.len.into());
                Ok(Some(bytes))
            }
            Err(error) if error.is_damage() => {
                let damage = self.describe_damage(object, &error, blocks);
                // A skipped block must not hide other damage of its object.
                if !damage.skipped || !self.is_damaged(object) {
                    self.remember_damage(object, &damage);
                }
                if damage.skipped { Ok(None) } else { Err(TierError::damaged(&damage)) }
            }
            Err(error) => Err(error.into()),
        };
        self.set_failing(object.id, blocks, result.is_err());
        result
    }

    pub(super) async fn get_part(&self, object: &Object, part: Part) -> Result<Bytes, Error> {
        let name = ObjectName::of(object).to_string();
        let bytes = self.counted(self.store.get_range(&name, part.range()).await);
        self.note_read(object, part, bytes.as_ref().err());
        let bytes = bytes?;
        if part.matches(&bytes) { Ok(bytes) } else { Err(self.store.corrupt(&name, BAD_CHECKSUM)) }
    }
}

fn undecodable(object: &Object) -> TierError {
    TierError(format!("{} is intact, but this release cannot decode it", ObjectName::of(object)))
}

//! Verifies objects, and remembers those that are missing or corrupt.

use futures::{FutureExt, StreamExt, stream};
use proto::admin::{DamagedObject, OffsetRange};
use raftmq_backup::Error;

use super::format::{BlockInfo, Index, Part, Verifier};
use super::name::ObjectName;
use super::{Tier, TierError, lock, owner};
use crate::machine::tier::{Object, ObjectRecord};

pub(super) const BAD_CHECKSUM: &str = "its checksum does not match";
/// Maximum damaged objects that are remembered.
const MAX_DAMAGED: usize = 1024;
/// Maximum ranges in the text of an error.
const MAX_LISTED: usize = 16;
/// Parts of one object that are read at a time.
const CONCURRENT_PARTS: usize = 16;

impl TierError {
    pub(crate) fn damaged(DamagedObject { problem, topic, ranges, .. }: &DamagedObject) -> Self {
        let describe = |range: &OffsetRange| {
            format!(
                ", queue {} offsets {} to {}",
                range.queue_id, range.first_offset, range.last_offset
            )
        };
        let listed: String = ranges.iter().take(MAX_LISTED).map(describe).collect();
        let more = if ranges.len() > MAX_LISTED { ", and more" } else { "" };
        Self(format!("{problem} (topic {topic}{listed}{more}); see mqadmin verifyTier"))
    }
}

impl Tier {
    /// Reads a recorded object past the cache, or with `quick` its index. Returns its damage, or
    /// that the store refuses it alone. Fails if the store is down.
    pub(crate) async fn verify(
        &self,
        object: &Object,
        quick: bool,
    ) -> Result<Option<DamagedObject>, TierError> {
        let (error, blocks) = if quick {
            let Err(error) = self.get_part(object, Part::index_of(&object.record)).await else {
                return Ok(None);
            };
            (error, Index::lost(&object.record).blocks)
        } else {
            let _memory = self.reserve_transfer(object.record.size).await;
            let Err(damage) = self.compare(object).await else {
                lock(&self.damaged).remove(&object.id);
                return Ok(None);
            };
            damage
        };
        let damage = self.describe_damage(object, &error, &blocks);
        if error.is_damage() {
            self.remember_damage(object, &damage);
            return Ok(Some(damage));
        }
        self.note_read(object, Part::index_of(&object.record), Some(&error));
        if self.serves_owner().await { Ok(Some(damage)) } else { Err(error.into()) }
    }

    async fn serves_owner(&self) -> bool {
        let Some(directory) = self.state.read().tier.header.last_directory() else { return false };
        matches!(tokio::time::timeout(owner::INTERVAL, self.owner(directory)).await, Ok(Ok(_)))
    }

    /// Checks that the store returns an object that was just uploaded.
    pub(crate) async fn read_back(&self, object: &Object) -> Result<(), TierError> {
        self.compare(object).await.map_err(|(error, _)| error.into())
    }

    /// An error comes with the blocks that cannot be read.
    async fn compare(&self, object: &Object) -> Result<(), (Error, Vec<BlockInfo>)> {
        let name = ObjectName::of(object).to_string();
        let record = &object.record;
        let all = 0..record.size.into();
        let mut verifier = Verifier::new(record);
        let unreadable = |error| (error, Index::lost(record).blocks);
        let read =
            self.store.visit_range(&name, all.clone(), &mut |bytes| verifier.update(bytes)).await;
        match self.counted(read) {
            Err(Error::Corrupt { .. }) => return self.compare_parts(object).boxed().await,
            read => read.map_err(unreadable)?,
        }
        self.metrics.verified_bytes.inc_by(record.size.into());
        if verifier.is_intact() {
            return Ok(());
        }
        // Only the whole object shows which blocks are corrupt.
        let bytes = self.counted(self.store.get_range(&name, all).await).map_err(unreadable)?;
        corrupt_blocks(record, &bytes)
            .map_or(Ok(()), |blocks| Err((self.store.corrupt(&name, BAD_CHECKSUM), blocks)))
    }

    /// Reads each part by itself, for an object that the store does not deliver as a whole.
    async fn compare_parts(&self, object: &Object) -> Result<(), (Error, Vec<BlockInfo>)> {
        let unreadable = |error| (error, Index::lost(&object.record).blocks);
        let index =
            self.get_part(object, Part::index_of(&object.record)).await.map_err(unreadable)?;
        let Some(index) = Index::parse(&index) else { return Ok(()) };
        let blocks = index.blocks.iter().map(|block| (block.part, Some(*block)));
        let parts: Vec<_> =
            blocks.chain(index.pages.iter().map(|page| (page.part, None))).collect();
        let reads = stream::iter(parts).map(|(part, block)| {
            self.get_part(object, part).map(move |result| (result.err(), block)).boxed()
        });
        let mut reads = reads.buffered(CONCURRENT_PARTS);
        let mut found: Option<(Error, Vec<BlockInfo>)> = None;
        while let Some((error, block)) = reads.next().await {
            match error {
                Some(error @ Error::Corrupt { .. }) => {
                    found.get_or_insert((error, Vec::new())).1.extend(block);
                }
                Some(error) => return Err(unreadable(error)),
                None => {}
            }
        }
        found.map_or(Ok(()), Err)
    }

    pub(super) fn describe_damage(
        &self,
        object: &Object,
        error: &Error,
        blocks: &[BlockInfo],
    ) -> DamagedObject {
        let mut damage = DamagedObject {
            name: format!("{}/{}", self.broker_name, ObjectName::of(object)),
            problem: error.to_string(),
            is_unavailable: !error.is_damage(),
            ..Default::default()
        };
        // A missing object takes all its messages along, whichever were being read.
        let all =
            matches!(error, Error::Missing { .. }).then(|| Index::lost(&object.record).blocks);
        let blocks = all.as_deref().unwrap_or(blocks);
        for run in
            blocks.chunk_by(|a, b| a.queue == b.queue && a.offsets().end == b.offsets().start)
        {
            let range = OffsetRange {
                queue_id: run[0].queue,
                first_offset: run[0].offsets().start.0,
                last_offset: run[run.len() - 1].offsets().end.0 - 1,
            };
            damage.ranges.push(range);
        }
        damage.skipped = error.is_damage() && object.record.has_skipped(&damage.ranges);
        let state = self.state.read();
        let topic = state.catalog.topics.find_id(object.id.topic);
        damage.topic.extend(topic.map(|topic| topic.name().as_str()));
        damage.is_local = state.tier.cold(object.id.topic).end <= object.id.number;
        damage
    }

    pub(super) fn remember_damage(&self, object: &Object, damage: &DamagedObject) {
        let mut known = lock(&self.damaged);
        if known.len() >= MAX_DAMAGED {
            known.retain(|_, damage| !damage.skipped);
        }
        if known.len() < MAX_DAMAGED
            && known.insert(object.id, damage.clone()).is_none_or(|earlier| earlier.skipped)
            && !damage.skipped
        {
            let effect =
                if damage.is_local { "it will be uploaded again" } else { "its consumers wait" };
            tracing::error!(error = %TierError::damaged(damage), "a tiered object is unreadable; {effect}");
        }
    }

    pub(crate) fn is_damaged(&self, object: &Object) -> bool {
        lock(&self.damaged).get(&object.id).is_some_and(|damage| names(damage, object))
    }

    /// The damaged objects that this replica has met, unless they were dropped or replaced since.
    pub(crate) fn damaged(&self) -> Vec<(Object, DamagedObject)> {
        let known = lock(&self.damaged).clone();
        let mut current = Vec::new();
        for (id, mut damage) in known {
            let object = self.state.read().tier.live_object(id).ok().flatten();
            if let Some(object) = object.filter(|object| names(&damage, object)) {
                damage.skipped = object.record.has_skipped(&damage.ranges);
                lock(&self.damaged).entry(id).and_modify(|known| known.skipped = damage.skipped);
                current.push((object, damage));
            } else {
                lock(&self.damaged).remove(&id);
            }
        }
        current
    }
}

fn names(damage: &DamagedObject, object: &Object) -> bool {
    ObjectName::parse(&damage.name) == Some(ObjectName::of(object))
}

/// `None` if the object is intact. No block is affected if only keys are corrupt.
pub(super) fn corrupt_blocks(record: &ObjectRecord, bytes: &[u8]) -> Option<Vec<BlockInfo>> {
    let Some(mut index) = Part::index_of(record).within(bytes).and_then(Index::parse) else {
        return Some(Index::lost(record).blocks);
    };
    index.blocks.retain(|block| block.part.within(bytes).is_none());
    index.pages.retain(|page| page.part.within(bytes).is_none());
    (!index.blocks.is_empty() || !index.pages.is_empty()).then_some(index.blocks)
}

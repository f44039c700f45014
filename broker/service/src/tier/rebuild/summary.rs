//! The facts about an object that its index has.

use std::ops::Range;

use bytes::{Buf, Bytes};
use proto::Topic;
use raftmq_backup::{Error, Store};

use crate::machine::tier::ObjectRecord;
use crate::tier::format::{Index, MESSAGE_HEADER};
use crate::tier::name::ObjectName;

/// The first read takes this much of an object's end, which holds most indexes.
const TAIL_BYTES: u64 = 16 << 10;
/// The index is followed by its length.
const LENGTH_BYTES: u64 = 4;

#[derive(Debug, Clone)]
pub(super) struct Summary {
    pub(super) name: ObjectName,
    /// The position of its directory; a higher one is later.
    pub(super) rank: usize,
    pub(super) topic: Topic,
    /// Lacks the first time and the offsets.
    pub(super) record: ObjectRecord,
    /// By queue. Empty for one that has no message here.
    pub(super) offsets: Vec<Range<u64>>,
    /// The position of each queue's first message.
    pub(super) positions: Vec<u64>,
}

impl Summary {
    pub(super) async fn read(
        store: &Store,
        name: ObjectName,
        size: u64,
        rank: usize,
    ) -> Result<Self, Error> {
        let path = name.to_string();
        let corrupt = || store.corrupt(&path, "its index cannot be read");
        if size < LENGTH_BYTES {
            return Err(corrupt());
        }
        let mut tail = store.get_range(&path, size.saturating_sub(TAIL_BYTES)..size).await?;
        let len = tail.last_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes));
        let start = size.checked_sub(u64::from(len) + LENGTH_BYTES).ok_or_else(corrupt)?;
        match usize::try_from(size - start).ok().and_then(|len| tail.len().checked_sub(len)) {
            Some(before) => tail.advance(before),
            None => tail = store.get_range(&path, start..size).await?,
        }
        Self::of(name, size, rank, &tail).ok_or_else(corrupt)
    }

    fn of(name: ObjectName, size: u64, rank: usize, index_bytes: &Bytes) -> Option<Self> {
        let index = Index::parse(index_bytes)?;
        let mut record = ObjectRecord {
            directory: name.directory,
            term: name.term,
            nonce: name.nonce,
            size: size.try_into().ok()?,
            index_len: index_bytes.len().try_into().ok()?,
            index_crc: crc32fast::hash(index_bytes),
            ..ObjectRecord::default()
        };
        let mut offsets = vec![0..0; index.blocks.last()?.queue as usize + 1];
        let mut positions = Vec::new();
        for blocks in index.blocks.chunk_by(|a, b| a.queue == b.queue) {
            let first = blocks[0];
            let last = blocks[blocks.len() - 1];
            *offsets.get_mut(first.queue as usize)? = first.offsets().start.0..last.offsets().end.0;
            positions.push(first.part.range().start);
            record.last_time = record.last_time.max(last.last_time);
        }
        for block in &index.blocks {
            let headers = u32::try_from(block.count as usize * MESSAGE_HEADER).ok()?;
            record.message_bytes += block.part.len.checked_sub(headers)?;
        }
        Some(Self { name, rank, topic: index.topic.parse().ok()?, record, offsets, positions })
    }

    /// When its first message entered its queue. Damage only makes the result less exact.
    pub(super) async fn first_time(&self, store: &Store) -> Result<u64, Error> {
        let mut first = self.record.last_time;
        for &position in &self.positions {
            let header = position..position + MESSAGE_HEADER as u64;
            match store.get_range(&self.name.to_string(), header).await {
                Ok(header) => {
                    first = first
                        .min(header.last_chunk().map_or(first, |bytes| u64::from_be_bytes(*bytes)));
                }
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(first)
    }
}

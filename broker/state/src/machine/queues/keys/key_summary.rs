//! Summaries of the message key index: one lookup finds which of [`RUN`] blocks may contain a key.
//!
//! ```text
//! key    block 8 | ffffffff | highest entry 8 | chunk 4
//! value  4 * n, sorted:  27 bits of the key's fingerprint | 5 bits of its block's place in the run
//! ```
//! A summary uses the block number after its run, and its values are padded to a multiple of 20
//! bytes. A release without summaries reads it as a block of a deleted topic.
//!
//! Records are written from the highest entries down, and only the lowest has chunk 0. Without that
//! one, a summary is incomplete and counts as a block of a deleted topic too.

use std::ops::ControlFlow;

use bytes::BufMut;

use super::message_key::SUMMARY_TOPIC;
use crate::machine::queues::keys;
use crate::store::{Batch, Error, Family, Kv, TopicId};

/// Blocks that one summary covers.
pub(crate) const RUN: u32 = 32;
/// Entries in one record: 2.5 KiB.
const CHUNK_ENTRIES: usize = 640;
/// Entries in 20 bytes.
const PADDED_TO: usize = 5;

/// The summary entry for a key in the block at this index of its run.
pub(crate) fn entry(topic: TopicId, hash: u64, place: u32) -> u32 {
    let mixed = (hash ^ u64::from(topic.0)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    u32::try_from(mixed >> 37).expect("27 bits") * RUN + place
}

/// The unwritten entries of a summary, partitioned by their first byte so that they can be sorted
/// and written in steps.
#[derive(Debug, Default)]
pub(crate) struct Builder(Vec<Vec<u32>>);

impl Builder {
    pub(crate) fn add(&mut self, entry: u32) {
        let part = (entry >> 24) as usize;
        if self.0.len() <= part {
            self.0.resize_with(part + 1, Vec::new);
        }
        self.0[part].push(entry);
    }

    /// Like [`places`], for the blocks that were added so far.
    pub(crate) fn places(&self, topic: TopicId, hash: u64) -> u32 {
        let lowest = entry(topic, hash, 0);
        let part = self.0.get((lowest >> 24) as usize).map_or(&[][..], Vec::as_slice);
        let places = part.iter().map(|entry| entry.wrapping_sub(lowest));
        places.filter(|place| *place < RUN).fold(0, |all, place| all | 1 << place)
    }

    /// Writes about `most` more entries of the summary as this block. Returns whether it is complete.
    pub(crate) fn write(&mut self, batch: &mut Batch, block: u64, most: usize) -> bool {
        self.0.retain(|part| !part.is_empty());
        let mut entries = Vec::new();
        while entries.len() < most
            && let Some(part) = self.0.pop()
        {
            entries.extend(part);
        }
        put(batch, block, entries, u32::from(!self.0.is_empty()));
        self.0.is_empty()
    }
}

fn put(batch: &mut Batch, block: u64, mut entries: Vec<u32>, first_chunk: u32) {
    entries.sort_unstable();
    entries.dedup();
    for (number, chunk) in (first_chunk..).zip(entries.chunks(CHUNK_ENTRIES)) {
        let last = chunk[chunk.len() - 1];
        let padded = chunk.iter().chain(std::iter::repeat(&last));
        let mut value = Vec::with_capacity(4 * CHUNK_ENTRIES);
        padded.take(chunk.len().next_multiple_of(PADDED_TO)).for_each(|hash| value.put_u32(*hash));
        let key = keys::message_key::key(block, SUMMARY_TOPIC, last.into(), number);
        batch.put(Family::Keys, &key, &value);
    }
}

/// A bitmap of the run's blocks that may contain the key.
pub(crate) fn places(kv: &dyn Kv, block: u64, topic: TopicId, hash: u64) -> Result<u32, Error> {
    let lowest = entry(topic, hash, 0);
    let highest = entry(topic, hash, RUN - 1);
    let from = keys::message_key::key(block, SUMMARY_TOPIC, lowest.into(), 0);
    let below = keys::message_key::key(block, SUMMARY_TOPIC, u64::MAX, 0);
    let mut places = 0;
    kv.scan(Family::Keys, &from, &below, &mut |_, value| {
        for entry in value.as_chunks().0.iter().copied().map(u32::from_be_bytes) {
            if entry > highest {
                return Ok(ControlFlow::Break(()));
            }
            if entry >= lowest {
                places |= 1 << (entry - lowest);
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(places)
}

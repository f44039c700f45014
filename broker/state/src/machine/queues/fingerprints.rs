//! The index of the dedupe window: 8 bytes for each send.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use hashbrown::HashTable;

/// One shard is rebuilt at a time, which keeps pauses short. With this many, a full window fills
/// each to two thirds of 4,096 slots: 13.5 MiB in all.
const SHARDS: usize = 384;

/// Maps a dedup id to the numbers of the sends that may have it.
#[derive(Debug)]
pub(crate) struct Fingerprints {
    /// Keyed, so that clients cannot choose ids that collide. Collisions change no outcome.
    hasher: RandomState,
    shards: Vec<HashTable<Slot>>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Fingerprint {
    shard: usize,
    bits: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Slot {
    bits: u32,
    /// The low half of the send's number.
    number: u32,
}

impl Slot {
    fn number_in(self, window: &Range<u64>) -> Option<u64> {
        let number = window.start + u64::from(self.number.wrapping_sub(low(window.start)));
        (number < window.end).then_some(number)
    }
}

impl Fingerprints {
    pub(crate) fn new() -> Self {
        Self { hasher: RandomState::new(), shards: vec![HashTable::new(); SHARDS] }
    }

    pub(crate) fn of(&self, id: u128) -> Fingerprint {
        let hash = self.hasher.hash_one(id);
        Fingerprint { shard: low(hash >> 32) as usize % SHARDS, bits: low(hash) }
    }

    /// The sends in `window` that may have this fingerprint, in any order.
    pub(crate) fn candidates(
        &self,
        Fingerprint { shard, bits }: Fingerprint,
        window: Range<u64>,
    ) -> impl Iterator<Item = u64> {
        let slots = self.shards[shard].iter_hash(hash(bits)).filter(move |slot| slot.bits == bits);
        slots.filter_map(move |slot| slot.number_in(&window))
    }

    /// Adds a send. A full shard first drops the sends outside `window`.
    pub(crate) fn insert(
        &mut self,
        Fingerprint { shard, bits }: Fingerprint,
        number: u64,
        window: &Range<u64>,
    ) {
        let add = |table: &mut HashTable<Slot>, slot: Slot| {
            table.insert_unique(hash(slot.bits), slot, |slot| hash(slot.bits));
        };
        let table = &mut self.shards[shard];
        if table.len() == table.capacity() {
            // Removing in place would leave tombstones, and they make the table double.
            let live: Vec<_> =
                table.drain().filter(|slot| slot.number_in(window).is_some()).collect();
            table.reserve(live.len() + live.len() / 8, |slot| hash(slot.bits));
            live.into_iter().for_each(|slot| add(table, slot));
        }
        add(table, Slot { bits, number: low(number) });
    }

    pub(crate) fn remove(&mut self, Fingerprint { shard, bits }: Fingerprint, number: u64) {
        let wanted = Slot { bits, number: low(number) };
        if let Ok(entry) = self.shards[shard].find_entry(hash(bits), |slot| *slot == wanted) {
            entry.remove();
        }
    }

    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        self.shards.iter().map(HashTable::allocation_size).sum()
    }
}

/// The table uses the highest and the lowest bits of a hash.
fn hash(bits: u32) -> u64 {
    u64::from(bits) << 32 | u64::from(bits)
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half is meant")]
fn low(number: u64) -> u32 {
    number as u32
}

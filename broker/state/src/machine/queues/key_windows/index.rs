//! Finds the pages that may hold a key, with under 5 bytes of memory for each key.
//!
//! A slot has too little of its key to be moved, so no table ever grows or loses a slot. New keys
//! fill the newest table, and a table is dropped as a whole once its pages have expired.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;

use super::PAGE_KEYS;

/// A slot has 24 bits: the page, counted from the table's first, and some bits of the hash.
const PAGE_BITS: u32 = 14;
const HASH_BITS: u32 = 10;
/// Keys in a table. Both fill a power of two to seven eighths, as the table does.
const MIN_KEYS: u64 = 7 << 7;
const MAX_KEYS: u64 = 7 << 17;

const _: () = assert!(MAX_KEYS / PAGE_KEYS + 1 < 1 << PAGE_BITS);

#[derive(Debug, Default)]
pub(super) struct Index {
    /// Keyed, so that clients cannot choose keys that collide. Collisions change no outcome.
    hasher: RandomState,
    /// Oldest first.
    tables: VecDeque<Table>,
}

#[derive(Debug)]
struct Table {
    first_page: u64,
    slots: HashTable<[u8; 3]>,
}

/// The table itself uses the lowest bits of a hash, and the highest.
fn bits_of(hash: u64) -> u64 {
    hash >> 32 & ((1 << HASH_BITS) - 1)
}

impl Index {
    /// Adds a key of the last page. A new table gets room for about `expected` keys.
    pub(super) fn insert(&mut self, key: u128, page: u64, expected: u64) {
        if self.tables.back().is_none_or(|table| table.slots.len() == table.slots.capacity()) {
            let keys = usize::try_from(expected.clamp(MIN_KEYS, MAX_KEYS)).expect("it is bounded");
            self.tables
                .push_back(Table { first_page: page, slots: HashTable::with_capacity(keys) });
        }
        let table = self.tables.back_mut().expect("there is one with room");
        let page = page - table.first_page;
        assert!(page < 1 << PAGE_BITS, "the pages of a table are full");
        let hash = self.hasher.hash_one(key);
        let [low, middle, high, ..] = (page << HASH_BITS | bits_of(hash)).to_le_bytes();
        table.slots.insert_unique(hash, [low, middle, high], |_| unreachable!("it has room"));
    }

    /// The pages that may hold the key, newest first. Some may have expired.
    pub(super) fn pages(&self, key: u128) -> Vec<u64> {
        let hash = self.hasher.hash_one(key);
        let mut pages = Vec::new();
        for table in &self.tables {
            for &[low, middle, high] in table.slots.iter_hash(hash) {
                let slot = u64::from(u32::from_le_bytes([low, middle, high, 0]));
                if slot & ((1 << HASH_BITS) - 1) == bits_of(hash) {
                    pages.push(table.first_page + (slot >> HASH_BITS));
                }
            }
        }
        pages.sort_unstable_by(|a, b| b.cmp(a));
        pages.dedup();
        pages
    }

    /// Drops the tables that have only pages below this one.
    pub(super) fn forget_below(&mut self, page: u64) {
        while self.tables.get(1).is_some_and(|next| next.first_page < page) {
            self.tables.pop_front();
        }
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.tables.iter().map(|table| table.slots.allocation_size()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_takes_under_five_bytes_and_is_found_until_its_table_is_dropped() {
        let keys = 2 * MAX_KEYS;
        let mut index = Index::default();
        for number in 0..keys {
            index.insert(number.into(), number / PAGE_KEYS, number);
        }
        assert!((index.bytes() as u64) < 5 * keys, "{} bytes", index.bytes());
        let is_found =
            |index: &Index, number: u64| index.pages(number.into()).contains(&(number / PAGE_KEYS));
        assert!((0..keys).step_by(97).all(|number| is_found(&index, number)));
        let false_matches =
            (keys..keys + 100_000).filter(|key| !index.pages((*key).into()).is_empty());
        assert!(false_matches.count() < 1000);

        let first = keys - 1000;
        index.forget_below(first / PAGE_KEYS);
        assert!((first..keys).all(|number| is_found(&index, number)));
        assert!((index.bytes() as u64) < 5 * MAX_KEYS);
    }
}

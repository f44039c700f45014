//! Turns the deletion of a short range into deletions of its keys.
//!
//! RocksDB keeps every range tombstone in memory until a compaction drops it, and sorts those of a
//! memtable again at the first read after each new one. Overlapping ones take quadratic space. The
//! tombstone of a single key costs nothing but its bytes. So only long ranges, which are few, stay
//! range deletions.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use super::kv::{Batch, Edit, Error, Family, Kv};

/// The most stored keys in a range that is deleted key by key.
pub(crate) const SHORT_RANGE: usize = 256;
/// The most stored keys that one batch reads for this, which bounds the time of a write.
const MAX_KEYS_READ: usize = 65_536;

impl Batch {
    pub(crate) fn range_deletions(&self) -> usize {
        self.changes().filter(|(_, edit)| matches!(edit, Edit::DeleteRange { .. })).count()
    }

    /// A batch with the same effect on `kv`, and without deletions of short ranges.
    pub(crate) fn without_short_ranges(&self, kv: &dyn Kv) -> Result<Self, Error> {
        let mut batch = Self::default();
        // The keys that the store does not have yet.
        let mut put = BTreeSet::new();
        let mut keys_read = 0;
        for (family, edit) in self.changes() {
            match edit {
                Edit::Put { key, value } => {
                    put.insert((family, key));
                    batch.put(family, key, value);
                }
                Edit::Delete { key } => batch.delete(family, key),
                Edit::DeleteRange { from, below } if below <= from => {}
                Edit::DeleteRange { from, below } if keys_read >= MAX_KEYS_READ => {
                    batch.delete_range(family, from, below);
                }
                Edit::DeleteRange { from, below } => {
                    let stored = first_keys(kv, family, from, below)?;
                    keys_read += stored.len();
                    if stored.len() > SHORT_RANGE {
                        batch.delete_range(family, from, below);
                        continue;
                    }
                    stored.iter().for_each(|key| batch.delete(family, key));
                    for (_, key) in put.extract_if((family, from)..(family, below), |_| true) {
                        batch.delete(family, key);
                    }
                }
            }
        }
        Ok(batch)
    }
}

/// The keys of a short range, or one more than that.
fn first_keys(
    kv: &dyn Kv,
    family: Family,
    from: &[u8],
    below: &[u8],
) -> Result<Vec<Vec<u8>>, Error> {
    let mut keys = Vec::new();
    kv.scan(family, from, below, &mut |key, _| {
        keys.push(key.to_vec());
        Ok(if keys.len() > SHORT_RANGE {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::memory::Memory;

    const FAMILIES: [Family; 2] = [Family::State, Family::Queue];

    fn filled(keys: u32) -> Memory {
        let kv = Memory::new();
        let mut batch = Batch::default();
        for family in FAMILIES {
            (0..keys).for_each(|key| batch.put(family, &(2 * key).to_be_bytes(), b"old"));
        }
        kv.write(&batch).unwrap();
        kv
    }

    fn records(kv: &Memory) -> Vec<(Family, Vec<u8>, Vec<u8>)> {
        let mut all = Vec::new();
        for family in FAMILIES {
            let mut visit = |key: &[u8], value: &[u8]| {
                all.push((family, key.to_vec(), value.to_vec()));
                Ok(ControlFlow::Continue(()))
            };
            kv.scan(family, &[], &[u8::MAX], &mut visit).unwrap();
        }
        all
    }

    /// Deletes `count` ranges of `keys` stored keys each, and returns how many stay ranges.
    fn ranges_left(count: usize, keys: usize) -> usize {
        let count = u32::try_from(count).unwrap();
        let keys = u32::try_from(keys).unwrap();
        let mut batch = Batch::default();
        for range in 0..count {
            let [from, below] = [range, range + 1].map(|range| (2 * keys * range).to_be_bytes());
            batch.delete_range(Family::Queue, &from, &below);
        }
        batch.without_short_ranges(&filled(count * keys)).unwrap().range_deletions()
    }

    #[test]
    fn only_long_ranges_stay() {
        assert_eq!(ranges_left(3, 1), 0);
        assert_eq!(ranges_left(3, SHORT_RANGE), 0);
        assert_eq!(ranges_left(3, SHORT_RANGE + 1), 3);
    }

    #[test]
    fn one_batch_reads_a_bounded_number_of_keys() {
        assert_eq!(ranges_left(MAX_KEYS_READ / SHORT_RANGE + 5, SHORT_RANGE), 5);
    }

    proptest! {
        #[test]
        fn the_effect_is_the_same(
            edits in prop::collection::vec((0..2_usize, 0..3_u8, 0..700_u32, 0..700_u32), 0..40),
        ) {
            let mut batch = Batch::default();
            for (family, kind, key, len) in edits {
                let family = FAMILIES[family];
                let from = key.to_be_bytes();
                match kind {
                    0 => batch.put(family, &from, &len.to_be_bytes()),
                    1 => batch.delete(family, &from),
                    _ => batch.delete_range(family, &from, &(key + len).to_be_bytes()),
                }
            }
            let expected = filled(350);
            let actual = filled(350);
            expected.write(&batch).unwrap();
            actual.write(&batch.without_short_ranges(&actual).unwrap()).unwrap();
            prop_assert_eq!(records(&actual), records(&expected));
        }
    }
}

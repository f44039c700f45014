//! A table whose oldest rows are dropped first.
//!
//! [`ExpiringTable`] keeps the rows in memory, their index by time and their records in the store
//! in step. A [`Schema`] gives the bytes of one table. Each feature decides when its rows are due,
//! and how many it drops at once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::{ControlFlow, Deref};

use proto::Timestamp;

use super::DigestHasher;
use crate::store::{Batch, Error, Family, Kv, corrupt};

/// The rows of one table. The bytes of its records and its digest are formats: they never change.
pub(crate) trait Schema {
    /// The digest visits the rows in the order of their keys.
    type Key: Ord + Clone + Debug;
    type Value: Debug;

    /// The first byte of each key in the store.
    const PREFIX: u8;
    /// What an error calls a corrupt record.
    const RECORD: &'static str;

    /// The time by which rows are dropped. Rows of equal times go in the order of their keys.
    fn time(value: &Self::Value) -> Timestamp;

    /// The whole key of the record, with [`Self::PREFIX`].
    fn key_bytes(key: &Self::Key) -> impl AsRef<[u8]>;

    fn value_bytes(value: &Self::Value) -> impl AsRef<[u8]>;

    /// Reads a record with its whole key. The error says what is wrong with it.
    fn parse(key: &[u8], value: &[u8]) -> Result<(Self::Key, Self::Value), &'static str>;

    fn fold(fold: DigestHasher, key: &Self::Key, value: &Self::Value) -> DigestHasher;
}

/// It is read like a map. Every change is also written to a batch.
#[derive(Debug)]
pub(crate) struct ExpiringTable<S: Schema> {
    rows: BTreeMap<S::Key, S::Value>,
    by_time: BTreeSet<(Timestamp, S::Key)>,
}

impl<S: Schema> Default for ExpiringTable<S> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), by_time: BTreeSet::new() }
    }
}

impl<S: Schema> Deref for ExpiringTable<S> {
    type Target = BTreeMap<S::Key, S::Value>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl<S: Schema> ExpiringTable<S> {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, Error> {
        let mut table = Self::default();
        kv.scan(Family::State, &[S::PREFIX], &[S::PREFIX + 1], &mut |stored_key, stored_value| {
            let parsed = S::parse(stored_key, stored_value);
            let (key, value) = parsed.map_err(|problem| corrupt(S::RECORD, problem, stored_key))?;
            table.insert(key, value);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(table)
    }

    /// Adds a row, or replaces the one with this key.
    pub(crate) fn put(&mut self, batch: &mut Batch, key: S::Key, value: S::Value) {
        batch.put(Family::State, S::key_bytes(&key).as_ref(), S::value_bytes(&value).as_ref());
        self.insert(key, value);
    }

    fn insert(&mut self, key: S::Key, value: S::Value) {
        let time = S::time(&value);
        let mut index_entry = (time, key.clone());

        if let Some(previous) = self.rows.insert(key, value) {
            index_entry.0 = S::time(&previous);
            self.by_time.remove(&index_entry);
        }
        self.by_time.insert((time, index_entry.1));
    }

    /// Does nothing if there is no such row.
    pub(crate) fn delete(&mut self, batch: &mut Batch, key: &S::Key) {
        let Some((key, value)) = self.rows.remove_entry(key) else { return };
        batch.delete(Family::State, S::key_bytes(&key).as_ref());
        self.by_time.remove(&(S::time(&value), key));
    }

    /// Deletes the oldest row if `is_due` accepts its time, and returns its key.
    pub(crate) fn pop_oldest_if(
        &mut self,
        batch: &mut Batch,
        is_due: impl FnOnce(Timestamp) -> bool,
    ) -> Option<S::Key> {
        let (time, _) = self.by_time.first()?;
        if is_due(*time) { self.pop_oldest(batch) } else { None }
    }

    /// Deletes the oldest row, and returns its key.
    pub(crate) fn pop_oldest(&mut self, batch: &mut Batch) -> Option<S::Key> {
        let (_, key) = self.by_time.pop_first()?;
        self.rows.remove(&key);
        batch.delete(Family::State, S::key_bytes(&key).as_ref());
        Some(key)
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.rows.iter().fold(fold, |fold, (key, value)| S::fold(fold, key, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    /// The value of each row is its time.
    #[derive(Debug)]
    struct Sample;

    impl Schema for Sample {
        type Key = u8;
        type Value = u8;

        const PREFIX: u8 = 1;
        const RECORD: &'static str = "sample";

        fn time(value: &u8) -> Timestamp {
            Timestamp((*value).into())
        }

        fn key_bytes(key: &u8) -> impl AsRef<[u8]> {
            [Self::PREFIX, *key]
        }

        fn value_bytes(value: &u8) -> impl AsRef<[u8]> {
            [*value]
        }

        fn parse(key: &[u8], value: &[u8]) -> Result<(u8, u8), &'static str> {
            match (key, value) {
                ([_, key], [value]) => Ok((*key, *value)),
                _ => Err("it has a wrong length"),
            }
        }

        fn fold(fold: DigestHasher, key: &u8, value: &u8) -> DigestHasher {
            fold.bytes(&[*key, *value])
        }
    }

    fn table(batch: &mut Batch, rows: &[(u8, u8)]) -> ExpiringTable<Sample> {
        let mut table = ExpiringTable::default();
        for &(key, time) in rows {
            table.put(batch, key, time);
        }
        table
    }

    #[test]
    fn a_row_expires_by_its_latest_time() {
        let mut batch = Batch::default();
        let mut table = table(&mut batch, &[(1, 10), (3, 20), (2, 20), (1, 30)]);

        let pop = || table.pop_oldest_if(&mut batch, |time| time < Timestamp(30));
        assert_eq!(Vec::from_iter(std::iter::from_fn(pop)), [2, 3]);
        assert_eq!(*table, BTreeMap::from([(1, 30)]));
    }

    #[test]
    fn evicted_and_deleted_rows_leave_the_store() {
        let mut batch = Batch::default();
        let mut table = table(&mut batch, &[(1, 10), (2, 30), (3, 20)]);
        table.delete(&mut batch, &1);
        assert_eq!(table.pop_oldest(&mut batch), Some(3));

        let kv = Memory::new();
        kv.write(&batch).unwrap();
        let loaded = ExpiringTable::<Sample>::load(&kv).unwrap();
        assert_eq!(*loaded, BTreeMap::from([(2, 30)]));
        assert_eq!(loaded.by_time, table.by_time);
    }
}

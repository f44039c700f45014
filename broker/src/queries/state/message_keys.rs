//! The message key index: recent keys in memory and in the key log, older ones in blocks.
//!
//! A summary is valid for a block of its run as long as the preceding block exists: keys move only
//! from a block to the next, which deletes the former, and never past a summary.

use std::collections::BTreeSet;

use proto::{QueueId, QueueOffset};

use crate::{
    engine::{
        keys::frontier::Frontier,
        store::{self, Batch, Kv, TopicId},
    },
    queries::keys::{self, key_log::KeyIndexEntry, key_summary::RUN},
};

/// Number of unsealed keys at which they are sealed into a block. They take 1.5 MiB, and a query
/// scans all of them.
const OPEN_MAX: usize = 65_536;
/// Keys that compaction scans per sealed block. More than a block holds, so that blocks cannot
/// accumulate.
const COMPACTION_KEYS: usize = 2 * OPEN_MAX;
/// The minimum cost of scanning a block, in keys.
const MIN_BLOCK_COST: usize = 256;
/// Adjacent blocks are merged if they have at most this many keys in total.
const MERGED_MAX: usize = OPEN_MAX / 2;

#[derive(Debug)]
pub(crate) struct MessageKeys {
    /// Unsealed keys, in arrival order.
    open: Vec<KeyIndexEntry>,
    /// How many of the unsealed keys are in the key log.
    written: usize,
    counters: KeyCounters,
    /// The numbers of the stored blocks.
    blocks: BTreeSet<u64>,
    /// The stored blocks that are summaries.
    summaries: BTreeSet<u64>,
    /// The entries of the next summary, and the number of blocks that they cover. A restart begins
    /// a new run.
    run: (Vec<u32>, u32),
    /// The block at which compaction resumes.
    compacted: u64,
}

/// A block that compaction has scanned.
struct CompactedBlock {
    block: u64,
    /// Whether the block must be rewritten.
    changed: bool,
    /// The block's remaining keys.
    keys: Vec<KeyIndexEntry>,
}

/// Counts over the life of the broker group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyCounters {
    /// Keys so far.
    pub(crate) next: u64,
    /// Keys in blocks.
    pub(crate) sealed: u64,
    pub(crate) blocks: u64,
}

impl MessageKeys {
    pub(crate) fn load(kv: &dyn Kv, frontier: &Frontier) -> Result<Self, store::Error> {
        let open = keys::key_log::load(kv, frontier.keys_sealed)?;
        let counters = KeyCounters {
            next: frontier.keys_next,
            sealed: frontier.keys_sealed,
            blocks: frontier.key_blocks,
        };
        assert_eq!(counters.sealed + open.len() as u64, counters.next, "the key log is complete");
        let found = keys::message_key::blocks_and_summaries(kv)?;
        let summaries = found.iter().filter(|(_, is)| **is).map(|(block, _)| *block).collect();
        let (blocks, run) = (found.into_keys().collect(), Default::default());
        Ok(Self { written: open.len(), open, counters, blocks, summaries, run, compacted: 0 })
    }

    pub(crate) fn counters(&self) -> KeyCounters {
        self.counters
    }

    pub(crate) fn add(&mut self, keyed: KeyIndexEntry) {
        self.open.push(keyed);
        self.counters.next += 1;
    }

    /// Adds the keys since the last call to the batch. They go to the key log, unless there are
    /// many unsealed keys or `seal` is set; then all unsealed keys are written as a block. Set
    /// `seal` before a flush, so that keys reach the disk once instead of twice. Returns whether a
    /// block was sealed, in which case the key log can be trimmed.
    pub(crate) fn write(&mut self, batch: &mut Batch, seal: bool) -> bool {
        if self.open.len() >= OPEN_MAX || (seal && !self.open.is_empty()) {
            self.open.sort_unstable();
            keys::message_key::put(batch, self.counters.blocks, &self.open);
            self.blocks.insert(self.counters.blocks);
            self.counters.blocks += 1;
            self.counters.sealed = self.counters.next;
            self.summarize(batch);
            self.open.clear();
            self.written = 0;
            return true;
        }
        if self.written < self.open.len() {
            let first = self.counters.sealed + self.written as u64;
            keys::key_log::put(batch, first, &self.open[self.written..]);
            self.written = self.open.len();
        }
        false
    }

    /// Adds the block that was just written to the run, and ends a full run with its summary.
    fn summarize(&mut self, batch: &mut Batch) {
        let (entries, blocks) = &mut self.run;
        entries.extend(
            self.open.iter().map(|it| keys::key_summary::entry(it.topic, it.hash, *blocks)),
        );
        *blocks += 1;
        if *blocks == RUN {
            keys::key_summary::put(batch, self.counters.blocks, std::mem::take(&mut self.run).0);
            self.blocks.insert(self.counters.blocks);
            self.summaries.insert(self.counters.blocks);
            self.counters.blocks += 1;
        }
    }

    /// The index of a block in a summary's run, if the summary is valid for it.
    fn place_in(&self, summary: u64, block: u64) -> Option<u64> {
        let place = (block + u64::from(RUN)).checked_sub(summary)?;
        self.blocks.contains(&block.checked_sub(1)?).then_some(place)
    }

    /// Whether a summary saves more lookups than it costs.
    fn is_useful(&self, summary: u64) -> bool {
        let run = self.blocks.range(summary - u64::from(RUN)..summary);
        run.filter_map(|block| self.place_in(summary, *block)).count() > 1
    }

    /// Compacts some blocks, round-robin, after a block was sealed: rewrites those with less than
    /// half of their keys retained, and merges small ones. The distribution of keys over blocks
    /// does not affect query results.
    pub(crate) fn compact(
        &mut self,
        kv: &dyn Kv,
        batch: &mut Batch,
        kept: impl Fn(&KeyIndexEntry) -> bool,
    ) -> Result<(), store::Error> {
        // Skip the newest block, which is still in the batch and too recent to compact.
        let end = self.counters.blocks.saturating_sub(1);
        let end = end - u64::from(self.summaries.contains(&end));
        let mut before: Option<CompactedBlock> = None;
        let mut scanned = 0;
        while scanned < COMPACTION_KEYS {
            let Some(block) = self.blocks.range(self.compacted..end).next().copied() else {
                self.compacted = 0;
                break;
            };
            self.compacted = block + 1;
            if self.summaries.contains(&block) {
                if !self.is_useful(block) {
                    keys::message_key::delete(batch, block);
                    self.blocks.remove(&block);
                    self.summaries.remove(&block);
                } else if let Some(earlier) = before.take() {
                    self.put_compacted(batch, &earlier);
                }
                continue;
            }
            let all = keys::message_key::load(kv, block)?;
            scanned += all.len().max(MIN_BLOCK_COST);
            let mut here = CompactedBlock { block, changed: false, keys: all };
            let had = here.keys.len();
            here.keys.retain(&kept);
            here.changed = 2 * here.keys.len() < had;
            if let Some(earlier) = before.take() {
                if earlier.keys.len() + here.keys.len() <= MERGED_MAX {
                    keys::message_key::delete(batch, earlier.block);
                    self.blocks.remove(&earlier.block);
                    here.keys.extend(earlier.keys);
                    here.keys.sort_unstable();
                    here.changed = true;
                } else {
                    self.put_compacted(batch, &earlier);
                }
            }
            before = Some(here);
        }
        if let Some(last) = before {
            self.put_compacted(batch, &last);
        }
        Ok(())
    }

    fn put_compacted(&mut self, batch: &mut Batch, compacted: &CompactedBlock) {
        if compacted.changed {
            keys::message_key::delete(batch, compacted.block);
            keys::message_key::put(batch, compacted.block, &compacted.keys);
        }
        if compacted.keys.is_empty() {
            self.blocks.remove(&compacted.block);
        }
    }

    /// Up to `limit` messages that have this key hash and pass `wanted`, newest block first.
    pub(crate) fn find(
        &self,
        kv: &dyn Kv,
        topic: TopicId,
        hash: u64,
        limit: usize,
        wanted: &dyn Fn(QueueId, QueueOffset) -> bool,
    ) -> Result<Vec<(QueueId, QueueOffset)>, store::Error> {
        let open = self.open.iter().rev().filter(|k| k.topic == topic && k.hash == hash);
        let open = open.filter(|k| wanted(k.queue, k.offset));
        let mut found: Vec<_> = open.map(|k| (k.queue, k.offset)).take(limit).collect();
        let (mut summary, mut places) = (u64::MAX, 0);
        for block in self.blocks.iter().rev().copied() {
            if found.len() >= limit {
                break;
            }
            if self.summaries.contains(&block) {
                (summary, places) = (block, keys::key_summary::places(kv, block, topic, hash)?);
            } else if self.place_in(summary, block).is_none_or(|place| places >> place & 1 == 1) {
                keys::message_key::find(kv, block, topic, hash, limit, wanted, &mut found)?;
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::store::memory::Memory;

    fn keyed(hash: u64, offset: u64) -> KeyIndexEntry {
        KeyIndexEntry { topic: TopicId(1), hash, queue: QueueId(0), offset: QueueOffset(offset) }
    }

    const ALL: fn(QueueId, QueueOffset) -> bool = |_, _| true;

    fn frontier(keys: &MessageKeys) -> Frontier {
        let KeyCounters { next, sealed, blocks } = keys.counters();
        Frontier { keys_next: next, keys_sealed: sealed, key_blocks: blocks, ..Frontier::default() }
    }

    #[test]
    fn a_key_is_found_in_blocks_and_out_of_them_and_after_a_restart() {
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        for offset in 0..10 {
            keys.add(keyed(offset % 2, offset));
            let mut batch = Batch::default();
            let sealed = keys.write(&mut batch, offset == 3 || offset == 6);
            kv.write(&batch).unwrap();
            if sealed {
                keys::key_log::trim(&kv, keys.counters().sealed).unwrap();
            }
        }
        let find = |keys: &MessageKeys, hash| {
            let mut found = keys.find(&kv, TopicId(1), hash, 100, &ALL).unwrap();
            found.sort();
            found.into_iter().map(|(_, offset)| offset.0).collect::<Vec<_>>()
        };
        assert_eq!(keys.counters(), KeyCounters { next: 10, sealed: 7, blocks: 2 });
        let again = MessageKeys::load(&kv, &frontier(&keys)).unwrap();
        for keys in [&keys, &again] {
            assert_eq!(find(keys, 0), [0, 2, 4, 6, 8]);
            assert_eq!(find(keys, 1), [1, 3, 5, 7, 9]);
            assert!(find(keys, 2).is_empty());
            assert_eq!(keys.find(&kv, TopicId(1), 0, 2, &ALL).unwrap().len(), 2);
            assert_eq!(keys.find(&kv, TopicId(2), 0, 2, &ALL).unwrap(), []);
            let later = |_, offset| offset > QueueOffset(6);
            let found = keys.find(&kv, TopicId(1), 0, 2, &later).unwrap();
            assert_eq!(found, [(QueueId(0), QueueOffset(8))]);
        }
    }

    /// One key in a hundred is retained forever, the others while they are in the latest 10 blocks.
    #[test]
    fn blocks_do_not_pile_up() {
        const BLOCK: u64 = 20_000;
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        for block in 0..60 {
            (0..BLOCK).for_each(|n| keys.add(keyed(n % 100, block * BLOCK + n)));
            let mut batch = Batch::default();
            assert!(keys.write(&mut batch, true));
            let kept =
                |key: &KeyIndexEntry| key.hash == 7 || key.offset.0 + 10 * BLOCK > block * BLOCK;
            keys.compact(&kv, &mut batch, kept).unwrap();
            kv.write(&batch).unwrap();
            if block == 40 {
                keys = MessageKeys::load(&kv, &frontier(&keys)).unwrap();
            }
        }
        let all = || keys.blocks.iter().map(|b| keys::message_key::load(&kv, *b).unwrap().len());
        let count = all().sum::<usize>() as u64;
        assert!(count < 25 * BLOCK, "{:?}", all().collect::<Vec<_>>());
        assert!(keys.blocks.len() < 30, "{:?}", keys.blocks);
        let found = keys.find(&kv, TopicId(1), 7, usize::MAX, &ALL).unwrap();
        assert_eq!(found.len() as u64, 60 * BLOCK / 100);

        for _ in 0..10 {
            let mut batch = Batch::default();
            keys.add(keyed(1, 1));
            keys.write(&mut batch, true);
            keys.compact(&kv, &mut batch, |_| false).unwrap();
            kv.write(&batch).unwrap();
        }
        assert!(keys.blocks.len() <= 2, "{:?}", keys.blocks);
        let again = MessageKeys::load(&kv, &frontier(&keys)).unwrap();
        assert_eq!(again.blocks, keys.blocks);
    }

    /// Blocks of 10 keys each, with hashes that count up.
    fn seal(
        kv: &Memory,
        keys: &mut MessageKeys,
        blocks: u64,
        kept: Option<fn(&KeyIndexEntry) -> bool>,
    ) {
        for _ in 0..blocks {
            let first = keys.counters().next;
            (first..first + 10).for_each(|n| keys.add(keyed(n, n)));
            let mut batch = Batch::default();
            keys.write(&mut batch, true);
            if let Some(kept) = kept {
                keys.compact(kv, &mut batch, kept).unwrap();
            }
            kv.write(&batch).unwrap();
        }
    }

    fn assert_all_found(kv: &Memory, keys: &MessageKeys) {
        for n in 0..keys.counters().next {
            let found = keys.find(kv, TopicId(1), n, 9, &ALL).unwrap();
            assert_eq!(found, [(QueueId(0), QueueOffset(n))]);
        }
    }

    #[test]
    fn a_query_skips_the_blocks_that_a_summary_rules_out() {
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        seal(&kv, &mut keys, 70, None);
        let keys = MessageKeys::load(&kv, &frontier(&keys)).unwrap();
        assert_eq!(keys.summaries, [32, 65].into());
        // A query that looked into block 40 would find this.
        let mut batch = Batch::default();
        keys::message_key::put(&mut batch, 40, &[keyed(5, 999)]);
        kv.write(&batch).unwrap();
        assert_all_found(&kv, &keys);
    }

    #[test]
    fn keys_are_found_while_summarized_blocks_are_merged() {
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        seal(&kv, &mut keys, 70, None);
        for first in [20, 50, 0, 0, 0] {
            keys.compacted = first;
            seal(&kv, &mut keys, 1, Some(|_| true));
            assert_all_found(&kv, &keys);
        }
        assert!(keys.summaries.is_empty() && keys.blocks.len() <= 2, "{:?}", keys.blocks);
    }

    #[test]
    fn an_older_release_reads_a_summary_as_keys_of_no_topic() {
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        seal(&kv, &mut keys, 70, None);
        keys.summaries.clear();
        seal(&kv, &mut keys, 1, Some(|key| key.topic == TopicId(1)));
        let keys = MessageKeys::load(&kv, &frontier(&keys)).unwrap();
        assert!(keys.summaries.is_empty());
        assert_all_found(&kv, &keys);
    }

    #[test]
    fn many_keys_become_a_block_by_themselves() {
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        (0..OPEN_MAX as u64).for_each(|n| keys.add(keyed(n, n)));
        let mut batch = Batch::default();
        assert!(keys.write(&mut batch, false));
        kv.write(&batch).unwrap();
        assert_eq!(keys.counters().blocks, 1);
        let found = keys.find(&kv, TopicId(1), 77, 9, &ALL).unwrap();
        assert_eq!(found, [(QueueId(0), QueueOffset(77))]);
    }
}

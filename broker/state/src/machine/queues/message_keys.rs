//! The message key index: recent keys in memory and in the key log, older ones in blocks.
//!
//! A summary is valid for a block of its run as long as the preceding block exists: keys move only
//! from a block to the next, which deletes the former, and never past a summary.
//!
//! Sorting, summarizing and compacting advance by a bounded step with each write, because they hold
//! the state lock.

use std::collections::BTreeSet;

use proto::{QueueId, QueueOffset};

use super::keys;
use super::keys::key_log::KeyIndexEntry;
use super::keys::key_summary::{Builder, RUN};
use crate::machine::base::Frontier;
use crate::store::{self, Batch, Kv, TopicId};

/// Number of unsealed keys at which they are sealed into a block. They take 1.5 MiB.
const OPEN_MAX: usize = 65_536;
/// Keys that compaction scans per sealed block. More than a block holds, so that blocks cannot
/// accumulate.
const COMPACTION_KEYS: usize = 2 * OPEN_MAX;
/// Unsorted keys at which they are merged into the sorted ones.
const SORT_STEP: usize = 4096;
/// Keys that a write compacts or summarizes, plus two for each key that it adds.
const MAINTENANCE_STEP: usize = 8192;
/// The minimum cost of scanning a block, in keys.
const MIN_BLOCK_COST: usize = 256;
/// Adjacent blocks are merged if they have at most this many keys in total.
const MERGED_MAX: usize = OPEN_MAX / 2;

#[derive(Debug)]
pub(crate) struct MessageKeys {
    /// Unsealed keys. Those with equal topic and hash are in arrival order.
    open: Vec<KeyIndexEntry>,
    /// How many of the unsealed keys are sorted by topic and hash.
    sorted: usize,
    /// How many of the unsealed keys are in the key log.
    written: usize,
    counters: KeyCounters,
    /// The numbers of the stored blocks.
    blocks: BTreeSet<u64>,
    /// The stored blocks that are summaries.
    summaries: BTreeSet<u64>,
    /// The entries of the next summary, and the number of blocks that they cover. A restart begins
    /// a new run.
    run: (Builder, u32),
    /// The entries of the keys that compaction has moved into the blocks of that run.
    moved: Builder,
    /// The summary that is being written, and its block.
    summary: Option<(Builder, u64)>,
    /// `counters.next` at the last step of maintenance.
    maintained: u64,
    /// Keys that compaction may still scan before the next block is sealed.
    budget: usize,
    /// The block that compaction is scanning, and the one before it.
    current: Option<CompactedBlock>,
    previous: Option<CompactedBlock>,
    /// The block at which compaction resumes.
    compacted: u64,
}

/// A block that compaction has scanned, or is scanning.
#[derive(Debug, Default)]
struct CompactedBlock {
    block: u64,
    /// The record at which the scan resumes.
    resume: Option<Vec<u8>>,
    /// Keys scanned so far.
    scanned: usize,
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
        let blocks = found.into_keys().collect();
        let run = Default::default();
        Ok(Self {
            written: open.len(),
            open,
            sorted: 0,
            counters,
            blocks,
            summaries,
            run,
            moved: Builder::default(),
            summary: None,
            maintained: counters.next,
            budget: 0,
            current: None,
            previous: None,
            compacted: 0,
        })
    }

    pub(crate) fn counters(&self) -> KeyCounters {
        self.counters
    }

    pub(crate) fn add(&mut self, keyed: KeyIndexEntry) {
        self.open.push(keyed);
        self.counters.next += 1;
    }

    /// Whether the next write seals a block.
    pub(crate) fn is_full(&self) -> bool {
        self.open.len() >= OPEN_MAX
    }

    /// Adds the keys since the last call to the batch. They go to the key log, unless there are
    /// many unsealed keys or `seal` is set; then all unsealed keys are written as a block. Set
    /// `seal` before a flush, so that keys reach the disk once instead of twice. Returns whether a
    /// block was sealed, in which case the key log can be trimmed.
    pub(crate) fn write(&mut self, batch: &mut Batch, seal: bool) -> bool {
        if self.is_full() || (seal && !self.open.is_empty()) {
            self.sort();
            self.open
                .chunk_by_mut(|a, b| (a.topic, a.hash) == (b.topic, b.hash))
                .for_each(<[_]>::sort_unstable);
            keys::message_key::put(batch, self.counters.blocks, &self.open);
            self.blocks.insert(self.counters.blocks);
            self.counters.blocks += 1;
            self.counters.sealed = self.counters.next;
            self.summarize(batch);
            self.open.clear();
            self.written = 0;
            self.sorted = 0;
            self.budget = COMPACTION_KEYS;
            return true;
        }
        self.write_log(batch);
        if self.open.len() - self.sorted >= SORT_STEP {
            self.sort();
        }
        false
    }

    /// The stable sort recognises the sorted prefix, and only merges the rest into it.
    fn sort(&mut self) {
        self.open.sort_by_key(|key| u128::from(key.topic.0) << 64 | u128::from(key.hash));
        self.sorted = self.open.len();
    }

    /// Adds the keys since the last write to the key log.
    pub(crate) fn write_log(&mut self, batch: &mut Batch) {
        if self.written < self.open.len() {
            let first = self.counters.sealed + self.written as u64;
            keys::key_log::put(batch, first, &self.open[self.written..]);
            self.written = self.open.len();
        }
    }

    /// Adds the block that was just written to the run, and ends a full run with its summary.
    fn summarize(&mut self, batch: &mut Batch) {
        let (entries, blocks) = &mut self.run;
        for key in &self.open {
            entries.add(keys::key_summary::entry(key.topic, key.hash, *blocks));
        }
        *blocks += 1;
        if *blocks == RUN {
            self.finish_summary(batch);
            self.summary = Some((std::mem::take(&mut self.run).0, self.counters.blocks));
            self.moved = Builder::default();
            self.counters.blocks += 1;
        }
    }

    /// Writes the rest of a summary that is in progress.
    pub(crate) fn finish_summary(&mut self, batch: &mut Batch) {
        self.write_summary(batch, usize::MAX);
    }

    fn write_summary(&mut self, batch: &mut Batch, most: usize) {
        if let Some((_, block)) =
            self.summary.take_if(|(rest, block)| rest.write(batch, *block, most))
        {
            self.blocks.insert(block);
            self.summaries.insert(block);
        }
    }

    /// Advances the summary in progress and compaction by one step. Call it once for each batch.
    pub(crate) fn maintain(
        &mut self,
        kv: &dyn Kv,
        batch: &mut Batch,
        kept: impl Fn(&KeyIndexEntry) -> bool,
    ) -> Result<(), store::Error> {
        let added =
            self.counters.next - std::mem::replace(&mut self.maintained, self.counters.next);
        let step = MAINTENANCE_STEP + 2 * usize::try_from(added).expect("they were in memory");
        self.write_summary(batch, step);
        self.compact(kv, batch, step, kept)
    }

    /// The index of a block in a summary's run, if the summary is valid for it.
    fn place_in(&self, summary: u64, block: u64) -> Option<u64> {
        let place = (block + u64::from(RUN)).checked_sub(summary)?;
        self.blocks.contains(&block.checked_sub(1)?).then_some(place)
    }

    /// The index of a block in the run that has no summary yet.
    fn place_in_run(&self, block: u64) -> Option<u32> {
        let first = self.counters.blocks - u64::from(self.run.1);
        block.checked_sub(first)?.try_into().ok()
    }

    /// Whether a summary saves more lookups than it costs.
    fn is_useful(&self, summary: u64) -> bool {
        let run = self.blocks.range(summary - u64::from(RUN)..summary);
        run.filter_map(|block| self.place_in(summary, *block)).count() > 1
    }

    /// Compacts some blocks, round-robin, after a block was sealed: rewrites those with less than
    /// half of their keys retained, and merges small ones. The distribution of keys over blocks
    /// does not affect query results.
    fn compact(
        &mut self,
        kv: &dyn Kv,
        batch: &mut Batch,
        step: usize,
        kept: impl Fn(&KeyIndexEntry) -> bool,
    ) -> Result<(), store::Error> {
        // Skip the newest block, which is still in the batch and too recent to compact.
        let end = self.counters.blocks.saturating_sub(1);
        let end = end - u64::from(self.summaries.contains(&end));
        // Keys must not move past a summary in progress either.
        let end = self.summary.as_ref().map_or(end, |(_, block)| block - 1);
        let until = self.budget.saturating_sub(step);
        while self.budget > until {
            let Some(block) =
                self.blocks.range(self.compacted..).next().copied().filter(|block| *block < end)
            else {
                self.compacted = 0;
                self.budget = 0;
                self.put_previous(batch);
                break;
            };
            if !self.summaries.contains(&block) {
                let Some(here) = self.scan(kv, block, self.budget - until, &kept)? else { break };
                self.merge_with_previous(batch, here);
            } else if self.is_useful(block) {
                self.put_previous(batch);
            } else {
                keys::message_key::delete(batch, block);
                self.blocks.remove(&block);
                self.summaries.remove(&block);
            }
            self.compacted = block + 1;
        }
        // Merged keys must be in the batch that deletes their old block.
        self.previous = self.put_previous(batch);
        Ok(())
    }

    /// Scans about `most` more keys of a block. Returns it once it is scanned to its end.
    fn scan(
        &mut self,
        kv: &dyn Kv,
        block: u64,
        most: usize,
        kept: impl Fn(&KeyIndexEntry) -> bool,
    ) -> Result<Option<CompactedBlock>, store::Error> {
        let here =
            self.current.get_or_insert_with(|| CompactedBlock { block, ..Default::default() });
        assert_eq!(here.block, block, "a scan resumes in its block");
        let mut part = Vec::new();
        here.resume =
            keys::message_key::load_part(kv, block, here.resume.as_deref(), most, &mut part)?;
        self.budget = self.budget.saturating_sub(part.len().max(MIN_BLOCK_COST));
        here.scanned += part.len();
        here.keys.extend(part.into_iter().filter(kept));
        here.changed = 2 * here.keys.len() < here.scanned;
        Ok(self.current.take_if(|here| here.resume.is_none()))
    }

    /// Makes `here` the previous block, and moves the keys of the one before into it if they fit.
    fn merge_with_previous(&mut self, batch: &mut Batch, mut here: CompactedBlock) {
        if let Some(earlier) =
            self.previous.take_if(|previous| previous.keys.len() + here.keys.len() <= MERGED_MAX)
        {
            keys::message_key::delete(batch, earlier.block);
            self.blocks.remove(&earlier.block);
            if let Some(place) = self.place_in_run(here.block) {
                for key in &earlier.keys {
                    self.moved.add(keys::key_summary::entry(key.topic, key.hash, place));
                }
            }
            here.keys.extend(earlier.keys);
            here.keys.sort();
            here.changed = true;
        }
        self.put_previous(batch);
        self.previous = Some(here);
    }

    /// Takes the previous block, and rewrites it if needed. Returns it if it could still be merged.
    fn put_previous(&mut self, batch: &mut Batch) -> Option<CompactedBlock> {
        let mut compacted = self.previous.take()?;
        if std::mem::take(&mut compacted.changed) {
            keys::message_key::delete(batch, compacted.block);
            keys::message_key::put(batch, compacted.block, &compacted.keys);
        }
        if compacted.keys.is_empty() {
            self.blocks.remove(&compacted.block);
        }
        (1..=MERGED_MAX).contains(&compacted.keys.len()).then_some(compacted)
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
        let (sorted, unsorted) = self.open.split_at(self.sorted);
        let from = sorted.partition_point(|k| (k.topic, k.hash) < (topic, hash));
        let to = sorted.partition_point(|k| (k.topic, k.hash) <= (topic, hash));
        let open = sorted[from..to].iter().chain(unsorted).rev();
        let open = open.filter(|k| k.topic == topic && k.hash == hash);
        let open = open.filter(|k| wanted(k.queue, k.offset));
        let mut found: Vec<_> = open.map(|k| (k.queue, k.offset)).take(limit).collect();

        let places_in_run = self.run.0.places(topic, hash) | self.moved.places(topic, hash);
        let mut summary = u64::MAX;
        let mut places = 0;
        for block in self.blocks.iter().rev().copied() {
            if found.len() >= limit {
                break;
            }
            if self.summaries.contains(&block) {
                summary = block;
                places = keys::key_summary::places(kv, block, topic, hash)?;
                continue;
            }

            let may_have_key = match self.place_in_run(block) {
                Some(place) => places_in_run >> place & 1 == 1,
                None => self.place_in(summary, block).is_none_or(|place| places >> place & 1 == 1),
            };
            if may_have_key {
                keys::message_key::find(kv, block, topic, hash, limit, wanted, &mut found)?;
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    fn keyed(hash: u64, offset: u64) -> KeyIndexEntry {
        KeyIndexEntry { topic: TopicId(1), hash, queue: QueueId(0), offset: QueueOffset(offset) }
    }

    const ALL: fn(QueueId, QueueOffset) -> bool = |_, _| true;

    fn frontier(keys: &MessageKeys) -> Frontier {
        let KeyCounters { next, sealed, blocks } = keys.counters();
        Frontier { keys_next: next, keys_sealed: sealed, key_blocks: blocks, ..Frontier::default() }
    }

    /// Writes `batch`, and further ones until compaction pauses.
    fn maintain(
        kv: &Memory,
        keys: &mut MessageKeys,
        mut batch: Batch,
        kept: impl Fn(&KeyIndexEntry) -> bool,
    ) {
        while keys.budget > 0 {
            keys.maintain(kv, &mut batch, &kept).unwrap();
            kv.write(&std::mem::take(&mut batch)).unwrap();
        }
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
            maintain(&kv, &mut keys, batch, kept);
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
            maintain(&kv, &mut keys, batch, |_| false);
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
            keys.finish_summary(&mut batch);
            match kept {
                Some(kept) => maintain(kv, keys, batch, kept),
                None => kv.write(&batch).unwrap(),
            }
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

    #[test]
    fn maintenance_takes_bounded_steps_and_a_restart_after_any_loses_no_key() {
        const BLOCK: u64 = 3000;
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        let mut batch = Batch::default();
        for block in 0..u64::from(RUN) + 3 {
            (block * BLOCK..(block + 1) * BLOCK).for_each(|n| keys.add(keyed(n, n)));
            keys.write(&mut batch, true);
        }
        kv.write(&batch).unwrap();
        keys.maintained = keys.counters.next;
        let mut partial_summaries = 0;
        while keys.budget > 0 || keys.summary.is_some() {
            let scanned = std::cell::Cell::new(0);
            let kept = |_: &KeyIndexEntry| {
                scanned.set(scanned.get() + 1);
                true
            };
            batch.clear();
            keys.maintain(&kv, &mut batch, kept).unwrap();
            kv.write(&batch).unwrap();
            assert!(scanned.get() <= MAINTENANCE_STEP + keys::message_key::CHUNK_MAX);
            partial_summaries += usize::from(keys.summary.is_some());
            let restarted = MessageKeys::load(&kv, &frontier(&keys)).unwrap();
            assert_eq!(restarted.summaries, keys.summaries);
            for n in (0..keys.counters.next).step_by(997) {
                for keys in [&keys, &restarted] {
                    let found = keys.find(&kv, TopicId(1), n, 9, &ALL).unwrap();
                    assert_eq!(found, [(QueueId(0), QueueOffset(n))]);
                }
            }
        }
        assert!(partial_summaries >= 10, "{partial_summaries}");
    }

    #[test]
    fn unsealed_keys_are_found_newest_first_after_a_sort() {
        let kv = Memory::new();
        let mut keys = MessageKeys::load(&kv, &Frontier::default()).unwrap();
        (0..SORT_STEP as u64).rev().for_each(|n| keys.add(keyed(n % 10, n)));
        keys.write(&mut Batch::default(), false);
        assert_eq!(keys.sorted, SORT_STEP);
        let found = keys.find(&kv, TopicId(1), 3, 2, &ALL).unwrap();
        assert_eq!(found, [3, 13].map(|n| (QueueId(0), QueueOffset(n))));
    }
}

//! Reads consume queues: recent entries from the in-memory tails, older ones from the store.

use std::ops::Range;

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::keys::consume_queue::{self, CheckedEntry, Checksum, Entry};
use super::keys::retained::LiveRefs;
use super::{EntryKey, Queues};
use crate::machine::base::{Core, level};
use crate::machine::catalog::Catalog;
use crate::store::{self, Batch, TopicId};

/// One entry of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueEntry {
    pub offset: QueueOffset,
    /// Position of the `v2.Message` in the log.
    pub position: LogOffset,
    pub len: u32,
    /// `proto::TagFilter::tag_hash` of its tag; 0 when it has none.
    pub tag_hash: u64,
    /// When it entered the queue, in log time.
    pub visible: Timestamp,
}

impl QueueEntry {
    /// Positions from this one on are not in the log: they stand for offloaded messages.
    pub const OFFLOADED: LogOffset = LogOffset(1 << 63);
    /// Positions from this one on stand for offloaded messages that are lost.
    pub const OFFLOADED_LOST: LogOffset = LogOffset(3 << 62);

    fn new(offset: QueueOffset, entry: &Entry) -> Self {
        let Entry { position, len, tag_hash, visible } = *entry;
        Self { offset, position, len, tag_hash, visible }
    }
}

/// A queue's message, at the log position where it was last seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct MessageRef {
    pub queue: QueueId,
    pub offset: QueueOffset,
    pub position: LogOffset,
    pub len: u32,
}

impl MessageRef {
    pub fn new(queue: QueueId, entry: &QueueEntry) -> Self {
        Self { queue, offset: entry.offset, position: entry.position, len: entry.len }
    }
}

/// Maximum gap within a scan. Continuing a scan costs 30 ns per entry, and a new one about 5 us.
const MAX_GAP: u64 = 128;

impl Queues {
    /// Entries of a queue from `from` on, at most `limit`. None if the first is offloaded.
    pub fn entries(
        &self,
        catalog: &Catalog,
        topic: TopicId,
        queue: QueueId,
        from: QueueOffset,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, store::Error> {
        let known = catalog.topics.get(topic);
        let Some(head) =
            known.head(queue).filter(|head| !known.is_offloaded(queue, from.max(head.min)))
        else {
            return Ok(vec![]);
        };
        let from = from.max(head.min);
        let limit = limit.min(usize::try_from(head.max.0.saturating_sub(from.0)).unwrap_or(limit));
        let mut found = Vec::with_capacity(limit);
        self.visit_entries(
            catalog,
            topic,
            queue,
            from.0..from.0 + limit as u64,
            |offset, (entry, _)| {
                found.push(QueueEntry::new(QueueOffset(offset), entry));
            },
        )?;
        assert_eq!(found.len(), limit, "queue {topic}/{queue} has holes after {from}");
        self.apply_relocations(topic, queue, &mut found);
        Ok(found)
    }

    /// The checksum of each message, unless it is lost, or was removed or relocated since it was seen.
    pub(crate) fn checksums(
        &self,
        catalog: &Catalog,
        topic: &Topic,
        messages: &[MessageRef],
    ) -> Result<Vec<Checksum>, store::Error> {
        let mut found = vec![None; messages.len()];
        let Some((id, topic)) = catalog.topics.find(topic) else { return Ok(found) };
        let mut rest = &mut found[..];
        for close in messages.chunk_by(|a, b| {
            a.queue == b.queue && a.offset < b.offset && b.offset.0 - a.offset.0 <= MAX_GAP
        }) {
            let found = rest.split_off_mut(..close.len()).expect("one for each message");
            let first = close[0];
            let last = close[close.len() - 1];
            let Some(head) = topic.head(first.queue) else { continue };
            let start = topic.local_start(first.queue);
            let offsets = first.offset.max(start).0..last.offset.next().min(head.max).0;
            let mut next = close.partition_point(|message| message.offset < start);
            self.visit_entries(catalog, id, first.queue, offsets, |offset, (entry, checksum)| {
                if close[next].offset.0 == offset {
                    found[next] = checksum.filter(|_| {
                        close[next].position == entry.position && !self.is_lost(entry.position)
                    });
                    next += 1;
                }
            })?;
        }
        Ok(found)
    }

    /// The checksum for a timer or another entry that points to this entry's message.
    pub(crate) fn kept_checksum(
        &self,
        core: &Core,
        catalog: &Catalog,
        (topic, queue, offset): EntryKey,
    ) -> Result<Checksum, store::Error> {
        let mut found = None;
        if core.level >= level::KEPT_CHECKSUMS
            && !catalog.topics.get(topic).is_offloaded(queue, offset)
        {
            let offsets = offset.0..offset.next().0;
            self.visit_entries(catalog, topic, queue, offsets, |_, entry| found = entry.1)?;
        }
        Ok(found)
    }

    /// Visits entries that the queue holds, without the relocations of the current `apply`.
    fn visit_entries(
        &self,
        catalog: &Catalog,
        topic: TopicId,
        queue: QueueId,
        offsets: Range<u64>,
        mut visit: impl FnMut(u64, &CheckedEntry),
    ) -> Result<(), store::Error> {
        let tail = self.tails.of(topic, queue);
        let max = catalog.topics.get(topic).any_head(queue).max.0;
        let tail_from = max - tail.map_or(0, |tail| tail.len() as u64);
        let stored = offsets.start..offsets.end.min(tail_from);
        self.read_ahead.visit(&*self.kv, topic, queue, stored, tail_from, &mut visit)?;
        if let Some(tail) = tail {
            for offset in offsets.start.max(tail_from)..offsets.end {
                visit(offset, &tail[usize::try_from(offset - tail_from).expect("tails are short")]);
            }
        }
        Ok(())
    }

    /// The entries at `offsets`, in that order. The queue must contain them. Fast if the offsets
    /// ascend and are close together.
    pub(crate) fn entries_at(
        &self,
        catalog: &Catalog,
        topic: TopicId,
        queue: QueueId,
        offsets: &[QueueOffset],
    ) -> Result<Vec<QueueEntry>, store::Error> {
        let mut found = Vec::with_capacity(offsets.len());
        let mut rest = offsets;
        while let Some(first) = rest.first() {
            let (close, further) = rest.split_at(scan_prefix_len(rest));
            let span = close[close.len() - 1].0 - first.0 + 1;
            let span = usize::try_from(span).expect("they are close");
            let entries = self.entries(catalog, topic, queue, *first, span)?;
            assert_eq!(entries.len(), span, "queue {topic}/{queue} holds less than was asked for");
            let places = close.iter().map(|offset| offset.0 - first.0);
            found.extend(places.map(|at| entries[usize::try_from(at).expect("they are close")]));
            rest = further;
        }
        Ok(found)
    }

    /// The first offset that entered the queue at `time` or later; the queue's end when none did.
    /// `None` when there is no such topic or queue. Offloaded messages are not searched.
    ///
    /// # Errors
    /// The store failed.
    pub(crate) fn offset_at(
        &self,
        catalog: &Catalog,
        topic: &Topic,
        queue: QueueId,
        time: Timestamp,
    ) -> Result<Option<QueueOffset>, store::Error> {
        let Some((id, state)) = catalog.topics.find(topic) else {
            return Ok(None);
        };
        let Some(offsets) = state.offsets(queue) else {
            return Ok(None);
        };
        // Times never decrease along a queue.
        let mut low = state.local_start(queue).0;
        let mut high = offsets.end.0;
        while low < high {
            let middle = low + (high - low) / 2;
            let entry = self.entries_at(catalog, id, queue, &[QueueOffset(middle)])?[0];
            if entry.visible < time {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(Some(QueueOffset(low)))
    }

    /// Updates entries read from the store with the relocations that are not written yet.
    fn apply_relocations(&self, topic: TopicId, queue: QueueId, entries: &mut [QueueEntry]) {
        if self.moved.is_empty() {
            return;
        }
        for entry in entries {
            if let Some(position) = self.moved.get(&(topic, queue, entry.offset)) {
                entry.position = *position;
            }
        }
    }

    /// Removes the first entries of a queue from the replica, up to `to`. Must be called while the
    /// queue's head still covers them.
    ///
    /// The range starts where the last one ended: overlapping ones would be slow in the store.
    pub(crate) fn remove_entries(
        &mut self,
        batch: &mut Batch,
        catalog: &Catalog,
        topic: TopicId,
        queue: QueueId,
        to: QueueOffset,
    ) -> Result<(), store::Error> {
        let from = catalog.topics.get(topic).local_start(queue);
        if from < to {
            self.release_entries(catalog, topic, queue, from, to)?;
            consume_queue::delete(batch, topic, queue, from..to);
        }
        Ok(())
    }

    /// Releases the references of a queue's entries in `from..to`. Must be called while the queue's
    /// head still covers them.
    pub(crate) fn release_entries(
        &mut self,
        catalog: &Catalog,
        topic: TopicId,
        queue: QueueId,
        from: QueueOffset,
        to: QueueOffset,
    ) -> Result<(), store::Error> {
        /// Maximum entries loaded at a time.
        const PAGE: u64 = 4096;
        let mut next = from.max(catalog.topics.get(topic).local_start(queue));
        while next < to {
            let page = usize::try_from((to.0 - next.0).min(PAGE)).expect("a page is small");
            let entries = self.entries(catalog, topic, queue, next, page)?;
            let base = |entry: &QueueEntry| self.retained.base(entry.position);
            let runs = entries.chunk_by(|a, b| base(a) == base(b));
            let runs = runs.map(|run| {
                let bytes = run.iter().map(|entry| u64::from(entry.len)).sum();
                (run[0].position, LiveRefs { references: run.len() as u64, bytes })
            });
            for (position, gone) in runs.collect::<Vec<_>>() {
                self.retained.release_all(topic, position, gone);
            }
            next = QueueOffset(next.0 + page as u64);
        }
        Ok(())
    }
}

/// The length of the prefix of `offsets` that one scan can read: ascending and close together.
fn scan_prefix_len(offsets: &[QueueOffset]) -> usize {
    /// Maximum entries loaded at a time.
    const MAX_SPAN: u64 = 4096;
    let continues_scan = |pair: &[QueueOffset]| {
        pair[0] < pair[1]
            && pair[1].0 - pair[0].0 <= MAX_GAP
            && pair[1].0 - offsets[0].0 <= MAX_SPAN
    };
    1 + offsets.windows(2).take_while(|pair| continues_scan(pair)).count()
}

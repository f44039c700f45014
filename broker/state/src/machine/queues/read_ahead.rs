//! A cache of stored consume queue entries, so that a consumer with a backlog seldom seeks.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use proto::{QueueId, QueueOffset};

use super::{keys, keys::consume_queue::CheckedEntry};
use crate::store::{self, Kv, TopicId, corrupt};

/// The cache is emptied when it holds this many entries: 2.5 MiB.
const MAX_ENTRIES: usize = 65_536;
/// The memory of a window besides its entries, in entries.
const WINDOW_OVERHEAD: usize = 2;
/// A miss loads this many times the requested entries, so that single lookups stay cheap.
const FACTOR: u64 = 8;
/// Maximum entries that a miss loads.
const MAX_WINDOW: u64 = 1024;

#[derive(Debug, Default)]
pub(crate) struct ReadAhead(Mutex<Windows>);

/// Consecutive entries of a queue.
type Window = Arc<Vec<CheckedEntry>>;

#[derive(Debug, Default)]
struct Windows {
    by_first: BTreeMap<(TopicId, QueueId, u64), Window>,
    entries: usize,
}

impl ReadAhead {
    /// Visits the entries at `offsets`. The store must hold the queue up to `stored_end`.
    pub(crate) fn visit(
        &self,
        kv: &dyn Kv,
        topic: TopicId,
        queue: QueueId,
        mut offsets: Range<u64>,
        stored_end: u64,
        mut visit: impl FnMut(u64, &CheckedEntry),
    ) -> Result<(), store::Error> {
        while !offsets.is_empty() {
            let from = offsets.start;
            let (window, skipped) = match self.find(topic, queue, from) {
                Some(found) => found,
                None => {
                    let len =
                        ((offsets.end - from) * FACTOR).min(MAX_WINDOW).min(stored_end - from);
                    let window = load(kv, topic, queue, QueueOffset(from), len)?;
                    self.insert(topic, queue, from, Arc::clone(&window));
                    (window, 0)
                }
            };
            for (entry, offset) in window[skipped..].iter().zip(&mut offsets) {
                visit(offset, entry);
            }
        }
        Ok(())
    }

    /// Must be called when stored entries change, or the id of their queue may be used again.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// A window that holds `offset`, and the entry's index in it.
    fn find(&self, topic: TopicId, queue: QueueId, offset: u64) -> Option<(Window, usize)> {
        let windows = self.lock();
        let ((_, _, first), window) =
            windows.by_first.range((topic, queue, 0)..=(topic, queue, offset)).next_back()?;
        let index = usize::try_from(offset - first).ok()?;
        (index < window.len()).then(|| (Arc::clone(window), index))
    }

    fn insert(&self, topic: TopicId, queue: QueueId, first: u64, window: Window) {
        let mut windows = self.lock();
        if windows.entries >= MAX_ENTRIES {
            *windows = Windows::default();
        }
        windows.entries += window.len() + WINDOW_OVERHEAD;
        windows.by_first.insert((topic, queue, first), window);
    }

    fn lock(&self) -> MutexGuard<'_, Windows> {
        self.0.lock()
    }
}

fn load(
    kv: &dyn Kv,
    topic: TopicId,
    queue: QueueId,
    from: QueueOffset,
    len: u64,
) -> Result<Window, store::Error> {
    let len = usize::try_from(len).expect("a window is small");
    let mut entries = Vec::with_capacity(len);
    keys::consume_queue::scan(kv, topic, queue, from, |run| {
        let next = QueueOffset(from.0 + entries.len() as u64);
        if run.first() > next {
            return ControlFlow::Break(());
        }
        entries.extend(run.checked_from(next).take(len - entries.len()));
        if entries.len() == len { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if entries.is_empty() {
        let key = keys::consume_queue::key(topic, queue, from);
        return Err(corrupt("consume queue", "an entry is missing", &key));
    }
    Ok(Arc::new(entries))
}

#[cfg(test)]
mod tests {
    use commitlog::position::LogOffset;
    use proto::Timestamp;

    use super::*;
    use crate::{machine::queues::keys::consume_queue::Entry, store::Batch, store::memory::Memory};

    const TOPIC: TopicId = TopicId(1);
    const QUEUE: QueueId = QueueId(2);
    const STORED: u64 = 100_000;

    fn filled() -> Memory {
        let entry =
            |n| Entry { position: LogOffset(n), len: 1, tag_hash: 0, visible: Timestamp(0) };
        let entries: Vec<_> = (0..STORED).map(entry).collect();
        let kv = Memory::new();
        let mut batch = Batch::default();
        keys::consume_queue::put(&mut batch, TOPIC, QUEUE, QueueOffset(0), entries.iter());
        kv.write(&batch).unwrap();
        kv
    }

    fn read(cache: &ReadAhead, kv: &Memory, offsets: Range<u64>) -> Result<(), store::Error> {
        let mut found = Vec::new();
        cache.visit(kv, TOPIC, QUEUE, offsets.clone(), STORED, |offset, (entry, _)| {
            found.push((offset, entry.position.0));
        })?;
        assert!(found.into_iter().eq(offsets.map(|n| (n, n))));
        Ok(())
    }

    #[test]
    fn one_seek_serves_eight_pulls() {
        let cache = ReadAhead::default();
        let empty = Memory::new();
        read(&cache, &filled(), 0..32).unwrap();
        (1..8).for_each(|pull| read(&cache, &empty, 32 * pull..32 * pull + 32).unwrap());
        assert!(read(&cache, &empty, 256..288).unwrap_err().is_corruption());
    }

    #[test]
    fn overlapping_reads_are_complete_and_the_cache_is_bounded() {
        let cache = ReadAhead::default();
        let kv = filled();
        for offsets in [50..51, 40..70, 55..3000, 0..STORED] {
            read(&cache, &kv, offsets).unwrap();
        }
        let held: usize = cache.lock().by_first.values().map(|window| window.len()).sum();
        assert!(held <= MAX_ENTRIES, "{held}");
    }
}

//! An in-memory cache of the latest consume queue entries of all queues.
//!
//! Consumers that keep up read from here, never from the store. Until a batch is written, its
//! entries exist only here.

use std::collections::{HashMap, VecDeque};

use commitlog::position::LogOffset;
use proto::QueueId;

use super::keys::consume_queue::CheckedEntry;
use crate::store::TopicId;

/// Entries cached after they are written to the store: 1.3 MiB, or several times that if each is in a
/// different queue.
const MAX_ENTRIES: usize = 32_768;

#[derive(Debug, Default)]
pub(crate) struct Tails {
    queues: HashMap<(TopicId, QueueId), VecDeque<CheckedEntry>>,
    /// The queues in append order, oldest first, each with its number of consecutive entries.
    order: VecDeque<(TopicId, QueueId, usize)>,
    len: usize,
}

impl Tails {
    /// Adds the next entry of a queue.
    pub(crate) fn push(&mut self, topic: TopicId, queue: QueueId, entry: CheckedEntry) {
        self.queues.entry((topic, queue)).or_default().push_back(entry);
        self.len += 1;
        match self.order.back_mut() {
            Some((t, q, count)) if (*t, *q) == (topic, queue) => *count += 1,
            Some(_) | None => self.order.push_back((topic, queue, 1)),
        }
    }

    /// The last entries of a queue, oldest first. They end where the queue ends.
    pub(crate) fn of(&self, topic: TopicId, queue: QueueId) -> Option<&VecDeque<CheckedEntry>> {
        self.queues.get(&(topic, queue))
    }

    /// Sets the position of the entry that `after` entries follow, if it is cached.
    pub(crate) fn relocate(
        &mut self,
        topic: TopicId,
        queue: QueueId,
        after: u64,
        position: LogOffset,
    ) {
        let Some(tail) = self.queues.get_mut(&(topic, queue)) else { return };
        let place = usize::try_from(after).ok().and_then(|after| tail.len().checked_sub(after + 1));
        if let Some(place) = place {
            tail[place].0.position = position;
        }
    }

    /// Evicts the oldest entries beyond the limit. All entries must be in the store.
    pub(crate) fn shrink(&mut self) {
        while self.len > MAX_ENTRIES {
            let (topic, queue, count) = self.order.pop_front().expect("entries have an order");
            let tail = self.queues.get_mut(&(topic, queue)).expect("its entries are here");
            // A long run is evicted only partly.
            let gone = count.min(self.len - MAX_ENTRIES);
            tail.drain(..gone);
            self.len -= gone;
            if tail.is_empty() {
                self.queues.remove(&(topic, queue));
            } else if tail.capacity() > 4 * tail.len() {
                tail.shrink_to(2 * tail.len());
            }
            if gone < count {
                self.order.push_front((topic, queue, count - gone));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::Timestamp;

    use super::*;
    use crate::machine::queues::keys::consume_queue::Entry;

    fn entry(n: usize) -> CheckedEntry {
        (Entry { position: LogOffset(n as u64), len: 1, tag_hash: 0, visible: Timestamp(0) }, None)
    }

    #[test]
    fn the_oldest_entries_give_way_wherever_they_are() {
        let mut tails = Tails::default();
        let topic = TopicId(0);
        let busy = QueueId(0);
        let quiet = QueueId(1);
        tails.push(topic, quiet, entry(0));
        (0..MAX_ENTRIES + 10).for_each(|n| tails.push(topic, busy, entry(n)));
        tails.shrink();
        assert!(tails.of(topic, quiet).is_none());
        let kept = tails.of(topic, busy).unwrap();
        assert_eq!(
            (kept.len(), kept.front(), kept.back()),
            (MAX_ENTRIES, Some(&entry(10)), Some(&entry(MAX_ENTRIES + 9)))
        );

        tails.push(topic, quiet, entry(1));
        tails.shrink();
        assert_eq!(tails.of(topic, quiet).unwrap().front(), Some(&entry(1)));
        assert_eq!(tails.of(topic, busy).unwrap().len(), MAX_ENTRIES - 1);
    }
}

//! FIFO blocks: the unacknowledged messages of one consumer group on one topic, by queue and
//! message group.
//!
//! A block is *ready* when it has no active delivery, and can then be redelivered from its first
//! message. Waiting messages were never delivered, so they do not delay it.

use std::collections::{BTreeMap, BTreeSet};

use proto::{QueueId, QueueOffset, Timestamp};

use super::{keys::in_flight::Delivery, keys::offset_page::Page};

/// The unacknowledged messages of one message group in one queue.
#[derive(Debug, Default)]
pub(crate) struct Block {
    messages: BTreeMap<Page, u64>,
    /// The delivered messages, by deadline.
    ends: BTreeSet<(Timestamp, QueueOffset)>,
}

impl Block {
    /// The time at which the block is ready, and its first message.
    fn head(&self) -> Option<(Timestamp, QueueOffset)> {
        Some((self.ready_at(), self.next(None)?))
    }

    /// The latest delivery deadline; 0 if all messages are waiting.
    pub(crate) fn ready_at(&self) -> Timestamp {
        self.ends.last().map_or(Timestamp(0), |(end, _)| *end)
    }

    /// The message after `last`, or the first message.
    pub(crate) fn next(&self, last: Option<QueueOffset>) -> Option<QueueOffset> {
        let from = last.map_or(QueueOffset(0), QueueOffset::next);
        let mut pages = self.messages.range(Page::locate(from).0..);
        pages.find_map(|(page, mask)| page.offsets(mask & !page.below(from)).next())
    }

    pub(crate) fn last(&self) -> Option<QueueOffset> {
        self.messages.last_key_value().map(|(page, mask)| page.last(*mask))
    }

    /// The messages that have been delivered, by deadline.
    pub(crate) fn delivered(&self) -> impl Iterator<Item = QueueOffset> {
        self.ends.iter().map(|(_, offset)| *offset)
    }

    /// The offsets, ascending.
    pub(crate) fn messages(&self) -> impl Iterator<Item = QueueOffset> {
        self.messages.iter().flat_map(|(page, mask)| page.offsets(*mask))
    }
}

/// All blocks of a subscription. `ready` always lists every block exactly once.
#[derive(Debug, Default)]
pub(crate) struct Blocks {
    map: BTreeMap<(QueueId, u64), Block>,
    ready: BTreeSet<(Timestamp, QueueId, QueueOffset)>,
}

impl Blocks {
    pub(crate) fn get(&self, queue: QueueId, block: u64) -> Option<&Block> {
        self.map.get(&(queue, block))
    }

    pub(crate) fn insert(&mut self, queue: QueueId, page: Page, mask: u64, of: &Delivery) {
        let Some(order) = of.order else { return };
        self.change(queue, order.block, |block| {
            let held = block.messages.entry(page).or_default();
            assert_eq!(*held & mask, 0, "a message enters its block once");
            *held |= mask;
            if of.attempt > 0 {
                block.ends.extend(page.offsets(mask).map(|offset| (of.due, offset)));
            }
        });
    }

    pub(crate) fn remove(&mut self, queue: QueueId, page: Page, mask: u64, of: &Delivery) {
        let Some(order) = of.order else { return };
        self.change(queue, order.block, |block| {
            let left = block.messages.get_mut(&page).expect("they were inserted");
            assert_eq!(*left & mask, mask, "a message leaves the block that it entered");
            *left &= !mask;
            if *left == 0 {
                block.messages.remove(&page);
            }
            if of.attempt > 0 {
                for offset in page.offsets(mask) {
                    let was_listed = block.ends.remove(&(of.due, offset));
                    assert!(was_listed, "the block lacks the deadline of offset {offset}");
                }
            }
        });
    }

    /// When the first block is ready.
    pub(super) fn next_ready(&self) -> Option<Timestamp> {
        self.ready.first().map(|(at, ..)| *at)
    }

    /// The first message of each block that is ready at `until`, earliest ready first.
    pub(crate) fn ready(
        &self,
        until: Timestamp,
    ) -> impl Iterator<Item = (Timestamp, QueueId, QueueOffset)> {
        self.ready.range(..=(until, QueueId(u32::MAX), QueueOffset(u64::MAX))).copied()
    }

    /// [`Self::ready`] from one of its items on.
    pub(super) fn ready_from(
        &self,
        from: (Timestamp, QueueId, QueueOffset),
        until: Timestamp,
    ) -> impl Iterator<Item = (Timestamp, QueueId, QueueOffset)> {
        self.ready.range(from..).copied().take_while(move |(at, ..)| *at <= until)
    }

    fn change(&mut self, queue: QueueId, block: u64, f: impl FnOnce(&mut Block)) {
        let entry = self.map.entry((queue, block)).or_default();
        let before = entry.head();
        f(entry);
        let after = entry.head();
        if before != after {
            before.map(|(at, first)| self.ready.remove(&(at, queue, first)));
            after.map(|(at, first)| self.ready.insert((at, queue, first)));
        }
        if after.is_none() {
            self.map.remove(&(queue, block));
        }
        assert_eq!(self.ready.len(), self.map.len(), "`ready` lists every block once");
    }
}

//! Messages that only one consumer group receives; the others skip them like filtered ones.

use std::ops::Range;

use proto::{QueueId, QueueOffset};

use super::{DeadLetters, keys, keys::exclusive::Recipient};
use crate::machine::base::Core;
use crate::machine::queues::EntryKey;
use crate::machine::subscriptions::InFlightKey;
use crate::store::{ConsumerGroupId, TopicId};

/// The recipient of withdrawn messages. No consumer group has this id.
const NOBODY: Recipient = Recipient { group: ConsumerGroupId(u32::MAX), attempts: 0 };

impl DeadLetters {
    /// The last range of the queue that starts at or before a message: start, end and recipient.
    fn range_before(&self, place: EntryKey) -> Option<(EntryKey, QueueOffset, Recipient)> {
        let (first, (end, to)) =
            self.exclusive.range((place.0, place.1, QueueOffset(0))..=place).next_back()?;
        Some((*first, *end, *to))
    }

    /// The only consumer group that receives a message; `None` when all do.
    pub(crate) fn recipient(&self, place: EntryKey) -> Option<ConsumerGroupId> {
        self.range_before(place).and_then(|(_, end, to)| (place.2 < end).then_some(to.group))
    }

    /// How many of these messages `group` does not receive, because they are for another.
    pub(crate) fn for_others(
        &self,
        group: Option<ConsumerGroupId>,
        topic: TopicId,
        queue: QueueId,
        offsets: &Range<QueueOffset>,
    ) -> u64 {
        if offsets.is_empty() || self.exclusive.is_empty() {
            return 0;
        }

        let start = (topic, queue, offsets.start);
        let first = self.range_before(start).map_or(start, |(first, ..)| first);
        let ranges = self.exclusive.range(first..(topic, queue, offsets.end));
        let foreign = ranges.filter(|(_, (_, to))| Some(to.group) != group);
        foreign
            .map(|(first, (end, _))| {
                offsets.end.min(*end).0.saturating_sub(offsets.start.max(first.2).0)
            })
            .sum()
    }

    /// The attempts that a moved retry had before it entered its queue; 0 for other messages.
    pub(crate) fn inherited_attempts(&self, place: &InFlightKey) -> u32 {
        let range = self.range_before((place.topic, place.queue, place.offset));
        range.filter(|(_, end, _)| place.offset < *end).map_or(0, |(.., to)| to.attempts)
    }

    /// Restricts a message that is in no range yet to one consumer group.
    pub(super) fn make_exclusive(&mut self, core: &mut Core, place: EntryKey, to: Recipient) {
        let adjacent = self.range_before(place).filter(|(_, end, of)| (*end, *of) == (place.2, to));
        let first = adjacent.map_or(place, |(first, ..)| first);
        let end = place.2.next();
        self.exclusive.insert(first, (end, to));
        keys::exclusive::put(&mut core.batch, first, end, to);
    }

    /// Takes a message away from all consumer groups.
    pub(super) fn withdraw(&mut self, core: &mut Core, place: EntryKey) {
        let (topic, queue, offset) = place;
        let around = self.range_before(place).filter(|(_, end, _)| offset < *end);

        if let Some((first, end, to)) = around {
            if to == NOBODY {
                return;
            }
            // The other messages of its range keep their recipient.
            self.exclusive.remove(&first);
            keys::exclusive::delete(&mut core.batch, first);
            for (first, end) in [(first, offset), ((topic, queue, offset.next()), end)] {
                if first.2 < end {
                    self.exclusive.insert(first, (end, to));
                    keys::exclusive::put(&mut core.batch, first, end, to);
                }
            }
        }
        self.make_exclusive(core, place, NOBODY);
    }

    /// The end of the withdrawn range that holds a message; `None` if it was not withdrawn.
    pub(super) fn withdrawn_until(&self, place: EntryKey) -> Option<QueueOffset> {
        let (_, end, to) = self.range_before(place)?;
        (to == NOBODY && place.2 < end).then_some(end)
    }

    /// Deletes the ranges whose messages are all below `to`.
    pub(crate) fn expire_exclusive(
        &mut self,
        core: &mut Core,
        topic: TopicId,
        queue: QueueId,
        to: QueueOffset,
    ) {
        let below = (topic, queue, QueueOffset(0))..(topic, queue, to);
        for (first, _) in self.exclusive.extract_if(below, |_, (end, _)| *end <= to) {
            keys::exclusive::delete(&mut core.batch, first);
        }
    }
}

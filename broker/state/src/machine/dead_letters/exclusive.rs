//! Messages that only one consumer group receives; the others skip them like filtered ones.

use proto::{QueueId, QueueOffset};

use super::{DeadLetters, keys, keys::exclusive::Recipient};
use crate::machine::base::Core;
use crate::machine::queues::EntryKey;
use crate::machine::subscriptions::InFlightKey;
use crate::store::{ConsumerGroupId, TopicId};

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

    /// The attempts that a moved retry had before it entered its queue; 0 for other messages.
    pub(crate) fn inherited_attempts(&self, place: &InFlightKey) -> u32 {
        let range = self.range_before((place.topic, place.queue, place.offset));
        range.filter(|(_, end, _)| place.offset < *end).map_or(0, |(.., to)| to.attempts)
    }

    /// Restricts the last message of a queue to one consumer group.
    pub(super) fn make_exclusive(&mut self, core: &mut Core, place: EntryKey, to: Recipient) {
        let adjacent = self.range_before(place).filter(|(_, end, of)| (*end, *of) == (place.2, to));
        let first = adjacent.map_or(place, |(first, ..)| first);
        let end = place.2.next();
        self.exclusive.insert(first, (end, to));
        keys::exclusive::put(&mut core.batch, first, end, to);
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

//! Tickets, by which classic clients identify queue entries.

use proto::remoting::{EntryTicket, Ticket};
use proto::{Queue, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::queues::MessageRef;
use crate::machine::queues::keys::consume_queue::Checksum;
use crate::machine::state::State;
use crate::store::{self, TopicId};

impl State {
    /// Returns a function that creates tickets for a queue's entries. Tickets of a deleted topic
    /// match nothing.
    pub(crate) fn tickets(
        &self,
        topic: &Topic,
        queue: QueueId,
    ) -> impl Fn(QueueOffset) -> u64 + use<> {
        let id = self.catalog.topics.id(topic);
        let shifts = id.map(|id| self.queues.ticket_shifts(id, queue)).unwrap_or_default();
        move |offset| {
            let shifted = QueueOffset(offset.0 + shift_at(&shifts, offset));
            id.map_or(0, |id| Ticket::Entry(EntryTicket::new(id.0, queue, shifted)).to_bits())
        }
    }

    /// The retained entries that a ticket may name. More than one only in a broker group that has
    /// had 16,384 topics, or in a topic of more than 8,192 queues.
    pub(crate) fn entries_of(&self, ticket: EntryTicket) -> Vec<(Queue, QueueOffset)> {
        let ids = ticket.topic_ids(self.catalog.topics.next_id().0).map(TopicId);
        let mut entries = Vec::new();
        for (topic_id, topic) in ids.filter_map(|id| Some((id, self.catalog.topics.find_id(id)?))) {
            for id in ticket.queues(topic.readable()) {
                let shifts = self.queues.ticket_shifts(topic_id, id);
                let mut candidates = shifts.iter().map(|(_, shift)| *shift).chain([0]);
                let offset = candidates.find_map(|shift| {
                    let held = topic.offsets(id)?;
                    let shifted =
                        QueueOffset(held.start.0 + shift)..QueueOffset(held.end.0 + shift);
                    let offset = QueueOffset(ticket.offset(&shifted)?.0 - shift);
                    (shift_at(&shifts, offset) == shift).then_some(offset)
                });
                entries.extend(offset.map(|it| (Queue { topic: topic.name().clone(), id }, it)));
            }
        }
        entries
    }

    /// Up to `limit` retained messages of a topic that have a key with this hash, newest range of
    /// the log first. Hashes can collide, so compare the keys.
    ///
    /// # Errors
    /// The store failed.
    pub fn find_by_key(
        &self,
        topic: &Topic,
        key_hash: u64,
        limit: usize,
    ) -> Result<Vec<(QueueId, QueueOffset)>, store::Error> {
        match self.catalog.topics.id(topic) {
            Some(id) => {
                let kept = |queue, offset| self.catalog.topics.holds(id, queue, offset);
                self.queues.keys.find(&*self.core.kv, id, key_hash, limit, &kept)
            }
            None => Ok(vec![]),
        }
    }

    /// The first offset that entered the queue at `time` or later; the queue's end when none did.
    /// `None` when there is no such topic or queue.
    ///
    /// # Errors
    /// The store failed.
    pub fn offset_at(
        &self,
        topic: &Topic,
        queue: QueueId,
        time: Timestamp,
    ) -> Result<Option<QueueOffset>, store::Error> {
        self.queues.offset_at(&self.catalog, topic, queue, time)
    }

    /// See `Queues::checksums`.
    pub(crate) fn checksums(
        &self,
        topic: &Topic,
        messages: &[MessageRef],
    ) -> Result<Vec<Checksum>, store::Error> {
        self.queues.checksums(&self.catalog, topic, messages)
    }
}

/// A restore assigns offsets again, so each history shifts them differently in its tickets.
fn shift_at(shifts: &[(QueueOffset, u64)], offset: QueueOffset) -> u64 {
    shifts.iter().find(|(end, _)| offset < *end).map_or(0, |(_, shift)| *shift)
}

//! Tickets, by which classic clients identify queue entries.

use proto::{
    Queue, QueueId, QueueOffset, Topic,
    remoting::{EntryTicket, Ticket},
};

use crate::engine::{State, store::TopicId};

impl State {
    /// Returns a function that creates tickets for a queue's entries. Tickets of a deleted topic
    /// match nothing.
    pub(crate) fn tickets(
        &self,
        topic: &Topic,
        queue: QueueId,
    ) -> impl Fn(QueueOffset) -> u64 + use<> {
        let id = self.topics.id(topic);
        move |offset| {
            id.map_or(0, |id| Ticket::Entry(EntryTicket::new(id.0, queue, offset)).to_bits())
        }
    }

    /// The retained entries that a ticket may name. More than one only in a broker group that has
    /// had 16,384 topics, or in a topic of more than 8,192 queues.
    pub(crate) fn entries_of(&self, ticket: EntryTicket) -> Vec<(Queue, QueueOffset)> {
        let ids = ticket.topic_ids(self.topics.next_id().0);
        let topics = ids.filter_map(|id| self.topics.find_id(TopicId(id)));
        let entries = topics.flat_map(|topic| {
            ticket.queues(topic.readable()).filter_map(move |id| {
                let offset = ticket.offset(&topic.offsets(id)?)?;
                Some((Queue { topic: topic.name().clone(), id }, offset))
            })
        });
        entries.collect()
    }
}

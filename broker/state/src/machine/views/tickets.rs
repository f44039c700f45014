//! Tickets, by which classic clients identify queue entries.
//!
//! An [`EntryTicket`] keeps 14 bits of the topic id. From feature level 9 on, a new topic whose id
//! needs more gets a [`WideTicket`], so that no two topics share tickets.

use std::ops::Range;

use proto::remoting::WideTicket;
use proto::remoting::{EntryTicket, Ticket};
use proto::{Queue, QueueId, QueueOffset, Topic};

use crate::machine::base::Location;
use crate::machine::catalog::TopicState;
use crate::machine::state::State;
use crate::store::TopicId;

impl State {
    /// Returns a function that creates tickets for a queue's entries. Tickets of a deleted topic
    /// match nothing.
    pub fn tickets(&self, topic: &Topic, queue: QueueId) -> impl Fn(QueueOffset) -> u64 + use<> {
        let id = self.catalog.topics.id(topic);
        let is_wide = id.is_some_and(|id| self.has_wide_tickets(id));
        let shifts = id.map(|id| self.queues.ticket_shifts(id, queue)).unwrap_or_default();
        move |offset| {
            let shifted = QueueOffset(offset.0 + shift_at(&shifts, offset));
            match id {
                Some(id) if is_wide => WideTicket::new(id.0, queue, shifted).to_bits(),
                Some(id) => Ticket::Entry(EntryTicket::new(id.0, queue, shifted)).to_bits(),
                None => 0,
            }
        }
    }

    pub fn ticket_of(&self, topic: &Topic, location: Location) -> u64 {
        match location {
            Location::Queue(queue, offset) => self.tickets(topic, queue)(offset),
            Location::Timer(timer) => Ticket::Timer(timer.number).to_bits(),
            Location::Half(transaction) => Ticket::Half(transaction).to_bits(),
        }
    }

    /// The part of a topic's id that its tickets hold.
    pub fn topic_id_in_tickets(&self, topic: &Topic) -> Option<u32> {
        let id = self.catalog.topics.id(topic)?;
        Some(if self.has_wide_tickets(id) { id.0 } else { EntryTicket::short_topic_id(id.0) })
    }

    /// Whether several topics have had this ticket's topic id, so that the ticket alone names no
    /// message. That needs over 16,384 topics before feature level 9.
    pub fn is_ambiguous_ticket(&self, ticket: u64) -> bool {
        let Some(Ticket::Entry(ticket)) = Ticket::from_bits(ticket) else { return false };
        self.topics_of(ticket).count() > 1
    }

    /// The retained entries that a ticket may name. More than one only if it is ambiguous, or if
    /// the topic has too many queues or messages for its bits.
    pub fn entries_of(&self, ticket: u64) -> Vec<(Queue, QueueOffset)> {
        let mut entries = Vec::new();
        if let Some(Ticket::Entry(ticket)) = Ticket::from_bits(ticket) {
            for id in self.topics_of(ticket) {
                let found = |queue| self.entry_of(id, queue, |held| ticket.offset(held));
                entries.extend(ticket.queues(self.queue_count(id)).filter_map(found));
            }
        } else if let Some(ticket) = WideTicket::from_bits(ticket)
            && self.has_wide_tickets(TopicId(ticket.topic_id()))
        {
            let id = TopicId(ticket.topic_id());
            let found = |queue| self.entry_of(id, queue, |held| ticket.offset(queue, held));
            entries.extend((0..self.queue_count(id)).map(QueueId).filter_map(found));
        }
        entries
    }

    fn has_wide_tickets(&self, topic: TopicId) -> bool {
        self.catalog.first_wide_topic.is_some_and(|first| first <= topic)
    }

    /// The topics that may have issued a ticket, deleted ones included.
    fn topics_of(&self, ticket: EntryTicket) -> impl Iterator<Item = TopicId> + use<> {
        let end = self.catalog.first_wide_topic.unwrap_or(self.catalog.topics.next_id());
        ticket.topic_ids(end.0).map(TopicId)
    }

    /// 0 for a deleted topic.
    fn queue_count(&self, topic: TopicId) -> u32 {
        self.catalog.topics.find_id(topic).map_or(0, TopicState::readable)
    }

    /// The entry of a queue whose shifted offset `find` picks.
    fn entry_of(
        &self,
        topic_id: TopicId,
        id: QueueId,
        find: impl Fn(&Range<QueueOffset>) -> Option<QueueOffset>,
    ) -> Option<(Queue, QueueOffset)> {
        let topic = self.catalog.topics.get(topic_id);
        let held = topic.offsets(id)?;
        let shifts = self.queues.ticket_shifts(topic_id, id);
        let offset = shifts.iter().map(|(_, shift)| *shift).chain([0]).find_map(|shift| {
            let shifted = QueueOffset(held.start.0 + shift)..QueueOffset(held.end.0 + shift);
            let offset = QueueOffset(find(&shifted)?.0 - shift);
            (shift_at(&shifts, offset) == shift).then_some(offset)
        })?;
        Some((Queue { topic: topic.name().clone(), id }, offset))
    }
}

/// A restore assigns offsets again, so each history shifts them differently in its tickets.
fn shift_at(shifts: &[(QueueOffset, u64)], offset: QueueOffset) -> u64 {
    shifts.iter().find(|(end, _)| offset < *end).map_or(0, |(_, shift)| *shift)
}

#[cfg(test)]
mod tests {
    use proto::remoting::topic_id_in;

    use super::*;
    use crate::machine::apply::script::{Script, config, message, put_topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::level::{RaiseLevel, WIDE_TICKETS};
    use crate::machine::catalog::DeleteTopic;
    use crate::machine::history::EndHistory;
    use crate::machine::queues::Append;

    const QUEUE: QueueId = QueueId(1);

    fn raise_level(script: &mut Script) {
        script.execute(Command::RaiseLevel(RaiseLevel { level: WIDE_TICKETS }));
    }

    fn delete(name: &str) -> Command {
        Command::DeleteTopic(DeleteTopic { topic: name.parse().unwrap() })
    }

    /// Creates a topic with one message, and returns that message's ticket.
    fn create(script: &mut Script, name: &str) -> u64 {
        let topic: Topic = name.parse().unwrap();
        script.execute(put_topic(name, config(2, 1)));
        let append = Append { topic: topic.clone(), queue: QUEUE, messages: vec![message("m")] };
        script.execute(Command::Append(append));
        let ticket = script.state.tickets(&topic, QUEUE)(QueueOffset(0));
        assert_eq!(topic_id_in(ticket), script.state.topic_id_in_tickets(&topic));
        ticket
    }

    /// Uses up topic ids, so that the next has the same low bits as the last.
    fn wrap_topic_ids(script: &mut Script) {
        for _ in 1..WideTicket::FIRST_TOPIC_ID {
            script.execute_all(vec![put_topic("churn", config(1, 1)), delete("churn")]);
        }
    }

    fn topics_of(script: &Script, ticket: u64) -> Vec<String> {
        let entries = script.state.entries_of(ticket);
        assert!(entries.iter().all(|(queue, offset)| (queue.id, offset.0) == (QUEUE, 0)));
        entries.iter().map(|(queue, _)| queue.topic.to_string()).collect()
    }

    #[test]
    fn a_ticket_never_names_a_message_of_a_later_topic() {
        let mut script = Script::new();
        raise_level(&mut script);
        let first = create(&mut script, "first");
        wrap_topic_ids(&mut script);
        let later = create(&mut script, "later");
        let mut script = script.restarted();
        assert_eq!(topics_of(&script, first), ["first"]);
        assert_eq!(topics_of(&script, later), ["later"]);
        script.execute(delete("first"));
        assert!(topics_of(&script, first).is_empty());
        assert!([first, later].iter().all(|ticket| !script.state.is_ambiguous_ticket(*ticket)));

        script.execute(Command::EndHistory(EndHistory::default()));
        let restored = create(script.at(1_800_000_000_000), "restored");
        assert_eq!(topics_of(&script, later), ["later"]);
        assert_eq!(topics_of(&script, restored), ["restored"]);
    }

    #[test]
    fn tickets_of_an_older_release_stay_valid_and_are_known_to_be_ambiguous() {
        let mut script = Script::new();
        let first = create(&mut script, "first");
        wrap_topic_ids(&mut script);
        assert!(!script.state.is_ambiguous_ticket(first));
        assert_eq!(create(&mut script, "second"), first);
        assert!(script.state.is_ambiguous_ticket(first));

        raise_level(&mut script);
        wrap_topic_ids(&mut script);
        let third = create(&mut script, "third");
        let mut script = script.restarted();
        assert_eq!(topics_of(&script, first), ["first", "second"]);
        assert_eq!(topics_of(&script, third), ["third"]);
        script.execute(delete("first"));
        assert!(script.state.is_ambiguous_ticket(first));
    }
}

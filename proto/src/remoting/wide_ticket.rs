//! Tickets that hold the whole topic id, for the topics whose id does not fit an [`EntryTicket`].
//!
//! They take the numbers from 2^56 to 2^61, which are neither other tickets nor positions in a
//! RocketMQ broker's log. The highest set bit selects the width of the topic id, and the remaining
//! bits name the entry:
//!
//! ```text
//! 000 1     | topic id 18 bits | entry 42 bits
//! 000 01    | topic id 21 bits | entry 38 bits
//! 000 001   | topic id 24 bits | entry 34 bits
//! 000 0001  | topic id 27 bits | entry 30 bits
//! 000 00001 | topic id 32 bits | entry 24 bits
//! ```
//!
//! The entry is the offset plus the queue id with its bits reversed. So a topic's queues start
//! evenly spaced, however many it has or gets.

use std::ops::Range;

use super::{EntryTicket, Ticket};
use crate::{QueueId, QueueOffset};

/// The bit that marks each layout, with the width of its topic id.
const LAYOUTS: [(u32, u32); 5] = [(60, 18), (59, 21), (58, 24), (57, 27), (56, 32)];

/// Identifies a queue entry of exactly one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WideTicket {
    topic_id: u32,
    entry: u64,
}

/// The marker bit and the width of the entry for this topic.
fn layout(topic_id: u32) -> (u32, u32) {
    let fits = |(_, topic_bits): &(u32, u32)| u64::from(topic_id) >> topic_bits == 0;
    let (marker, topic_bits) = LAYOUTS.into_iter().find(fits).expect("the last one fits any id");
    (marker, marker - topic_bits)
}

fn low(value: u64, bits: u32) -> u64 {
    value & ((1 << bits) - 1)
}

/// The entry of a queue's offset 0.
fn queue_start(queue: QueueId, entry_bits: u32) -> u64 {
    u64::from(queue.0).reverse_bits() >> (u64::BITS - entry_bits)
}

impl WideTicket {
    /// The lowest topic id that does not fit an [`EntryTicket`].
    pub const FIRST_TOPIC_ID: u32 = 1 << 14;

    pub fn new(topic_id: u32, queue: QueueId, offset: QueueOffset) -> Self {
        let (_, bits) = layout(topic_id);
        Self { topic_id, entry: low(queue_start(queue, bits).wrapping_add(offset.0), bits) }
    }

    pub fn topic_id(self) -> u32 {
        self.topic_id
    }

    /// The last offset in `held` that has this ticket in `queue`.
    pub fn offset(self, queue: QueueId, held: &Range<QueueOffset>) -> Option<QueueOffset> {
        let (_, bits) = layout(self.topic_id);
        let wanted = self.entry.wrapping_sub(queue_start(queue, bits));
        let last = held.end.0.checked_sub(1)?;
        let offset = last.checked_sub(low(last.wrapping_sub(wanted), bits))?;
        Some(QueueOffset(offset)).filter(|offset| held.contains(offset))
    }

    /// As `commitLogOffset`.
    pub fn to_bits(self) -> u64 {
        let (marker, entry_bits) = layout(self.topic_id);
        1 << marker | u64::from(self.topic_id) << entry_bits | self.entry
    }

    pub fn from_bits(bits: u64) -> Option<Self> {
        let marker = bits.checked_ilog2()?;
        let (_, topic_bits) = LAYOUTS.into_iter().find(|(bit, _)| *bit == marker)?;
        let entry_bits = marker - topic_bits;
        let topic_id = u32::try_from(low(bits, marker) >> entry_bits).ok()?;
        (layout(topic_id).0 == marker).then_some(Self { topic_id, entry: low(bits, entry_bits) })
    }
}

/// The topic id in a queue entry's ticket of either kind, as far as the ticket holds it.
pub fn topic_id_in(ticket: u64) -> Option<u32> {
    match Ticket::from_bits(ticket) {
        Some(Ticket::Entry(entry)) => EntryTicket::topic_ids(entry, u32::MAX).next(),
        Some(Ticket::Half(_) | Ticket::Timer(_)) => None,
        None => WideTicket::from_bits(ticket).map(WideTicket::topic_id),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn golden() {
        let bits = |topic_id| WideTicket::new(topic_id, QueueId(3), QueueOffset(5)).to_bits();
        assert_eq!(bits(1 << 14), 0x1100_0300_0000_0005);
        assert_eq!(bits(1 << 18), 0x0900_0030_0000_0005);
        assert_eq!(bits(1 << 21), 0x0480_0003_0000_0005);
        assert_eq!(bits(1 << 24), 0x0240_0000_3000_0005);
        assert_eq!(bits(u32::MAX), 0x01ff_ffff_ffc0_0005);
    }

    #[test]
    fn a_position_in_a_rocketmq_log_is_no_ticket() {
        for position in [0, 1, 1 << 40, (1 << 56) - 1] {
            assert_eq!(topic_id_in(position), None);
        }
    }

    proptest! {
        #[test]
        fn a_ticket_names_its_topic_queue_and_offset(
            topic_id in (any::<u32>(), 0..18).prop_map(|(id, shift)| id >> shift),
            queue in 0..16_u32,
            offset in 0..1_u64 << 40,
        ) {
            let bits = WideTicket::new(topic_id, QueueId(queue), QueueOffset(offset)).to_bits();
            prop_assert_eq!(Ticket::from_bits(bits), None);
            prop_assert_eq!(topic_id_in(bits), Some(topic_id));
            let ticket = WideTicket::from_bits(bits).unwrap();
            let held = QueueOffset(offset.saturating_sub(100_000))..QueueOffset(offset + 100_000);
            let found = (0..16).filter_map(|id| Some((id, ticket.offset(QueueId(id), &held)?.0)));
            prop_assert_eq!(found.collect::<Vec<_>>(), [(queue, offset)]);
        }
    }
}

//! Tickets: message references that classic clients get in place of a CommitLog offset.
//!
//! A real position would change when retention relocates the message, and would let a caller point
//! at any byte.
//!
//! ```text
//! 0 | kind 2 bits | 61 bits
//! queue entry: topic id 14 bits | queue id 13 bits | offset 34 bits        the low bits of each
//! ```
//! Topics with higher ids have the tickets of `wide_ticket`.

use std::{
    net::{IpAddr, SocketAddr},
    ops::Range,
};

use crate::{QueueId, QueueOffset};

const KIND_SHIFT: u32 = 61;
const TOPIC_BITS: u32 = 14;
const QUEUE_BITS: u32 = 13;
const OFFSET_BITS: u32 = 34;
const _: () = assert!(TOPIC_BITS + QUEUE_BITS + OFFSET_BITS == KIND_SHIFT);

/// Identifies a message within a broker group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ticket {
    Entry(EntryTicket),
    /// A half message, by the number of its transaction.
    Half(u64),
    /// A delayed message, by the number of its timer.
    Timer(u64),
}

/// Identifies a queue entry among those that a broker group currently holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryTicket(u64);

fn low(value: u64, bits: u32) -> u64 {
    value & ((1 << bits) - 1)
}

/// The numbers below `end` that have these low bits.
fn candidates(value: u64, bits: u32, end: u32) -> impl Iterator<Item = u32> {
    let first = u32::try_from(low(value, bits)).expect("fewer than 32 bits");
    (first..end).step_by(1 << bits)
}

impl EntryTicket {
    pub fn new(topic_id: u32, queue: QueueId, offset: QueueOffset) -> Self {
        let queue =
            low(topic_id.into(), TOPIC_BITS) << QUEUE_BITS | low(queue.0.into(), QUEUE_BITS);
        Self(queue << OFFSET_BITS | low(offset.0, OFFSET_BITS))
    }

    /// The part of a topic id that tickets hold.
    pub fn short_topic_id(topic_id: u32) -> u32 {
        topic_id % (1 << TOPIC_BITS)
    }

    /// The matching topic ids below `end`.
    pub fn topic_ids(self, end: u32) -> impl Iterator<Item = u32> {
        candidates(self.0 >> (QUEUE_BITS + OFFSET_BITS), TOPIC_BITS, end)
    }

    /// The matching queues of a topic with `count` queues.
    pub fn queues(self, count: u32) -> impl Iterator<Item = QueueId> {
        candidates(self.0 >> OFFSET_BITS, QUEUE_BITS, count).map(QueueId)
    }

    /// The last matching offset in `held`.
    pub fn offset(self, held: &Range<QueueOffset>) -> Option<QueueOffset> {
        let last = held.end.0.checked_sub(1)?;
        let offset = last.checked_sub(low(last.wrapping_sub(self.0), OFFSET_BITS))?;
        Some(QueueOffset(offset)).filter(|offset| held.contains(offset))
    }
}

impl Ticket {
    /// As `commitLogOffset`; positive as a signed number.
    pub fn to_bits(self) -> u64 {
        let (kind, value): (u64, u64) = match self {
            Self::Entry(entry) => (1, entry.0),
            Self::Half(number) => (2, number),
            Self::Timer(number) => (3, number),
        };
        kind << KIND_SHIFT | low(value, KIND_SHIFT)
    }

    /// `None` for a number that is not a ticket, such as a position in a RocketMQ broker's log.
    pub fn from_bits(bits: u64) -> Option<Self> {
        let value = low(bits, KIND_SHIFT);
        match bits >> KIND_SHIFT {
            1 => Some(Self::Entry(EntryTicket(value))),
            2 => Some(Self::Half(value)),
            3 => Some(Self::Timer(value)),
            _ => None,
        }
    }

    /// RocketMQ's `offsetMsgId`: the address of a broker and the bits of a ticket, in hexadecimal.
    pub fn message_id(host: SocketAddr, bits: u64) -> String {
        let mut id = String::new();
        Self::push_message_id(&mut id, host, bits);
        id
    }

    /// Appends the [`Self::message_id`] to `out`.
    pub fn push_message_id(out: &mut String, host: SocketAddr, bits: u64) {
        let mut push = |bytes: &[u8]| {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            out.extend(digits.map(|digit| char::from(b"0123456789ABCDEF"[usize::from(digit)])));
        };
        match host.ip().to_canonical() {
            IpAddr::V4(ip) => push(&ip.octets()),
            IpAddr::V6(ip) => push(&ip.octets()),
        }
        push(&u32::from(host.port()).to_be_bytes());
        push(&bits.to_be_bytes());
    }

    /// The bits of the ticket in an `offsetMsgId`.
    pub fn bits_in(message_id: &str) -> Option<u64> {
        u64::from_str_radix(message_id.get(message_id.len().checked_sub(16)?..)?, 16).ok()
    }
}

//! The command that delivers messages in the order of their message groups.

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::layout;

/// Delivers messages in message group order. Returns `Outcome::Popped`, with each message
/// group's messages in order.
///
/// The messages of one message group in one queue form a *block*. A block is delivered from its
/// first unacknowledged message, and only while it has no active delivery: one in-flight message
/// blocks all the others. Messages of a held block are skipped to reach later ones; they are
/// recorded as waiting, and delivered once the block is free.
///
/// Grants nothing if the consumer group is not FIFO, which means that its settings changed after
/// the proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PopFifo {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub client: ClientId,
    /// The leader renews the delivery while the client is alive; see `Renew`.
    pub auto_renew: bool,
    pub invisible_ms: u64,
    /// Identifies the receive call across its retries. If an earlier attempt's messages are still
    /// unacknowledged and held by this client, only those are granted again, unchanged.
    pub attempt_id: Option<u64>,
    /// At most [`PopFifo::MAX_PICKS`].
    pub picks: Vec<FifoPick>,
}

layout! {
    struct PopFifo { group, topic, client, auto_renew, invisible_ms, attempt_id, picks }

    fn work(&self) -> usize {
        self.picks.iter().map(|p| 1 + p.fresh.len() + p.again.len()).sum()
    }
}

impl PopFifo {
    /// Maximum number of queues in one command.
    pub const MAX_PICKS: usize = u16::MAX as usize;
}

/// The messages that a [`PopFifo`] requests from one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FifoPick {
    pub queue: QueueId,
    /// The leader has evaluated the offsets `from..to`, as in `Pick`.
    pub from: QueueOffset,
    pub to: QueueOffset,
    /// Expired or waiting messages to deliver, ascending within each block.
    pub again: Vec<FifoRedelivery>,
    /// Strictly ascending offsets within `from..to` that pass the filter.
    pub fresh: Vec<FifoFresh>,
}

layout!(struct FifoPick { queue, from, to, again, fresh });

/// A message to deliver that was delivered or skipped before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FifoRedelivery {
    pub offset: QueueOffset,
    /// The id of the expired delivery. A mismatch means that a concurrent pop has redelivered the
    /// message.
    pub delivery: u64,
    /// Hash of the message group; 0 for messages without one.
    pub block: u64,
}

layout!(struct FifoRedelivery { offset, delivery, block });

/// A message that is new to the consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FifoFresh {
    pub offset: QueueOffset,
    /// Hash of the message group; 0 for messages without one.
    pub block: u64,
    /// Whether to deliver the message if its block is free. Otherwise it waits.
    pub deliver: bool,
}

layout!(struct FifoFresh { offset, block, deliver });

//! The command that delivers messages in the order of their message groups.

use bytes::{BufMut, BytesMut};
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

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

impl PopFifo {
    /// Maximum number of queues in one command.
    pub const MAX_PICKS: usize = u16::MAX as usize;
}

impl Encoding for PopFifo {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        text(out, self.client.as_str());
        out.put_u8(self.auto_renew.into());
        out.put_u64(self.invisible_ms);
        out.put_u8(self.attempt_id.is_some().into());
        if let Some(attempt) = self.attempt_id {
            out.put_u64(attempt);
        }
        out.put_u16(count_u16(self.picks.len()));
        for pick in &self.picks {
            out.put_u32(pick.queue.0);
            out.put_u64(pick.from.0);
            out.put_u64(pick.to.0);
            out.put_u16(count_u16(pick.again.len()));
            for again in &pick.again {
                out.put_u64(again.offset.0);
                out.put_u64(again.delivery);
                out.put_u64(again.block);
            }
            out.put_u16(count_u16(pick.fresh.len()));
            for fresh in &pick.fresh {
                out.put_u64(fresh.offset.0);
                out.put_u64(fresh.block);
                out.put_u8(fresh.deliver.into());
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            client: input.name("client id")?,
            auto_renew: input.flag("auto_renew")?,
            invisible_ms: input.u64()?,
            attempt_id: if input.flag("attempt_id")? { Some(input.u64()?) } else { None },
            picks: input.list(24, Input::fifo_pick)?,
        })
    }

    fn work(&self) -> usize {
        self.picks.iter().map(|p| 1 + p.fresh.len() + p.again.len()).sum()
    }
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

/// A message that is new to the consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FifoFresh {
    pub offset: QueueOffset,
    /// Hash of the message group; 0 for messages without one.
    pub block: u64,
    /// Whether to deliver the message if its block is free. Otherwise it waits.
    pub deliver: bool,
}

impl Input {
    fn fifo_pick(&mut self) -> Result<FifoPick, DecodeError> {
        Ok(FifoPick {
            queue: self.queue()?,
            from: self.offset()?,
            to: self.offset()?,
            again: self.list(24, |i| {
                Ok(FifoRedelivery { offset: i.offset()?, delivery: i.u64()?, block: i.u64()? })
            })?,
            fresh: self.list(17, |i| {
                let offset = i.offset()?;
                let block = i.u64()?;
                Ok(FifoFresh { offset, block, deliver: i.flag("deliver")? })
            })?,
        })
    }
}

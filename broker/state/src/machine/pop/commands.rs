//! The commands that deliver messages in any order.

use std::collections::BTreeMap;

use bytes::{BufMut, BytesMut};
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Delivers messages to a client. Returns `Outcome::Popped` with those that were still available.
///
/// The leader scans the queues before it proposes, so a concurrent pop may take the messages first.
/// The first pop creates the consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pop {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub client: ClientId,
    /// The leader renews the delivery while the client is alive; see `Renew`.
    pub auto_renew: bool,
    pub invisible_ms: u64,
    /// At most [`Pop::MAX_PICKS`].
    pub picks: Vec<Pick>,
}

impl Pop {
    /// Maximum number of queues in one command.
    pub const MAX_PICKS: usize = u16::MAX as usize;
}

impl Encoding for Pop {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        text(out, self.client.as_str());
        out.put_u8(self.auto_renew.into());
        out.put_u64(self.invisible_ms);
        out.put_u16(count_u16(self.picks.len()));
        for pick in &self.picks {
            out.put_u32(pick.queue.0);
            out.put_u64(pick.from.0);
            out.put_u64(pick.to.0);
            out.put_u16(count_u16(pick.fresh.len()));
            for offset in &pick.fresh {
                out.put_u64(offset.0);
            }
            out.put_u16(count_u16(pick.again.len()));
            for again in &pick.again {
                out.put_u64(again.offset.0);
                out.put_u64(again.delivery);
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
            picks: input.list(24, Input::pick)?,
        })
    }

    fn work(&self) -> usize {
        self.picks.iter().map(|p| 1 + p.fresh.len() + p.again.len()).sum()
    }
}

/// Offsets, by queue.
pub type OffsetsByQueue = BTreeMap<QueueId, Vec<QueueOffset>>;

/// A [`Pop`] that sets some of the messages which it passes aside, for another member of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PopInRollout {
    pub pop: Pop,
    /// Only the offsets that the pop passes without a delivery count.
    pub set_aside: OffsetsByQueue,
}

impl Encoding for Box<PopInRollout> {
    fn encode(&self, out: &mut BytesMut) {
        self.pop.encode(out);

        out.put_u16(count_u16(self.set_aside.len()));
        for (queue, offsets) in &self.set_aside {
            out.put_u32(queue.0);
            out.put_u16(count_u16(offsets.len()));
            for offset in offsets {
                out.put_u64(offset.0);
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let pop = Pop::decode(input)?;
        let queues = input.list(6, |input| Ok((input.queue()?, input.list(8, Input::offset)?)))?;
        Ok(Box::new(PopInRollout { pop, set_aside: queues.into_iter().collect() }))
    }

    fn work(&self) -> usize {
        self.pop.work() + self.set_aside.values().map(Vec::len).sum::<usize>()
    }
}

/// The messages that a [`Pop`] requests from one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pick {
    pub queue: QueueId,
    /// The leader has evaluated the offsets `from..to`. The group's progress advances to `to`,
    /// unless it is below `from`: unevaluated offsets must not be skipped, so no new message is
    /// granted then.
    pub from: QueueOffset,
    pub to: QueueOffset,
    /// Strictly ascending offsets within `from..to` that pass the filter. The others of the range
    /// count as consumed.
    pub fresh: Vec<QueueOffset>,
    /// Deliveries whose invisible duration has expired, to be redelivered.
    pub again: Vec<Redelivery>,
}

/// A message to redeliver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Redelivery {
    pub offset: QueueOffset,
    /// The id of the delivery that expired without an ack. A mismatch means that a concurrent pop
    /// has redelivered the message.
    pub delivery: u64,
}

impl Input {
    fn pick(&mut self) -> Result<Pick, DecodeError> {
        Ok(Pick {
            queue: self.queue()?,
            from: self.offset()?,
            to: self.offset()?,
            fresh: self.list(8, Self::offset)?,
            again: self.list(16, |i| Ok(Redelivery { offset: i.offset()?, delivery: i.u64()? }))?,
        })
    }
}

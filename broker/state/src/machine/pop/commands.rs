//! The commands that deliver messages in any order.

use std::collections::BTreeMap;

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::layout;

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

layout! {
    struct Pop { group, topic, client, auto_renew, invisible_ms, picks }

    fn work(&self) -> usize {
        self.picks.iter().map(|p| 1 + p.fresh.len() + p.again.len()).sum()
    }
}

impl Pop {
    /// Maximum number of queues in one command.
    pub const MAX_PICKS: usize = u16::MAX as usize;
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

layout! {
    struct PopInRollout { pop, set_aside }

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

layout!(struct Pick { queue, from, to, fresh, again });

/// A message to redeliver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Redelivery {
    pub offset: QueueOffset,
    /// The id of the delivery that expired without an ack. A mismatch means that a concurrent pop
    /// has redelivered the message.
    pub delivery: u64,
}

layout!(struct Redelivery { offset, delivery });

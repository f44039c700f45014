//! Replicated commands: every change to a broker group's state is one `Command`.
//!
//! The leader proposes a command, Raft replicates it, and every replica applies it in log order.
//! Its encoding is described in `docs/protocol/commands.md` and never changes meaning: a new layout
//! gets a new tag.

pub(crate) mod codec;
#[cfg(test)]
mod codec_test;
pub mod level;
pub(crate) mod mark;
pub(crate) mod ordered;
mod ordered_codec;
pub(crate) mod outcome;
pub(crate) mod requeue;

pub use crate::compat::command::*;

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

/// Delivers messages to a client. Returns `Outcome::Popped` with those that were still available.
///
/// The leader scans the queues before it proposes, so a concurrent pop may take the messages first.
/// The first pop creates the consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pop {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub client: ClientId,
    /// The leader renews the delivery while the client is alive; see [`Renew`].
    pub auto_renew: bool,
    pub invisible_ms: u64,
    /// At most [`Pop::MAX_PICKS`].
    pub picks: Vec<Pick>,
}

impl Pop {
    /// Maximum number of queues in one command.
    pub const MAX_PICKS: usize = u16::MAX as usize;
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

/// Identifies one delivery of one message within a consumer group and a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Handle {
    pub queue: QueueId,
    pub offset: QueueOffset,
    pub delivery: u64,
}

/// Acknowledges deliveries, marking the messages as consumed. Returns `Outcome::Acked`, with one
/// result per handle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// At most [`Ack::MAX_HANDLES`].
    pub handles: Vec<Handle>,
}

impl Ack {
    /// Maximum number of handles in one command.
    pub const MAX_HANDLES: usize = u16::MAX as usize;
}

/// Sets one delivery's deadline to `invisible_ms` after log time, and stops its automatic renewal.
/// Returns `Outcome::InvisibleChanged`.
///
/// The delivery keeps its id, so existing handles stay valid until the message is redelivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeInvisible {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub handle: Handle,
    pub invisible_ms: u64,
}

/// Extends every auto-renewed delivery of one client in one queue to `invisible_ms` after log time,
/// but at most to [`proto::limits::AUTO_RENEW_TOTAL`] after it was delivered. Returns
/// `Outcome::Renewed`.
///
/// Deliveries made before `trusted_since` and never renewed are skipped: their response may have
/// been lost, in which case they would never be acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renew {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub queue: QueueId,
    pub client: ClientId,
    pub trusted_since: Timestamp,
    pub invisible_ms: u64,
}

/// Releases every auto-renewed delivery of a departed client. Each becomes visible `after_ms` after
/// log time, or at its deadline if that is earlier. Returns `Outcome::Released`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    pub client: ClientId,
    pub group: ConsumerGroup,
    pub after_ms: u64,
}

//! The commands that end or extend deliveries.

use std::collections::BTreeSet;

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::base::layout;

/// Identifies one delivery of one message within a consumer group and a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Handle {
    pub queue: QueueId,
    pub offset: QueueOffset,
    pub delivery: u64,
}

layout!(struct Handle { queue, offset, delivery });

/// Acknowledges deliveries, marking the messages as consumed. Returns `Outcome::Acked`, with one
/// result per handle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// At most `u16::MAX`.
    pub handles: Vec<Handle>,
}

layout! {
    struct Ack { group, topic, handles }

    fn work(&self) -> usize {
        self.handles.len()
    }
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

layout!(struct ChangeInvisible { group, topic, handle, invisible_ms });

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

layout!(struct Renew { group, topic, queue, client, trusted_since, invisible_ms });

/// Releases every auto-renewed delivery of a departed client. Each becomes visible `after_ms` after
/// log time, or at its deadline if that is earlier. Returns `Outcome::Released`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    pub client: ClientId,
    pub group: ConsumerGroup,
    pub after_ms: u64,
}

layout!(struct Release { client, group, after_ms });

/// Requeues the messages of a response that did not reach its client, making them visible
/// immediately. Returns `Outcome::GivenBack`.
///
/// Messages redelivered in the meantime are unaffected, including those delivered by a retry of the
/// same receive call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requeue {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// At most [`Requeue::MAX_DELIVERIES`].
    pub deliveries: Vec<RequeuedDelivery>,
}

layout! {
    struct Requeue { group, topic, deliveries }

    fn work(&self) -> usize {
        self.deliveries.len()
    }
}

impl Requeue {
    /// Maximum number of deliveries in one command.
    pub const MAX_DELIVERIES: usize = u16::MAX as usize;
}

/// A delivery to requeue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequeuedDelivery {
    pub handle: Handle,
    /// The delivery time, as granted. A retry of the receive call gets the same delivery with a
    /// different time.
    pub since: Timestamp,
    /// The attempt count to restore. Lower than the current count if the client cannot have seen
    /// the message.
    pub attempt: u32,
}

layout!(struct RequeuedDelivery { handle, since, attempt });

/// Extends a client's auto-renewed deliveries that were never renewed, by delivery id. Returns
/// `Outcome::Renewed`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfirmDeliveries {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub client: ClientId,
    /// The client has these responses. Every leader renews them from now on.
    pub received: BTreeSet<u64>,
    /// The client has at least a part of these. They start over, and stay unconfirmed.
    pub in_use: BTreeSet<u64>,
}

layout!(struct ConfirmDeliveries { group, topic, client as "client", received, in_use });

impl ConfirmDeliveries {
    /// Maximum ids in each set.
    pub const MAX_IDS: usize = 4096;
}

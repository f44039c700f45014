//! The command that requeues messages whose receive response did not reach the client.

use proto::{ConsumerGroup, Timestamp, Topic};

use super::Handle;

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

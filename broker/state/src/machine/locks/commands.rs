//! The commands that lock and unlock queues, and their encoding.

use proto::{ClientId, ConsumerGroup, Queue};

use crate::machine::base::layout;

/// Queues that a client locks or unlocks for its consumer group. Both commands return
/// `Outcome::Done`; read the state to learn which locks the client holds.
///
/// A lock is granted if it is free, expired or already held by the client, and lasts for
/// `limits::QUEUE_LOCK` of log time. Only its holder can unlock it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueLocks {
    pub group: ConsumerGroup,
    pub client: ClientId,
    /// At most [`QueueLocks::MAX_QUEUES`]. The queues need not exist.
    pub queues: Vec<Queue>,
}

layout! {
    struct QueueLocks { group, client, queues }

    fn work(&self) -> usize {
        self.queues.len()
    }
}

layout!(struct Queue { topic, id });

impl QueueLocks {
    /// Maximum number of queues in one command.
    pub const MAX_QUEUES: usize = 8192;
}

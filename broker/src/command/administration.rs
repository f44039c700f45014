//! Admin commands: deletions, group switches, quotas, retention and expiry.

use proto::Topic;

/// Deletes a topic, its queues and all consumer group state for it. Returns
/// `Outcome::Done`.
///
/// A topic created later under the same name is a new topic: it starts at offset 0, and receipt
/// handles of the old one are invalid for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopic {
    pub topic: Topic,
}

/// Deletes a topic like [`DeleteTopic`], but only if it no longer accepts messages here and is
/// drained: every subscribed group has consumed every message, and there are no delayed or half
/// messages. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetireTopic {
    pub topic: Topic,
}

/// Removes drained queues beyond a topic's queue count, highest id first. Does nothing if there are
/// none. Returns `Outcome::Done`.
///
/// Leaders no longer propose it, but logs of earlier releases contain it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloseQueues {
    pub topic: Topic,
}

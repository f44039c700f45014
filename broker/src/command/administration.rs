//! Admin commands: deletions, group switches, quotas, retention and expiry.

use proto::{ConsumerGroup, Topic};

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

/// Deletes a consumer group with its progress, deliveries and quota. Returns
/// `Outcome::Done`. A later group of the same name starts from scratch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteGroup {
    pub group: ConsumerGroup,
}

/// Enables or disables a consumer group, creating it if needed. A disabled group receives nothing,
/// but can still acknowledge its in-flight messages. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchGroup {
    pub group: ConsumerGroup,
    pub enabled: bool,
}

/// Removes drained queues beyond a topic's queue count, highest id first. Does nothing if there are
/// none. Returns `Outcome::Done`.
///
/// Leaders no longer propose it, but logs of earlier releases contain it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloseQueues {
    pub topic: Topic,
}

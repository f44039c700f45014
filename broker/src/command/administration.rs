//! Admin commands: deletions, group switches, quotas, retention and expiry.

use std::fmt;

use proto::{ClientId, ConsumerGroup, Topic};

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

/// Sets a rate limit. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutQuota {
    pub of: QuotaTarget,
    pub quota: Quota,
}

/// The target of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaTarget {
    /// Limits sends to the topic. The topic need not exist yet; deleting it deletes the quota.
    Topic(Topic),
    /// Limits deliveries to the group. The group need not exist yet; deleting it deletes the quota.
    Group(ConsumerGroup),
    /// Limits the client's sends and the deliveries to it.
    Client(ClientId),
}

impl fmt::Display for QuotaTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "topic {topic}"),
            Self::Group(group) => write!(f, "consumer group {group}"),
            Self::Client(client) => write!(f, "client {client}"),
        }
    }
}

/// Rate limits; 0 means unlimited. The default is unlimited, which equals having no quota.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Quota {
    pub messages_per_second: u64,
    pub bytes_per_second: u64,
}

/// Removes drained queues beyond a topic's queue count, highest id first. Does nothing if there are
/// none. Returns `Outcome::Done`.
///
/// Leaders no longer propose it, but logs of earlier releases contain it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloseQueues {
    pub topic: Topic,
}

//! The command that sets a quota, and its encoding.

use std::fmt;

use proto::{ClientId, ConsumerGroup, Topic};

use crate::machine::base::layout;

/// Sets a rate limit. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutQuota {
    pub of: QuotaTarget,
    pub quota: Quota,
}

layout!(struct PutQuota { of, quota });

/// The target of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaTarget {
    /// Limits sends to the topic. The topic need not exist yet; deleting it deletes the quota.
    Topic(Topic),
    /// Limits deliveries to the group. The group need not exist yet; deleting it deletes the quota.
    Group(ConsumerGroup),
    /// Limits the client's sends and the deliveries to it.
    Client(ClientId),
    /// Limits the sends of all the user's clients, and the deliveries to them. Feature level 12.
    User(String),
}

// Commands, the store and the digest share this layout.
layout! {
    enum QuotaTarget as "limited" {
        0 => Topic(topic),
        1 => Group(group),
        2 => Client(client),
        3 => User(user),
    }
}

impl fmt::Display for QuotaTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "topic {topic}"),
            Self::Group(group) => write!(f, "consumer group {group}"),
            Self::Client(client) => write!(f, "client {client}"),
            Self::User(user) => write!(f, "user {user}"),
        }
    }
}

/// Rate limits; 0 means unlimited. The default is unlimited, which equals having no quota.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Quota {
    pub messages_per_second: u64,
    pub bytes_per_second: u64,
}

layout!(struct Quota { messages_per_second, bytes_per_second });

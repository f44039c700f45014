//! A deletion that some broker group has missed, as `RecordDeletion` and the store hold it.

use std::fmt;

use proto::{ConsumerGroup, Timestamp, Topic};

use crate::machine::base::layout;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeletionSubject {
    Topic(Topic),
    Group(ConsumerGroup),
}

// Commands and the store share this layout.
layout! {
    enum DeletionSubject as "subject" {
        0 => Topic(topic),
        1 => Group(group),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissedDeletion {
    /// Equal in all broker groups, and comparable with the versions of specifications.
    pub version: u64,
    /// A log time of this broker group that is not after the deletion.
    pub time: Timestamp,
}

layout!(struct MissedDeletion { version, time });

impl DeletionSubject {
    /// The numbers of the kinds are persisted.
    pub(crate) fn kind_and_name(&self) -> (u8, &str) {
        match self {
            Self::Topic(topic) => (0, topic.as_str()),
            Self::Group(group) => (1, group.as_str()),
        }
    }
}

impl fmt::Display for DeletionSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "topic {topic}"),
            Self::Group(group) => write!(f, "consumer group {group}"),
        }
    }
}

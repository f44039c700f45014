//! The command that records a deletion which some broker group has missed.

use std::fmt;

use bytes::{BufMut, BytesMut};
use proto::{ConsumerGroup, Timestamp, Topic};

use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Input};

/// Records a deletion in the whole cluster, unless it is known. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordDeletion {
    pub subject: DeletionSubject,
    pub deletion: MissedDeletion,
    /// Also deletes the subject here, unless it was used, changed or restored since the deletion.
    pub catches_up: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeletionSubject {
    Topic(Topic),
    Group(ConsumerGroup),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissedDeletion {
    /// Equal in all broker groups, and comparable with the versions of specifications.
    pub version: u64,
    /// A log time of this broker group that is not after the deletion.
    pub time: Timestamp,
}

impl DeletionSubject {
    /// The numbers of the kinds are persisted.
    pub(crate) fn kind_and_name(&self) -> (u8, &str) {
        match self {
            Self::Topic(topic) => (0, topic.as_str()),
            Self::Group(group) => (1, group.as_str()),
        }
    }

    /// Commands and the store share this encoding.
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let (kind, name) = self.kind_and_name();
        out.put_u8(kind);
        text(out, name);
    }

    pub(crate) fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        match input.u8()? {
            0 => Ok(Self::Topic(input.name("topic")?)),
            1 => Ok(Self::Group(input.name("consumer group")?)),
            value => Err(DecodeError::UnknownValue { field: "subject", value }),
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

impl Encoding for RecordDeletion {
    fn encode(&self, out: &mut BytesMut) {
        self.subject.encode(out);
        out.put_u64(self.deletion.version);
        out.put_u64(self.deletion.time.0);
        out.put_u8(self.catches_up.into());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            subject: DeletionSubject::decode(input)?,
            deletion: MissedDeletion { version: input.u64()?, time: Timestamp(input.u64()?) },
            catches_up: input.flag("catches up")?,
        })
    }
}

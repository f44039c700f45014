//! Retention commands: message relocation and expiry of parked transactions.

use bytes::Bytes;
use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Topic};

use crate::timers::commands::TimerId;

/// Rewrites messages at the end of the log, so that their old segments can be deleted. Returns
/// `Outcome::Carried`.
///
/// Only positions change: every reference that still points to a message's old position is moved
/// into the entry that contains this command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relocate {
    /// At most [`Relocate::MAX_MESSAGES`].
    pub messages: Vec<RelocatedMessage>,
}

impl Relocate {
    /// Maximum number of messages in one command.
    pub const MAX_MESSAGES: usize = u16::MAX as usize;
}

/// A message to relocate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelocatedMessage {
    /// The old position.
    pub from: LogOffset,
    /// At most [`RelocatedMessage::MAX_REFERENCES`].
    pub references: Vec<Reference>,
    /// The bytes stored at the old position.
    pub bytes: Bytes,
}

impl RelocatedMessage {
    /// Maximum number of references to one message in one command.
    pub const MAX_REFERENCES: usize = u16::MAX as usize;
}

/// A reference that keeps a message in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    /// An entry of a queue.
    Entry { topic: Topic, queue: QueueId, offset: QueueOffset },
    /// A pending timer.
    Timer(TimerId),
    /// A half message, by the number of its transaction.
    Half(u64),
}

//! The contract between Raft and the replicated state machine.

use std::path::Path;

use bytes::Bytes;
use commitlog::Spans;
use commitlog::position::{LogId, LogOffset};
use proto::Timestamp;

/// The deterministic state of one broker group. Every replica applies the same entries in the same
/// order, so that equal `applied` means equal state.
pub trait StateMachine: Send + Sync + 'static {
    /// The result of an applied command, returned to its proposer.
    type Outcome: Send + 'static;

    /// The last applied position. Later entries are replayed from the log at startup. Durability is
    /// up to the state machine, as long as it never reports more than it would retain.
    fn applied(&self) -> Applied;

    /// Applies `entries`, which are consecutive and directly follow the last applied entry.
    ///
    /// Returns, for each entry, one outcome per command (none for entries without commands). The
    /// bytes of [`Payload::Membership`] must be stored, and returned by [`StateMachine::applied`].
    ///
    /// Called from one task at a time; may block for the duration of a write to local storage. An
    /// error is fatal: the node stops.
    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Vec<Self::Outcome>>, ApplyError>;

    /// The lowest log offset that this state may still read. Never decreases, and is equal on
    /// replicas that applied the same entries. The log below it is removed, a segment at a time.
    fn floor(&self) -> LogOffset {
        LogOffset(0)
    }

    /// The segments that this state never reads again, wherever they are in the log. They are
    /// removed too, which leaves gaps. The set never shrinks, and is equal on replicas that applied
    /// the same entries. It is asked for about once a second.
    fn released(&self) -> Spans {
        Spans::default()
    }

    /// What producers have stored. `None` while the state is below feature level 10, as old data is
    /// until a leader has raised it. That level's additions to the membership depend on this too.
    fn sends(&self) -> Option<Sends> {
        None
    }

    /// Returns a function that writes a checkpoint. Must be fast: the work is done in that
    /// function, which runs elsewhere while entries are still applied.
    fn checkpoint(&self) -> Checkpoint;

    /// Returns a check of whether the state could be written to disk now. While it fails, this node
    /// appends nothing, because committed entries must be applied. The check must be fast: it runs
    /// for every entry.
    fn room(&self) -> DiskSpaceCheck {
        Box::new(|| true)
    }

    /// Returns a function that reads the stored state in chunks to detect corruption; `None` if
    /// nothing is on disk. Entries are still applied meanwhile.
    fn scrub(&self) -> Option<Scrub> {
        None
    }

    /// Checks the checkpoint in a directory against the state's own checksums. Those of a snapshot
    /// miss corruption from before it was made.
    ///
    /// # Errors
    /// It is corrupt.
    fn verify(&self, _checkpoint: &Path) -> Result<(), ApplyError> {
        Ok(())
    }

    /// Replaces this state with the checkpoint in the directory `from`, which stays unchanged.
    /// Durable on return. If a crash interrupts it, it is called again at the next start, whatever
    /// the state's condition.
    ///
    /// # Errors
    /// Fatal: the node stops.
    fn install(&mut self, from: &Path) -> Result<(), ApplyError>;
}

/// Writes a self-contained, durable copy of a state into a directory that does not exist yet, as
/// plain files, using hard links where possible. Returns the copy's applied position, which is at
/// least that of the state when this function was created.
pub type Checkpoint = Box<dyn FnOnce(&Path) -> Result<Applied, CheckpointError> + Send + Sync>;

/// Returns whether the state's disk has free space.
pub type DiskSpaceCheck = Box<dyn Fn() -> bool + Send + Sync>;

/// Reads about the given number of bytes, and returns the number read; 0 at the end. An error means
/// corruption: the node stops.
pub type Scrub = Box<dyn FnMut(u64) -> Result<u64, ApplyError> + Send>;

/// The messages that producers have stored in a history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sends {
    pub count: u64,
    /// The stamp of the last one.
    pub last: Timestamp,
    /// The history continues a backup or a standby's copy, and did not begin empty.
    pub is_restored: bool,
    /// The stamp of the first command after that.
    pub restored_at: Option<Timestamp>,
}

/// The applied position of a state machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// The last entry applied; `None` before the first.
    pub log_id: Option<LogId>,
    /// The bytes of the last [`Payload::Membership`] applied.
    pub membership: Option<Bytes>,
}

/// One committed log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub log_id: LogId,
    /// Log time in ms since the Unix epoch: never smaller than the stamp of an earlier entry. The
    /// only clock that `apply` may read.
    pub stamp: u64,
    pub payload: Payload,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// Marks the start of a leader's term. Changes nothing.
    Blank,
    /// The group's membership, in this crate's encoding.
    Membership(Bytes),
    /// Commands of any kind, to be applied in order.
    Batch(Vec<Command>),
}

/// A proposed command and its position in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// Position of `bytes[0]` in the log, the same on every replica.
    pub position: LogOffset,
    /// A slice of the entry; keeping it keeps the whole entry in memory or mapped.
    pub bytes: Bytes,
}

/// A state machine could not apply an entry. The node stops.
#[derive(Debug, thiserror::Error)]
#[error("apply committed entries")]
pub struct ApplyError(#[source] Box<dyn std::error::Error + Send + Sync>);

impl ApplyError {
    pub fn new(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ApplyError {
        ApplyError(source.into())
    }
}

/// A state machine could not write a checkpoint. Nothing else is affected.
#[derive(Debug, thiserror::Error)]
#[error("write a copy of the state")]
pub struct CheckpointError(#[source] Box<dyn std::error::Error + Send + Sync>);

impl CheckpointError {
    pub fn new(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> CheckpointError {
        CheckpointError(source.into())
    }
}

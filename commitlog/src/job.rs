//! The jobs that the owner queues for the log thread.

use crate::error::Error;
use crate::gap::Gap;
use crate::hard_state::VOTE_LEN;
use crate::position::{LogId, LogOffset};
use crate::spans::Spans;
use crate::tail::Op;
use crate::verify::Extent;

/// A completion callback. It is called once, in order, when its job is durable or has failed.
pub type Done = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// An operation queued for the log thread.
pub(crate) enum Job {
    Append(Append),
    Truncate { after: Option<LogId>, done: Done },
    SaveVote { vote: [u8; VOTE_LEN], done: Done },
    Purge { upto: LogId, done: Done },
    Remove { dead: Spans, done: Done },
    Replace { with: Replacement, done: Done },
    Repair { extent: Extent, done: Done },
    Close { done: Done },
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Append(_) => "Append",
            Self::Truncate { .. } => "Truncate",
            Self::SaveVote { .. } => "SaveVote",
            Self::Purge { .. } => "Purge",
            Self::Remove { .. } => "Remove",
            Self::Replace { .. } => "Replace",
            Self::Repair { .. } => "Repair",
            Self::Close { .. } => "Close",
        })
    }
}

impl Job {
    pub(crate) fn into_done(self) -> Done {
        match self {
            Self::Append(Append { done, .. })
            | Self::Truncate { done, .. }
            | Self::SaveVote { done, .. }
            | Self::Purge { done, .. }
            | Self::Remove { done, .. }
            | Self::Replace { done, .. }
            | Self::Repair { done, .. }
            | Self::Close { done } => done,
        }
    }
}

/// Accepted records: their offsets are assigned and they are readable.
pub(crate) struct Append {
    pub(crate) ops: Vec<Op>,
    /// The log's end offset after them.
    pub(crate) end: LogOffset,
    pub(crate) bytes: u64,
    /// Sync even with `Flush::Async`.
    pub(crate) force: bool,
    pub(crate) done: Done,
}

/// A log whose segments are staged in the log's directory under
/// [`incoming_name`](crate::incoming_name).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// Base of the oldest segment.
    pub first: LogOffset,
    /// End offset of the last entry.
    pub end: LogOffset,
    pub last: LogId,
    /// The segments between `first` and `end` that it does not have.
    pub gaps: Vec<Gap>,
}

//! Errors of a backup or its store.

use std::{io, path::PathBuf};

use proto::ErrorChain;

/// Why an operation on a backup failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request cannot be met as it is.
    #[error("{0}")]
    Refused(String),
    /// The store is unreachable, or rejected a request.
    #[error("failed to {action} {url}: {reason}")]
    Store { action: &'static str, url: String, reason: String },
    #[error("{url} is missing")]
    Missing { url: String },
    /// The store denies an object, but does not show that it has the others: it may be in an
    /// outage, or may have lost everything.
    #[error("failed to read {url}: {reason}")]
    Unconfirmed { url: String, reason: String },
    #[error("{url} is corrupt: {problem}")]
    Corrupt { url: String, problem: String },
    #[error("failed to access {path}: {cause}")]
    File { path: PathBuf, cause: io::Error },
    /// The replica cannot supply its data.
    #[error("{0}")]
    Replica(String),
}

impl Error {
    /// Whether an object is missing or corrupt.
    pub fn is_damage(&self) -> bool {
        matches!(self, Error::Missing { .. } | Error::Corrupt { .. })
    }

    /// Whether the store failed, so that a later attempt may succeed.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Error::Store { .. } | Error::Unconfirmed { .. })
    }

    pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
        |cause| Error::File { path: path.into(), cause }
    }
}

/// An error and those of its causes that it does not quote, on one line.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let text = ErrorChain(error).to_string();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

//! Errors of snapshot operations.

use std::io;
use std::path::{Path, PathBuf};

use commitlog::position::LogId;
use proto::framed::InvalidFile;

use crate::CheckpointError;

/// Why a snapshot cannot be created, sent, received or installed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{action} {path}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error("malformed snapshot: {0}")]
    Malformed(&'static str),
    #[error(
        "snapshot has format version {found}, this release reads up to {supported}: start the \
         release that wrote it, or a newer one; nothing was changed"
    )]
    NewerVersion { found: u32, supported: u32 },
    #[error("{file} arrived with checksum {found:08x}, not {expected:08x}")]
    Checksum { file: String, expected: u32, found: u32 },
    #[error("segments do not follow each other at {base}")]
    Gap { base: u64 },
    #[error("the copy of the state is as of {found:?}, expected {expected}")]
    OtherState { expected: LogId, found: Option<LogId> },
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error(transparent)]
    Log(#[from] commitlog::Error),
    #[error(transparent)]
    Install(#[from] crate::ApplyError),
    #[error("the node is stopping")]
    Stopped,
    #[error("the log's thread has stopped")]
    LogStopped,
}

pub(crate) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Io { action, path, source }
}

impl From<InvalidFile> for Error {
    fn from(unreadable: InvalidFile) -> Error {
        match unreadable {
            InvalidFile::Damaged(what) => Error::Malformed(what),
            InvalidFile::Newer { found, supported } => Error::NewerVersion { found, supported },
        }
    }
}

impl Error {
    /// Whether the disk is full, which leaves the existing data intact.
    pub(crate) fn is_disk_full(&self) -> bool {
        match self {
            Error::Io { source, .. } => {
                matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            _ => false,
        }
    }
}

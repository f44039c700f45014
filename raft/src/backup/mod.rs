//! Online backup of a replica: a snapshot of the state and the log up to it, read in chunks while
//! the replica runs.

pub(crate) mod from_commands;
pub(crate) mod replay;
pub(crate) mod restore;
pub(crate) mod snapshot_files;
pub(crate) mod staged;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use commitlog::position::{LogId, LogIndex};
use commitlog::{Extent, GroupId};
use proto::TokenBucket;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant as Tick, sleep_until};

use crate::snapshot::send::PinnedFiles;
use crate::{ReadError, snapshot};

/// Why a backup failed. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("this node does not belong to a group yet")]
    NoGroup,
    #[error("another backup of this node is in progress")]
    Busy,
    /// The replica is receiving a snapshot, and has already removed old messages that the snapshot
    /// does not need.
    #[error("this replica is recovering from a snapshot and is incomplete: back up another one")]
    NotWhole,
    /// The replica did not apply the requested entry before the deadline.
    #[error("this node has applied entries up to {applied:?}, but {wanted} is required")]
    Behind { wanted: LogIndex, applied: Option<LogIndex> },
    #[error("make a snapshot")]
    Snapshot(#[from] snapshot::Error),
    #[error("check the log; take the backup from another replica")]
    Log(#[source] commitlog::Error),
    #[error("read the log")]
    Read(#[from] ReadError),
    #[error("there is no file {0}")]
    NoSuchFile(usize),
}

/// The contents of a backup. Files are numbered consecutively: state files, then segments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupContents {
    pub group: GroupId,
    /// The state is as of this entry. The log ends with it, or, with [`BackupTarget::Stored`],
    /// after it.
    pub last: LogId,
    /// The membership, encoded as the state machine stores it.
    pub membership: Bytes,
    /// Name, length and CRC-32 of each file of the state.
    pub state: Vec<(String, u64, u32)>,
    pub segment_size: u64,
    /// The log segments, oldest first.
    pub segments: Vec<Extent>,
}

/// An open backup. Its files are pinned until they are released, or it is dropped.
pub struct Backup {
    contents: BackupContents,
    files: Arc<PinnedFiles>,
    limiter: Mutex<TokenBucket>,
    _guard: OwnedMutexGuard<()>,
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup").field("last", &self.contents.last).finish_non_exhaustive()
    }
}

impl Backup {
    pub(crate) fn new(
        files: PinnedFiles,
        segment_size: u64,
        rate: u64,
        guard: OwnedMutexGuard<()>,
    ) -> Backup {
        let manifest = files.manifest();
        let contents = BackupContents {
            group: manifest.group,
            last: manifest.last,
            membership: manifest.membership.clone(),
            state: manifest.files.iter().map(|f| (f.name.clone(), f.len, f.crc)).collect(),
            segment_size,
            segments: files.segments().to_vec(),
        };
        let limiter = Mutex::new(TokenBucket::without_burst(rate, Tick::now()));
        Backup { contents, files: Arc::new(files), limiter, _guard: guard }
    }

    pub fn contents(&self) -> &BackupContents {
        &self.contents
    }

    /// The directory of the state files.
    pub fn state_dir(&self) -> std::path::PathBuf {
        self.files.state_dir()
    }

    /// The number of valid bytes in a file.
    pub fn len(&self, file: usize) -> Option<u64> {
        let state = self.contents.state.len();
        match file.checked_sub(state) {
            None => self.contents.state.get(file).map(|(_, len, _)| *len),
            Some(segment) => self.contents.segments.get(segment).map(|extent| extent.len),
        }
    }

    /// Reads `len` bytes of a file from offset `at`, throttled to the backup's rate.
    ///
    /// # Errors
    /// The file cannot be read, or is too short.
    pub async fn read(&self, file: usize, at: u64, len: u64) -> Result<Bytes, BackupError> {
        let number = u32::try_from(file).map_err(|_large| BackupError::NoSuchFile(file))?;
        let data = self.files.read(number, at, len).await?;
        let send_at = self.limiter.lock().await.reserve(data.len() as u64, Tick::now());
        sleep_until(send_at).await;
        Ok(data)
    }

    /// Lets the log remove the segments that are not among the `wanted` files.
    pub fn release_all_but(&self, wanted: impl IntoIterator<Item = u32>) {
        self.files.release_all_but(wanted);
    }

    /// Lets the log remove a segment that has been read.
    pub fn release(&self, file: u32) {
        self.files.release([file]);
    }

    /// The CRC-32 of an entire file. For a segment, every frame and body is verified too.
    ///
    /// # Errors
    /// `Log` if the local segment is corrupt.
    pub async fn checksum(&self, file: usize) -> Result<u32, BackupError> {
        let state = self.contents.state.len();
        let Some(segment) = file.checked_sub(state) else { return Ok(self.contents.state[file].2) };
        let extent = self.contents.segments.get(segment).copied();
        let extent = extent.ok_or(BackupError::NoSuchFile(file))?;
        let files = self.files.clone();
        let checked = crate::blocking::run_blocking(move || Ok(files.checksum(extent))).await?;
        checked.map_err(BackupError::Log)
    }
}

/// The log position that a backup must include.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupTarget {
    /// At least this entry. The backup contains only committed entries.
    AtLeast(LogIndex),
    /// The end of this node's log, regardless of its commit index: for a group that has lost its
    /// majority. A node learns of a commit only after it has stored the entry, and its commit index
    /// may be far behind after an unclean stop. So acknowledged entries may follow the commit
    /// index.
    Stored,
}

/// Options of a backup.
#[derive(Debug, Clone, Copy)]
pub struct BackupOptions {
    pub reach: BackupTarget,
    /// Bytes per second; `None` uses the snapshot rate.
    pub rate: Option<u64>,
    /// Deadline for applying the target entry.
    pub deadline: Instant,
}

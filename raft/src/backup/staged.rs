//! The data directory during a restore. It and its `log` may be links or mount points.
//!
//! ```text
//!   restoring/backup/state     the caller's state files
//!   restoring/backup/log       a link to the next, so that segments stay on the log's file system
//!   log/restoring/backup       the caller's segments
//! ```

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use proto::Timestamp;
use proto::backup as layout;
use proto::backup_rpc::Manifest;
use proto::clock::wall_now;

use super::restore::{RestoreError, RestoreStep, RestoreSummary, Source, failed};
use crate::Config;
use crate::bootstrap::identity::{self, Identity, LOG_DIR, LOST_FOUND, RESTORE_DIR, SyncStatus};
use crate::bootstrap::restore_time;

const BACKUP: &str = "backup";

/// Restores the backup in the directory `backup` as the replica that `config` describes. Blocks.
///
/// # Errors
/// See [`RestoreError`].
pub fn restore(
    backup: &Path,
    config: &Config,
    on_progress: &mut dyn FnMut(RestoreStep),
) -> Result<RestoreSummary, RestoreError> {
    let staged = StagedRestore::begin(config)?;
    let restored = staged.assemble_from(backup, &[], on_progress)?;
    staged.commit(restored)
}

/// A restore whose files the caller puts into the data directory, so that they are not copied again.
#[derive(Debug)]
pub struct StagedRestore<'a> {
    pub(super) config: &'a Config,
    is_resumable: bool,
    began: Timestamp,
}

impl<'a> StagedRestore<'a> {
    /// Prepares the data directory, and removes the remains of an interrupted restore. Dropping the
    /// result removes its files.
    ///
    /// # Errors
    /// The configuration is invalid, or the directory holds anything else.
    pub fn begin(config: &'a Config) -> Result<Self, RestoreError> {
        Self::discard(&config.data_dir)?;
        let mut staged = Self::resume(config)?;
        staged.is_resumable = false;
        Ok(staged)
    }

    /// Like [`Self::begin`], but the files in [`Self::dir`] stay until a restore succeeds.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub fn resume(config: &'a Config) -> Result<Self, RestoreError> {
        config.validate()?;
        let raft = &config.data_dir;
        let log = config.data_dir.join(LOG_DIR);
        if Self::is_interrupted(raft)? {
            for dir in [raft, &log] {
                clear(dir, &[LOG_DIR, RESTORE_DIR])?;
                clear(&dir.join(RESTORE_DIR), &[BACKUP])?;
            }
        } else {
            require_empty(raft)?;
            require_empty(&log)?;
        }
        let staged = StagedRestore { config, is_resumable: true, began: wall_now() };
        let dir = staged.dir();
        let segments = log.join(RESTORE_DIR).join(BACKUP);
        let link = || {
            fs::create_dir_all(&dir)?;
            fs::create_dir_all(&segments)?;
            remove(&dir.join(layout::LOG))?;
            std::os::unix::fs::symlink(segments.canonicalize()?, dir.join(layout::LOG))
        };
        link().map_err(failed("create", &dir))?;
        Ok(staged)
    }

    /// Whether a restore has begun in this data directory, and has not made it a replica.
    ///
    /// # Errors
    /// Its identity cannot be read.
    pub fn is_interrupted(data_dir: &Path) -> Result<bool, RestoreError> {
        Ok(data_dir.join(RESTORE_DIR).exists() && identity::read_either(data_dir)?.is_none())
    }

    /// Removes the remains of a restore. A complete replica stays.
    ///
    /// # Errors
    /// The disk fails.
    pub fn discard(data_dir: &Path) -> Result<(), RestoreError> {
        let is_interrupted = Self::is_interrupted(data_dir)?;
        // The mark of an interruption goes last.
        for dir in [&data_dir.join(LOG_DIR), data_dir] {
            if is_interrupted {
                clear(dir, &[LOG_DIR, RESTORE_DIR])?;
            }
            remove(&dir.join(RESTORE_DIR)).map_err(failed("clear", dir))?;
        }
        Ok(())
    }

    /// Where the files go, in the layout of a backup directory.
    pub fn dir(&self) -> PathBuf {
        self.config.data_dir.join(RESTORE_DIR).join(BACKUP)
    }

    /// Makes the files that `manifest` lists a replica. Replicas whose logs end alike belong to the
    /// same group, whichever snapshots they start from. Blocks.
    ///
    /// # Errors
    /// See [`RestoreError`].
    pub fn finish(
        self,
        manifest: Manifest,
        on_progress: &mut dyn FnMut(RestoreStep),
    ) -> Result<RestoreSummary, RestoreError> {
        let restored = self.assemble(manifest, &[], on_progress)?;
        self.commit(restored)
    }

    /// [`Self::finish`] without [`Self::commit`]. The new group applies `commands`, each given as
    /// parts to concatenate, before any other.
    ///
    /// # Errors
    /// See [`RestoreError`].
    pub fn assemble(
        &self,
        manifest: Manifest,
        commands: &[Vec<Bytes>],
        on_progress: &mut dyn FnMut(RestoreStep),
    ) -> Result<RestoreSummary, RestoreError> {
        Source::staged(self.dir(), manifest)?.restore(self.config, commands, on_progress)
    }

    /// Like [`Self::assemble`], with copies of the files in a backup directory.
    ///
    /// # Errors
    /// See [`RestoreError`].
    pub fn assemble_from(
        &self,
        backup: &Path,
        commands: &[Vec<Bytes>],
        on_progress: &mut dyn FnMut(RestoreStep),
    ) -> Result<RestoreSummary, RestoreError> {
        let source = Source::open(backup, &self.config.broker_name)?;
        source.check(on_progress)?;
        source.restore(self.config, commands, on_progress)
    }

    /// Writes the identity of an assembled replica, which can then start.
    ///
    /// # Errors
    /// The disk fails.
    pub fn commit(self, restored: RestoreSummary) -> Result<RestoreSummary, RestoreError> {
        let identity = Identity {
            broker_name: self.config.broker_name.clone(),
            group: restored.group,
            node: self.config.node_id,
            joined: false,
            has_log: true,
            synced: SyncStatus::Unconfirmed,
        };

        let data_dir = &self.config.data_dir;
        restore_time::store(data_dir, self.began).map_err(failed("write", data_dir))?;
        identity.store(data_dir)?;
        Self::discard(&self.config.data_dir).map(|()| restored)
    }
}

impl Drop for StagedRestore<'_> {
    fn drop(&mut self) {
        let has_files =
            |name| list(&self.dir().join(name), &[]).is_ok_and(|files| !files.is_empty());
        if !(self.is_resumable && [layout::STATE, layout::LOG].into_iter().any(has_files)) {
            // The next restore removes what is left.
            let _ = Self::discard(&self.config.data_dir);
        }
    }
}

fn list(dir: &Path, except: &[&str]) -> Result<Vec<PathBuf>, RestoreError> {
    let paths = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.and_then(|all| all.map(|entry| Ok(entry?.path())).collect()),
    };
    let mut paths: Vec<PathBuf> = paths.map_err(failed("list", dir))?;
    paths.retain(|path| !except.iter().chain([&LOST_FOUND]).any(|name| path.ends_with(name)));
    Ok(paths)
}

fn require_empty(dir: &Path) -> Result<(), RestoreError> {
    let Some(path) = list(dir, &[LOG_DIR])?.pop() else { return Ok(()) };
    let found = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Err(RestoreError::NotEmpty { path: dir.to_owned(), found })
}

pub(super) fn clear(dir: &Path, except: &[&str]) -> Result<(), RestoreError> {
    list(dir, except)?.iter().try_for_each(|path| remove(path).map_err(failed("remove", path)))
}

fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

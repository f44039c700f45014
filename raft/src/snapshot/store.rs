//! This node's snapshots: at most one current, and an older one that is still being sent.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use commitlog::GroupId;
use commitlog::position::LogId;
use parking_lot::Mutex;
use proto::ErrorChain;

use super::manifest::{Manifest, StateFile};
use super::{Error, failed, files};
use crate::{Applied, Checkpoint};

/// The snapshot directory within the data directory.
pub(crate) const DIR: &str = "snapshot";
/// The copy of the state within a snapshot's directory.
pub(crate) const STATE: &str = "state";
/// The received segments, until they become part of the log.
pub(crate) const LOG: &str = "log";
const BUILDING: &str = "building";
const INCOMING: &str = "incoming";
const ASSEMBLED: &str = "assembled";
const INSTALLING: &str = "installing";

#[derive(Debug)]
pub(crate) struct SnapshotStore {
    dir: PathBuf,
    group: GroupId,
    current: Mutex<Option<Arc<StoredSnapshot>>>,
    /// Held while a snapshot is built.
    building: Mutex<()>,
}

/// A snapshot in its own directory, which is removed once the snapshot is superseded and no longer
/// being sent.
#[derive(Debug)]
pub(crate) struct StoredSnapshot {
    pub(crate) dir: PathBuf,
    pub(crate) manifest: Manifest,
    obsolete: AtomicBool,
    corrupt: AtomicBool,
}

impl StoredSnapshot {
    fn new(dir: PathBuf, manifest: Manifest) -> Arc<StoredSnapshot> {
        let obsolete = AtomicBool::new(false);
        let corrupt = AtomicBool::new(false);
        Arc::new(StoredSnapshot { dir, manifest, obsolete, corrupt })
    }

    /// Marks the snapshot as corrupt.
    pub(crate) fn mark_corrupt(&self) {
        self.corrupt.store(true, Ordering::Release);
    }

    pub(crate) fn is_corrupt(&self) -> bool {
        self.corrupt.load(Ordering::Acquire)
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.dir.join(STATE)
    }

    /// Verifies every file against its checksum. Blocks.
    ///
    /// # Errors
    /// `Checksum` for a corrupt file, `Io` for an unreadable one.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.manifest.files.iter().try_for_each(|file| self.check_file(file))
    }

    pub(crate) fn check_file(&self, file: &StateFile) -> Result<(), Error> {
        let found = files::crc(&self.state().join(&file.name))?;
        if found == file.crc {
            return Ok(());
        }
        let expected = file.crc;
        let file = file.name.clone();
        Err(Error::Checksum { file, expected, found })
    }
}

impl Drop for StoredSnapshot {
    fn drop(&mut self) {
        if self.obsolete.load(Ordering::Acquire)
            && let Err(error) = files::remove_dir(&self.dir)
        {
            // The next start tries again.
            tracing::warn!(error = %ErrorChain(&error), "failed to remove an old snapshot");
        }
    }
}

impl SnapshotStore {
    /// Finds the newest snapshot in `data_dir`, and removes the unfinished ones of an earlier run.
    /// A started installation is kept, to be finished.
    ///
    /// # Errors
    /// `NewerVersion`, or `Io`. A corrupt snapshot is removed, since it can be rebuilt.
    pub(crate) fn open(data_dir: &Path, group: GroupId) -> Result<SnapshotStore, Error> {
        let dir = data_dir.join(DIR);
        files::create_dir(&dir)?;
        files::sync_dir(data_dir)?;

        for unfinished in [BUILDING, ASSEMBLED] {
            files::remove_dir(&dir.join(unfinished))?;
        }

        // Only the newest usable snapshot stays. An obsolete one is removed when it is dropped.
        let mut newest: Option<Arc<StoredSnapshot>> = None;
        for (name, path) in files::list(&dir)? {
            if name == INCOMING || name == INSTALLING {
                continue;
            }
            let manifest = match load_manifest(&path, group) {
                Ok(manifest) => manifest,
                Err(error @ Error::NewerVersion { .. }) => return Err(error),
                Err(error) => {
                    tracing::warn!(error = %ErrorChain(&error), %name, "a snapshot cannot be used and is removed");
                    files::remove_dir(&path)?;
                    continue;
                }
            };

            let found = StoredSnapshot::new(path, manifest);
            let older = match newest.take() {
                Some(other) if other.manifest.last >= found.manifest.last => {
                    newest = Some(other);
                    Some(found)
                }
                other => {
                    newest = Some(found);
                    other
                }
            };
            if let Some(older) = older {
                older.obsolete.store(true, Ordering::Release);
            }
        }
        Ok(SnapshotStore { dir, group, current: Mutex::new(newest), building: Mutex::new(()) })
    }

    pub(crate) fn current(&self) -> Option<Arc<StoredSnapshot>> {
        self.current.lock().clone()
    }

    /// The last entry in the current snapshot.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.current().map(|stored| stored.manifest.last)
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    /// The directory of partly received files.
    pub(crate) fn incoming(&self) -> PathBuf {
        self.dir.join(INCOMING)
    }

    /// The directory in which a received snapshot is assembled.
    pub(crate) fn assembled(&self) -> PathBuf {
        self.dir.join(ASSEMBLED)
    }

    /// The directory of the snapshot being installed.
    pub(crate) fn installing(&self) -> PathBuf {
        self.dir.join(INSTALLING)
    }

    /// Discards a corrupt snapshot, which may be the current one.
    pub(crate) fn discard(&self, corrupt: &Arc<StoredSnapshot>) {
        let mut current = self.current.lock();
        if current.as_ref().is_some_and(|current| Arc::ptr_eq(current, corrupt)) {
            *current = None;
        }
        corrupt.obsolete.store(true, Ordering::Release);
    }

    /// Builds a snapshot, which is current on return. Blocks.
    pub(crate) fn build(&self, checkpoint: Checkpoint) -> Result<Arc<StoredSnapshot>, Error> {
        self.build_replacing(checkpoint, None)
    }

    /// Builds a replacement for a corrupt snapshot. Files that both have keep their checksums, so
    /// that corruption shared with the state is detected.
    pub(crate) fn rebuild(
        &self,
        checkpoint: Checkpoint,
        corrupt: &Arc<StoredSnapshot>,
    ) -> Result<Arc<StoredSnapshot>, Error> {
        self.build_replacing(checkpoint, Some(corrupt))
    }

    fn build_replacing(
        &self,
        checkpoint: Checkpoint,
        corrupt: Option<&Arc<StoredSnapshot>>,
    ) -> Result<Arc<StoredSnapshot>, Error> {
        let _building = self.building.lock();

        // 1. Write the checkpoint into an empty directory; a failed build may have left files.
        let dir = self.dir.join(BUILDING);
        files::remove_dir(&dir)?;
        files::create_dir(&dir)?;
        let applied = checkpoint(&dir.join(STATE))?;
        let last = applied.log_id.ok_or(Error::Malformed("an empty state"))?;

        // 2. Keep the current snapshot if it is at least as new, unless it is the corrupt one.
        let previous = self.current();
        if let Some(current) = &previous
            && current.manifest.last >= last
            && !corrupt.is_some_and(|corrupt| Arc::ptr_eq(current, corrupt))
        {
            files::remove_dir(&dir)?;
            return Ok(current.clone());
        }

        // 3. List the state's files with their checksums.
        let membership =
            applied.membership.ok_or(Error::Malformed("a state without a membership"))?;
        let state = state_files(&dir.join(STATE), previous.as_deref())?;
        let manifest =
            Manifest { group: self.group, last, membership, files: state, log_end: None };

        // 4. Make the contents durable before the directory gets its final name.
        files::sync_dir(&dir.join(STATE))?;
        manifest.store(&dir)?;
        self.adopt(&dir, manifest)
    }

    /// Makes a snapshot current without writing it; only for [`commitlog::Bug::B29`].
    pub(crate) fn fake_snapshot(&self, applied: Applied) -> Result<Arc<StoredSnapshot>, Error> {
        let last = applied.log_id.ok_or(Error::Malformed("an empty state"))?;
        let membership =
            applied.membership.ok_or(Error::Malformed("a state without a membership"))?;
        let manifest =
            Manifest { group: self.group, last, membership, files: Vec::new(), log_end: None };
        let stored = StoredSnapshot::new(self.dir.join(name(last)), manifest);
        *self.current.lock() = Some(stored.clone());
        Ok(stored)
    }

    /// Makes the snapshot in `dir`, a sibling of the current one, current.
    pub(crate) fn adopt(
        &self,
        dir: &Path,
        manifest: Manifest,
    ) -> Result<Arc<StoredSnapshot>, Error> {
        let path = self.dir.join(name(manifest.last));
        // A corrupt snapshot may have the same name.
        files::remove_dir(&path)?;
        files::rename(dir, &path)?;
        let stored = StoredSnapshot::new(path, manifest);
        let mut current = self.current.lock();
        if let Some(older) = current.replace(stored.clone())
            && older.dir != stored.dir
        {
            older.obsolete.store(true, Ordering::Release);
        }
        Ok(stored)
    }
}

/// A directory name that sorts in log order.
fn name(last: LogId) -> String {
    format!("{:020}-{}", last.index.0, last.term.0)
}

/// Loads a directory's manifest, and checks its group and file lengths.
fn load_manifest(dir: &Path, group: GroupId) -> Result<Manifest, Error> {
    let manifest = Manifest::load(dir)?;
    if manifest.group != group {
        return Err(Error::Malformed("it belongs to another group"));
    }
    for file in &manifest.files {
        if files::len(&dir.join(STATE).join(&file.name))? != file.len {
            return Err(Error::Malformed("a file has another length"));
        }
    }
    Ok(manifest)
}

/// Lists the files in `dir` with their checksums. A file that is hard-linked with the previous
/// snapshot is not read again, because such files never change.
fn state_files(dir: &Path, before: Option<&StoredSnapshot>) -> Result<Vec<StateFile>, Error> {
    let mut known: BTreeMap<(u64, u64), u32> = BTreeMap::new();
    if let Some(before) = before {
        for file in &before.manifest.files {
            if let Ok(meta) = fs::metadata(before.state().join(&file.name)) {
                known.insert((meta.ino(), meta.len()), file.crc);
            }
        }
    }
    let found = files::list(dir)?;
    found
        .into_iter()
        .map(|(name, path)| {
            let meta = fs::metadata(&path).map_err(failed("look at", &path))?;
            let crc = match known.get(&(meta.ino(), meta.len())) {
                Some(&crc) => crc,
                None => files::crc(&path)?,
            };
            Ok(StateFile { name, len: meta.len(), crc })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::manifest::tests::manifest;
    use super::*;

    fn checkpoint(index: u64, text: &'static str) -> Checkpoint {
        Box::new(move |into| {
            fs::create_dir(into).unwrap();
            fs::write(into.join("data"), text).unwrap();
            let membership = Some(manifest().membership);
            Ok(Applied { log_id: Some(LogId::new(1, index)), membership })
        })
    }

    const GROUP: GroupId = GroupId(7);

    #[test]
    fn the_newest_counts_and_is_found_again() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path(), GROUP).unwrap();
        assert!(store.current().is_none());
        let first = store.build(checkpoint(5, "five")).unwrap();
        let second = store.build(checkpoint(9, "nine")).unwrap();
        assert!(first.dir.exists(), "somebody still sends it");
        let gone = first.dir.clone();
        drop(first);
        assert!(!gone.exists());
        let older = store.build(checkpoint(7, "seven")).unwrap();
        assert_eq!(older.manifest.last, LogId::new(1, 9));
        drop((older, second, store));

        let store = SnapshotStore::open(dir.path(), GROUP).unwrap();
        let found = store.current().unwrap();
        assert_eq!(found.manifest.last, LogId::new(1, 9));
        assert_eq!(fs::read_to_string(found.state().join("data")).unwrap(), "nine");
        let crc = crc32fast::hash(b"nine");
        assert_eq!(found.manifest.files, [StateFile { name: "data".into(), len: 4, crc }]);
    }

    #[test]
    fn what_is_unfinished_or_damaged_does_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path(), GROUP).unwrap();
        let good = store.build(checkpoint(5, "five")).unwrap().dir.clone();
        drop(store);
        let unfinished = dir.path().join(DIR).join(BUILDING);
        fs::create_dir(&unfinished).unwrap();
        let corrupt = dir.path().join(DIR).join(name(LogId::new(1, 8)));
        fs::create_dir(&corrupt).unwrap();
        let mut bytes = fs::read(good.join(super::super::manifest::FILE)).unwrap();
        bytes[20] ^= 1;
        fs::write(corrupt.join(super::super::manifest::FILE), bytes).unwrap();
        let store = SnapshotStore::open(dir.path(), GROUP).unwrap();
        assert_eq!(store.last(), Some(LogId::new(1, 5)));
        assert!(!unfinished.exists() && !corrupt.exists());
    }

    #[test]
    fn a_file_of_another_length_is_no_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path(), GROUP).unwrap();
        let stored = store.build(checkpoint(5, "five")).unwrap();
        fs::write(stored.state().join("data"), "fiv").unwrap();
        drop((store, stored));
        assert!(SnapshotStore::open(dir.path(), GROUP).unwrap().current().is_none());
    }
}

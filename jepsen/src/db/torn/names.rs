//! Directory entry changes that no directory sync has made durable yet.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::sync::Arc;

use rand::RngExt;
use rand::rngs::StdRng;
use rustix::fs::{AtFlags, linkat, renameat, statat, unlinkat};
use rustix::io::Errno;

/// A name in a directory.
#[derive(Debug, Clone)]
pub(super) struct DirEntry {
    pub(super) directory: Arc<File>,
    pub(super) name: OsString,
}

/// The undo log of directory changes, oldest first.
#[derive(Debug)]
pub(super) struct DirectoryLog {
    /// The directory that holds unlinked files while their removal can still be undone.
    orphans: Arc<File>,
    changes: Vec<Change>,
    /// The number of orphan names used so far.
    orphaned: u64,
}

#[derive(Debug)]
struct Change {
    /// The affected directories: the parents of the entries, and any directory that is itself
    /// created, removed or renamed.
    directories: Vec<u64>,
    /// The renames that make up the change, as source and target.
    moves: Vec<(DirEntry, DirEntry)>,
    /// The name of the entry that the change removed, or that undoing it would remove.
    orphan: DirEntry,
    /// The size of the orphan in bytes.
    undo_bytes: u64,
}

impl DirectoryLog {
    pub(super) fn new(orphans: Arc<File>) -> Self {
        Self { orphans, changes: Vec::new(), orphaned: 0 }
    }

    /// Records a new entry.
    pub(super) fn created(&mut self, at: DirEntry, directories: Vec<u64>) {
        let orphan = self.orphan();
        let moves = vec![(orphan.clone(), at)];
        self.changes.push(Change { directories, moves, orphan, undo_bytes: 0 });
    }

    /// Removes an entry.
    pub(super) fn remove(&mut self, at: DirEntry, directories: Vec<u64>) -> io::Result<()> {
        let orphan = self.orphan();
        at.rename_to(&orphan)?;
        let moves = vec![(at, orphan.clone())];
        let undo_bytes = orphan.size()?;
        self.changes.push(Change { directories, moves, orphan, undo_bytes });
        Ok(())
    }

    /// Renames an entry, replacing the target if it exists.
    pub(super) fn rename(
        &mut self,
        from: DirEntry,
        to: DirEntry,
        directories: Vec<u64>,
    ) -> io::Result<()> {
        let orphan = self.orphan();
        let replaced = match to.link_to(&orphan) {
            Ok(()) => true,
            Err(Errno::NOENT) => false,
            // Directories cannot be hard-linked.
            Err(Errno::PERM) => to.rename_to(&orphan).map(|()| true)?,
            Err(error) => return Err(error.into()),
        };
        from.rename_to(&to)?;
        let undo_bytes = if replaced { orphan.size()? } else { 0 };
        let replaced = replaced.then(|| (to.clone(), orphan.clone()));
        let moves = replaced.into_iter().chain([(from, to)]).collect();
        self.changes.push(Change { directories, moves, orphan, undo_bytes });
        Ok(())
    }

    fn orphan(&mut self) -> DirEntry {
        self.orphaned += 1;
        DirEntry { directory: Arc::clone(&self.orphans), name: self.orphaned.to_string().into() }
    }

    /// Makes a directory's changes durable, and the earlier changes of every directory that shares
    /// one of them.
    pub(super) fn sync(&mut self, directory: u64) -> io::Result<()> {
        let mut durable = BTreeSet::from([directory]);
        let changes = std::mem::take(&mut self.changes);
        for change in changes.into_iter().rev() {
            if change.directories.iter().any(|one| durable.contains(one)) {
                durable.extend(&change.directories);
                change.orphan.remove()?;
            } else {
                self.changes.push(change);
            }
        }
        self.changes.reverse();
        Ok(())
    }

    /// Makes everything durable.
    pub(super) fn sync_all(&mut self) -> io::Result<()> {
        self.changes.drain(..).try_for_each(|change| change.orphan.remove())
    }

    /// The total size of the orphans in bytes.
    pub(super) fn undo_bytes(&self) -> u64 {
        self.changes.iter().map(|change| change.undo_bytes).sum()
    }

    /// The number of unsynced changes.
    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Simulates a power failure: each directory keeps a prefix of its changes. Returns the number
    /// of lost changes.
    pub(super) fn lose(self, random: &mut StdRng) -> io::Result<u64> {
        let mut remaining: BTreeMap<u64, u64> = BTreeMap::new();
        for directory in self.changes.iter().flat_map(|change| &change.directories) {
            *remaining.entry(*directory).or_default() += 1;
        }
        let mut stale = BTreeSet::new();
        let mut lost = Vec::new();
        for change in &self.changes {
            for directory in &change.directories {
                let remaining = remaining.get_mut(directory).expect("all were counted");
                // Every prefix is equally likely, including the complete one.
                if random.random_range(0..=*remaining) == 0 {
                    stale.insert(*directory);
                }
                *remaining -= 1;
            }
            if change.directories.iter().any(|one| stale.contains(one)) {
                stale.extend(&change.directories);
                lost.push(change);
            }
        }
        for (from, to) in lost.iter().rev().flat_map(|change| change.moves.iter().rev()) {
            to.rename_to(from)?;
        }
        Ok(lost.len() as u64)
    }
}

impl DirEntry {
    fn rename_to(&self, to: &Self) -> io::Result<()> {
        Ok(renameat(&self.directory, &self.name, &to.directory, &to.name)?)
    }

    fn link_to(&self, to: &Self) -> Result<(), Errno> {
        linkat(&self.directory, &self.name, &to.directory, &to.name, AtFlags::empty())
    }

    fn size(&self) -> io::Result<u64> {
        let found = statat(&self.directory, &self.name, AtFlags::SYMLINK_NOFOLLOW)?;
        Ok(found.st_size.cast_unsigned())
    }

    /// Removes the entry if it exists.
    fn remove(&self) -> io::Result<()> {
        let remove = |flags| unlinkat(&self.directory, &self.name, flags);
        match remove(AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(Errno::ISDIR) => Ok(remove(AtFlags::REMOVEDIR)?),
            Err(error) => Err(error.into()),
        }
    }
}

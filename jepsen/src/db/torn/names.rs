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
pub(super) struct Place {
    pub(super) directory: Arc<File>,
    pub(super) name: OsString,
}

/// What has changed, in its order.
#[derive(Debug)]
pub(super) struct Names {
    /// Where files are that have lost their names, for as long as they may get them back.
    orphans: Arc<File>,
    changes: Vec<Change>,
    /// How many orphans there have been.
    orphaned: u64,
}

#[derive(Debug)]
struct Change {
    /// The directories that it belongs to: those that the names are in, and those that got or lost
    /// a name themselves.
    directories: Vec<u64>,
    /// What went from where to where.
    moves: Vec<(Place, Place)>,
    /// What has no name by it, or would have none without it.
    orphan: Place,
    /// The size of what is kept for it.
    kept: u64,
}

impl Names {
    pub(super) fn new(orphans: Arc<File>) -> Self {
        Self { orphans, changes: Vec::new(), orphaned: 0 }
    }

    /// Something was given a name.
    pub(super) fn appeared(&mut self, at: Place, directories: Vec<u64>) {
        let orphan = self.orphan();
        let moves = vec![(orphan.clone(), at)];
        self.changes.push(Change { directories, moves, orphan, kept: 0 });
    }

    /// Takes a name away.
    pub(super) fn remove(&mut self, at: Place, directories: Vec<u64>) -> io::Result<()> {
        let orphan = self.orphan();
        at.rename_to(&orphan)?;
        let (moves, kept) = (vec![(at, orphan.clone())], orphan.size()?);
        self.changes.push(Change { directories, moves, orphan, kept });
        Ok(())
    }

    /// Gives something another name, in the place of whatever has it.
    pub(super) fn rename(
        &mut self,
        from: Place,
        to: Place,
        directories: Vec<u64>,
    ) -> io::Result<()> {
        let orphan = self.orphan();
        let replaced = match to.link_to(&orphan) {
            Ok(()) => true,
            Err(Errno::NOENT) => false,
            // Directories have no second names.
            Err(Errno::PERM) => to.rename_to(&orphan).map(|()| true)?,
            Err(error) => return Err(error.into()),
        };
        from.rename_to(&to)?;
        let kept = if replaced { orphan.size()? } else { 0 };
        let replaced = replaced.then(|| (to.clone(), orphan.clone()));
        let moves = replaced.into_iter().chain([(from, to)]).collect();
        self.changes.push(Change { directories, moves, orphan, kept });
        Ok(())
    }

    fn orphan(&mut self) -> Place {
        self.orphaned += 1;
        Place { directory: Arc::clone(&self.orphans), name: self.orphaned.to_string().into() }
    }

    /// Makes a directory durable, and with it whatever came before in any that it shares a change
    /// with.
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

    /// Bytes of files that have lost their names.
    pub(super) fn kept(&self) -> u64 {
        self.changes.iter().map(|change| change.kept).sum()
    }

    /// How many changes are not durable.
    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    /// The power fails: each directory keeps its first changes, and none of the others. Returns how
    /// many are lost.
    pub(super) fn lose(self, random: &mut StdRng) -> io::Result<u64> {
        let mut ahead: BTreeMap<u64, u64> = BTreeMap::new();
        for directory in self.changes.iter().flat_map(|change| &change.directories) {
            *ahead.entry(*directory).or_default() += 1;
        }
        let (mut stale, mut lost) = (BTreeSet::new(), Vec::new());
        for change in &self.changes {
            for directory in &change.directories {
                let ahead = ahead.get_mut(directory).expect("all were counted");
                // So that each place to stop at is as likely as the others, the end included.
                if random.random_range(0..=*ahead) == 0 {
                    stale.insert(*directory);
                }
                *ahead -= 1;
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

impl Place {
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

    /// Removes what is there, if anything is.
    fn remove(&self) -> io::Result<()> {
        let remove = |flags| unlinkat(&self.directory, &self.name, flags);
        match remove(AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(Errno::ISDIR) => Ok(remove(AtFlags::REMOVEDIR)?),
            Err(error) => Err(error.into()),
        }
    }
}

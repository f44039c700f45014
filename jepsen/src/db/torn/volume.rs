//! The files of a backing directory by inode number, with the undo state to restore the last sync.
//!
//! Writes reach the backing files immediately, so reads and memory maps need no special handling.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rustix::fs::{
    AtFlags, CWD, Dir, FallocateFlags, Mode, OFlags, StatVfs, fallocate, fchmod, fstatvfs, linkat,
    mkdirat, openat, syncfs,
};
use rustix::io::Errno;

use super::content::Content;
use super::names::{Names, Place};

/// What the disk holds, as it is now, in the directory below.
pub(super) const FILES: &str = "files";
/// The root's number, whatever it is below.
pub(super) const ROOT: u64 = 1;
/// Old content that is kept, in bytes. With more, everything counts as written: disks catch up.
const KEPT_MAX: u64 = 64 << 20;
/// The same for names.
const CHANGES_MAX: usize = 1_024;

/// What there is, and what was there.
#[derive(Debug)]
pub(super) struct Volume {
    /// Those that somebody knows by their numbers; so long the system gives these to nobody else.
    files: BTreeMap<u64, Known>,
    contents: BTreeMap<u64, Content>,
    names: Names,
}

#[derive(Debug)]
struct Known {
    file: Arc<File>,
    /// How many answers have told the number.
    told: u64,
}

impl Volume {
    /// What is in the directory `below`, all of it durable.
    pub(super) fn open(below: &Path) -> io::Result<Self> {
        let [root, orphans] = [FILES, "orphans"].map(|name| below.join(name));
        if orphans.exists() {
            fs::remove_dir_all(&orphans)?;
        }
        fs::create_dir_all(&root)?;
        fs::create_dir(&orphans)?;
        // It is never forgotten.
        let root = Known { file: Arc::new(File::open(root)?), told: u64::MAX };
        let names = Names::new(Arc::new(File::open(orphans)?));
        let files = BTreeMap::from([(ROOT, root)]);
        Ok(Self { files, contents: BTreeMap::new(), names })
    }

    fn file(&self, number: u64) -> io::Result<Arc<File>> {
        let known = self.files.get(&number).ok_or(Errno::STALE)?;
        Ok(Arc::clone(&known.file))
    }

    fn place(&self, directory: u64, name: &OsStr) -> io::Result<Place> {
        Ok(Place { directory: self.file(directory)?, name: name.to_owned() })
    }

    /// Finds a file, whose number is then known until it is forgotten.
    pub(super) fn lookup(&mut self, directory: u64, name: &OsStr) -> io::Result<Metadata> {
        let file = open(&self.place(directory, name)?)?;
        let found = file.metadata()?;
        let known = self.files.entry(found.ino());
        known.or_insert_with(|| Known { file: Arc::new(file), told: 0 }).told += 1;
        Ok(found)
    }

    pub(super) fn forget(&mut self, number: u64, told: u64) {
        if let Some(known) = self.files.get_mut(&number) {
            known.told = known.told.saturating_sub(told);
            if known.told == 0 {
                self.files.remove(&number);
            }
        }
    }

    pub(super) fn metadata(&self, number: u64) -> io::Result<Metadata> {
        self.file(number)?.metadata()
    }

    pub(super) fn create(&mut self, at: u64, name: &OsStr, mode: Mode) -> io::Result<Metadata> {
        let place = self.place(at, name)?;
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
        openat(&place.directory, name, flags, mode)?;
        self.names.appeared(place, vec![at]);
        self.lookup(at, name)
    }

    pub(super) fn make_directory(
        &mut self,
        at: u64,
        name: &OsStr,
        mode: Mode,
    ) -> io::Result<Metadata> {
        let place = self.place(at, name)?;
        mkdirat(&place.directory, name, mode)?;
        let made = self.lookup(at, name)?;
        self.names.appeared(place, vec![at, made.ino()]);
        Ok(made)
    }

    /// Gives a file a second name.
    pub(super) fn link(&mut self, number: u64, at: u64, name: &OsStr) -> io::Result<Metadata> {
        let (file, place) = (self.file(number)?, self.place(at, name)?);
        let open = format!("/proc/self/fd/{}", file.as_raw_fd());
        linkat(CWD, open, &place.directory, name, AtFlags::SYMLINK_FOLLOW)?;
        self.names.appeared(place, vec![at]);
        self.lookup(at, name)
    }

    /// Removes a file, or a directory that is empty.
    pub(super) fn remove(&mut self, at: u64, name: &OsStr) -> io::Result<()> {
        let place = self.place(at, name)?;
        let directories = [at].into_iter().chain(empty_directory(&place)?).collect();
        self.names.remove(place, directories)?;
        self.catch_up()
    }

    pub(super) fn rename(
        &mut self,
        (at, name): (u64, &OsStr),
        (to, new): (u64, &OsStr),
    ) -> io::Result<()> {
        let (from, into) = (self.place(at, name)?, self.place(to, new)?);
        let moved = open(&from)?.metadata()?;
        let mut directories = vec![at];
        directories.extend((to != at).then_some(to));
        directories.extend(moved.is_dir().then_some(moved.ino()));
        match empty_directory(&into) {
            Ok(replaced) => directories.extend(replaced),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        self.names.rename(from, into, directories)?;
        self.catch_up()
    }

    /// What is in a directory, from where a call before ended: each entry with where the next
    /// begins.
    pub(super) fn list(&self, number: u64, from: u64) -> io::Result<Dir> {
        let mut entries = Dir::read_from(self.file(number)?)?;
        entries.seek(from.cast_signed())?;
        Ok(entries)
    }

    pub(super) fn read(&self, number: u64, at: u64, bytes: &mut [u8]) -> io::Result<usize> {
        let (file, mut filled) = (self.file(number)?, 0);
        while filled < bytes.len() {
            match file.read_at(&mut bytes[filled..], at + filled as u64)? {
                0 => break,
                more => filled += more,
            }
        }
        Ok(filled)
    }

    pub(super) fn write(&mut self, number: u64, at: u64, bytes: &[u8]) -> io::Result<usize> {
        let file = self.file(number)?;
        self.content(number, &file).before_write(at, at + bytes.len() as u64)?;
        let written = file.write_at(bytes, at)?;
        self.catch_up()?;
        Ok(written)
    }

    pub(super) fn resize(&mut self, number: u64, size: u64) -> io::Result<()> {
        let (file, now) = (self.file(number)?, self.metadata(number)?.len());
        let content = self.content(number, &file);
        match size < now {
            true => content.before_cut(size, now)?,
            false => content.before_write(now, now)?,
        }
        file.set_len(size)?;
        self.catch_up()
    }

    /// Who may do what with a file.
    pub(super) fn permit(&self, number: u64, mode: Mode) -> io::Result<()> {
        Ok(fchmod(&self.file(number)?, mode)?)
    }

    /// Reserves space, or makes a hole.
    pub(super) fn allocate(
        &mut self,
        number: u64,
        flags: FallocateFlags,
        at: u64,
        len: u64,
    ) -> io::Result<()> {
        const HOLE: FallocateFlags = FallocateFlags::PUNCH_HOLE.union(FallocateFlags::KEEP_SIZE);
        let (file, now) = (self.file(number)?, self.metadata(number)?.len());
        let content = self.content(number, &file);
        if flags == HOLE {
            content.before_cut(at, (at + len).min(now))?;
        } else if flags.is_empty() {
            content.before_write(now, now)?;
        } else if flags != FallocateFlags::KEEP_SIZE {
            return Err(Errno::OPNOTSUPP.into());
        }
        fallocate(&file, flags, at, len)?;
        self.catch_up()
    }

    fn content(&mut self, number: u64, file: &Arc<File>) -> &mut Content {
        self.contents.entry(number).or_insert_with(|| Content::of(Arc::clone(file)))
    }

    /// What a file holds is durable, or the names in a directory are.
    pub(super) fn sync(&mut self, number: u64) -> io::Result<()> {
        // There may be a real disk below.
        self.file(number)?.sync_data()?;
        self.contents.remove(&number);
        self.names.sync(number)
    }

    /// Keeps no more than there is room for.
    fn catch_up(&mut self) -> io::Result<()> {
        let kept: u64 = self.contents.values().map(Content::kept).sum();
        if KEPT_MAX < kept + self.names.kept() || CHANGES_MAX < self.names.len() {
            self.contents.clear();
            self.names.sync_all()?;
        }
        Ok(())
    }

    pub(super) fn room(&self) -> io::Result<StatVfs> {
        Ok(fstatvfs(&self.file(ROOT)?)?)
    }

    /// The power fails. Returns how many sectors and names are not any more what they were.
    pub(super) fn lose(self, seed: u64) -> io::Result<u64> {
        let mut random = StdRng::seed_from_u64(seed);
        let mut lost = 0;
        for content in self.contents.into_values() {
            lost += content.lose(&mut random)?;
        }
        lost += self.names.lose(&mut random)?;
        // What is there now was on the disk, so it stays.
        syncfs(&self.files[&ROOT].file)?;
        Ok(lost)
    }
}

/// Opens a file for everything, or a directory. There is nothing else.
fn open(at: &Place) -> io::Result<File> {
    let open = |how| openat(&at.directory, &at.name, how | OFlags::CLOEXEC, Mode::empty());
    let opened = match open(OFlags::RDWR | OFlags::NOFOLLOW) {
        Err(Errno::ISDIR) => open(OFlags::DIRECTORY),
        opened => opened,
    };
    Ok(opened?.into())
}

/// The number of the directory that is there, which must be empty; none if it is a file.
fn empty_directory(at: &Place) -> io::Result<Option<u64>> {
    let found = open(at)?;
    let metadata = found.metadata()?;
    if !metadata.is_dir() {
        return Ok(None);
    }
    for entry in Dir::read_from(&found)? {
        if !matches!(entry?.file_name().to_bytes(), b"." | b"..") {
            return Err(Errno::NOTEMPTY.into());
        }
    }
    Ok(Some(metadata.ino()))
}

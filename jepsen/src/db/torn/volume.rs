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

use super::content::{ContentLog, read_fully};
use super::names::{DirEntry, DirectoryLog};

/// The subdirectory of the backing directory that holds the current files.
pub(super) const FILES: &str = "files";
/// The root's inode number in FUSE, regardless of its number in the backing file system.
pub(super) const ROOT: u64 = 1;
/// Maximum bytes of undo data. Beyond it everything becomes durable, as by background writeback.
const MAX_UNDO_BYTES: u64 = 64 << 20;
/// The same limit for the number of directory changes.
const MAX_CHANGES: usize = 1_024;

/// The current files and their undo logs.
#[derive(Debug)]
pub(super) struct Volume {
    /// The inodes that the kernel has looked up. Keeping them open prevents reuse of their numbers.
    files: BTreeMap<u64, Inode>,
    contents: BTreeMap<u64, ContentLog>,
    names: DirectoryLog,
}

#[derive(Debug)]
struct Inode {
    file: Arc<File>,
    /// The FUSE lookup count.
    lookups: u64,
}

impl Volume {
    /// Opens the backing directory `below`. Its existing content counts as durable.
    pub(super) fn open(below: &Path) -> io::Result<Self> {
        let [root, orphans] = [FILES, "orphans"].map(|name| below.join(name));
        if orphans.exists() {
            fs::remove_dir_all(&orphans)?;
        }
        fs::create_dir_all(&root)?;
        fs::create_dir(&orphans)?;
        // The root is never forgotten.
        let root = Inode { file: Arc::new(File::open(root)?), lookups: u64::MAX };
        let names = DirectoryLog::new(Arc::new(File::open(orphans)?));
        let files = BTreeMap::from([(ROOT, root)]);
        Ok(Self { files, contents: BTreeMap::new(), names })
    }

    fn file(&self, number: u64) -> io::Result<Arc<File>> {
        let inode = self.files.get(&number).ok_or(Errno::STALE)?;
        Ok(Arc::clone(&inode.file))
    }

    fn dir_entry(&self, directory: u64, name: &OsStr) -> io::Result<DirEntry> {
        Ok(DirEntry { directory: self.file(directory)?, name: name.to_owned() })
    }

    /// Looks up an entry, and increments its lookup count.
    pub(super) fn lookup(&mut self, directory: u64, name: &OsStr) -> io::Result<Metadata> {
        let file = open(&self.dir_entry(directory, name)?)?;
        let found = file.metadata()?;
        let inode = self.files.entry(found.ino());
        inode.or_insert_with(|| Inode { file: Arc::new(file), lookups: 0 }).lookups += 1;
        Ok(found)
    }

    pub(super) fn forget(&mut self, number: u64, lookups: u64) {
        if let Some(inode) = self.files.get_mut(&number) {
            inode.lookups = inode.lookups.saturating_sub(lookups);
            if inode.lookups == 0 {
                self.files.remove(&number);
            }
        }
    }

    pub(super) fn metadata(&self, number: u64) -> io::Result<Metadata> {
        self.file(number)?.metadata()
    }

    pub(super) fn create(&mut self, at: u64, name: &OsStr, mode: Mode) -> io::Result<Metadata> {
        let dir_entry = self.dir_entry(at, name)?;
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
        openat(&dir_entry.directory, name, flags, mode)?;
        self.names.created(dir_entry, vec![at]);
        self.lookup(at, name)
    }

    pub(super) fn make_directory(
        &mut self,
        at: u64,
        name: &OsStr,
        mode: Mode,
    ) -> io::Result<Metadata> {
        let dir_entry = self.dir_entry(at, name)?;
        mkdirat(&dir_entry.directory, name, mode)?;
        let made = self.lookup(at, name)?;
        self.names.created(dir_entry, vec![at, made.ino()]);
        Ok(made)
    }

    /// Creates a hard link.
    pub(super) fn link(&mut self, number: u64, at: u64, name: &OsStr) -> io::Result<Metadata> {
        let file = self.file(number)?;
        let dir_entry = self.dir_entry(at, name)?;
        let open = format!("/proc/self/fd/{}", file.as_raw_fd());
        linkat(CWD, open, &dir_entry.directory, name, AtFlags::SYMLINK_FOLLOW)?;
        self.names.created(dir_entry, vec![at]);
        self.lookup(at, name)
    }

    /// Removes a file, or a directory that is empty.
    pub(super) fn remove(&mut self, at: u64, name: &OsStr) -> io::Result<()> {
        let dir_entry = self.dir_entry(at, name)?;
        let directories = [at].into_iter().chain(empty_directory(&dir_entry)?).collect();
        self.names.remove(dir_entry, directories)?;
        self.limit_undo_logs()
    }

    pub(super) fn rename(
        &mut self,
        (at, name): (u64, &OsStr),
        (to, new): (u64, &OsStr),
    ) -> io::Result<()> {
        let from = self.dir_entry(at, name)?;
        let into = self.dir_entry(to, new)?;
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
        self.limit_undo_logs()
    }

    /// Lists a directory from the offset `from`. Each entry carries the offset of the next.
    pub(super) fn list(&self, number: u64, from: u64) -> io::Result<Dir> {
        let mut entries = Dir::read_from(self.file(number)?)?;
        entries.seek(from.cast_signed())?;
        Ok(entries)
    }

    pub(super) fn read(&self, number: u64, at: u64, bytes: &mut [u8]) -> io::Result<usize> {
        read_fully(&*self.file(number)?, at, bytes)
    }

    pub(super) fn write(&mut self, number: u64, at: u64, bytes: &[u8]) -> io::Result<usize> {
        let file = self.file(number)?;
        self.content(number, &file).before_write(at, at + bytes.len() as u64)?;
        let written = file.write_at(bytes, at)?;
        self.limit_undo_logs()?;
        Ok(written)
    }

    pub(super) fn resize(&mut self, number: u64, size: u64) -> io::Result<()> {
        let file = self.file(number)?;
        let now = self.metadata(number)?.len();
        let content = self.content(number, &file);
        if size < now {
            content.before_discard(size, now)?;
        } else {
            content.before_write(now, now)?;
        }
        file.set_len(size)?;
        self.limit_undo_logs()
    }

    /// Sets a file's permissions.
    pub(super) fn set_mode(&self, number: u64, mode: Mode) -> io::Result<()> {
        Ok(fchmod(&self.file(number)?, mode)?)
    }

    /// Preallocates space, or punches a hole.
    pub(super) fn allocate(
        &mut self,
        number: u64,
        flags: FallocateFlags,
        at: u64,
        len: u64,
    ) -> io::Result<()> {
        const HOLE: FallocateFlags = FallocateFlags::PUNCH_HOLE.union(FallocateFlags::KEEP_SIZE);
        let file = self.file(number)?;
        let now = self.metadata(number)?.len();
        let content = self.content(number, &file);
        if flags == HOLE {
            content.before_discard(at, (at + len).min(now))?;
        } else if flags.is_empty() {
            content.before_write(now, now)?;
        } else if flags != FallocateFlags::KEEP_SIZE {
            return Err(Errno::OPNOTSUPP.into());
        }
        fallocate(&file, flags, at, len)?;
        self.limit_undo_logs()
    }

    fn content(&mut self, number: u64, file: &Arc<File>) -> &mut ContentLog {
        self.contents.entry(number).or_insert_with(|| ContentLog::of(Arc::clone(file)))
    }

    /// Makes a file's content or a directory's entries durable.
    pub(super) fn sync(&mut self, number: u64) -> io::Result<()> {
        // The backing directory may be on a real disk.
        self.file(number)?.sync_data()?;
        self.contents.remove(&number);
        self.names.sync(number)
    }

    /// Makes everything durable if the undo logs exceed their limits.
    fn limit_undo_logs(&mut self) -> io::Result<()> {
        let undo_bytes: u64 = self.contents.values().map(ContentLog::undo_bytes).sum();
        if MAX_UNDO_BYTES < undo_bytes + self.names.undo_bytes() || MAX_CHANGES < self.names.len() {
            self.contents.clear();
            self.names.sync_all()?;
        }
        Ok(())
    }

    pub(super) fn statvfs(&self) -> io::Result<StatVfs> {
        Ok(fstatvfs(&self.file(ROOT)?)?)
    }

    /// Simulates a power failure. Returns the number of sectors and directory entries lost.
    pub(super) fn lose(self, seed: u64) -> io::Result<u64> {
        let mut random = StdRng::seed_from_u64(seed);
        let mut lost = 0;
        for content in self.contents.into_values() {
            lost += content.lose(&mut random)?;
        }
        lost += self.names.lose(&mut random)?;
        // The surviving state must be durable in the backing file system too.
        syncfs(&self.files[&ROOT].file)?;
        Ok(lost)
    }
}

/// Opens a regular file for reading and writing, or a directory. No other types exist here.
fn open(at: &DirEntry) -> io::Result<File> {
    let open = |how| openat(&at.directory, &at.name, how | OFlags::CLOEXEC, Mode::empty());
    let opened = match open(OFlags::RDWR | OFlags::NOFOLLOW) {
        Err(Errno::ISDIR) => open(OFlags::DIRECTORY),
        opened => opened,
    };
    Ok(opened?.into())
}

/// The inode number of the directory at this entry, which must be empty; `None` for a file.
fn empty_directory(at: &DirEntry) -> io::Result<Option<u64>> {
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

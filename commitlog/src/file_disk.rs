//! [`Disk`] implemented on a file system directory.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{
    Advice, FallocateFlags, FlockOperation, fadvise, fallocate, fdatasync, flock, fstatvfs,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev};

use crate::disk::{DirLock, Disk, DiskFile};
use crate::mmap;
use crate::spares::write_zeros;

/// Linux takes at most this many buffers in one `pwritev`.
const PARTS_PER_WRITE: usize = 1024;
/// File that carries the directory lock.
const LOCK_FILE: &str = "LOCK";

/// The real disk.
#[derive(Clone, Debug)]
pub struct FileDisk {
    dir: PathBuf,
}

impl FileDisk {
    /// Uses `dir`, creating it and its parents if missing.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn new(dir: impl Into<PathBuf>) -> io::Result<Self> {
        let dir = dir.into();
        let missing: Vec<&Path> = dir.ancestors().take_while(|path| !path.exists()).collect();
        std::fs::create_dir_all(&dir)?;
        // The names of new directories must survive a crash too.
        for new in missing {
            match new.parent() {
                Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all()?,
                _ => File::open(".")?.sync_all()?,
            }
        }
        Ok(Self { dir })
    }

    /// The directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }
}

#[derive(Debug)]
struct LockedFile(#[expect(dead_code, reason = "closing the file is what unlocks")] File);

impl DirLock for LockedFile {}

impl Disk for FileDisk {
    fn lock(&self) -> io::Result<Box<dyn DirLock>> {
        let path = self.path(LOCK_FILE);
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(LockedFile(file)))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path(name);
        let file = OpenOptions::new().create_new(true).read(true).write(true).open(path)?;
        Ok(Arc::new(RealFile { file }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path(name);
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            // A read-only copy can still be inspected. A writer gets its error on the first write.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => File::open(&path)?,
            opened => opened?,
        };
        Ok(Arc::new(RealFile { file }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.dir)? {
            // The log's own file names are all UTF-8.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.path(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn link_in(&self, from: &Path, name: &str) -> io::Result<()> {
        let to = self.path(name);
        match std::fs::remove_file(&to) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => link_file(from, &to),
        }
    }

    fn link_out(&self, name: &str, to: &Path) -> io::Result<()> {
        link_file(&self.path(name), to)
    }
}

/// Hard-links a file. Across file systems it makes a durable copy instead, which a crash may leave
/// incomplete.
fn link_file(from: &Path, to: &Path) -> io::Result<()> {
    match std::fs::hard_link(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            std::fs::copy(from, to)?;
            File::open(to)?.sync_all()
        }
        linked => linked,
    }
}

#[derive(Debug)]
struct RealFile {
    file: File,
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, position)
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> bool {
        let len = buf.len();
        preadv2(&self.file, &mut [IoSliceMut::new(buf)], position, ReadWriteFlags::NOWAIT)
            == Ok(len)
    }

    fn prefetch(&self, position: u64, len: u64) {
        // The read that follows reports any error.
        let _ = fadvise(&self.file, position, NonZeroU64::new(len), Advice::WillNeed);
    }

    fn write_at(&self, mut parts: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
        // Skip empty parts, or a zero-length write would look like a full disk.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let now = &parts[..parts.len().min(PARTS_PER_WRITE)];
            match pwritev(&self.file, now, position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    position += written as u64;
                    IoSlice::advance_slices(&mut parts, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        // An attempt that cannot succeed would take every free byte while it lasts.
        let disk = fstatvfs(&self.file)?;
        let missing = len.saturating_sub(self.file.metadata()?.len());
        if disk.f_blocks > 0 && disk.f_bfree.saturating_mul(disk.f_frsize) < missing {
            return Err(Errno::NOSPC.into());
        }

        loop {
            return match fallocate(&self.file, FallocateFlags::empty(), 0, len) {
                Ok(()) => Ok(()),
                Err(Errno::INTR) => continue,
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => self.fill_up_to(len),
                Err(error) => Err(error.into()),
            };
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(fdatasync(&self.file)?)
    }

    fn map(&self) -> io::Result<Bytes> {
        mmap::map(&self.file)
    }
}

impl RealFile {
    /// Allocates space by writing zeros, on file systems without `fallocate`.
    fn fill_up_to(&self, len: u64) -> io::Result<()> {
        let size = self.size()?;
        write_zeros(self, size, len.saturating_sub(size))
    }
}

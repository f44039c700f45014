//! The storage interface of the log: one flat directory of files, written in place.
//!
//! It is synchronous on purpose: the log thread waits for its disk, and a simulated disk needs no
//! runtime. Implemented by [`FileDisk`](crate::FileDisk) and [`SimDisk`](crate::SimDisk).

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

/// One directory.
pub trait Disk: Debug + Send + Sync {
    /// Locks the directory for this process until the guard is dropped.
    ///
    /// # Errors
    /// `WouldBlock` if another process, or another handle in this one, holds the lock.
    fn lock(&self) -> io::Result<Box<dyn DirLock>>;

    /// Creates an empty file. Its name is durable only after [`sync_dir`](Self::sync_dir).
    ///
    /// # Errors
    /// `AlreadyExists`, or another I/O error.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// `NotFound`, or another I/O error.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Names of all files, sorted.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Renames a file, replacing any file named `to`. The change is visible at once and durable
    /// after the next [`sync_dir`](Self::sync_dir). Open handles and maps of both files stay valid.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Unlinks a file. Open handles and maps stay valid.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes all creates, renames and removes so far durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self) -> io::Result<()>;

    /// Links an immutable file from elsewhere on this machine into the directory, replacing any
    /// file of that name. Avoids a copy where possible.
    ///
    /// # Errors
    /// Any I/O error.
    fn link_in(&self, from: &Path, name: &str) -> io::Result<()>;

    /// Links an immutable file to a path elsewhere on this machine. Avoids a copy where possible.
    ///
    /// # Errors
    /// `NotFound`, or another I/O error.
    fn link_out(&self, name: &str, to: &Path) -> io::Result<()>;
}

impl<D: Disk + ?Sized> Disk for Arc<D> {
    fn lock(&self) -> io::Result<Box<dyn DirLock>> {
        (**self).lock()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        (**self).create(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        (**self).open(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        (**self).list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        (**self).rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        (**self).remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        (**self).sync_dir()
    }

    fn link_in(&self, from: &Path, name: &str) -> io::Result<()> {
        (**self).link_in(from, name)
    }

    fn link_out(&self, name: &str, to: &Path) -> io::Result<()> {
        (**self).link_out(name, to)
    }
}

/// One file.
pub trait DiskFile: Debug + Send + Sync {
    /// Length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buf` from `position`.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file is shorter, or another I/O error.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()>;

    /// Fills `buf` from `position` without waiting for the disk. False if that is not possible, for
    /// any reason: [`read_at`](Self::read_at) then reads the bytes or reports the error.
    fn read_cached_at(&self, _buf: &mut [u8], _position: u64) -> bool {
        false
    }

    /// Hints that `len` bytes at `position` are about to be read.
    fn prefetch(&self, _position: u64, _len: u64) {}

    /// Writes all parts contiguously from `position`, consuming `parts`. After an error any portion
    /// may have been written.
    ///
    /// # Errors
    /// Any I/O error.
    fn write_at(&self, parts: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;

    /// Allocates space so that writes below `len` need no more. New bytes read as zeros.
    ///
    /// # Errors
    /// `StorageFull`, or another I/O error.
    fn preallocate(&self, len: u64) -> io::Result<()>;

    /// Makes all writes and the file's length durable, but not its name.
    ///
    /// # Errors
    /// Any I/O error. The outcome of unsynced writes is then unknown, and a successful retry proves
    /// nothing.
    fn sync_data(&self) -> io::Result<()>;

    /// Maps the entire file, without a copy where possible. Only for files that are no longer
    /// written.
    ///
    /// # Errors
    /// Any I/O error.
    fn map(&self) -> io::Result<Bytes>;
}

/// A directory lock, released on drop.
pub trait DirLock: Debug + Send + Sync {}

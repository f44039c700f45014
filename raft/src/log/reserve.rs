//! Disk space reserved for a snapshot. Purging the log needs one, so without the reserve a full
//! disk could never be freed.
//!
//! The space is held by an unnamed file, which no backup copies and which is deleted when the
//! process exits.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};
use proto::ErrorChain;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

/// The reserve takes at most 1/`MAX_SHARE` of its file system.
const MAX_SHARE: u64 = 8;
/// Free space that the reserve leaves for the state's own writes.
const MIN_FREE: u64 = 24 << 20;

#[derive(Debug)]
pub(crate) struct Reserve {
    dir: PathBuf,
    /// The target size; 0 disables the reserve.
    wanted: AtomicU64,
    file: Mutex<Option<File>>,
    loans: AtomicUsize,
}

/// Keeps the reserve's space free until it is dropped.
pub(crate) struct Loan<'a>(&'a Reserve);

impl Reserve {
    pub(crate) fn new(dir: PathBuf) -> Reserve {
        Reserve { dir, wanted: 0.into(), file: Mutex::default(), loans: 0.into() }
    }

    pub(crate) fn set_size(&self, bytes: u64) {
        self.wanted.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.wanted.load(Ordering::Relaxed) > 0
    }

    /// Whether the reserve is lent. The log must not grow meanwhile, or it would take the space.
    pub(crate) fn is_lent(&self) -> bool {
        self.loans.load(Ordering::Acquire) > 0
    }

    /// Frees the reserve, unless the disk has more free space than a snapshot needs.
    pub(crate) fn lend(&self) -> Option<Loan<'_>> {
        let mut file = self.file();
        if file.is_none() && !self.is_lent() {
            return None;
        }
        let (size, free) = self.size_and_free().ok()?;
        if free >= size.max(MIN_FREE) && !self.is_lent() {
            return None;
        }
        self.loans.fetch_add(1, Ordering::AcqRel);
        *file = None;
        tracing::info!(free, "the disk is full: using the reserve for a snapshot");
        Some(Loan(self))
    }

    /// Grows the reserve towards its size, as far as the disk allows. Blocks.
    pub(crate) fn refill(&self) {
        let mut file = self.file();
        if !self.is_lent() {
            self.grow(&mut file);
        }
    }

    fn grow(&self, file: &mut Option<File>) {
        use io::ErrorKind::{QuotaExceeded, StorageFull, Unsupported};
        match self.try_grow(file) {
            Ok(()) => {}
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => {}
            Err(error) if error.kind() == Unsupported => {
                self.set_size(0);
                tracing::warn!(error = %ErrorChain(&error), "this file system cannot hold a reserve; a completely full disk must be freed by hand");
            }
            Err(error) => {
                tracing::debug!(error = %ErrorChain(&error), "failed to reserve disk space for snapshots");
            }
        }
    }

    fn try_grow(&self, slot: &mut Option<File>) -> io::Result<()> {
        let (size, free) = self.size_and_free()?;
        let held = slot.as_ref().map_or(Ok(0), |file| file.metadata().map(|meta| meta.len()))?;
        let more = size.saturating_sub(held).min(free.saturating_sub(MIN_FREE));
        if more == 0 {
            return Ok(());
        }
        let file = match slot {
            Some(file) => file,
            None => slot.insert(tempfile::tempfile_in(&self.dir)?),
        };
        Ok(fallocate(file, FallocateFlags::empty(), held, more)?)
    }

    /// The size that the reserve should have, and the free bytes of its file system.
    fn size_and_free(&self) -> io::Result<(u64, u64)> {
        let disk = statvfs(&self.dir)?;
        let share = disk.f_blocks.saturating_mul(disk.f_frsize) / MAX_SHARE;
        let size = self.wanted.load(Ordering::Relaxed).min(share);
        Ok((size, disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    fn file(&self) -> MutexGuard<'_, Option<File>> {
        self.file.lock()
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let mut file = self.0.file();
        // Refill before the log may grow again.
        if self.0.loans.load(Ordering::Acquire) == 1 {
            self.0.grow(&mut file);
        }
        self.0.loans.fetch_sub(1, Ordering::AcqRel);
    }
}

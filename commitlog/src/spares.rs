//! Spares: files preallocated for future segments.
//!
//! A file gets a segment's name only once it has a complete header. Until then it is a spare, which
//! recovery ignores.

use std::collections::VecDeque;
use std::io::{ErrorKind, IoSlice};
use std::sync::Arc;

use crate::bug::Bug;
use crate::config::Config;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::header::{SegmentHeader, segment_name};
use crate::position::LogOffset;

const SUFFIX: &str = ".spare";
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// A file with space for a segment.
#[derive(Debug)]
pub(crate) struct Spare {
    name: String,
    file: Arc<dyn DiskFile>,
    /// It was recycled and still holds its old segment's bytes.
    used: bool,
}

/// The file of the segment that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Active {
    pub(crate) base: LogOffset,
    pub(crate) file: Arc<dyn DiskFile>,
    /// Unwritten ranges may hold bytes of an older segment.
    pub(crate) recycled: bool,
}

/// The spares that are ready.
#[derive(Debug)]
pub(crate) struct Spares {
    disk: Arc<dyn Disk>,
    ready: VecDeque<Spare>,
    last_id: u64,
    segment_size: u64,
    zero_fill: bool,
}

impl Spares {
    /// Removes the spares of an earlier run, since their state is unknown.
    pub(crate) fn start(disk: Arc<dyn Disk>, config: &Config) -> Result<Self, Error> {
        for name in disk.list().map_err(|e| Error::io("list", ".", e))? {
            if name.ends_with(SUFFIX) {
                disk.remove(&name).map_err(|e| Error::io("remove", &name, e))?;
            }
        }
        Ok(Self {
            disk,
            ready: VecDeque::new(),
            last_id: 0,
            segment_size: config.segment_size,
            zero_fill: config.zero_fill,
        })
    }

    pub(crate) fn ready(&self) -> u64 {
        self.ready.len() as u64
    }

    /// Returns a request for one more spare, which can be allocated without borrowing `self`.
    pub(crate) fn request(&mut self) -> SpareRequest {
        self.last_id += 1;
        SpareRequest {
            disk: self.disk.clone(),
            name: format!("{:06}{SUFFIX}", self.last_id),
            segment_size: self.segment_size,
            zero_fill: self.zero_fill,
        }
    }

    pub(crate) fn put(&mut self, spare: Spare) {
        self.ready.push_back(spare);
    }

    /// Takes the next spare. One exists, because space is reserved before it is needed.
    pub(crate) fn take(&mut self) -> Spare {
        self.ready.pop_front().expect("space is reserved before it is needed")
    }

    /// Turns a removed segment's file into a spare.
    pub(crate) fn recycle(&mut self, base: LogOffset) -> Result<(), Error> {
        let old = segment_name(base);
        let new = self.request().name;
        self.disk.rename(&old, &new).map_err(|e| Error::io("rename", &old, e))?;
        let file = self.disk.open(&new).map_err(|e| Error::io("open", &new, e))?;
        self.put(Spare { name: new, file, used: true });
        Ok(())
    }
}

/// The parameters for allocating a spare.
#[derive(Debug)]
pub(crate) struct SpareRequest {
    disk: Arc<dyn Disk>,
    name: String,
    segment_size: u64,
    zero_fill: bool,
}

impl SpareRequest {
    /// Creates and preallocates the file.
    ///
    /// # Errors
    /// `DiskFull` changes nothing; any other error is fatal.
    pub(crate) fn allocate(self) -> Result<Spare, Error> {
        let Self { disk, name, .. } = &self;
        let file = disk.create(name).map_err(|e| allocation_error("create", name, e))?;
        if let Err(error) = self.fill(&*file) {
            disk.remove(name).map_err(|e| Error::io("remove", name, e))?;
            return Err(error);
        }
        Ok(Spare { name: self.name, file, used: false })
    }

    fn fill(&self, file: &dyn DiskFile) -> Result<(), Error> {
        file.preallocate(self.segment_size)
            .map_err(|e| allocation_error("reserve", &self.name, e))?;
        if self.zero_fill {
            write_zeros(file, 0, self.segment_size)
                .map_err(|e| allocation_error("fill", &self.name, e))?;
        }
        file.sync_data().map_err(|e| allocation_error("sync", &self.name, e))
    }
}

impl Spare {
    /// Turns the spare into the segment with this header, durably.
    pub(crate) fn promote(self, disk: &dyn Disk, header: &SegmentHeader) -> Result<Active, Error> {
        let name = segment_name(header.base);
        let io = |action| {
            let name = &name;
            move |source| Error::io(action, name, source)
        };
        let bytes = header.encode();
        self.file.write_at(&mut [IoSlice::new(&bytes)], 0).map_err(io("write"))?;
        self.file.sync_data().map_err(io("sync"))?;
        disk.rename(&self.name, &name).map_err(io("rename"))?;
        // The directory must be synced too, or a crash could lose the segment's name.
        if !Bug::B03.is_injected() {
            disk.sync_dir().map_err(io("sync the directory of"))?;
        }
        Ok(Active { base: header.base, file: self.file, recycled: self.used })
    }
}

/// A full disk is not fatal while only preallocating.
pub(crate) fn allocation_error(action: &'static str, name: &str, source: std::io::Error) -> Error {
    match source.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Error::DiskFull,
        _ => Error::io(action, name, source),
    }
}

pub(crate) fn write_zeros(file: &dyn DiskFile, mut at: u64, len: u64) -> std::io::Result<()> {
    let end = at + len;
    while at < end {
        let now = usize::try_from(end - at).map_or(ZEROS.len(), |left| left.min(ZEROS.len()));
        file.write_at(&mut [IoSlice::new(&ZEROS[..now])], at)?;
        at += now as u64;
    }
    Ok(())
}

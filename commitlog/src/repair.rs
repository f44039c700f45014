//! Repairs a corrupt segment with a copy from another replica.
//!
//! Segments are byte-identical on all replicas, so any copy is as good as the original. The copy is
//! staged under [`repair_copy_name`] and fully verified. It then replaces a sealed segment by
//! rename, which leaves readers' maps intact, or overwrites the active segment in place. The next
//! start removes leftover copies.

use std::io::IoSlice;
use std::sync::Arc;

use crate::cursor::{Cursor, corrupt, size};
use crate::disk::{Disk, DiskFile};
use crate::error::{Check, Error};
use crate::frame::Mismatch;
use crate::header::{SegmentHeader, repair_copy_name, segment_name};
use crate::identity::GroupId;
use crate::job::{Done, Job};
use crate::layout::{SEGMENT_HEADER, first_frame};
use crate::log::CommitLog;
use crate::lookup::{Lookup, find};
use crate::position::{LogId, LogOffset};
use crate::segment::Segment;
use crate::verify::{Extent, VerifiedSegment, verify_segment};
use crate::writer::Writer;

/// Bytes copied at once.
const CHUNK: u64 = 1 << 20;

/// Maximum number of corrupt locations patched in a copy. Each costs another full verification.
const MAX_PATCHES: usize = 8;

/// A copy of a segment that is being received in chunks.
#[derive(Debug)]
pub struct RepairCopy {
    disk: Arc<dyn Disk>,
    group: GroupId,
    segment_size: u64,
    extent: Extent,
    file: Arc<dyn DiskFile>,
    name: String,
}

/// A copy that is complete, verified and durable.
#[derive(Debug)]
pub struct VerifiedCopy {
    extent: Extent,
}

impl RepairCopy {
    /// Begins a copy of `extent` in `disk`.
    ///
    /// # Errors
    /// `DiskFull`, `Io`.
    pub fn begin(
        disk: Arc<dyn Disk>,
        group: GroupId,
        segment_size: u64,
        extent: Extent,
    ) -> Result<Self, Error> {
        let name = repair_copy_name(extent.base);
        let io = |action| move |source| Error::io(action, &repair_copy_name(extent.base), source);
        if disk.list().map_err(io("list"))?.contains(&name) {
            disk.remove(&name).map_err(io("remove"))?;
        }
        let file = disk.create(&name).map_err(io("create"))?;
        let reserved = file.preallocate(segment_size);
        if reserved.is_err() {
            disk.remove(&name).map_err(io("remove"))?;
        }
        reserved.map_err(|source| match source.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Error::DiskFull,
            _ => Error::io("reserve", &name, source),
        })?;
        Ok(Self { disk, group, segment_size, extent, file, name })
    }

    /// Writes one chunk.
    ///
    /// # Errors
    /// `OutOfRange` if the chunk is outside the extent; `Io`.
    pub fn write(&self, at: u64, data: &[u8]) -> Result<(), Error> {
        let Extent { base, len, .. } = self.extent;
        let more = data.len() as u64;
        if at.checked_add(more).is_none_or(|end| end > len) {
            return Err(Error::OutOfRange {
                offset: LogOffset(base.0.saturating_add(at)),
                len: more,
                start: base,
                end: base + len,
            });
        }
        self.file
            .write_at(&mut [IoSlice::new(data)], at)
            .map_err(|e| Error::io("write", &self.name, e))
    }

    /// Verifies the entire copy and makes it durable. If the copy is itself corrupt in a different
    /// location, that part is taken from the segment that it will replace.
    ///
    /// # Errors
    /// As [`check_segment`](crate::check_segment); `Io`.
    pub fn finish(self) -> Result<VerifiedCopy, Error> {
        let io = |action| {
            let name = &self.name;
            move |source| Error::io(action, name, source)
        };
        let mut from = None;
        let mut patches = 0;
        loop {
            let found =
                verify_segment(&self.disk, &self.name, self.group, self.segment_size, self.extent);
            match found {
                Ok(_) => break,
                // Each round must get further than the previous one.
                Err(Error::Corrupt { offset, .. })
                    if patches < MAX_PATCHES
                        && from.is_none_or(|before| offset > before)
                        && self.patch(offset).unwrap_or(false) =>
                {
                    patches += 1;
                    from = Some(offset);
                }
                Err(error) => return Err(error),
            }
        }
        self.file.sync_data().map_err(io("sync"))?;
        self.disk.sync_dir().map_err(io("sync the directory of"))?;
        Ok(VerifiedCopy { extent: self.extent })
    }

    /// Copies the frame or header at `offset` from the local segment; false if it is corrupt there
    /// too.
    fn patch(&self, offset: LogOffset) -> Result<bool, Error> {
        let base = self.extent.base;
        let name = segment_name(base);
        let io = |action| move |source| Error::io(action, &segment_name(base), source);
        let own = self.disk.open(&name).map_err(io("open"))?;
        let bytes = if offset < first_frame(base) {
            let mut header = vec![0; size(SEGMENT_HEADER)];
            own.read_at(&mut header, 0).map_err(io("read"))?;
            SegmentHeader::decode(&header, base)?;
            header
        } else {
            let end = base + self.extent.len;
            let mut cursor = Cursor::reading(own.clone(), base, offset, end);
            let Some(entry) = cursor.next_checked()? else { return Ok(false) };
            if entry.check().is_err() {
                return Ok(false);
            }
            let mut frame = vec![0; size(cursor.at() - offset)];
            own.read_at(&mut frame, offset - base).map_err(io("read"))?;
            frame
        };
        let at = if offset < first_frame(base) { 0 } else { offset - base };
        self.write(at, &bytes)?;
        tracing::warn!(%base, %offset, "a copy is corrupt too, and was repaired from the original");
        Ok(true)
    }
}

/// Installs a copy in a log that corruption prevents from opening. If the segment was still being
/// written, its bytes past the end of the copy are kept.
///
/// # Errors
/// `Io`. Either file may then be the segment; both are valid up to the end of the copy.
pub fn repair_closed(
    disk: &Arc<dyn Disk>,
    segment_size: u64,
    verified: &VerifiedCopy,
) -> Result<(), Error> {
    let Extent { base, len, .. } = verified.extent;
    let copy = repair_copy_name(base);
    let name = segment_name(base);
    let io = |action| move |source| Error::io(action, &segment_name(base), source);
    let to = disk.open(&copy).map_err(io("open"))?;
    if len < segment_size && disk.list().map_err(io("list"))?.contains(&name) {
        let from = disk.open(&name).map_err(io("open"))?;
        let end = segment_size.min(from.size().map_err(io("read"))?);
        let mut at = len;
        while at < end {
            let mut buf = vec![0; size(CHUNK.min(end - at))];
            from.read_at(&mut buf, at).map_err(io("read"))?;
            to.write_at(&mut [IoSlice::new(&buf)], at).map_err(io("write"))?;
            at += buf.len() as u64;
        }
        to.sync_data().map_err(io("sync"))?;
    }
    disk.rename(&copy, &name).map_err(io("rename to"))?;
    disk.sync_dir().map_err(io("sync the directory of"))
}

impl CommitLog {
    /// Removes an abandoned copy. If that fails, the next repair attempt or the next start removes
    /// it.
    pub fn drop_copy(&self, base: LogOffset) {
        let name = repair_copy_name(base);
        if let Err(error) = self.shared.disk.remove(&name) {
            tracing::debug!(%error, name, "no copy to remove");
        }
    }

    /// Begins a copy of one of this log's segments.
    ///
    /// # Errors
    /// `NoGroup`; as [`RepairCopy::begin`].
    pub fn begin_repair(&self, extent: Extent) -> Result<RepairCopy, Error> {
        let shared = &self.shared;
        let group = shared.group_id.ok_or(Error::NoGroup)?;
        RepairCopy::begin(shared.disk.clone(), group, shared.config.segment_size, extent)
    }

    /// Replaces a segment with a copy. The log must contain the copy's last entry, and therefore
    /// all its other entries. Durable when `done` is called.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`. `done` gets `Missing` if the segment was removed meanwhile, `Corrupt`
    /// if the copy does not chain with its neighbours, or `UnknownEntry` if its entries are not
    /// known to belong to this log. The segment is then unchanged.
    #[expect(clippy::needless_pass_by_value, reason = "a copy is installed once")]
    pub fn repair(&self, verified: VerifiedCopy, done: Done) -> Result<(), Error> {
        let inner = self.shared.inner();
        inner.check_open()?;
        self.shared.enqueue(inner, Job::Repair { extent: verified.extent, done });
        Ok(())
    }
}

impl Writer {
    pub(crate) fn repair(&mut self, extent: Extent, done: Done) {
        let verified = match self.verify_copy(extent) {
            Ok(verified) => verified,
            // The copy is invalid and the log is unchanged, so the error is not fatal.
            Err(error) => {
                let _ = self.shared.disk.remove(&repair_copy_name(extent.base));
                return done(Err(error));
            }
        };
        let base = extent.base;
        let result = match &self.active {
            Some(active) if active.base == base => self.overwrite_active(extent),
            _ => self.swap(&verified),
        };
        if result.is_ok() {
            tracing::info!(%base, last = %extent.last, "segment repaired");
        }
        self.complete(result, done);
    }

    /// Verifies that the copy is intact and matches this log's segment.
    fn verify_copy(&self, extent: Extent) -> Result<VerifiedSegment, Error> {
        let shared = &self.shared;
        let group = shared.group_id.ok_or(Error::NoGroup)?;
        let own = shared.inner().segments.get(&extent.base.0).cloned();
        let own = own.ok_or_else(|| Error::Missing { file: segment_name(extent.base) })?;
        if !self.contains_entry(&own, extent.last) {
            return Err(Error::UnknownEntry { wanted: extent.last, found: None });
        }
        let size = shared.config.segment_size;
        let written_to = self.active.as_ref().is_some_and(|active| active.base == extent.base);
        if extent.len != size && !written_to {
            let mismatch = Mismatch::new(Check::Length, size, extent.len);
            return Err(corrupt(extent.base, extent.base, mismatch));
        }
        let name = repair_copy_name(extent.base);
        let verified = verify_segment(&shared.disk, &name, group, size, extent)?;
        if verified.segment.header != own.header {
            let expected = own.header.chain;
            let found = verified.segment.header.chain;
            return Err(corrupt(
                extent.base,
                extent.base,
                Mismatch::new(Check::Chain, expected, found),
            ));
        }
        Ok(verified)
    }

    /// Whether the log contains `last`, which belongs in `segment`, and thus every entry before it
    /// (Log Matching, section 5.3 of the Raft paper). A committed entry is not read, since it may
    /// be the corrupt one. Just after opening, the known commit index may lag far behind.
    fn contains_entry(&self, segment: &Arc<Segment>, last: LogId) -> bool {
        let written = {
            let inner = self.shared.inner();
            let ends_segment = inner.last_in(segment) == Some(last);
            if ends_segment || inner.last == Some(last) || inner.committed >= Some(last.index) {
                return true;
            }
            inner.written
        };
        matches!(find(segment, last, written), Ok(Lookup::Match(_)))
    }

    /// Renames the copy over the segment. Existing maps of the old file stay valid.
    fn swap(&self, verified: &VerifiedSegment) -> Result<(), Error> {
        let shared = &self.shared;
        let header = verified.segment.header;
        let name = segment_name(header.base);
        let copy = repair_copy_name(header.base);
        shared.disk.rename(&copy, &name).map_err(|e| Error::io("rename", &copy, e))?;
        shared.disk.sync_dir().map_err(|e| Error::io("sync the directory of", &name, e))?;
        let fresh = Arc::new(Segment::sealed(shared.disk.clone(), header));
        let mut inner = shared.inner();
        inner.segments.insert(header.base.0, fresh);
        inner.generation += 1;
        Ok(())
    }

    /// Overwrites the start of the active segment with the copy.
    fn overwrite_active(&self, extent: Extent) -> Result<(), Error> {
        let shared = &self.shared;
        let name = repair_copy_name(extent.base);
        let copy = shared.disk.open(&name).map_err(|e| Error::io("open", &name, e))?;
        let active = self.active.as_ref().expect("the caller has looked");
        let mut at = 0;
        while at < extent.len {
            let mut buf = vec![0; size(CHUNK.min(extent.len - at))];
            copy.read_at(&mut buf, at).map_err(|e| Error::io("read", &name, e))?;
            let own = segment_name(extent.base);
            active
                .file
                .write_at(&mut [IoSlice::new(&buf)], at)
                .map_err(|e| Error::io("write", &own, e))?;
            at += buf.len() as u64;
        }
        let own = segment_name(extent.base);
        active.file.sync_data().map_err(|e| Error::io("sync", &own, e))?;
        shared.disk.remove(&name).map_err(|e| Error::io("remove", &name, e))?;
        let mut inner = shared.inner();
        if let Some(segment) = inner.segments.get(&extent.base.0) {
            segment.forget_verified();
        }
        inner.generation += 1;
        Ok(())
    }
}

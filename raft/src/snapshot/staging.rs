//! The staging area of a partly received snapshot. It survives a broken stream or a restart, so
//! that the next attempt, by any leader, resumes the transfer.
//!
//! ```text
//!   incoming/state/<crc>-<len>-<name>[.part]   state files, named by their content
//!   incoming/log/<base>.seg | <base>.part      segments: complete and verified, or a prefix
//!   incoming/linked/<base>.seg                 identical segments of this node's own log
//! ```
//! Any prefix of a segment can be resumed, because committed bytes are identical in every log of
//! the group.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use commitlog::position::LogOffset;
use commitlog::{
    CommitLog, Disk, Extent, FileDisk, Gap, GroupId, SegmentLinks, Spans, check_segment,
    segment_name,
};
use proto::ErrorChain;

use super::install::holds;
use super::manifest::{Manifest, StateFile};
use super::store::{LOG, STATE, SnapshotStore};
use super::{Error, failed, files};

const LINKED: &str = "linked";
const PART: &str = ".part";
/// Bytes written between syncs: syncing an entire segment at once would stall the disk.
const SYNC_BYTES: u64 = 8 << 20;

/// A snapshot offered by a leader.
#[derive(Debug, Clone)]
pub(crate) struct Offer {
    pub(crate) manifest: Manifest,
    /// The log up to the snapshot's entry, the oldest segment first. It may have gaps.
    pub(crate) segments: Vec<Extent>,
    pub(crate) segment_size: u64,
}

impl Offer {
    /// A file's length. Files are numbered consecutively: state files, then segments.
    pub(crate) fn len_of(&self, file: usize) -> Option<u64> {
        let state = self.manifest.files.len();
        match file.checked_sub(state) {
            None => Some(self.manifest.files[file].len),
            Some(segment) => self.segments.get(segment).map(|extent| extent.len),
        }
    }

    /// The offsets that the sender has removed from its log.
    pub(crate) fn removed(&self) -> Spans {
        let held = self.segments.iter().map(|extent| extent.base..extent.base + extent.len);
        let newest = self.segments.last().map_or(LogOffset(0), |newest| newest.base);
        held.collect::<Spans>().complement_below(newest)
    }

    /// # Errors
    /// `Malformed`: the offer belongs to another group, or its segments do not form a log.
    pub(crate) fn check(&self, group: GroupId, segment_size: u64) -> Result<(), Error> {
        if self.manifest.group != group {
            return Err(Error::Malformed("it belongs to another group"));
        }
        if self.segment_size != segment_size {
            return Err(Error::Malformed("it has segments of another size"));
        }
        let Some((newest, older)) = self.segments.split_last() else {
            return Err(Error::Malformed("it has no log"));
        };
        if newest.last != self.manifest.last || newest.len > segment_size {
            return Err(Error::Malformed("its log does not end with its entry"));
        }
        let ascend = self.segments.is_sorted_by(|a, b| a.base < b.base && a.last < b.last);
        let aligned = self.segments.iter().all(|extent| extent.base.0 % segment_size == 0);
        let full_len = older.iter().all(|extent| extent.len == segment_size);
        if !ascend || !aligned || !full_len {
            return Err(Error::Malformed("its segments do not form a log"));
        }
        Ok(())
    }
}

/// The offset from which to resume a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) file: usize,
    pub(crate) from: u64,
}

#[derive(Debug)]
pub(crate) struct Staging {
    incoming: PathBuf,
    assembled: PathBuf,
    group: GroupId,
    offer: Offer,
    /// For each segment that is complete and verified, its links to the adjacent segments.
    checked: Vec<Option<SegmentLinks>>,
    open: Option<OpenFile>,
}

/// The file that is being written.
#[derive(Debug)]
struct OpenFile {
    file: usize,
    path: PathBuf,
    handle: File,
    len: u64,
    unsynced: u64,
}

impl Staging {
    /// Determines the missing parts, reusing staged data and segments of this node's `own` log.
    /// Blocks while it reads them.
    ///
    /// # Errors
    /// `Malformed` for an invalid offer; `Io`.
    pub(crate) fn begin(
        store: &SnapshotStore,
        own: &CommitLog,
        segment_size: u64,
        offer: Offer,
    ) -> Result<(Staging, Vec<Part>), Error> {
        offer.check(store.group(), segment_size)?;
        let checked = vec![None; offer.segments.len()];
        let mut staging = Staging {
            incoming: store.incoming(),
            assembled: store.assembled(),
            group: store.group(),
            offer,
            checked,
            open: None,
        };
        files::remove_dir(&staging.assembled)?;
        files::remove_dir(&staging.dir(LINKED))?;
        for dir in [STATE, LOG, LINKED] {
            files::create_dir(&staging.dir(dir))?;
        }
        staging.remove_stale_files()?;
        let mut parts = Vec::new();
        for file in 0..staging.offer.manifest.files.len() {
            parts.extend(staging.missing_state_part(file)?);
        }
        for segment in 0..staging.offer.segments.len() {
            parts.extend(staging.missing_segment_part(segment, own)?);
        }
        Ok((staging, parts))
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.incoming.join(name)
    }

    /// Removes staged files that are not part of the offer.
    fn remove_stale_files(&self) -> Result<(), Error> {
        let keys: Vec<String> = self.offer.manifest.files.iter().map(key).collect();
        for (name, path) in files::list(&self.dir(STATE))? {
            if !keys.iter().any(|key| name.strip_suffix(PART).unwrap_or(&name) == key) {
                files::remove_file(&path)?;
            }
        }
        let bases: Vec<String> =
            self.offer.segments.iter().map(|extent| segment_name(extent.base)).collect();
        for (name, path) in files::list(&self.dir(LOG))? {
            let full_len = name.strip_suffix(PART).map(|base| format!("{base}.seg"));
            if !bases.contains(full_len.as_ref().unwrap_or(&name)) {
                files::remove_file(&path)?;
            }
        }
        Ok(())
    }

    fn missing_state_part(&self, file: usize) -> Result<Option<Part>, Error> {
        let wanted = &self.offer.manifest.files[file];
        let path = self.dir(STATE).join(key(wanted));
        if path.exists() {
            if files::len(&path)? == wanted.len && files::crc(&path)? == wanted.crc {
                return Ok(None);
            }
            files::remove_file(&path)?;
        }
        Ok(Some(Part { file, from: resume_offset(&part(&path), wanted.len, false)? }))
    }

    fn missing_segment_part(
        &mut self,
        segment: usize,
        own: &CommitLog,
    ) -> Result<Option<Part>, Error> {
        let extent = self.offer.segments[segment];
        let path = self.dir(LOG).join(segment_name(extent.base));
        if self.is_full(segment) {
            if has_segment(own, extent)? {
                let name = segment_name(extent.base);
                let linked = self.dir(LINKED).join(&name);
                own.disk().link_out(&name, &linked).map_err(failed("link", &linked))?;
            }
            for dir in [LINKED, LOG] {
                match self.check(dir, extent) {
                    Ok(Some(checked)) => {
                        self.checked[segment] = Some(checked);
                        return Ok(None);
                    }
                    Ok(None) => {}
                    Err(error) => {
                        tracing::warn!(error = %ErrorChain(&error), base = %extent.base, "fetching a segment again");
                        files::remove_file(&self.dir(dir).join(segment_name(extent.base)))?;
                    }
                }
            }
        }
        let file = self.offer.manifest.files.len() + segment;
        let may_grow = !self.is_full(segment);
        Ok(Some(Part { file, from: resume_offset(&part_of_segment(&path), extent.len, may_grow)? }))
    }

    fn is_full(&self, segment: usize) -> bool {
        self.offer.segments[segment].len == self.offer.segment_size
    }

    /// Verifies a staged segment; `None` if it does not exist.
    fn check(&self, dir: &str, extent: Extent) -> Result<Option<SegmentLinks>, Error> {
        let dir = self.dir(dir);
        if !dir.join(segment_name(extent.base)).exists() {
            return Ok(None);
        }
        check(&dir, self.group, self.offer.segment_size, extent).map(Some)
    }

    /// Appends a chunk to a file; `at` must be the file's current length. Blocks.
    pub(crate) fn write(
        &mut self,
        file: usize,
        at: u64,
        data: &[u8],
        crc: u32,
    ) -> Result<(), Error> {
        let found = crc32fast::hash(data);
        if found != crc {
            let file = format!("part of file {file}");
            return Err(Error::Checksum { file, expected: crc, found });
        }
        let full_len =
            self.offer.len_of(file).ok_or(Error::Malformed("a file that was not offered"))?;
        if self.open.as_ref().is_none_or(|open| open.file != file) {
            self.open = Some(OpenFile::new(file, self.path_of(file))?);
        }
        let open = self.open.as_mut().expect("just opened");
        let end = at + data.len() as u64;
        if at != open.len || end > full_len {
            return Err(Error::Malformed("a part that does not follow"));
        }
        open.handle.write_all_at(data, at).map_err(failed("write", &open.path))?;
        open.len = end;
        open.unsynced += data.len() as u64;
        if open.unsynced >= SYNC_BYTES || end == full_len {
            open.handle.sync_data().map_err(failed("sync", &open.path))?;
            open.unsynced = 0;
        }
        if end == full_len {
            self.open = None;
            self.arrived(file)?;
        }
        Ok(())
    }

    /// The path of a partly received file.
    fn path_of(&self, file: usize) -> PathBuf {
        match file.checked_sub(self.offer.manifest.files.len()) {
            None => part(&self.dir(STATE).join(key(&self.offer.manifest.files[file]))),
            Some(segment) => {
                let name = segment_name(self.offer.segments[segment].base);
                part_of_segment(&self.dir(LOG).join(name))
            }
        }
    }

    /// Verifies a completely received file, and renames it to its final name.
    fn arrived(&mut self, file: usize) -> Result<(), Error> {
        let path = self.path_of(file);
        let Some(segment) = file.checked_sub(self.offer.manifest.files.len()) else {
            let wanted = &self.offer.manifest.files[file];
            let found = files::crc(&path)?;
            if found != wanted.crc {
                files::remove_file(&path)?;
                let file = wanted.name.clone();
                let expected = wanted.crc;
                return Err(Error::Checksum { file, expected, found });
            }
            return files::rename(&path, &self.dir(STATE).join(key(wanted)));
        };
        // The last segment may still grow, if this attempt fails.
        if !self.is_full(segment) {
            return Ok(());
        }
        let extent = self.offer.segments[segment];
        let full_len = self.dir(LOG).join(segment_name(extent.base));
        files::rename(&path, &full_len)?;
        match check(&self.dir(LOG), self.group, self.offer.segment_size, extent) {
            Ok(checked) => self.checked[segment] = Some(checked),
            Err(error) => {
                files::remove_file(&full_len)?;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Assembles the verified, durable snapshot for installation. Blocks.
    ///
    /// # Errors
    /// `Malformed` if a part is missing; `Checksum`, `Gap` or `Log` if it differs from the offer;
    /// `Io`.
    pub(crate) fn assemble(mut self) -> Result<PathBuf, Error> {
        self.open = None;
        let to = self.assembled.clone();
        for dir in [STATE, LOG] {
            files::create_dir(&to.join(dir))?;
        }
        for file in &self.offer.manifest.files {
            let arrived = self.dir(STATE).join(key(file));
            // Empty files are not sent.
            if file.len == 0 {
                File::create(&arrived).map_err(failed("create", &arrived))?;
            }
            let at = to.join(STATE).join(&file.name);
            fs::rename(&arrived, &at).map_err(failed("rename", &arrived))?;
        }
        for (segment, extent) in self.offer.segments.clone().into_iter().enumerate() {
            self.place(segment, extent, &to.join(LOG))?;
        }
        self.check_continuity()?;
        for gap in Gap::between(&self.offer.segments) {
            let marker = to.join(LOG).join(gap.marker_name());
            let created = File::create(&marker).and_then(|file| file.sync_all());
            created.map_err(failed("create", &marker))?;
        }
        files::sync_dir(&to.join(STATE))?;
        files::sync_dir(&to.join(LOG))?;
        let end = self.offer.segments.last().map(|newest| newest.base + newest.len);
        Manifest { log_end: end, ..self.offer.manifest.clone() }.store(&to)?;
        files::sync_dir(to.parent().expect("it lies in the store"))?;
        files::remove_dir(&self.incoming)?;
        Ok(to)
    }

    fn place(&mut self, segment: usize, extent: Extent, to: &Path) -> Result<(), Error> {
        let name = segment_name(extent.base);
        let at = to.join(&name);
        if self.checked[segment].is_some() {
            let linked = self.dir(LINKED).join(&name);
            let from = if linked.exists() { linked } else { self.dir(LOG).join(&name) };
            return fs::rename(&from, &at).map_err(failed("rename", &from));
        }
        let from = part_of_segment(&self.dir(LOG).join(&name));
        if self.is_full(segment) || !from.exists() || files::len(&from)? != extent.len {
            return Err(Error::Malformed("the transfer is incomplete"));
        }
        fs::rename(&from, &at).map_err(failed("rename", &from))?;
        // The segment will be appended to, and must not run out of space midway.
        let disk = disk(to)?;
        let fill = || {
            let file = disk.open(&name)?;
            file.preallocate(self.offer.segment_size)?;
            file.sync_data()
        };
        fill().map_err(failed("fill", &at))?;
        self.checked[segment] = Some(check(to, self.group, self.offer.segment_size, extent)?);
        Ok(())
    }

    fn check_continuity(&self) -> Result<(), Error> {
        let checked: Vec<_> =
            self.offer.segments.iter().zip(self.checked.iter().flatten()).collect();
        for [(older, older_links), (newer, newer_links)] in checked.array_windows() {
            let are_adjacent = older.base + older.len == newer.base;
            if are_adjacent && older_links.after != newer_links.before {
                return Err(Error::Gap { base: newer.base.0 });
            }
        }
        Ok(())
    }
}

impl OpenFile {
    fn new(file: usize, path: PathBuf) -> Result<OpenFile, Error> {
        let mut options = OpenOptions::new();
        options.create(true).truncate(false).write(true);
        let handle = options.open(&path).map_err(failed("create", &path))?;
        let len = files::len(&path)?;
        Ok(OpenFile { file, path, handle, len, unsynced: 0 })
    }
}

/// Whether this node's log has an identical, complete copy of the segment that can no longer
/// change.
fn has_segment(own: &CommitLog, extent: Extent) -> Result<bool, Error> {
    let state = own.state();
    let synced = state.synced >= extent.base + extent.len;
    // The next entry must be committed too: truncating it would modify the segment's padding.
    let fixed = state.committed > Some(extent.last.index);
    Ok(synced && fixed && own.reader().has_segment(extent.base) && holds(own, extent.last)?)
}

fn disk(dir: &Path) -> Result<Arc<dyn Disk>, Error> {
    Ok(Arc::new(FileDisk::new(dir).map_err(failed("open", dir))?))
}

fn check(dir: &Path, group: GroupId, size: u64, extent: Extent) -> Result<SegmentLinks, Error> {
    Ok(check_segment(&disk(dir)?, group, size, extent)?)
}

/// Names a file by its content, because other nodes use the same names for other content.
fn key(file: &StateFile) -> String {
    format!("{:08x}-{}-{}", file.crc, file.len, file.name)
}

fn part(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(PART);
    name.into()
}

fn part_of_segment(path: &Path) -> PathBuf {
    path.with_extension("part")
}

/// The length of a partly received file. It is discarded if it is too long, or if it is complete
/// but was not verified before the node stopped, unless it `may_grow`.
fn resume_offset(path: &Path, full_len: u64, may_grow: bool) -> Result<u64, Error> {
    if !path.exists() {
        return Ok(0);
    }
    match files::len(path)? {
        len if len < full_len || (len == full_len && may_grow) => Ok(len),
        _ => files::remove_file(path).map(|()| 0),
    }
}

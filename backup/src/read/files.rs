//! The local files of a download, which a later download of the same backup resumes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use commitlog::{
    GroupId, Patch, SEGMENT_HEADER, Spans, position::LogOffset, segment_name, set_group,
};
use proto::{backup as directory, backup_rpc::Segment};

use super::{chunks::Piece, verify::checksum};
use crate::{error::Error, format::Entry};

/// Names the backup whose bytes the segment files hold.
const SOURCE: &str = "SOURCE";

pub(super) struct LogFiles<'a> {
    /// The download's directory.
    pub(super) dir: &'a Path,
    pub(super) segment_size: u64,
}

impl LogFiles<'_> {
    /// Keeps the needed segments of an earlier download of `source`. Returns their size.
    pub(super) fn resume(&self, source: &str, unneeded: &Spans) -> Result<u64, Error> {
        let marker = self.dir.join(SOURCE);
        let is_needed = |name: &str| {
            let base = name.strip_suffix(".seg").and_then(|digits| digits.parse().ok());
            base.map(LogOffset).is_some_and(|base| unneeded.skip(base) == base)
        };
        let is_same = fs::read(&marker).is_ok_and(|found| found == source.as_bytes());
        let kept = retain(&self.dir.join(directory::LOG), |name| is_same && is_needed(name))?;
        fs::write(&marker, source).map_err(Error::file(marker))?;
        Ok(kept)
    }

    pub(super) fn base(&self, offset: u64) -> u64 {
        offset - offset % self.segment_size
    }

    fn path(&self, offset: u64) -> PathBuf {
        self.dir.join(directory::LOG).join(segment_name(LogOffset(self.base(offset))))
    }

    fn read(&self, offset: u64, len: u64) -> io::Result<Vec<u8>> {
        let file = File::open(self.path(offset))?;
        let at = offset % self.segment_size;
        if file.metadata()?.len() < at + len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut data = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        file.read_exact_at(&mut data, at).map(|()| data)
    }

    /// The bytes of a piece, if they are here and intact.
    pub(super) fn find(&self, piece: &Piece) -> Option<Bytes> {
        let data = self.read(piece.range.start, piece.range.end - piece.range.start).ok()?;
        piece.entries(&data, self.segment_size).map(|_| data.into())
    }

    pub(super) fn write(&self, offset: u64, data: &[u8]) -> Result<(), Error> {
        write_at(&self.path(offset), offset % self.segment_size, data)
    }

    pub(super) fn patch(&self, patches: Vec<Patch>) -> Result<(), Error> {
        if !patches.is_empty() {
            // A resumed download would take the placeholders for intact entries.
            let marker = self.dir.join(SOURCE);
            File::create(&marker).and_then(|file| file.sync_all()).map_err(Error::file(marker))?;
        }
        patches.into_iter().try_for_each(|Patch { offset, mut header, zeros, .. }| {
            header.extend((0..zeros).map(|_| 0));
            self.write(offset.0, &header)
        })
    }

    /// Cuts the log after its last entry, and gives all segments one group. Only the last gets a
    /// checksum, which tells this restore point from others; a restore verifies the frames of all.
    pub(super) fn finish(
        &self,
        last_entries: &BTreeMap<u64, Entry>,
        group: GroupId,
    ) -> Result<Vec<Segment>, Error> {
        let finish = |base: u64, entry: &Entry| -> io::Result<Segment> {
            let is_last = last_entries.keys().next_back() == Some(&base);
            let len = if is_last { entry.end - base } else { self.segment_size };
            let header = set_group(&self.read(base, SEGMENT_HEADER)?, LogOffset(base), group);
            let file = File::options().write(true).open(self.path(base))?;
            file.write_all_at(&header.map_err(io::Error::other)?, 0)?;
            file.set_len(len)?;
            let crc = if is_last { checksum(&self.path(base), len)?.1 } else { 0 };
            Ok(Segment { base, len, crc, last_term: entry.term, last_index: entry.index })
        };
        let names: BTreeSet<_> =
            last_entries.keys().map(|base| segment_name(LogOffset(*base))).collect();
        retain(&self.dir.join(directory::LOG), |name| names.contains(name))?;
        let segments = last_entries.iter();
        segments
            .map(|(base, entry)| finish(*base, entry).map_err(Error::file(self.path(*base))))
            .collect()
    }
}

/// Creates a directory, and removes the files that `keep` rejects. Returns the size of the others.
pub(super) fn retain(dir: &Path, keep: impl Fn(&str) -> bool) -> Result<u64, Error> {
    let retain = || -> io::Result<u64> {
        fs::create_dir_all(dir)?;
        fs::read_dir(dir)?.try_fold(0, |kept, entry| {
            let entry = entry?;
            if keep(&entry.file_name().to_string_lossy()) {
                Ok(kept + entry.metadata()?.blocks() * 512)
            } else {
                fs::remove_file(entry.path()).map(|()| kept)
            }
        })
    };
    retain().map_err(Error::file(dir))
}

pub(super) fn write_at(path: &Path, at: u64, data: &[u8]) -> Result<(), Error> {
    let file = File::options().create(true).truncate(false).write(true).open(path);
    file.and_then(|file| file.write_all_at(data, at)).map_err(Error::file(path))
}

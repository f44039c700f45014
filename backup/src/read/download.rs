//! Downloads one restore point as the files of a backup directory.

use std::{
    fs::{self, File},
    io::Write,
    ops::Range,
    path::{Path, PathBuf},
};

use futures::{StreamExt, TryStreamExt, stream};
use proto::{
    Timestamp, backup as directory,
    backup_rpc::{Manifest, Segment},
};

use super::{
    backup::{Backup, PARALLEL_READS, read_manifest},
    chunks::plan,
    verify::checksum,
};
use crate::{
    error::Error,
    format::{Entry, Generation},
    time::format_time,
};

/// Selects a restore point; by default the latest.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct DownloadOptions {
    /// Leaves out the entries after this time.
    pub until: Option<Timestamp>,
    /// If objects are missing or corrupt, takes the latest point that does not need them.
    pub allow_partial: bool,
}

/// A downloaded restore point.
#[derive(Debug)]
#[non_exhaustive]
pub struct Downloaded {
    /// Lists the files. `taken_at_ms` is the time of the last entry.
    pub manifest: Manifest,
    /// The missing and corrupt objects that `allow_partial` tolerated.
    pub damage: Vec<String>,
}

impl Backup {
    /// Replaces `dir` with the verified files. Reports the bytes read, and an estimate of their
    /// total. Blocks while it writes.
    ///
    /// # Errors
    /// There is no such restore point, an object is missing or corrupt, or the store or the disk fails.
    pub async fn download(
        &self,
        options: DownloadOptions,
        dir: &Path,
        on_progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Downloaded, Error> {
        let mut damage = Vec::from_iter(self.head_damage.clone());
        if !damage.is_empty() && !options.allow_partial {
            let (url, problem) = (self.store.url(""), damage.remove(0));
            return Err(Error::Corrupt { url, problem });
        }
        let until = options.until.map_or(u64::MAX, |until| until.0);
        let mut generations =
            self.head.generations.iter().rev().filter(|it| it.time <= until).peekable();
        let reaches = |it: &&Generation| !damage.is_empty() || until <= self.head.end_of(it).time;
        if let Some(until) = options.until.filter(|_| !generations.peek().is_some_and(reaches)) {
            let until = format_time(until);
            return Err(Error::Refused(format!("{until} is not a restore point of backup {self}")));
        }
        let chunks = self.chunks().await?;
        let mut download =
            Download { backup: self, chunks, dir, until, damaged_at: u64::MAX, on_progress };
        for generation in generations {
            if (generation.log_start..generation.entry.end).contains(&download.damaged_at) {
                continue;
            }
            let (manifest, error) = match download.generation(generation).await {
                Ok((manifest, error)) => (Some(manifest), error),
                Err(error) => (None, Some(error)),
            };
            match error {
                Some(error) if !options.allow_partial || !error.is_damage() => return Err(error),
                error => damage.extend(error.map(|error| error.to_string())),
            }
            damage.dedup();
            if let Some(manifest) = manifest {
                return Ok(Downloaded { manifest, damage });
            }
        }
        damage.insert(0, format!("backup {} has no intact restore point", self.id));
        Err(Error::Refused(damage.join("\n  ")))
    }
}

struct Download<'a> {
    backup: &'a Backup,
    chunks: Vec<Range<u64>>,
    dir: &'a Path,
    until: u64,
    /// The log offset at which the last attempt failed.
    damaged_at: u64,
    on_progress: &'a mut dyn FnMut(u64, u64),
}

impl Download<'_> {
    /// Downloads a generation and the log after it. Also returns the error that cut that log short.
    async fn generation(
        &mut self,
        generation: &Generation,
    ) -> Result<(Manifest, Option<Error>), Error> {
        let (backup, head) = (self.backup, &self.backup.head);
        let mut manifest =
            read_manifest(&backup.store, &generation.manifest_name()).await?.snapshot;
        let required = generation.log_start..head.end_of(generation).entry.end;
        let next = head.generations.iter().find(|next| next.time > self.until);
        let end = next.map_or(required.end, |next| next.entry.end.min(required.end));
        let state_bytes: u64 = manifest.state.iter().map(|file| file.len).sum();
        let total = state_bytes + end.saturating_sub(required.start);

        let (state, mut done) = (empty_dir(self.dir.join(directory::STATE))?, 0);
        for file in &manifest.state {
            let path = state.join(directory::state_name(file));
            append(&path, &[])?;
            let parts = stream::iter(generation.parts(file));
            let mut parts = parts
                .map(async |(name, len)| backup.read(&name, len).await)
                .buffered(PARALLEL_READS);
            while let Some(data) = parts.try_next().await? {
                append(&path, &data)?;
                done += data.len() as u64;
                (self.on_progress)(done, total);
            }
        }

        let dir = empty_dir(self.dir.join(directory::LOG))?;
        let mut log =
            LogFiles { dir, segment_size: manifest.segment_size, last_entries: Vec::new() };
        let mut pieces = backup.read_log(plan(&self.chunks, required), manifest.segment_size);
        let mut failure = None;
        while let Some((range, contents)) = pieces.next().await {
            let (data, entries) = match contents {
                Ok(contents) => contents,
                Err(error) => {
                    self.damaged_at = range.start;
                    if range.start < generation.entry.end {
                        return Err(error);
                    }
                    failure = Some(error);
                    break;
                }
            };
            let wanted = entries.partition_point(|entry| entry.stamp <= self.until);
            log.append(range.start, &data, entries[..wanted].last().copied().map(Entry::from))?;
            done += data.len() as u64;
            (self.on_progress)(done.min(total), total);
            if wanted < entries.len() {
                break;
            }
        }
        manifest.taken_at_ms = log.last_entries.last().map_or(0, |entry| entry.stamp);
        manifest.segments = log.finish()?;
        Ok((manifest, failure))
    }
}

/// Assembles segment files from consecutive chunks.
struct LogFiles {
    dir: PathBuf,
    segment_size: u64,
    /// The last entry of each segment.
    last_entries: Vec<Entry>,
}

impl LogFiles {
    fn segment_at(&self, offset: u64) -> (Segment, PathBuf) {
        let segment = Segment { base: offset - offset % self.segment_size, ..Segment::default() };
        (segment, self.dir.join(directory::segment_name(&segment)))
    }

    fn append(&mut self, offset: u64, data: &[u8], last: Option<Entry>) -> Result<(), Error> {
        let (segment, path) = self.segment_at(offset);
        if let Some(last) = last {
            self.last_entries.pop_if(|earlier| earlier.end > segment.base);
            self.last_entries.push(last);
        }
        append(&path, data)
    }

    /// Cuts the log after its last entry. Only the last segment gets a checksum, which tells this
    /// restore point from others; a restore verifies the frames of all.
    fn finish(self) -> Result<Vec<Segment>, Error> {
        let mut segments = Vec::new();
        for entry in &self.last_entries {
            let (segment, path) = self.segment_at(entry.end - 1);
            let (mut len, mut crc) = (self.segment_size, 0);
            if Some(entry) == self.last_entries.last() {
                let file = File::options().write(true).open(&path);
                let cut = file.and_then(|file| file.set_len(entry.end - segment.base));
                (len, crc) = cut.and_then(|()| checksum(&path, len)).map_err(Error::file(&path))?;
            }
            segments.push(Segment {
                len,
                crc,
                last_term: entry.term,
                last_index: entry.index,
                ..segment
            });
        }
        Ok(segments)
    }
}

fn empty_dir(path: PathBuf) -> Result<PathBuf, Error> {
    if path.exists() {
        fs::remove_dir_all(&path).map_err(Error::file(&path))?;
    }
    fs::create_dir_all(&path).map_err(Error::file(&path))?;
    Ok(path)
}

fn append(path: &Path, data: &[u8]) -> Result<(), Error> {
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(data)).map_err(Error::file(path))
}

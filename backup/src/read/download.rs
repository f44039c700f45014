//! Downloads one restore point as the files of a backup directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    ops::Range,
    path::Path,
};

use bytes::Bytes;
use commitlog::{
    EntryInfo, GroupId, Salvage, Salvaged, Spans,
    position::{LogId, LogOffset},
};
use futures::{StreamExt, TryStreamExt, stream};
use proto::{
    Timestamp, backup as directory,
    backup_rpc::{File, Manifest},
};

use super::{
    backup::{Backup, PARALLEL_READS, read_manifest, read_object},
    chunks::{Piece, plan_without},
    files::{LogFiles, retain, write_at},
    verify::checksum,
};
use crate::{
    error::Error,
    format::{Entry, Generation, PART_BYTES, group_of, offsets},
    store::checksum::{corrected, verified},
    time::format_time,
};

const CORRECTED: &str = "one flipped bit was corrected";

/// Selects a restore point; by default the latest.
#[derive(Debug, Clone, Copy, Default)]
pub struct DownloadOptions {
    /// Leaves out the entries after this time.
    pub until: Option<Timestamp>,
    /// If objects are missing or corrupt, takes as much as the others allow.
    pub allow_partial: bool,
}

/// A downloaded restore point.
#[derive(Debug)]
pub struct Downloaded {
    /// Lists the files. `taken_at_ms` is the time of the last entry.
    pub manifest: Manifest,
    /// The missing and corrupt objects that `allow_partial` tolerated.
    pub damage: Vec<String>,
    /// The parts of the log that hold placeholders. The state may refer to messages in them.
    pub lost: Vec<Range<LogOffset>>,
}

/// The disk space of a download, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct DownloadSize {
    /// Of the state files that are still to come.
    pub state: u64,
    /// Of the segments that are still to come, at most.
    pub log: u64,
}

/// The caller's part in [`Backup::download_to`].
pub trait DownloadTarget {
    /// Reports the bytes read, and an estimate of their total.
    fn progress(&mut self, done: u64, total: u64);

    /// Called before the files of a snapshot are downloaded.
    ///
    /// # Errors
    /// They do not fit.
    fn check_space(&mut self, _snapshot: &Manifest, _size: DownloadSize) -> Result<(), Error> {
        Ok(())
    }

    /// The content for a damaged state file that holds no data.
    fn substitute(&self, _snapshot: &Manifest, _file: &File) -> Option<Vec<u8>> {
        None
    }

    /// Called once the state files are complete. Returns their corruption, if any.
    ///
    /// # Errors
    /// They cannot be checked.
    fn check_state(&mut self, _snapshot: &Manifest) -> Result<Option<String>, Error> {
        Ok(None)
    }
}

impl DownloadTarget for &mut dyn FnMut(u64, u64) {
    fn progress(&mut self, done: u64, total: u64) {
        self(done, total);
    }
}

impl Backup {
    /// Replaces `dir` with the verified files. Reports the bytes read, and an estimate of their
    /// total. Blocks while it writes. With `allow_partial`, it takes the latest point whose log is
    /// intact.
    ///
    /// # Errors
    /// There is no such restore point, an object is missing or corrupt, or the store or the disk fails.
    pub async fn download(
        &self,
        options: DownloadOptions,
        dir: &Path,
        mut on_progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Downloaded, Error> {
        self.download_first(options, dir, &mut on_progress, false).await
    }

    /// Like [`Self::download`], for a caller that handles [`Downloaded::lost`]. Intact files of an
    /// interrupted download are kept.
    ///
    /// # Errors
    /// Also those of `target`.
    pub async fn download_to(
        &self,
        options: DownloadOptions,
        dir: &Path,
        target: &mut dyn DownloadTarget,
    ) -> Result<Downloaded, Error> {
        self.download_first(options, dir, target, options.allow_partial).await
    }

    /// Downloads the newest generation that can be restored.
    async fn download_first(
        &self,
        options: DownloadOptions,
        dir: &Path,
        target: &mut dyn DownloadTarget,
        salvages: bool,
    ) -> Result<Downloaded, Error> {
        self.require_readable()?;
        let mut damage = Vec::from_iter(self.head_damage.clone());
        if !damage.is_empty() && !options.allow_partial {
            let url = self.store.url("");
            let problem = damage.remove(0);
            return Err(Error::Corrupt { url, problem });
        }
        let until = options.until.map_or(u64::MAX, |until| until.0);
        let mut generations = self
            .head
            .generations
            .iter()
            .rev()
            .filter(|generation| generation.time <= until)
            .peekable();
        let reaches = |generation: &&Generation| {
            !damage.is_empty() || until <= self.head.end_of(generation).time
        };
        if let Some(until) = options.until.filter(|_| !generations.peek().is_some_and(reaches)) {
            let until = format_time(until);
            return Err(Error::Refused(format!("{until} is not a restore point of backup {self}")));
        }
        let mut download = Download {
            backup: self,
            chunks: self.chunks().await?,
            dir,
            until,
            allow_partial: options.allow_partial,
            salvages,
            damage,
            progress: (0, 0),
            target,
        };
        for generation in generations {
            match download.generation(generation).await {
                Ok(downloaded) => return Ok(downloaded),
                Err(error) => download.tolerate(error, "an earlier snapshot is tried")?,
            }
        }
        download.damage.insert(0, format!("backup {} has no intact restore point", self.id));
        Err(Error::Refused(download.damage.join("\n  ")))
    }
}

struct Download<'a> {
    backup: &'a Backup,
    chunks: Vec<Piece>,
    dir: &'a Path,
    until: u64,
    allow_partial: bool,
    /// Damage in the log before a snapshot leaves placeholders.
    salvages: bool,
    damage: Vec<String>,
    /// Bytes read, and their total.
    progress: (u64, u64),
    target: &'a mut dyn DownloadTarget,
}

impl Download<'_> {
    /// Records damage with its consequence, if it is allowed.
    fn tolerate(&mut self, error: Error, consequence: &str) -> Result<(), Error> {
        if !self.allow_partial || !error.is_damage() {
            return Err(error);
        }
        self.damage.push(format!("{error}; {consequence}"));
        self.damage.dedup();
        Ok(())
    }

    fn advance(&mut self, bytes: u64) {
        let (done, total) = &mut self.progress;
        *done = (*done + bytes).min(*total);
        self.target.progress(*done, *total);
    }

    /// Downloads a generation and the log after it.
    async fn generation(&mut self, generation: &Generation) -> Result<Downloaded, Error> {
        let Backup { id, store, head, .. } = self.backup;
        let snapshots = self.backup.snapshots();
        let name = generation.manifest_name();
        let stored = read_manifest(&snapshots, &name).await?;
        let unneeded = stored.unneeded();
        let mut manifest = stored.snapshot;
        let required = generation.log_start..head.end_of(generation).entry.end;
        let next = head.generations.iter().find(|next| next.time > self.until);
        let end = next.map_or(required.end, |next| next.entry.end.min(required.end));
        let state_bytes: u64 = manifest.state.iter().map(|file| file.len).sum();
        let log_bytes = end - unneeded.within(&offsets(&(0..end))).bytes();
        self.progress = (0, state_bytes + log_bytes);

        let files = LogFiles { dir: self.dir, segment_size: manifest.segment_size };
        let names: BTreeSet<_> = manifest.state.iter().map(directory::state_name).collect();
        let kept_state = retain(&self.dir.join(directory::STATE), |name| names.contains(name))?;
        let kept_log = files.resume(&format!("{} {}", store.url(""), head.started), &unneeded)?;
        let log = log_bytes.next_multiple_of(files.segment_size).saturating_sub(kept_log);
        let size = DownloadSize { state: state_bytes.saturating_sub(kept_state), log };
        self.target.check_space(&manifest, size)?;

        for (number, file) in manifest.state.clone().into_iter().enumerate() {
            let Err(error) = self.state_file(generation, &file).await else { continue };
            let Some(data) = self.target.substitute(&manifest, &file) else { return Err(error) };
            self.tolerate(error, "it holds no data, and was replaced")?;
            let file = File { len: data.len() as u64, crc: crc32fast::hash(&data), ..file };
            write_at(
                &self.dir.join(directory::STATE).join(directory::state_name(&file)),
                0,
                &data,
            )?;
            manifest.state[number] = file;
        }
        if let Some(problem) = self.target.check_state(&manifest)? {
            return Err(snapshots
                .corrupt(&name, format!("a state file that it lists cannot be read: {problem}")));
        }
        let (last_entries, lost) = self.log(generation, required, &unneeded, &files).await?;
        // The snapshot and older segments of a base have the id of an earlier group.
        let group = group_of(id).and_then(|hex| u128::from_str_radix(hex, 16).ok());
        let group = group.expect("only such ids are listed");
        manifest.group_id = Bytes::copy_from_slice(&group.to_be_bytes());
        manifest.taken_at_ms = last_entries.values().next_back().map_or(0, |entry| entry.stamp);
        manifest.segments = files.finish(&last_entries, GroupId(group))?;
        Ok(Downloaded { manifest, damage: std::mem::take(&mut self.damage), lost })
    }

    async fn state_file(&mut self, generation: &Generation, file: &File) -> Result<(), Error> {
        let path = self.dir.join(directory::STATE).join(directory::state_name(file));
        let store = self.backup.snapshots();
        loop {
            let had = fs::metadata(&path).map_or(0, |found| found.len());
            write_at(&path, 0, &[])?;
            self.advance(had);
            let parts = generation.parts(file).zip((0..).map(|part| part * PART_BYTES));
            let mut parts = stream::iter(parts.filter(|((_, len), at)| at + len > had))
                .map(async |((name, len), at)| {
                    read_object(&store, &name).await.map(|object| (object, name, len, at))
                })
                .buffered(PARALLEL_READS);
            while let Some((object, name, len, at)) = parts.try_next().await? {
                let data = verified(&object, len).or_else(|problem| {
                    let error = store.corrupt(&name, problem);
                    let Some(data) = corrected(&object, len).filter(|_| self.salvages) else {
                        return Err(error);
                    };
                    self.tolerate(error, CORRECTED).map(|()| data)
                })?;
                write_at(&path, at, &data)?;
                self.advance(len);
            }
            if checksum(&path, u64::MAX).map_err(Error::file(&path))? == (file.len, file.crc) {
                return Ok(());
            }
            fs::remove_file(&path).map_err(Error::file(&path))?;
            if had == 0 {
                let problem = format!("the checksum of {} does not match", file.name);
                return Err(store.corrupt(&generation.manifest_name(), problem));
            }
        }
    }

    /// Returns the last entry of each segment by its base, and the ranges with placeholders.
    async fn log(
        &mut self,
        generation: &Generation,
        required: Range<u64>,
        unneeded: &Spans,
        files: &LogFiles<'_>,
    ) -> Result<(BTreeMap<u64, Entry>, Vec<Range<LogOffset>>), Error> {
        let backup = self.backup;
        let Entry { term, index, stamp, end: replay_from, .. } = generation.entry;
        let covered = LogOffset(required.start)..LogOffset(replay_from);
        let salvage = Salvage::new(files.segment_size, covered, LogId::new(term, index), stamp);
        let mut salvage = self.salvages.then_some(salvage);
        let inconsistent = |error: commitlog::Error| backup.store.corrupt("log", error.to_string());
        let local = |piece: &Piece| files.find(piece);
        let mut last_entries = BTreeMap::new();
        let mut note = |entry: EntryInfo| {
            let last: &mut Entry = last_entries.entry(files.base(entry.end.0 - 1)).or_default();
            *last = std::cmp::max_by_key(*last, entry.into(), |entry| entry.end);
        };
        let mut gaps = unneeded.iter().filter(|span| span.start > LogOffset(0)).peekable();
        let pieces = plan_without(&self.chunks, required, unneeded);
        let mut pieces = backup.read_log(pieces, files.segment_size, &local);
        while let Some((piece, contents)) = pieces.next().await {
            let Range { start, end } = piece.range;
            let (data, entries) = match contents {
                Ok((data, entries)) => (data, Some(entries)),
                Err(error) if self.salvages || self.allow_partial && start >= replay_from => {
                    self.recover(&piece, error, replay_from, files.segment_size).await?
                }
                Err(error) => return Err(error),
            };
            files.write(start, &data)?;
            if let Some(salvage) = &mut salvage {
                if let Some(gap) = gaps.next_if(|gap| gap.end.0 <= start) {
                    salvage.skip(&gap).map_err(inconsistent)?;
                }
                salvage.scan(LogOffset(start), &data).map_err(inconsistent)?;
            }
            self.advance(end - start);
            let Some(entries) = entries else { break };
            let wanted = entries.partition_point(|entry| entry.stamp <= self.until);
            entries[..wanted].last().copied().into_iter().for_each(&mut note);
            if wanted < entries.len() {
                break;
            }
        }
        let salvaged = salvage.map(Salvage::finish).transpose().map_err(inconsistent)?;
        let Salvaged { patches, lost, last_entries: covered, .. } = salvaged.unwrap_or_default();
        covered.into_iter().for_each(note);
        files.patch(patches)?;
        Ok((last_entries, lost))
    }

    /// The remains of a damaged piece, and its entries from `replay_from` on if all are intact.
    ///
    /// A correction may be wrong, so it is tried only where the rest of the log depends on it.
    async fn recover(
        &mut self,
        piece: &Piece,
        error: Error,
        replay_from: u64,
        segment_size: u64,
    ) -> Result<(Bytes, Option<Vec<EntryInfo>>), Error> {
        let len = piece.chunk.as_ref().map_or(0, |chunk| chunk.end - chunk.start);
        let mut object = match error {
            Error::Corrupt { .. } => {
                match read_object(&self.backup.store_of(piece), &piece.name()).await {
                    Err(error) if error.is_damage() => Bytes::new(),
                    object => object?,
                }
            }
            _ => Bytes::new(),
        };
        let replayed = piece.starting_at(replay_from);
        if verified(&object, len).is_ok() {
            // It is as it was uploaded, so it belongs to another log.
            object.clear();
        }
        let entries = |object: &Bytes| replayed.entries(&replayed.slice(object), segment_size);
        let consequence = if entries(&object).is_some() {
            "only the messages in its damaged entries are lost"
        } else if let Some(data) = corrected(&object, len).filter(|data| entries(data).is_some()) {
            object = data;
            CORRECTED
        } else {
            "no snapshot follows it, so all later entries are lost"
        };
        self.tolerate(error, consequence)?;
        Ok((piece.slice(&object), entries(&object)))
    }
}

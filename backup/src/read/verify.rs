//! Reads everything that a backup's restore points need, and stores nothing.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    path::Path,
};

use futures::{StreamExt, stream};
use proto::backup as directory;

use super::{
    backup::{Backup, PARALLEL_READS, read_data, read_manifest},
    chunks::{Piece, plan_without},
};
use crate::{
    error::Error,
    format::{HEAD, HEAD_KIND, Head, offsets},
};

/// The result of a verification.
#[derive(Debug, Default)]
pub struct Verified {
    /// Log chunks, segments and parts of state files.
    pub objects: u64,
    pub bytes: u64,
    /// One line for each missing or corrupt object.
    pub damage: Vec<String>,
}

impl Verified {
    fn count(&mut self, bytes: u64) -> u64 {
        self.objects += 1;
        self.bytes += bytes;
        self.bytes
    }
}

/// Damage, with the index of the newest generation that it affects.
#[derive(Default)]
struct Findings(Vec<(u64, Error)>);

impl Findings {
    fn check<T>(&mut self, needed_by: u64, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(error) if error.is_damage() => {
                self.0.push((needed_by, error));
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

impl Backup {
    /// Verifies every manifest, state file and log entry. Reports the bytes read, and their total.
    ///
    /// # Errors
    /// The store fails. Damage is part of the result.
    pub async fn verify(&self, on_progress: &mut dyn FnMut(u64, u64)) -> Result<Verified, Error> {
        let generations = &self.head.generations;
        let snapshots = self.snapshots();
        if generations.is_empty() && self.head_damage.is_none() {
            let damage = vec![format!("{} has no restore point", self.store.url(""))];
            return Ok(Verified { damage, ..Verified::default() });
        }
        let mut findings = Findings::default();
        let mut parts = BTreeMap::new();
        let mut segment_size = None;
        // The unneeded log of each generation that has a manifest, by its index.
        let mut unneeded = BTreeMap::new();
        for generation in generations {
            let index = generation.entry.index;
            let manifest = read_manifest(&snapshots, &generation.manifest_name()).await;
            let Some(manifest) = findings.check(index, manifest)? else { continue };
            segment_size = Some(manifest.snapshot.segment_size);
            unneeded.insert(index, manifest.unneeded());
            let files = manifest.snapshot.state.iter();
            parts.extend(files.flat_map(|file| generation.parts(file)).map(|part| (part, index)));
        }
        let chunks = self.chunks().await?;
        let mut pieces = Vec::new();
        let mut planned = 0;
        for first in self.runs() {
            let required = first.log_start.max(planned)..self.head.end_of(first).entry.end;
            // Later generations of the run need no more than the first one that can be restored.
            let last = self.head.end_of(first).entry.index.max(first.entry.index);
            let Some((_, unneeded)) = unneeded.range(first.entry.index..=last).next() else {
                continue;
            };
            pieces.extend(plan_without(&chunks, required, unneeded));
            planned = pieces.last().map_or(0, |piece| piece.range.end);
        }
        let log_bytes = pieces.iter().map(|piece| piece.range.end - piece.range.start);
        let total = parts.keys().map(|(_, len)| *len).chain(log_bytes).sum();

        let mut verified = Verified::default();
        let reads = stream::iter(parts).map(async |((name, len), index)| {
            (len, index, read_data(&snapshots, &name, len).await)
        });
        let mut reads = reads.buffered(PARALLEL_READS);
        while let Some((len, index, data)) = reads.next().await {
            findings.check(index, data)?;
            on_progress(verified.count(len), total);
        }
        if let Some(segment_size) = segment_size {
            let mut log = self.read_log(pieces, segment_size, &|_| None);
            while let Some((Piece { range, .. }, contents)) = log.next().await {
                let needed_by = unneeded.iter().rfind(|(_, spans)| !spans.covers(&offsets(&range)));
                findings.check(needed_by.map_or(0, |(index, _)| *index), contents)?;
                on_progress(verified.count(range.end - range.start), total);
            }
        }

        // The leader may have deleted expired generations meanwhile.
        let head: Head = self.store.get_message(HEAD, HEAD_KIND).await.unwrap_or_default();
        let oldest = head.generations.first().map_or(0, |generation| generation.entry.index);
        let current = findings.0.iter().filter(|(needed_by, _)| *needed_by >= oldest);
        verified.damage.extend(self.head_damage.clone());
        verified.damage.extend(current.map(|(_, error)| error.to_string()));
        Ok(verified)
    }
}

/// Like [`Backup::verify`], for a directory that `mqadmin backup` wrote. Also returns its broker
/// name. Blocks.
///
/// # Errors
/// The manifest cannot be used, or a file cannot be read.
pub fn verify_directory(
    dir: &Path,
    on_progress: &mut dyn FnMut(u64, u64),
) -> Result<(String, Verified), Error> {
    let path = dir.join(directory::MANIFEST);
    let manifest = directory::decode_manifest(&std::fs::read(&path).map_err(Error::file(&path))?)
        .map_err(|invalid| Error::Refused(format!("{}: {invalid}", path.display())))?;
    let state = dir.join(directory::STATE);
    let log = dir.join(directory::LOG);
    let state = manifest
        .state
        .iter()
        .map(|file| (state.join(directory::state_name(file)), file.len, file.crc));
    let log = manifest
        .segments
        .iter()
        .map(|segment| (log.join(directory::segment_name(segment)), segment.len, segment.crc));
    let files: Vec<_> = state.chain(log).collect();
    let mut verified = Verified::default();
    let total = files.iter().map(|(_, len, _)| len).sum();
    for (path, len, crc) in files {
        let url = path.display().to_string();
        let damage = match checksum(&path, len) {
            Ok(found) if found == (len, crc) => None,
            Ok(_) => Some(Error::Corrupt { url, problem: "its checksum does not match".into() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Some(Error::Missing { url }),
            Err(cause) => return Err(Error::File { path, cause }),
        };
        verified.damage.extend(damage.map(|error| error.to_string()));
        on_progress(verified.count(len), total);
    }
    Ok((manifest.broker_name, verified))
}

/// The length and CRC-32 of at most the first `len` bytes of a file. Blocks.
pub(crate) fn checksum(path: &Path, len: u64) -> io::Result<(u64, u32)> {
    let mut file = File::open(path)?.take(len);
    let mut buffer = vec![0; 1 << 20];
    let mut hasher = crc32fast::Hasher::new();
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok((len - file.limit(), hasher.finalize())),
            read => hasher.update(&buffer[..read]),
        }
    }
}

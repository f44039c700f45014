//! Offline inspection of a replica's directory: identity, log and snapshots. Nothing is written or
//! repaired.

use std::fmt::Display;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use commitlog::inspect::{self, EntryInfo};
use commitlog::position::{LogIndex, LogOffset};
use commitlog::{Disk, FileDisk};
use proto::ErrorChain;

use crate::bootstrap::identity::{self, LOG_DIR};
use crate::log::vote;
use crate::snapshot::manifest::Manifest;
use crate::snapshot::store::{self, STATE};
use crate::snapshot::{Error as SnapshotError, files};

/// The report on one item of the directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Part {
    /// The path, relative to the data directory.
    pub name: String,
    pub facts: Vec<(&'static str, String)>,
    /// The problem found, if any.
    pub problem: Option<String>,
}

impl Part {
    pub fn new(name: impl Into<String>) -> Part {
        Part { name: name.into(), ..Part::default() }
    }

    #[must_use]
    pub fn fact(mut self, name: &'static str, value: impl Display) -> Part {
        self.facts.push((name, value.to_string()));
        self
    }

    #[must_use]
    pub fn with_problem(mut self, problem: impl Display) -> Part {
        self.problem = Some(problem.to_string());
        self
    }
}

fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Reports on all Raft data in `data_dir`; with `check`, also verifies every checksum.
///
/// # Errors
/// The log's directory cannot be listed.
pub fn inspect(data_dir: &Path, check: bool) -> Result<Vec<Part>, commitlog::Error> {
    let mut parts = identities(data_dir);
    let disk = log_disk(data_dir)?;
    parts.extend(hard_states(&*disk));
    parts.extend(segments(&disk, check)?);
    parts.extend(snapshots(data_dir, check));
    Ok(parts)
}

/// Entries of the log from `from` on, at most `limit`.
///
/// # Errors
/// A segment cannot be read.
pub fn list(
    data_dir: &Path,
    from: LogIndex,
    limit: usize,
) -> Result<Vec<EntryInfo>, commitlog::Error> {
    let disk = log_disk(data_dir)?;
    let mut found = Vec::new();
    for base in inspect::bases(&*disk)? {
        if found.len() >= limit {
            break;
        }
        inspect::segment(&disk, base, true, &mut |listed| {
            if listed.log_id.index >= from {
                found.push(listed);
            }
            found.len() < limit
        })?;
    }
    found.truncate(limit);
    Ok(found)
}

fn log_disk(data_dir: &Path) -> Result<Arc<dyn Disk>, commitlog::Error> {
    let path = data_dir.join(LOG_DIR);
    if !path.is_dir() {
        return Err(commitlog::Error::Missing { file: path.display().to_string() });
    }

    let disk = FileDisk::new(&path).map_err(|source| commitlog::Error::Io {
        action: "open",
        file: path.display().to_string(),
        source: Arc::new(source),
    })?;
    Ok(Arc::new(disk))
}

fn identities(data_dir: &Path) -> Vec<Part> {
    let copies = identity::copies(data_dir).into_iter();
    let part = |(name, copy): (&'static str, Result<identity::Identity, String>)| match copy {
        Ok(identity) => Part::new(name)
            .fact("broker", &identity.broker_name)
            .fact("node", identity.node)
            .fact("group", identity.group)
            .fact("synced", identity.synced.as_str()),
        Err(problem) => Part::new(name).with_problem(problem),
    };
    copies.map(part).collect()
}

fn hard_states(disk: &dyn Disk) -> Vec<Part> {
    let slots = match inspect::hard_state(disk) {
        Ok(slots) => slots,
        Err(error) => return vec![Part::new("log/hardstate").with_problem(ErrorChain(&error))],
    };
    let part = |(number, slot): (usize, &Option<inspect::Slot>)| {
        let part = Part::new(format!("log/hardstate, slot {number}"));
        let Some(slot) = slot else { return part.with_problem("corrupt or never written") };
        let voted = slot.vote.and_then(|bytes| vote::decode(&bytes));
        part.fact("seq", slot.seq)
            .fact("node", slot.node_id)
            .fact("vote", or_dash(voted))
            .fact("purged", or_dash(slot.purged))
            .fact("committed", or_dash(slot.committed))
            .fact("synced", slot.synced)
            .fact("clean", slot.clean)
            .fact("unfinished", slot.unfinished)
    };
    slots.iter().enumerate().map(part).collect()
}

fn segments(disk: &Arc<dyn Disk>, check: bool) -> Result<Vec<Part>, commitlog::Error> {
    let slots = inspect::hard_state(&**disk).unwrap_or_default();
    let synced = slots.iter().flatten().map(|slot| slot.synced).max().unwrap_or_default();
    let bases = inspect::bases(&**disk)?;
    let mut parts = Vec::new();

    let start = slots.iter().flatten().filter_map(|slot| slot.start).max();
    if let Some(start) = start.filter(|start| bases.first().is_none_or(|first| first > start)) {
        let name = commitlog::segment_name(start);
        parts.push(Part::new(format!("log/{name}")).with_problem(format!("{name} is missing")));
    }

    let mut before: Option<inspect::SegmentInfo> = None;
    for (number, &base) in bases.iter().enumerate() {
        if let Some(before) = before.take_if(|before| before.limit < base) {
            parts.push(gap(&**disk, &(before.limit..base)));
        }

        let part = Part::new(format!("log/{}", commitlog::segment_name(base)));
        let found = match inspect::segment(disk, base, check, &mut |_| true) {
            Ok(found) => found,
            Err(error) => {
                parts.push(part.with_problem(ErrorChain(&error)));
                before = None;
                continue;
            }
        };
        let mut part = part
            .fact("first", found.first)
            .fact("last", or_dash(found.last))
            .fact("entries", found.entries)
            .fact("end", found.end);
        let is_last = number + 1 == bases.len();
        if let Some(before) = &before
            && before.problem.is_none()
            && found.prev.is_some()
            && before.last.is_some()
            && found.prev != before.last
        {
            part = part.with_problem(format!(
                "follows {}, not {}",
                or_dash(found.prev),
                or_dash(before.last)
            ));
        }
        // A torn tail after the synced mark is not corruption.
        if let Some((at, problem)) = &found.problem
            && (!is_last || *at < synced)
        {
            part = part.with_problem(ErrorChain(problem));
        }
        parts.push(part);
        before = Some(found);
    }
    Ok(parts)
}

/// Reports on the offsets between two segments that do not touch.
fn gap(disk: &dyn Disk, absent: &Range<LogOffset>) -> Part {
    let part = Part::new("log, gap").fact("start", absent.start).fact("end", absent.end);
    match inspect::gap(disk, absent) {
        Ok(gap) => part.fact("after", gap.after),
        Err(error) => part.with_problem(ErrorChain(&error)),
    }
}

fn snapshots(data_dir: &Path, check: bool) -> Vec<Part> {
    let dir = data_dir.join(store::DIR);
    let Ok(found) = files::list(&dir) else { return Vec::new() };
    let part = |(name, path): (String, std::path::PathBuf)| {
        let part = Part::new(format!("snapshot/{name}"));
        let manifest = match Manifest::load(&path) {
            Ok(manifest) => manifest,
            // A snapshot that is still being received has no manifest.
            Err(SnapshotError::Io { source, .. })
                if source.kind() == std::io::ErrorKind::NotFound =>
            {
                return part.fact("state", "unfinished");
            }
            Err(error) => return part.with_problem(ErrorChain(&error)),
        };
        let bytes: u64 = manifest.files.iter().map(|file| file.len).sum();
        let part = part
            .fact("last", manifest.last)
            .fact("files", manifest.files.len())
            .fact("bytes", bytes);
        let corrupt = manifest.files.iter().filter(|_| check).find_map(|file| {
            match files::crc(&path.join(STATE).join(&file.name)) {
                Ok(crc) if crc == file.crc => None,
                Ok(crc) => {
                    Some(format!("{} has checksum {crc:08x}, not {:08x}", file.name, file.crc))
                }
                Err(error) => Some(ErrorChain(&error).to_string()),
            }
        });
        match corrupt {
            None => part,
            Some(corruption) => part.with_problem(corruption),
        }
    };
    found.into_iter().map(part).collect()
}

//! File corruption: bit flips and truncation in each kind of file of a node.
//!
//! All classes corrupt only one fixed minority of the nodes in a run, unless the run is configured
//! to exceed the fault model.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Effect, Indices, Tools, backup, processes};
use crate::db::Member;
use crate::run::note;

/// The size of a segment's header. Frames follow it.
const SEGMENT_HEADER: u64 = 4096;
/// The bytes of the header that hold its fields, and the share of log flips that hit them.
const HEADER_FIELDS: u64 = 80;
const HEADER_FLIP_SHARE: f64 = 0.1;
/// An offset within the data of each of the hard state's two slots.
const HARD_STATE_SLOTS: [u64; 2] = [60, 4096 + 60];
const SECOND_SLOT: u64 = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Corruption {
    /// Flips one bit of the byte at this offset.
    Flip(u64),
    Truncate(u64),
}

/// Whether the class corrupts files, and is therefore limited to a minority.
pub(super) fn is_corruption(class: Class) -> bool {
    class.package() == "bitflip" || class.package() == "truncate"
}

/// The nodes that a run may corrupt: a minority that depends only on the seed.
pub(super) fn corruptible(nodes: usize, seed: u64) -> Indices {
    let minority = nodes.saturating_sub(1) / 2;
    let from = usize::try_from(seed % nodes.max(1) as u64).unwrap_or(0);
    (0..minority).map(|nth| (from + nth) % nodes).collect()
}

/// Corrupts one file on each node. The nodes are killed first, since later writes could hide the
/// corruption.
pub(super) async fn corrupt(
    tools: &Arc<Tools>,
    class: Class,
    indices: &Indices,
    random: &mut StdRng,
) -> Result<Effect> {
    for index in indices {
        // A backup creates a snapshot and flushes the state to disk.
        backup::request_from(&tools.cluster, &tools.cluster.nodes[*index]).await;
    }
    processes::kill(tools, indices).await?;
    let mut effect = Effect { skipped: true, ..Effect::default() };
    for index in indices {
        let node = &tools.cluster.nodes[*index];
        let fractions = [random.random_range(0.0..1.0), random.random_range(0.0..1.0)];
        let Some((path, corruption)) = choose(class, node, fractions)? else { continue };
        corruption.apply(&path).with_context(|| path.display().to_string())?;
        effect.skipped = false;
        let name = path.strip_prefix(node.disk()?.data()).unwrap_or(&path).display().to_string();
        note(&format!("{}: {corruption:?} in {name} of {}", class.name(), node.name));
    }
    Ok(effect)
}

impl Corruption {
    fn apply(self, path: &Path) -> Result<()> {
        let file = fs::File::options().read(true).write(true).open(path)?;
        match self {
            Self::Flip(at) => {
                let mut byte = [0];
                file.read_exact_at(&mut byte, at)?;
                byte[0] ^= 4;
                file.write_all_at(&byte, at)?;
            }
            Self::Truncate(to) => file.set_len(to)?,
        }
        Ok(file.sync_all()?)
    }
}

/// The end of a node's log at one point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LogEnd {
    segment: PathBuf,
    at: u64,
}

impl LogEnd {
    pub(super) fn of(node: &Member) -> Result<Self> {
        let mut segments = files(&node.disk()?.data().join("raft/log"), ".seg");
        let segment = segments.pop().with_context(|| format!("{} has no log", node.name))?;
        let at = written(&segment)?;
        Ok(Self { segment, at })
    }

    /// The bytes left in the current segment.
    pub(super) fn left(&self) -> Result<u64> {
        Ok(fs::metadata(&self.segment)?.len().saturating_sub(self.at))
    }

    /// Whether two nodes' logs end in the same segment.
    pub(super) fn is_in_file_of(&self, other: &Self) -> bool {
        self.segment.file_name() == other.segment.file_name()
    }

    /// Flips a bit halfway between an earlier end and this one. The node must be stopped.
    pub(super) fn flip_since(&self, before: &Self) -> Result<()> {
        let from = if before.segment == self.segment { before.at } else { SEGMENT_HEADER };
        ensure!(from < self.at, "nothing was written to {} meanwhile", self.segment.display());
        Corruption::Flip(from.midpoint(self.at)).apply(&self.segment)
    }
}

/// Chooses a file and its corruption, or `None` if no such file exists yet. The first fraction
/// selects the file, and the second the offset in it.
fn choose(
    class: Class,
    node: &Member,
    fractions: [f64; 2],
) -> Result<Option<(PathBuf, Corruption)>> {
    let [which, fraction] = fractions;
    let truncates = class.package() == "truncate";
    let data = node.disk()?.data();
    let log = data.join("raft/log");
    let state = data.join("state");
    let inside = |path: PathBuf| {
        let at = if truncates || HEADER_FLIP_SHARE < fraction {
            offset_at(written(&path)?, SEGMENT_HEADER, fraction)
        } else {
            offset_at(HEADER_FIELDS, 0, fraction / HEADER_FLIP_SHARE)
        };
        Ok(at.map(|at| (path, at)))
    };
    let anywhere = |path: Option<PathBuf>| -> Result<Option<(PathBuf, u64)>> {
        let Some(path) = path else { return Ok(None) };
        let len = fs::metadata(&path)?.len();
        Ok(offset_at(len, 0, fraction).map(|at| (path, at)))
    };
    let location = match class {
        Class::FlipLog | Class::TruncateLog => match pick(files(&log, ".seg"), which) {
            Some(path) => inside(path),
            None => Ok(None),
        },
        Class::FlipState | Class::TruncateState => anywhere(pick(tables(&state), which)),
        Class::FlipSnapshot | Class::TruncateSnapshot => {
            anywhere(pick(snapshot(&data.join("raft/snapshot")), which))
        }
        Class::FlipHardState => {
            let slot = HARD_STATE_SLOTS[usize::from(0.5 < which)];
            let path = log.join("hardstate");
            Ok((slot < fs::metadata(&path).map_or(0, |m| m.len())).then_some((path, slot)))
        }
        Class::TruncateHardState => {
            let path = log.join("hardstate");
            let len = fs::metadata(&path).map_or(0, |meta| meta.len());
            Ok(offset_at(len, SECOND_SLOT, fraction).map(|at| (path, at)))
        }
        Class::FlipIdentity | Class::TruncateIdentity => {
            let name = if which < 0.5 { "identity" } else { "identity.copy" };
            anywhere(Some(data.join("raft").join(name)).filter(|path| path.exists()))
        }
        other => bail!("{} corrupts no file", other.name()),
    }?;
    let corruption = if truncates { Corruption::Truncate } else { Corruption::Flip };
    Ok(location.map(|(path, at)| (path, corruption(at))))
}

/// The offset at `fraction` of the way from `from` to `len`, or `None` if that range is empty.
fn offset_at(len: u64, from: u64, fraction: f64) -> Option<u64> {
    let span = len.checked_sub(from).filter(|span| 0 < *span)?;
    // Thousandths are precise enough, and keep the arithmetic exact.
    let thousandths = (fraction * 1000.0).clamp(0.0, 999.0).round();
    let thousandths: u64 = format!("{thousandths}").parse().ok()?;
    Some(from + (span - 1) * thousandths / 1000)
}

/// The written length of a file. Preallocated space is zeros.
fn written(path: &Path) -> Result<u64> {
    let bytes = fs::read(path)?;
    let last = bytes.iter().rposition(|byte| *byte != 0);
    Ok(last.map_or(0, |last| last as u64 + 1))
}

fn files(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut found: Vec<PathBuf> =
        paths.filter(|path| path.is_file() && path.to_string_lossy().ends_with(suffix)).collect();
    found.sort();
    found
}

/// Files that a key-value store needs intact: its largest table, its manifest, and `CURRENT`.
fn tables(directory: &Path) -> Vec<PathBuf> {
    let current = directory.join("CURRENT");
    let list = fs::read_to_string(&current).map(|name| directory.join(name.trim_end()));
    let mut found: Vec<PathBuf> = longest(files(directory, ".sst")).into_iter().collect();
    found.extend(list.into_iter().chain([current]).filter(|path| path.is_file()));
    found
}

/// The essential files of the newest complete snapshot.
fn snapshot(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let mut complete: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    complete.retain(|path| path.join("MANIFEST").exists());
    complete.sort();
    let Some(newest) = complete.pop() else { return Vec::new() };
    let mut found = tables(&newest.join("state"));
    found.push(newest.join("MANIFEST"));
    found
}

fn longest(files: Vec<PathBuf>) -> Option<PathBuf> {
    files.into_iter().max_by_key(|path| fs::metadata(path).map_or(0, |meta| meta.len()))
}

fn pick(mut files: Vec<PathBuf>, fraction: f64) -> Option<PathBuf> {
    let last = files.len().checked_sub(1)?;
    let nth = offset_at(last as u64 + 1, 0, fraction)?;
    Some(files.swap_remove(usize::try_from(nth).unwrap_or(last).min(last)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_fixes_the_corruptible_minority() {
        assert_eq!(corruptible(3, 7), Indices::from([1]));
        assert_eq!(corruptible(5, 4), Indices::from([4, 0]));
        assert_eq!(corruptible(1, 9), Indices::new());
    }

    #[test]
    fn corruption_flips_one_bit_or_truncates() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        fs::write(&path, [7; 100]).expect("a file");
        Corruption::Flip(50).apply(&path).expect("a byte");
        let bytes = fs::read(&path).expect("a file");
        assert_eq!(bytes.iter().filter(|byte| **byte != 7).count(), 1);
        assert_eq!((bytes[50] ^ 7).count_ones(), 1);
        Corruption::Truncate(20).apply(&path).expect("the file is longer");
        assert_eq!(fs::read(&path).expect("a file").len(), 20);
        assert!(Corruption::Flip(20).apply(&path).is_err(), "beyond its end");
    }

    #[test]
    fn offsets_are_within_the_file() {
        assert_eq!(offset_at(100, 0, 0.0), Some(0));
        assert!(offset_at(100, 90, 0.9999).is_some_and(|at| (90..100).contains(&at)));
        assert_eq!(offset_at(90, 90, 0.5), None);
        assert_eq!(pick(Vec::new(), 0.3), None);
    }
}

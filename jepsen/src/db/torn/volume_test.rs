//! Random operations followed by a power failure: the surviving state must be allowed by an
//! independent model.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use proptest::prelude::*;
use rustix::fs::{FallocateFlags, Mode};

use super::volume::{ROOT, Volume};

const SECTOR: usize = 512;
const NAMES: [&str; 3] = ["a", "b", "c"];

/// An entry: its parent (the root, or a directory in the root) and its name, as indexes of `NAMES`.
type At = (Option<usize>, usize);

#[derive(Debug, Clone)]
enum Op {
    Create(At),
    MakeDirectory(usize),
    Write { at: At, from: u16, len: u16, byte: u8 },
    Resize(At, u16),
    Punch { at: At, from: u16, len: u16 },
    Link(At, At),
    Rename(At, At),
    Remove(At),
    Sync(At),
    SyncDirectory(Option<usize>),
}

fn op() -> impl Strategy<Value = Op> {
    let at = || (proptest::option::of(0..NAMES.len()), 0..NAMES.len());
    let far = || 0..20_000_u16;
    prop_oneof![
        3 => at().prop_map(Op::Create),
        2 => (0..NAMES.len()).prop_map(Op::MakeDirectory),
        6 => (at(), far(), far(), 1..255_u8)
            .prop_map(|(at, from, len, byte)| Op::Write { at, from, len, byte }),
        1 => (at(), far()).prop_map(|(at, size)| Op::Resize(at, size)),
        1 => (at(), far(), far()).prop_map(|(at, from, len)| Op::Punch { at, from, len }),
        1 => (at(), at()).prop_map(|(from, to)| Op::Link(from, to)),
        3 => (at(), at()).prop_map(|(from, to)| Op::Rename(from, to)),
        2 => at().prop_map(Op::Remove),
        3 => at().prop_map(Op::Sync),
        2 => proptest::option::of(0..NAMES.len()).prop_map(Op::SyncDirectory),
    ]
}

/// Maps a parent's inode number and a name to the entry's inode number.
type Tree = BTreeMap<(u64, OsString), u64>;

/// A directory change: the affected directories, and the resulting entries.
#[derive(Debug, Clone)]
struct Change {
    directories: BTreeSet<u64>,
    names: Vec<((u64, OsString), Option<u64>)>,
    durable: bool,
}

#[derive(Debug, Default)]
struct Model {
    changes: Vec<Change>,
    /// Each version of each regular file since its last sync, starting with the synced one.
    contents: BTreeMap<u64, Vec<Vec<u8>>>,
}

impl Model {
    fn tree<'a>(changes: impl Iterator<Item = &'a Change>) -> Tree {
        let mut tree = Tree::new();
        for (name, inode) in changes.flat_map(|change| &change.names) {
            match inode {
                Some(inode) => tree.insert(name.clone(), *inode),
                None => tree.remove(name),
            };
        }
        tree
    }

    fn change<const N: usize>(
        &mut self,
        directories: impl IntoIterator<Item = u64>,
        names: [((u64, &str), Option<u64>); N],
    ) {
        let names = names.map(|((at, name), inode)| ((at, OsString::from(name)), inode)).into();
        self.changes.push(Change {
            directories: directories.into_iter().collect(),
            names,
            durable: false,
        });
    }

    fn write(&mut self, file: u64, write: impl FnOnce(&mut Vec<u8>)) {
        let versions = self.contents.get_mut(&file).expect("a file");
        let mut next = versions.last().expect("the synced version").clone();
        write(&mut next);
        versions.push(next);
    }

    fn sync(&mut self, directory: u64) {
        for last in (0..self.changes.len()).rev() {
            let change = self.changes[last].clone();
            if change.directories.contains(&directory) && !change.durable {
                self.changes[last].durable = true;
                for earlier in change.directories {
                    self.sync_until(earlier, last);
                }
            }
        }
    }

    fn sync_until(&mut self, directory: u64, end: usize) {
        let later = self.changes.split_off(end);
        self.sync(directory);
        self.changes.extend(later);
    }

    /// Whether a subset of the changes yields the tree. It must include all durable changes, and be
    /// a prefix of each directory's changes.
    fn explains(&self, found: &Tree, next: usize, taken: &mut Vec<bool>) -> bool {
        let Some(change) = self.changes.get(next) else {
            let changes = self.changes.iter().zip(&*taken).filter(|(_, taken)| **taken);
            return reachable(&Self::tree(changes.map(|(change, _)| change))) == *found;
        };
        let missing = self.changes.iter().zip(&*taken).any(|(earlier, taken)| {
            !taken && !earlier.directories.is_disjoint(&change.directories)
        });
        let choices = if change.durable { vec![true] } else { vec![false, true] };
        choices.into_iter().filter(|take| !take || !missing).any(|take| {
            taken.push(take);
            let explained = self.explains(found, next + 1, taken);
            taken.pop();
            explained
        })
    }
}

/// The entries that are reachable from the root.
fn reachable(tree: &Tree) -> Tree {
    let within = |at: u64| tree.iter().filter(move |((of, _), _)| *of == at);
    let below = within(ROOT).flat_map(|(_, inode)| within(*inode));
    within(ROOT).chain(below).map(|(name, inode)| (name.clone(), *inode)).collect()
}

struct Harness {
    volume: Volume,
    model: Model,
}

impl Harness {
    fn find(&self, at: u64, name: &str) -> Option<u64> {
        Model::tree(self.model.changes.iter()).get(&(at, name.into())).copied()
    }

    /// The inode number of the parent, if it is a directory.
    fn directory(&self, at: Option<usize>) -> Option<u64> {
        let Some(name) = at else { return Some(ROOT) };
        self.find(ROOT, NAMES[name]).filter(|found| !self.model.contents.contains_key(found))
    }

    fn is_file(&self, inode: u64) -> bool {
        self.model.contents.contains_key(&inode)
    }

    /// `None` if the operation does not apply to the current tree.
    fn apply(&mut self, op: &Op) -> Option<()> {
        let dir_entry = |harness: &Self, at: At| Some((harness.directory(at.0)?, NAMES[at.1]));
        let file = |harness: &Self, at: At| {
            let (at, name) = dir_entry(harness, at)?;
            harness.find(at, name).filter(|found| harness.is_file(*found))
        };
        match op {
            Op::Create(at) => {
                let (at, name) = dir_entry(self, *at)?;
                let made = self.volume.create(at, OsStr::new(name), Mode::RWXU);
                assert_eq!(made.is_ok(), self.find(at, name).is_none(), "{made:?}");
                let made = made.ok()?.ino();
                self.model.change([at], [((at, name), Some(made))]);
                self.model.contents.insert(made, vec![Vec::new()]);
            }
            Op::MakeDirectory(name) => {
                let made = self.volume.make_directory(ROOT, OsStr::new(NAMES[*name]), Mode::RWXU);
                assert_eq!(made.is_ok(), self.find(ROOT, NAMES[*name]).is_none(), "{made:?}");
                let made = made.ok()?.ino();
                self.model.contents.remove(&made);
                self.model.change([ROOT, made], [((ROOT, NAMES[*name]), Some(made))]);
            }
            Op::Write { at, from, len, byte } => {
                let file = file(self, *at)?;
                let from = usize::from(*from);
                let len = usize::from(*len);
                let bytes = vec![*byte; len];
                self.volume.write(file, from as u64, &bytes).expect("a write");
                self.model.write(file, |content| {
                    content.resize(content.len().max(from + len), 0);
                    content[from..from + len].copy_from_slice(&bytes);
                });
            }
            Op::Resize(at, size) => {
                let file = file(self, *at)?;
                self.volume.resize(file, (*size).into()).expect("a resize");
                self.model.write(file, |content| content.resize((*size).into(), 0));
            }
            Op::Punch { at, from, len } => {
                let file = file(self, *at)?;
                let from = usize::from(*from);
                let len = usize::from(*len);
                let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                let len = len + 1;
                self.volume.allocate(file, hole, from as u64, len as u64).expect("a hole");
                self.model.write(file, |content| {
                    content.iter_mut().skip(from).take(len).for_each(|byte| *byte = 0);
                });
            }
            Op::Link(from, to) => {
                let file = file(self, *from)?;
                let (at, name) = dir_entry(self, *to)?;
                let linked = self.volume.link(file, at, OsStr::new(name));
                assert_eq!(linked.is_ok(), self.find(at, name).is_none(), "{linked:?}");
                linked.ok()?;
                self.model.change([at], [((at, name), Some(file))]);
            }
            Op::Rename(from, to) => self.rename(dir_entry(self, *from)?, dir_entry(self, *to)?)?,
            Op::Remove(at) => {
                let (at, name) = dir_entry(self, *at)?;
                let found = self.find(at, name)?;
                self.volume.remove(at, OsStr::new(name)).ok()?;
                let directory = (!self.is_file(found)).then_some(found);
                self.model.change([at].into_iter().chain(directory), [((at, name), None)]);
            }
            Op::Sync(at) => {
                let file = file(self, *at)?;
                self.volume.sync(file).expect("a sync");
                let versions = self.model.contents.get_mut(&file).expect("a file");
                versions.drain(..versions.len() - 1);
            }
            Op::SyncDirectory(at) => {
                let directory = self.directory(*at)?;
                self.volume.sync(directory).expect("a sync");
                self.model.sync(directory);
            }
        }
        Some(())
    }

    /// Skips renames that the kernel never passes on: onto another file type, or onto the same
    /// inode.
    fn rename(&mut self, (at, name): (u64, &str), (to, new): (u64, &str)) -> Option<()> {
        let moved = self.find(at, name)?;
        let replaced = self.find(to, new);
        let same_kind = replaced.is_none_or(|one| self.is_file(one) == self.is_file(moved));
        // The model's tree has two levels.
        if !same_kind || replaced == Some(moved) || (!self.is_file(moved) && to != ROOT) {
            return None;
        }
        self.volume.rename((at, OsStr::new(name)), (to, OsStr::new(new))).ok()?;
        let directories = [Some(moved), replaced].into_iter().flatten();
        let directories: Vec<u64> = directories.filter(|one| !self.is_file(*one)).collect();
        let names = [((at, name), None), ((to, new), Some(moved))];
        self.model.change([at, to].into_iter().chain(directories), names);
        Some(())
    }
}

/// Collects the entries and the file contents below a directory.
fn collect(path: &Path, at: u64, tree: &mut Tree, contents: &mut BTreeMap<u64, Vec<u8>>) {
    for entry in fs::read_dir(path).expect("a directory") {
        let entry = entry.expect("an entry");
        let metadata = entry.metadata().expect("its metadata");
        tree.insert((at, entry.file_name()), metadata.ino());
        if metadata.is_dir() {
            collect(&entry.path(), metadata.ino(), tree, contents);
        } else {
            contents.insert(metadata.ino(), fs::read(entry.path()).expect("its content"));
        }
    }
}

/// Whether each sector comes from one of the versions, and the size is within their range.
fn is_made_of(found: &[u8], versions: &[Vec<u8>]) -> bool {
    let sizes = || versions.iter().map(Vec::len);
    let least = sizes().min().unwrap_or(0);
    let most = sizes().max().unwrap_or(0);
    let is_sector = |(nth, sector): (usize, &[u8])| {
        versions.iter().any(|version| {
            let bytes = version.iter().skip(nth * SECTOR).copied().chain(std::iter::repeat(0));
            bytes.take(sector.len()).eq(sector.iter().copied())
        })
    };
    (least..=most).contains(&found.len()) && found.chunks(SECTOR).enumerate().all(is_sector)
}

fn directory() -> tempfile::TempDir {
    // In memory, where syncs cost nothing.
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory")
}

/// Guards against a vacuous model test: a disk that loses nothing would pass it.
#[test]
fn unsynced_changes_can_be_lost() {
    let losses = (0..20).map(|seed| {
        let below = directory();
        let mut volume = Volume::open(below.path()).expect("a volume");
        let file = volume.create(ROOT, OsStr::new("a"), Mode::RWXU).expect("a file").ino();
        volume.sync(ROOT).expect("a sync");
        volume.write(file, 0, &[b'a'; 10 * SECTOR]).expect("a write");
        volume.create(ROOT, OsStr::new("b"), Mode::RWXU).expect("a file");
        volume.lose(seed).expect("a power failure")
    });
    let losses: BTreeSet<u64> = losses.collect();
    assert!(5 < losses.len(), "{losses:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn a_power_failure_loses_only_unsynced_changes(
        ops in proptest::collection::vec(op(), 1..40),
        seed: u64,
    ) {
        let below = directory();
        let volume = Volume::open(below.path()).expect("a volume");
        let mut harness = Harness { volume, model: Model::default() };
        for op in &ops {
            harness.apply(op);
        }
        let Harness { volume, model } = harness;
        volume.lose(seed).expect("a power failure");
        let mut tree = Tree::new();
        let mut contents = BTreeMap::new();
        collect(&below.path().join("files"), ROOT, &mut tree, &mut contents);
        prop_assert!(model.explains(&tree, 0, &mut Vec::new()), "{tree:?} by {:#?}", model.changes);
        for (file, content) in contents {
            prop_assert!(is_made_of(&content, &model.contents[&file]), "content of {file}");
        }
    }
}

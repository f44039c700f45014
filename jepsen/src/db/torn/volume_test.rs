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

/// A name in the root, or in a directory of that name there.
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

/// Who has which name, in directories by their numbers.
type Tree = BTreeMap<(u64, OsString), u64>;

/// A change of names: the directories that it belongs to, and who has which name after it.
#[derive(Debug, Clone)]
struct Change {
    directories: BTreeSet<u64>,
    names: Vec<((u64, OsString), Option<u64>)>,
    durable: bool,
}

#[derive(Debug, Default)]
struct Model {
    changes: Vec<Change>,
    /// What each file has held since it was synced, that included. Directories hold nothing.
    contents: BTreeMap<u64, Vec<Vec<u8>>>,
}

impl Model {
    fn tree<'a>(changes: impl Iterator<Item = &'a Change>) -> Tree {
        let mut tree = Tree::new();
        for (name, who) in changes.flat_map(|change| &change.names) {
            match who {
                Some(who) => tree.insert(name.clone(), *who),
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
        let names = names.map(|((at, name), who)| ((at, OsString::from(name)), who)).into();
        self.changes.push(Change {
            directories: directories.into_iter().collect(),
            names,
            durable: false,
        });
    }

    fn write(&mut self, file: u64, write: impl FnOnce(&mut Vec<u8>)) {
        let versions = self.contents.get_mut(&file).expect("a file");
        let mut next = versions.last().expect("at least what was synced").clone();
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

    /// Whether some of the changes explain the tree: all that are durable, and of each directory none
    /// behind one that is missing.
    fn explains(&self, found: &Tree, next: usize, taken: &mut Vec<bool>) -> bool {
        let Some(change) = self.changes.get(next) else {
            let changes = self.changes.iter().zip(&*taken).filter(|(_, taken)| **taken);
            return reachable(&Self::tree(changes.map(|(change, _)| change))) == *found;
        };
        let missing = self.changes.iter().zip(&*taken).any(|(earlier, taken)| {
            !taken && !earlier.directories.is_disjoint(&change.directories)
        });
        let may = if change.durable { vec![true] } else { vec![false, true] };
        may.into_iter().filter(|take| !take || !missing).any(|take| {
            taken.push(take);
            let explained = self.explains(found, next + 1, taken);
            taken.pop();
            explained
        })
    }
}

/// What can be found from the root.
fn reachable(tree: &Tree) -> Tree {
    let within = |at: u64| tree.iter().filter(move |((of, _), _)| *of == at);
    let below = within(ROOT).flat_map(|(_, who)| within(*who));
    within(ROOT).chain(below).map(|(name, who)| (name.clone(), *who)).collect()
}

struct Both {
    volume: Volume,
    model: Model,
}

impl Both {
    fn find(&self, at: u64, name: &str) -> Option<u64> {
        Model::tree(self.model.changes.iter()).get(&(at, name.into())).copied()
    }

    /// The directory of a name, if it is one.
    fn directory(&self, at: Option<usize>) -> Option<u64> {
        let Some(name) = at else { return Some(ROOT) };
        self.find(ROOT, NAMES[name]).filter(|found| !self.model.contents.contains_key(found))
    }

    fn is_file(&self, who: u64) -> bool {
        self.model.contents.contains_key(&who)
    }

    /// `None` where there is nothing to do it with.
    fn apply(&mut self, op: &Op) -> Option<()> {
        let place = |both: &Self, at: At| Some((both.directory(at.0)?, NAMES[at.1]));
        let file = |both: &Self, at: At| {
            let (at, name) = place(both, at)?;
            both.find(at, name).filter(|found| both.is_file(*found))
        };
        match op {
            Op::Create(at) => {
                let (at, name) = place(self, *at)?;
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
                let (file, from, len) = (file(self, *at)?, usize::from(*from), usize::from(*len));
                let bytes = vec![*byte; len];
                self.volume.write(file, from as u64, &bytes).expect("a write");
                self.model.write(file, |content| {
                    content.resize(content.len().max(from + len), 0);
                    content[from..from + len].copy_from_slice(&bytes);
                });
            }
            Op::Resize(at, size) => {
                let file = file(self, *at)?;
                self.volume.resize(file, (*size).into()).expect("another size");
                self.model.write(file, |content| content.resize((*size).into(), 0));
            }
            Op::Punch { at, from, len } => {
                let (file, from, len) = (file(self, *at)?, usize::from(*from), usize::from(*len));
                let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                let len = len + 1;
                self.volume.allocate(file, hole, from as u64, len as u64).expect("a hole");
                self.model.write(file, |content| {
                    content.iter_mut().skip(from).take(len).for_each(|byte| *byte = 0);
                });
            }
            Op::Link(from, to) => {
                let (file, (at, name)) = (file(self, *from)?, place(self, *to)?);
                let linked = self.volume.link(file, at, OsStr::new(name));
                assert_eq!(linked.is_ok(), self.find(at, name).is_none(), "{linked:?}");
                linked.ok()?;
                self.model.change([at], [((at, name), Some(file))]);
            }
            Op::Rename(from, to) => self.rename(place(self, *from)?, place(self, *to)?)?,
            Op::Remove(at) => {
                let (at, name) = place(self, *at)?;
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

    /// What the kernel refuses never comes: to take the place of something of another kind, or of
    /// oneself.
    fn rename(&mut self, (at, name): (u64, &str), (to, new): (u64, &str)) -> Option<()> {
        let (moved, replaced) = (self.find(at, name)?, self.find(to, new));
        let same_kind = replaced.is_none_or(|one| self.is_file(one) == self.is_file(moved));
        // The tree of this model is two storeys high.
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

/// The names below a directory, and what files hold.
fn found(path: &Path, at: u64, tree: &mut Tree, contents: &mut BTreeMap<u64, Vec<u8>>) {
    for entry in fs::read_dir(path).expect("a directory") {
        let entry = entry.expect("an entry");
        let metadata = entry.metadata().expect("its metadata");
        tree.insert((at, entry.file_name()), metadata.ino());
        if metadata.is_dir() {
            found(&entry.path(), metadata.ino(), tree, contents);
        } else {
            contents.insert(metadata.ino(), fs::read(entry.path()).expect("its content"));
        }
    }
}

/// Every sector is one that the file has had since it was synced, and so is about its size.
fn is_made_of(found: &[u8], versions: &[Vec<u8>]) -> bool {
    let sizes = || versions.iter().map(Vec::len);
    let (least, most) = (sizes().min().unwrap_or(0), sizes().max().unwrap_or(0));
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

/// Else all of the above would hold of a disk that never loses anything.
#[test]
fn what_was_not_synced_can_be_lost() {
    let losses = (0..20).map(|seed| {
        let below = directory();
        let mut volume = Volume::open(below.path()).expect("a volume");
        let file = volume.create(ROOT, OsStr::new("a"), Mode::RWXU).expect("a file").ino();
        volume.sync(ROOT).expect("a sync");
        volume.write(file, 0, &[b'a'; 10 * SECTOR]).expect("a write");
        volume.create(ROOT, OsStr::new("b"), Mode::RWXU).expect("a file");
        volume.lose(seed).expect("a loss")
    });
    let losses: BTreeSet<u64> = losses.collect();
    assert!(5 < losses.len(), "{losses:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn what_was_synced_is_there_and_of_the_rest_any_part(
        ops in proptest::collection::vec(op(), 1..40),
        seed: u64,
    ) {
        let below = directory();
        let volume = Volume::open(below.path()).expect("a volume");
        let mut both = Both { volume, model: Model::default() };
        for op in &ops {
            both.apply(op);
        }
        let Both { volume, model } = both;
        volume.lose(seed).expect("a loss");
        let (mut tree, mut contents) = (Tree::new(), BTreeMap::new());
        found(&below.path().join("files"), ROOT, &mut tree, &mut contents);
        prop_assert!(model.explains(&tree, 0, &mut Vec::new()), "{tree:?} by {:#?}", model.changes);
        for (file, content) in contents {
            prop_assert!(is_made_of(&content, &model.contents[&file]), "content of {file}");
        }
    }
}

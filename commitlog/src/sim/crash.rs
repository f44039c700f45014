//! Simulates the contents of a disk after a crash.

use super::{Change, Inode, SimDisk, State, to_usize};

/// Bytes that a disk writes atomically.
const SECTOR: usize = 512;

/// Which unsynced changes a crash loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// None: the process died, the machine did not.
    Nothing,
    /// All of them.
    Unsynced,
    /// The first `changes` are kept, and the first `bytes` of the next one if it is a write.
    AfterPrefix { changes: usize, bytes: usize },
    /// Only this one.
    Only { change: usize },
    /// Each change, or each 512-byte sector of a write, is lost with probability one half.
    Random { seed: u64 },
    /// Writes only allocated their space: sizes are kept, and the bytes read as zeros.
    Zeroed,
}

impl SimDisk {
    /// Returns the disk as it would be after a power failure now. `loss` selects one of the
    /// possible outcomes. This disk is unchanged.
    #[must_use]
    pub fn after_crash(&self, loss: Loss) -> Self {
        let old = self.state();
        let mut new = State {
            inodes: old.inodes.clone(),
            durable_names: old.durable_names.clone(),
            capacity: old.capacity,
            ..State::default()
        };
        let mut rng = SplitMix64(match loss {
            Loss::Random { seed } => seed,
            _ => 0,
        });
        for (i, change) in old.pending.iter().enumerate() {
            for kept in surviving(change, i, loss, &mut rng) {
                new.apply_durably(kept);
            }
        }
        new.names = new.durable_names.clone();
        for Inode { live, durable } in &mut new.inodes {
            live.clone_from(durable);
        }
        drop(old);
        let disk = Self::new();
        *disk.state() = new;
        disk
    }

    /// Returns the disk as it would be if the process, but not the machine, died now. The page
    /// cache keeps everything, and unsynced changes can still be lost.
    #[must_use]
    pub fn after_kill(&self) -> Self {
        let old = self.state();
        let new = State {
            inodes: old.inodes.clone(),
            names: old.names.clone(),
            durable_names: old.durable_names.clone(),
            pending: old.pending.clone(),
            capacity: old.capacity,
            ..State::default()
        };
        drop(old);
        let disk = Self::new();
        *disk.state() = new;
        disk
    }
}

/// The parts of one change that survive.
fn surviving(change: &Change, i: usize, loss: Loss, rng: &mut SplitMix64) -> Vec<Change> {
    let all_or_none = |keep: bool| if keep { vec![change.clone()] } else { Vec::new() };
    match loss {
        Loss::Nothing => all_or_none(true),
        Loss::Unsynced => all_or_none(false),
        Loss::Only { change: lost } => all_or_none(i != lost),
        Loss::AfterPrefix { changes, bytes } if i == changes => cut(change, bytes),
        Loss::AfterPrefix { changes, .. } => all_or_none(i < changes),
        Loss::Random { .. } => by_sector(change, rng),
        Loss::Zeroed => zeroed(change),
    }
}

fn cut(change: &Change, bytes: usize) -> Vec<Change> {
    let Change::Write { inode, position, data } = change else { return Vec::new() };
    let data = data[..bytes.min(data.len())].to_vec();
    if data.is_empty() {
        return Vec::new();
    }
    vec![Change::Write { inode: *inode, position: *position, data }]
}

fn zeroed(change: &Change) -> Vec<Change> {
    match change {
        Change::Write { inode, position, data } => {
            vec![Change::Grow { inode: *inode, len: position + data.len() }]
        }
        other => vec![other.clone()],
    }
}

fn by_sector(change: &Change, rng: &mut SplitMix64) -> Vec<Change> {
    let Change::Write { inode, position, data } = change else {
        return if rng.next_bool() { vec![change.clone()] } else { Vec::new() };
    };
    let mut kept = Vec::new();
    let mut at = 0;
    while at < data.len() {
        let sector_end = (position + at + 1).next_multiple_of(SECTOR) - position;
        let end = sector_end.min(data.len());
        if rng.next_bool() {
            let data = data[at..end].to_vec();
            kept.push(Change::Write { inode: *inode, position: position + at, data });
        }
        at = end;
    }
    kept
}

/// SplitMix64, so that a seed gives the same sequence on every machine and in every release.
struct SplitMix64(u64);

impl SplitMix64 {
    fn next_bool(&mut self) -> bool {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        to_usize((z ^ (z >> 31)) & 1) == 1
    }
}

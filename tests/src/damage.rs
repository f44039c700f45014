//! Simulated file corruption.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// Flips one bit in place, as a faulty disk would.
///
/// # Panics
/// When the file is missing or too short.
pub fn flip(path: &Path, at: u64) {
    let file = File::options().read(true).write(true).open(path).expect("the file is there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("it is that long");
    byte[0] ^= 4;
    file.write_all_at(&byte, at).expect("it can be written");
}

/// Sets the commit index and the synced mark of a hard state file to zero, and keeps its vote. The
/// log records both lazily, so a killed node may have any earlier values.
///
/// # Panics
/// When the file is not a hard state.
pub fn rewind_hard_state(path: &Path) {
    const SLOTS: [u64; 2] = [0, 4096];
    const SLOT_LEN: usize = 512;
    const MARKS: Range<usize> = 88..104;
    let file = File::options().read(true).write(true).open(path).expect("the file exists");
    for at in SLOTS {
        let mut slot = [0; SLOT_LEN];
        file.read_exact_at(&mut slot, at).expect("a slot");
        slot[MARKS].fill(0);
        let crc = crc32fast::hash(&slot[8..]);
        slot[4..8].copy_from_slice(&crc.to_le_bytes());
        file.write_all_at(&slot, at).expect("the file is writable");
    }
}

//! Validates RocksDB's `MANIFEST-*` file before RocksDB reads it.
//!
//! The manifest has the format of a write-ahead log: blocks of records, each with a checksum, a
//! length and a type. Record types that only occur in logs make RocksDB 11 spin silently on the
//! same record, so one flipped bit could keep a broker from starting. RocksDB detects all other
//! manifest corruption itself.

use std::{fs, path::Path};

use super::kv::Error;

const BLOCK: usize = 32 << 10;
/// Four bytes of checksum, two of length, one of type.
const HEADER: usize = 7;
/// Valid record types: a full record, or its first, middle or last fragment.
const TYPES: std::ops::RangeInclusive<u8> = 1..=4;
/// The record type of preallocated space.
const ZERO_TYPE: u8 = 0;

/// Checks the manifest of the store in this directory, if there is one.
///
/// # Errors
/// `Damaged`.
pub(crate) fn check(directory: &Path) -> Result<(), Error> {
    // If a file is unreadable, RocksDB fails on it too and reports the cause.
    let Ok(name) = fs::read_to_string(directory.join("CURRENT")) else { return Ok(()) };
    let path = directory.join(name.trim_end());
    let Ok(list) = fs::read(&path) else { return Ok(()) };
    if !list.chunks(BLOCK).all(has_known_types) {
        return Err(Error::Damaged { path, problem: "a record of an unknown type" });
    }
    Ok(())
}

fn has_known_types(mut block: &[u8]) -> bool {
    while let Some((header, rest)) = block.split_first_chunk::<HEADER>() {
        let [.., low, high, kind] = *header;
        if kind == ZERO_TYPE {
            return true;
        }
        if !TYPES.contains(&kind) {
            return false;
        }
        // A record that extends beyond its block is the block's last.
        block = rest.get(usize::from(u16::from_le_bytes([low, high]))..).unwrap_or_default();
    }
    true
}

//! Reads text files in the encodings that editors use.

use std::{fs, io, path::Path};

/// Reads UTF-8, or UTF-16 with a byte-order mark. Invalid sequences become U+FFFD, so comments may be
/// in any ASCII-compatible encoding.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    fs::read(path).map(|bytes| decode(&bytes))
}

pub(crate) fn decode(bytes: &[u8]) -> String {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        all => String::from_utf8_lossy(proto::text::without_byte_order_mark(all)).into_owned(),
    }
}

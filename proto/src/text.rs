//! Validation and escaping of strings.

use std::fmt::Write as _;

use thiserror::Error;

/// Why a string was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidText {
    #[error("is empty")]
    Empty,
    #[error("is blank")]
    Blank,
    #[error("has {found} bytes, over the limit of {max}")]
    TooLong { found: usize, max: usize },
    #[error("has the character {character:?} at byte {at}, which is not allowed")]
    Character { character: char, at: usize },
    #[error("is reserved")]
    Reserved,
}

/// The contents of a text file without a leading UTF-8 byte-order mark.
pub fn without_byte_order_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}

/// Text for one line of a terminal or a log. Control characters, line separators and bidirectional
/// overrides are written as JSON escapes.
pub fn escaped(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        if matches!(c, '\n' | '\r' | '\t') {
            line.extend(c.escape_default());
        } else if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            write!(line, "\\u{:04x}", u32::from(c)).expect("a String takes any text");
        } else {
            line.push(c);
        }
    }
    line
}

/// The known name that a misspelt one most resembles, ignoring letter case; `None` if more than half
/// of it would have to change.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_lowercase();
    let distances = known
        .into_iter()
        .map(|candidate| (strsim::osa_distance(&name, &candidate.to_lowercase()), candidate));
    distances.min().filter(|(distance, _)| *distance <= name.len() / 2).map(|(_, closest)| closest)
}

/// Neither empty nor only white space.
pub(crate) fn not_blank(text: &str) -> Result<(), InvalidText> {
    if text.is_empty() {
        Err(InvalidText::Empty)
    } else if text.trim().is_empty() {
        Err(InvalidText::Blank)
    } else {
        Ok(())
    }
}

pub(crate) fn at_most_bytes(text: &str, max: usize) -> Result<(), InvalidText> {
    if text.len() <= max { Ok(()) } else { Err(InvalidText::TooLong { found: text.len(), max }) }
}

/// Rejects control characters: U+0000..U+001F and U+007F..U+009F.
pub(crate) fn no_control(text: &str) -> Result<(), InvalidText> {
    only(text, |c| !c.is_control())
}

pub(crate) fn only(text: &str, allowed: impl Fn(char) -> bool) -> Result<(), InvalidText> {
    match text.char_indices().find(|&(_, c)| !allowed(c)) {
        Some((at, character)) => Err(InvalidText::Character { character, at }),
        None => Ok(()),
    }
}

//! Length-prefixed strings and names in store records.

use bytes::{Buf, BufMut};

/// Appends the length and the text.
///
/// # Panics
/// The text is longer than 64 KiB; names are far shorter.
pub(crate) fn put(out: &mut Vec<u8>, text: &str) {
    out.put_u16(u16::try_from(text.len()).expect("names are bounded"));
    out.put_slice(text.as_bytes());
}

/// Consumes a length-prefixed string from `input`.
fn take(input: &mut &[u8]) -> Result<String, &'static str> {
    let len = usize::from(input.try_get_u16().map_err(|_| "text is truncated")?);
    let (text, rest) = input.split_at_checked(len).ok_or("text is truncated")?;
    *input = rest;
    Ok(str::from_utf8(text).map_err(|_| "text is not UTF-8")?.to_owned())
}

/// Consumes a name from `input` and validates it.
pub(crate) fn name<T: std::str::FromStr>(input: &mut &[u8]) -> Result<T, &'static str> {
    take(input)?.parse().map_err(|_| "name is not valid")
}

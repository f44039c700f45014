//! A message body as text, JSON or hex.

use std::{borrow::Cow, fmt::Write};

use proto::v2::{self, Encoding};
use serde::de::IgnoredAny;

/// Bytes of a body that are shown.
pub(crate) const SHOWN_BYTES: usize = 64 << 10;
/// Deeper JSON is not indented further.
const INDENT_LEVELS: usize = 16;
const HEX_COLUMNS: usize = 16;

/// The body, decompressed if it is intact GZIP.
pub(crate) fn plain(message: &v2::Message) -> Cow<'_, [u8]> {
    let system = message.system_properties.as_ref();
    let is_gzip = system.is_some_and(|system| system.body_encoding() == Encoding::Gzip);
    let plain = is_gzip.then(|| gateway_core::remoting::gunzip(&message.body)).flatten();
    plain.map_or(Cow::Borrowed(&message.body[..]), Cow::Owned)
}

/// The first `bytes` of the body, with U+FFFD for invalid UTF-8.
pub(crate) fn text(body: &[u8], bytes: usize) -> String {
    String::from_utf8_lossy(&body[..body.len().min(bytes)]).into_owned()
}

/// The first bytes of a body of `total_bytes` as text, with an ellipsis if there are more. `None` if
/// they are binary.
pub(crate) fn preview(start: &[u8], total_bytes: usize) -> Option<String> {
    if start.len() >= total_bytes {
        return str::from_utf8(start).ok().map(str::to_owned);
    }

    let text_bytes = match str::from_utf8(start) {
        Ok(text) => text.len(),
        // The cut is within a character.
        Err(error) if error.error_len().is_none() => error.valid_up_to(),
        Err(_) => return None,
    };
    Some(format!("{}…", text(start, text_bytes)))
}

/// The body indented, if it is JSON. Only white space changes: parsing it into values would reorder
/// keys and round large numbers.
pub(crate) fn json(body: &[u8]) -> Option<String> {
    serde_json::from_str::<IgnoredAny>(str::from_utf8(body).ok()?).ok()?;
    let mut out = String::new();
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut escaped = false;
    let line = |depth: usize| format!("\n{}", "  ".repeat(depth.min(INDENT_LEVELS)));
    for c in text(body, SHOWN_BYTES).chars() {
        if in_string {
            in_string = escaped || c != '"';
            escaped = !escaped && c == '\\';
            out.push(c);
            continue;
        }
        match c {
            '{' | '[' => {
                depth += 1;
                out.push(c);
                out += &line(depth);
            }
            '}' | ']' => {
                depth -= 1;
                out.truncate(out.trim_end().len());
                if !out.ends_with(['{', '[']) {
                    out += &line(depth);
                }
                out.push(c);
            }
            ',' => out += &format!(",{}", line(depth)),
            ':' => out += ": ",
            _ if c.is_whitespace() => {}
            _ => {
                in_string = c == '"';
                out.push(c);
            }
        }
    }
    Some(out)
}

/// Offsets, bytes and their ASCII characters.
pub(crate) fn hex(body: &[u8]) -> String {
    let mut out = String::new();
    for (row, bytes) in body[..body.len().min(SHOWN_BYTES)].chunks(HEX_COLUMNS).enumerate() {
        let digits: Vec<_> = bytes.chunks(1).map(hex::encode).collect();
        let ascii = |byte: &u8| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '.' };
        let digits = digits.join(" ");
        let ascii = bytes.iter().map(ascii).collect::<String>();
        let offset = row * HEX_COLUMNS;
        let width = 3 * HEX_COLUMNS;
        writeln!(out, "{offset:08x}  {digits:width$} {ascii}").expect("a String takes any text");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preview_ends_at_a_character_and_says_that_it_is_cut() {
        let body = "订单".as_bytes();
        assert_eq!(preview(body, 6).as_deref(), Some("订单"));
        assert_eq!(preview(&body[..4], 6).as_deref(), Some("订…"));
        assert_eq!((preview(&body[..4], 4), preview(b"a\xffb", 9)), (None, None));
    }

    #[test]
    fn json_keeps_its_order_numbers_and_strings() {
        let body = br#"{"z":123456789012345678901234567890, "a":["x\\","\"{,: "],"e":{ }}"#;
        let indented = r#"{
  "z": 123456789012345678901234567890,
  "a": [
    "x\\",
    "\"{,: "
  ],
  "e": {}
}"#;
        assert_eq!(json(body).as_deref(), Some(indented));
        assert_eq!((json(b"}{"), json(b"\"\xff\"")), (None, None));
    }
}

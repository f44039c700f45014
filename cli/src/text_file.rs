//! Reads text files in the encodings that editors use.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

pub(crate) fn read(path: &Path) -> io::Result<String> {
    read_from(File::open(path)?)
}

pub(crate) fn read_from(mut source: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.read_to_end(&mut bytes)?;
    Ok(decode(&bytes))
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Invalid sequences become U+FFFD, so comments may
/// be in any ASCII-compatible encoding. The caller must refuse a value that holds U+FFFD.
pub(crate) fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// Whether `text` has no control character, and was decoded without loss.
pub(crate) fn is_one_valid_line(text: &str) -> bool {
    !text.contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::yaml;

    fn value_of_key(bytes: &[u8]) -> anyhow::Result<String> {
        let root = yaml::parse(&decode(bytes))?;
        Ok(root.get("key")?.unwrap().text()?.to_owned())
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let text = "\u{feff}# 注释\r\nkey: 订单\r\n";
        let little_endian = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian = text.encode_utf16().flat_map(u16::to_be_bytes).collect();

        for bytes in [text.as_bytes().to_vec(), little_endian, big_endian] {
            assert_eq!(decode(&bytes), "# 注释\r\nkey: 订单\r\n");
            assert_eq!(value_of_key(&bytes).unwrap(), "订单");
        }
    }

    #[test]
    fn a_comment_may_be_in_gbk() {
        assert_eq!(value_of_key(b"# \xd7\xa2\xca\xcd\nkey: a # \xb6\xa9\xb5\xa5\n").unwrap(), "a");
    }

    #[test]
    fn a_value_in_gbk_is_refused() {
        let error = value_of_key(b"other: a\r\nkey: \xb6\xa9\xb5\xa5\r\n").unwrap_err();
        assert!(error.to_string().starts_with("line 2: not UTF-8"), "{error}");

        assert!(!is_one_valid_line(&decode(b"\xb6\xa9\xb5\xa5")));
        assert!(is_one_valid_line(&decode("\u{feff}订单".as_bytes())));
    }
}

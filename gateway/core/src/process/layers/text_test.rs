//! Files of settings in the encodings that editors save.

use std::path::PathBuf;

use tempfile::NamedTempFile;

use super::{Assignment, Key, Keys, LayerError, Layers, Properties, key};

/// Two Chinese characters in GBK.
const GBK: &[u8] = b"\xc5\xe4\xd6\xc3";
/// One whose second byte is a backslash in ASCII.
const GBK_BACKSLASH: &[u8] = b"\xd5\x5c";

type Load = fn(&[u8]) -> Result<String, LayerError>;

/// Each format's loader, the start of a line that sets the name, and the end of that line.
const FORMATS: [(Load, &str, &str); 2] =
    [(from_toml, "name = '", "'"), (from_properties, "brokerName=", "")];

fn file(bytes: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    file
}

fn name_in(toml: Option<&PathBuf>, assignments: Vec<Assignment>) -> Result<String, LayerError> {
    const KEYS: &[Key] = &[key("name", "")];
    let defaults = [("name".to_owned(), "".into())].into();
    let layers = Layers::new(Keys(KEYS), &defaults, toml, assignments)?;
    Ok(layers.figment.extract_inner("name").unwrap())
}

fn translate(mut properties: Properties) -> Result<String, LayerError> {
    let entry = properties.take("brokerName").unwrap();
    name_in(None, vec![entry.translated("name", &entry.value)])
}

fn from_toml(bytes: &[u8]) -> Result<String, LayerError> {
    name_in(Some(&file(bytes).path().to_owned()), Vec::new())
}

fn from_properties(bytes: &[u8]) -> Result<String, LayerError> {
    translate(Properties::read(file(bytes).path())?.unwrap())
}

#[test]
fn a_byte_order_mark_selects_the_encoding() {
    for (load, start, end) in FORMATS {
        let plain = format!("{start}配置{end}\r\n");
        let marked = format!("\u{feff}{plain}");
        let little_endian = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();

        for bytes in [plain.into_bytes(), marked.into_bytes(), little_endian, big_endian] {
            assert_eq!(load(&bytes).unwrap(), "配置", "{bytes:x?}");
        }
    }
}

#[test]
fn a_comment_in_gbk_changes_no_value() {
    for (load, start, end) in FORMATS {
        for comment in [GBK, GBK_BACKSLASH] {
            for line_end in ["\n", "\r\n"] {
                let rest = format!("{line_end}{start}配置{end}{line_end}");
                let bytes = [b"# ", comment, rest.as_bytes()].concat();
                assert_eq!(load(&bytes).unwrap(), "配置", "{bytes:x?}");
            }
        }
    }
}

#[test]
fn a_value_in_gbk_is_refused_by_its_key_and_not_quoted() {
    let from_json: Load = |bytes| translate(Properties::read_json(file(bytes).path())?.unwrap());
    let json = (from_json, "{\"brokerName\": \"", "\"}");

    for (load, start, end) in FORMATS.into_iter().chain([json]) {
        let bytes = [start.as_bytes(), b"hush", GBK, end.as_bytes()].concat();
        let error = load(&bytes).unwrap_err().to_string();

        let key = start.trim_matches(|c: char| !c.is_ascii_alphabetic());
        assert!(error.contains(key) && error.contains(":1"), "{error}");
        assert!(error.contains("the value is not valid text"), "{error}");
        assert!(error.contains("first run that release with --print-config"), "{error}");
        assert!(!error.contains("hush"), "{error}");
    }
}

#[test]
fn an_ignored_key_may_have_any_bytes() {
    let bytes = [b"deleteWhen=04 # ", GBK, b"\nbrokerName=a\n"].concat();
    assert_eq!(from_properties(&bytes).unwrap(), "a");
}

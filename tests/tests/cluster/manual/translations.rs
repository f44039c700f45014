//! A translation records the checksum of its original, so a change of the original is noticed.

use std::fs;
use std::path::{Path, PathBuf};

use tests::binaries::repository;

use super::files_in;

/// A translated page or diagram ends with `<!-- Translated from PATH, CRC-32 CHECKSUM. -->`.
const MARK: &str = "<!-- Translated from ";
/// Says that a page is model-translated.
const NOTICE: &str = "由模型翻译";

struct Translation {
    path: PathBuf,
    text: String,
    original_path: String,
    original_text: String,
    recorded_checksum: String,
}

impl Translation {
    fn read(path: &Path) -> Self {
        let text = fs::read_to_string(path).expect("a translation");
        let mark = text.split_once(MARK).and_then(|(_, rest)| rest.split_once(". -->"));
        let fields = mark.and_then(|(fields, _)| fields.split_once(", CRC-32 "));
        let (original, checksum) =
            fields.unwrap_or_else(|| panic!("{} does not name its original", path.display()));

        Self {
            path: path.to_owned(),
            original_path: original.to_owned(),
            original_text: fs::read_to_string(repository().join(original)).expect(original),
            recorded_checksum: checksum.to_owned(),
            text,
        }
    }
}

fn translations() -> Vec<Translation> {
    let files = files_in(&repository().join("docs/zh"));
    assert!(!files.is_empty());
    files.iter().map(|path| Translation::read(path)).collect()
}

/// The lines of the code blocks, without the comments of shell commands, which are translated.
fn code_lines(page: &str) -> Vec<&str> {
    let lines = page.split("```").skip(1).step_by(2).flat_map(str::lines);
    lines.map(|line| line.split_once("# ").map_or(line, |(code, _)| code)).collect()
}

#[test]
fn no_original_has_changed_since_its_translation() {
    let mut outdated = Vec::new();
    for translation in translations() {
        let checksum = format!("{:08x}", crc32fast::hash(translation.original_text.as_bytes()));
        if checksum != translation.recorded_checksum {
            outdated.push(format!(
                "{} has changed: translate the change in {}, and write {checksum} into its last line",
                translation.original_path,
                translation.path.display(),
            ));
        }
    }
    assert!(outdated.is_empty(), "{outdated:#?}");
}

#[test]
fn a_translated_page_has_its_notice_and_the_code_of_its_original() {
    for translation in translations() {
        if translation.path.extension().is_some_and(|ending| ending == "md") {
            let page = translation.path.display();
            assert!(translation.text.contains(NOTICE), "{page} lacks {NOTICE}");
            assert_eq!(
                code_lines(&translation.text),
                code_lines(&translation.original_text),
                "{page}"
            );
        }
    }
}

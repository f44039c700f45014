//! Finds a data directory whose name 0.1.5 or an earlier release has garbled.
//!
//! They read a file of settings as UTF-8 if it was valid as that, and otherwise as Windows-1252.
//! Read correctly, such a path names another directory, and the broker would start empty.

use std::path::{Path, PathBuf};

use encoding_rs::{BIG5, Encoding, GBK, ISO_8859_15, SHIFT_JIS, UTF_8, WINDOWS_1252};

use crate::store::data_dir::RAFT_DIR;

/// What the file may have been saved in, until the operator converted it.
const SAVED_AS: [&Encoding; 5] = [UTF_8, GBK, BIG5, SHIFT_JIS, ISO_8859_15];

/// The directory that holds a broker's data under a garbled form of `path`, if `path` holds none.
pub(super) fn find(path: &Path) -> Option<PathBuf> {
    if has_data(path) {
        return None;
    }

    // The start of the path may be the home directory, which was not read from the file.
    let splits = path.ancestors().filter_map(|start| Some((start, path.strip_prefix(start).ok()?)));
    let mut garbled = splits.flat_map(|(start, written)| {
        misreadings(&written.to_string_lossy()).into_iter().map(|name| start.join(name))
    });
    garbled.find(|dir| has_data(dir))
}

fn has_data(dir: &Path) -> bool {
    let mut entries = dir.join(RAFT_DIR).read_dir().into_iter().flatten().flatten();
    entries.any(|entry| entry.path().is_file())
}

fn misreadings(written: &str) -> Vec<String> {
    let mut names = Vec::new();
    if written.is_ascii() {
        return names;
    }

    for saved_as in SAVED_AS {
        let bytes = saved_as.encode(written).0;
        for read_as in [WINDOWS_1252, UTF_8] {
            let name = read_as.decode_without_bom_handling(&bytes).0;
            // In a properties file, the last byte of a character could pass for an escape or a space.
            let as_property = name.replace('\\', "").trim_end().to_owned();
            names.extend([name.into_owned(), as_property]);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use std::fs::{create_dir_all, write};

    use super::*;

    fn store_data(dir: &Path) {
        create_dir_all(dir.join("raft/log")).unwrap();
        write(dir.join("raft/identity"), "").unwrap();
    }

    #[test]
    fn garbled_data_is_used_until_the_right_directory_has_its_own() {
        let cases = [
            ("数据/a", "æ•°æ\u{8d}®/a"),
            ("数据/a", "Êý¾Ý/a"),
            ("Ŀ¼/a", "Ä¿Â¼/a"),
            ("目录/a", "Ŀ¼/a"),
            ("voilà", "voilÃ"),
            ("誠/a", "Õ/a"),
            ("資料", "¸ê®Æ"),
            ("データ", "ƒf\u{81}[ƒ^"),
            ("œuvre", "½uvre"),
        ];
        for (written, garbled) in cases {
            let root = tempfile::tempdir().unwrap();
            let home = root.path().join("用户");
            let path = home.join(written);
            create_dir_all(path.join("raft/log")).unwrap();
            assert_eq!(find(&path), None);

            let stored = home.join(garbled);
            store_data(&stored);
            assert_eq!(find(&path), Some(stored));

            store_data(&path);
            assert_eq!(find(&path), None);
        }
    }
}

//! Finds a data directory whose name 0.1.5 or an earlier release has garbled.
//!
//! They read a file of settings as UTF-8 if it was valid as that, and otherwise as Windows-1252.
//! Read correctly, such a path names another directory, and the broker would start empty.

use std::path::{Path, PathBuf};

use encoding_rs::{GBK, UTF_8, WINDOWS_1252};

use crate::store::data_dir::RAFT_DIR;

/// The directory that holds a broker's data under a garbled form of `path`, if `path` holds none.
pub(super) fn find(path: &Path) -> Option<PathBuf> {
    let has_data = |dir: &Path| dir.join(RAFT_DIR).exists();
    if has_data(path) {
        return None;
    }

    // The start of the path may be the home directory, which was not read from the file. The file
    // may have been in GBK until the operator converted it.
    let splits = path.ancestors().filter_map(|start| Some((start, path.strip_prefix(start).ok()?)));
    let mut garbled = splits.flat_map(|(start, written)| {
        [(UTF_8, WINDOWS_1252), (GBK, WINDOWS_1252), (GBK, UTF_8)].map(|(saved_as, read_as)| {
            let bytes = saved_as.encode(&written.to_string_lossy()).0.into_owned();
            start.join(&*read_as.decode_without_bom_handling(&bytes).0)
        })
    });
    garbled.find(|dir| has_data(dir))
}

#[cfg(test)]
mod tests {
    use std::fs::create_dir_all;

    use super::*;

    #[test]
    fn garbled_data_is_used_until_the_right_directory_has_its_own() {
        for (written, garbled) in
            [("数据", "æ•°æ\u{8d}®"), ("数据", "Êý¾Ý"), ("Ŀ¼", "Ä¿Â¼"), ("目录", "Ŀ¼")]
        {
            let root = tempfile::tempdir().unwrap();
            let home = root.path().join("用户");
            let path = home.join(written).join("a");
            assert_eq!(find(&path), None);

            let stored = home.join(garbled).join("a");
            create_dir_all(stored.join(RAFT_DIR)).unwrap();
            assert_eq!(find(&path), Some(stored));

            create_dir_all(path.join(RAFT_DIR)).unwrap();
            assert_eq!(find(&path), None);
        }
    }
}

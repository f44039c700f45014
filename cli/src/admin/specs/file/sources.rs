//! Finds and reads the files that `-f` names.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use crate::yaml;

/// Bounds a cycle of symbolic links.
const MAX_DEPTH: usize = 16;
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// The named files, and those in the named directories and below them, in the order of their names.
pub(super) fn files(paths: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let before = files.len();
        add_directory(path, 0, &mut files).with_context(|| format!("read {}", path.display()))?;
        ensure!(files.len() > before, "{} has no .yaml, .yml or .json file", path.display());
    }
    Ok(files)
}

/// Hidden names are skipped: `.git`, an editor's files, and the second copy in a mounted ConfigMap.
fn add_directory(directory: &Path, depth: usize, files: &mut Vec<PathBuf>) -> Result<()> {
    ensure!(depth < MAX_DEPTH, "{} is nested too deeply", directory.display());
    let mut entries = fs::read_dir(directory)?.collect::<Result<Vec<_>, _>>()?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(fs::DirEntry::file_name);
    for path in entries.iter().map(fs::DirEntry::path) {
        let extension = path.extension().unwrap_or_default();
        if path.is_dir() {
            add_directory(&path, depth + 1, files)?;
        } else if EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)) {
            files.push(path);
        }
    }
    Ok(())
}

/// `-` is standard input.
pub(super) fn read(path: &Path) -> Result<String> {
    if path.as_os_str() == "-" {
        return yaml::read_text(io::stdin());
    }
    yaml::read_text(fs::File::open(path)?)
}

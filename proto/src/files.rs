//! Durable file operations.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

/// Creates or replaces the file at `path` atomically: a crash leaves either the old or the new
/// content. The new content is durable on return. Blocks.
///
/// `temporary` must be in the same directory as `path`. It is overwritten if it exists.
///
/// # Errors
/// The error of the step that failed, which names no file. `temporary` may be left behind, or
/// `path` may have the new content without being durable.
pub fn replace_file(path: &Path, temporary: &Path, content: &[u8]) -> io::Result<()> {
    // The content must be durable before the rename, or a crash could leave a partial file.
    let mut file = File::create(temporary)?;
    file.write_all(content)?;
    file.sync_all()?;

    // The rename is durable only once the directory is synced.
    fs::rename(temporary, path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_created_and_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let temporary = dir.path().join("file.new");

        replace_file(&path, &temporary, b"first").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"first");

        fs::write(&temporary, b"left behind by a crash").unwrap();
        replace_file(&path, &temporary, b"second").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert!(!temporary.exists());
    }

    #[test]
    fn a_failed_write_keeps_the_old_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let temporary = dir.path().join("file.new");
        fs::write(&path, b"old").unwrap();
        fs::create_dir(&temporary).unwrap();

        assert!(replace_file(&path, &temporary, b"new").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"old");
    }
}

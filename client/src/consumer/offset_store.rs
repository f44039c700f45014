//! Offset storage for broadcast consumers.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use proto::replace_file;

use crate::MessageQueue;

/// Stores the offsets of one broadcast consumer, separately from its group's. The methods must not
/// block for long.
pub trait OffsetStore: Send + Sync + 'static {
    /// Returns the next offset to read, or `None` if none is saved for the queue.
    ///
    /// # Errors
    /// The store cannot be read. The consumer then does not read the queue, to avoid duplicates.
    fn load(&self, queue: &MessageQueue) -> io::Result<Option<i64>>;

    /// Durably records that all messages below `offset` are consumed.
    ///
    /// # Errors
    /// The store cannot be written. The next commit retries.
    fn save(&self, queue: &MessageQueue, offset: i64) -> io::Result<()>;
}

/// An in-memory [`OffsetStore`], which is lost when the process exits.
#[derive(Debug, Default)]
pub struct MemoryOffsets(Mutex<BTreeMap<String, i64>>);

impl OffsetStore for MemoryOffsets {
    fn load(&self, queue: &MessageQueue) -> io::Result<Option<i64>> {
        let offsets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(offsets.get(&queue.to_string()).copied())
    }

    fn save(&self, queue: &MessageQueue, offset: i64) -> io::Result<()> {
        let mut offsets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        offsets.insert(queue.to_string(), offset);
        Ok(())
    }
}

/// An [`OffsetStore`] in a text file, one line per queue. Only one process may use it at a time.
#[derive(Debug)]
pub struct FileOffsets {
    path: PathBuf,
    offsets: Mutex<BTreeMap<String, i64>>,
}

impl FileOffsets {
    /// Loads the file, which need not exist yet.
    ///
    /// # Errors
    /// The file is unreadable, or is not an offset file.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Self> {
        let path = path.into();
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error),
        };
        let offsets = text.lines().map(line).collect::<Option<_>>();
        let invalid = || io::Error::new(io::ErrorKind::InvalidData, "not an offset file");
        Ok(Self { path, offsets: Mutex::new(offsets.ok_or_else(invalid)?) })
    }
}

/// Parses `queue offset`.
fn line(line: &str) -> Option<(String, i64)> {
    let (queue, offset) = line.rsplit_once(' ')?;
    Some((queue.to_owned(), offset.parse().ok()?))
}

impl OffsetStore for FileOffsets {
    fn load(&self, queue: &MessageQueue) -> io::Result<Option<i64>> {
        let offsets = self.offsets.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(offsets.get(&queue.to_string()).copied())
    }

    fn save(&self, queue: &MessageQueue, offset: i64) -> io::Result<()> {
        let mut offsets = self.offsets.lock().unwrap_or_else(PoisonError::into_inner);
        offsets.insert(queue.to_string(), offset);
        let text: String =
            offsets.iter().map(|(queue, offset)| format!("{queue} {offset}\n")).collect();
        replace(&self.path, text.as_bytes())
    }
}

/// Replaces a file atomically: a crash leaves either the old or the new content.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    replace_file(path, Path::new(&temporary), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_offsets_across_processes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("offsets");
        let one = MessageQueue::new("t", "a", 0);
        let other = MessageQueue::new("t", "a", 1);
        let store = FileOffsets::open(&path).unwrap();
        assert_eq!(store.load(&one).unwrap(), None);
        store.save(&one, 7).unwrap();
        store.save(&one, 8).unwrap();
        store.save(&other, 1).unwrap();
        let again = FileOffsets::open(&path).unwrap();
        assert_eq!((again.load(&one).unwrap(), again.load(&other).unwrap()), (Some(8), Some(1)));
    }

    #[test]
    fn a_file_of_something_else_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("offsets");
        fs::write(&path, "t@a:0 seven\n").unwrap();
        assert_eq!(FileOffsets::open(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}

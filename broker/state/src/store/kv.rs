//! An ordered key-value store with column families, and atomic batches of changes.

use std::fmt;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

/// An ordered key-value store with named families.
///
/// Two implementations: `Rocks` on a disk, `Memory` for simulation. No method waits for a compaction
/// to complete.
pub trait Kv: fmt::Debug + Send + Sync + 'static {
    /// The value of `key`, as of the last [`Kv::write`].
    ///
    /// # Errors
    /// The store cannot be read.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, Error>;

    /// Visits the records with keys in `from..below` in ascending order, until `visit` breaks.
    ///
    /// # Errors
    /// The store cannot be read, or `visit` failed.
    fn scan(
        &self,
        family: Family,
        from: &[u8],
        below: &[u8],
        visit: &mut ScanVisitor<'_>,
    ) -> Result<(), Error>;

    /// Applies the batch atomically. It is visible on return, and durable after the next
    /// [`Kv::flush`]. After a crash the store holds a prefix of the batches.
    ///
    /// # Errors
    /// The store cannot be written. Its contents are then unknown: stop using it.
    fn write(&self, batch: &Batch) -> Result<(), Error>;

    /// Makes every batch written so far durable, synchronously or in the background.
    ///
    /// # Errors
    /// The store cannot be written.
    fn flush(&self, when: Durable) -> Result<(), Error>;

    /// Whether there is disk space for a flush and a checkpoint. If not, do not request either: the
    /// store would stop accepting writes. Cheap to call.
    fn has_room(&self) -> bool {
        true
    }

    /// Allows the store to drop the records of `family` below `key`. It may do so now, later or
    /// never.
    ///
    /// # Errors
    /// The store cannot be written.
    fn trim(&self, family: Family, key: &[u8]) -> Result<(), Error>;

    /// Creates the directory `into` and writes a durable checkpoint there: a prefix of the batches,
    /// including all written before the call. Calls `visit_checkpoint` with the checkpoint's contents. Does not
    /// block writes.
    ///
    /// # Errors
    /// The checkpoint cannot be written or read, or `visit_checkpoint` failed. The store itself is unaffected.
    fn checkpoint(
        &self,
        into: &Path,
        visit_checkpoint: &mut CheckpointVisitor<'_>,
    ) -> Result<(), Error>;

    /// Reads about `bytes` bytes of `family` from the key `from` on, and verifies their checksums
    /// on disk. Returns the number of bytes read, and the key to resume from if there is more.
    ///
    /// # Errors
    /// The store cannot be read, or is corrupt.
    fn reread(
        &self,
        family: Family,
        from: &[u8],
        bytes: u64,
    ) -> Result<(u64, Option<Vec<u8>>), Error>;

    /// Reads every record of the checkpoint in a directory, with the store's checksums.
    ///
    /// # Errors
    /// It is corrupt, or cannot be read.
    fn verify_checkpoint(&self, _dir: &Path) -> Result<(), Error> {
        Ok(())
    }

    /// Replaces the store's contents with the checkpoint in the directory `from`. The store must
    /// not be used concurrently. A crash during the call may leave it empty.
    ///
    /// # Errors
    /// On failure the store's contents are unknown: stop using it.
    fn restore(&self, from: &Path) -> Result<(), Error>;
}

/// A scan callback: receives a key and a value, and returns whether to continue.
pub(crate) type ScanVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, Error> + 'a;

/// A callback that reads a checkpoint of a store.
pub(crate) type CheckpointVisitor<'a> = dyn FnMut(&dyn Kv) -> Result<(), Error> + 'a;

/// When a flush must complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durable {
    /// Before the call returns.
    Now,
    /// In the background.
    Soon,
}

/// The column families of the store, which differ in their write patterns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// Small records that change in place.
    State,
    /// Consume queues: each queue grows at its end.
    Queue,
    /// Ascending keys; old ones are trimmed.
    Dedupe,
    /// Ascending keys; old ones are trimmed.
    KeyLog,
    /// Ascending keys.
    Keys,
}

impl Family {
    pub const ALL: [Self; 5] = [Self::State, Self::Queue, Self::Dedupe, Self::KeyLog, Self::Keys];

    /// The column family's name. Persisted.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::State => "state",
            Self::Queue => "queue",
            Self::Dedupe => "dedupe",
            Self::KeyLog => "key-log",
            Self::Keys => "keys",
        }
    }

    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}

/// Why the store failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{action} key-value store")]
    Store { action: &'static str, source: rocksdb::Error },
    #[error("{action} {path}")]
    Io { action: &'static str, path: PathBuf, source: std::io::Error },
    #[error("{record} record is corrupt: {problem} (key {key})")]
    Corrupt { record: &'static str, problem: &'static str, key: Hex },
    #[error("{path} is corrupt: {problem}")]
    Damaged { path: PathBuf, problem: &'static str },
    #[error("{path} is not a store checkpoint: {problem}")]
    Copy { path: PathBuf, problem: &'static str },
    #[error(
        "the state has schema version {found}, this release reads {supported}: start the release \
         that wrote it, or a newer one that reads both; nothing was changed"
    )]
    Schema { found: u8, supported: u8 },
    #[error(
        "the group is at feature level {found}, but this release supports up to {supported}: \
         start the release that this node ran before, or a newer one; nothing was changed"
    )]
    Level { found: u32, supported: u32 },
}

impl Error {
    /// Whether the error indicates data corruption. A full disk or a failed write does not.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        match self {
            Error::Store { source, .. } => {
                let text = source.as_ref();
                source.kind() == rocksdb::ErrorKind::Corruption
                    // An unreadable disk, or a file name altered by corruption.
                    || (source.kind() == rocksdb::ErrorKind::IOError
                        && ["Input/output error", "No such file"].iter().any(|why| text.contains(why)))
            }
            Error::Corrupt { .. } | Error::Damaged { .. } => true,
            Error::Io { .. } | Error::Copy { .. } | Error::Schema { .. } | Error::Level { .. } => {
                false
            }
        }
    }

    /// Whether the store ran out of disk space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, Error::Store { source, .. } if source.as_ref().contains("No space left"))
    }
}

/// Bytes that display as hex, for error messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hex(Vec<u8>);

impl fmt::Display for Hex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}

pub(crate) fn corrupt(record: &'static str, problem: &'static str, key: &[u8]) -> Error {
    Error::Corrupt { record, problem, key: Hex(key.to_vec()) }
}

/// An ordered list of changes that are applied atomically.
#[derive(Debug, Default, Clone)]
pub struct Batch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) changes: Vec<Change>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Change {
    family: Family,
    start: usize,
    key_len: usize,
    op: Op,
}

/// The operation on a key, with the length of the bytes that follow the key.
#[derive(Debug, Clone, Copy)]
enum Op {
    Put(usize),
    Delete,
    /// The key is the start of the range, and the following bytes are its end.
    DeleteRange(usize),
}

/// One of the changes of a batch.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Edit<'a> {
    Put { key: &'a [u8], value: &'a [u8] },
    Delete { key: &'a [u8] },
    DeleteRange { from: &'a [u8], below: &'a [u8] },
}

impl Batch {
    pub fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.changes.push(Change { family, start, key_len: key.len(), op: Op::Put(value.len()) });
    }

    pub fn delete(&mut self, family: Family, key: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.changes.push(Change { family, start, key_len: key.len(), op: Op::Delete });
    }

    /// Deletes every key in `from..below`.
    pub(crate) fn delete_range(&mut self, family: Family, from: &[u8], below: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(from);
        self.bytes.extend_from_slice(below);
        let op = Op::DeleteRange(below.len());
        self.changes.push(Change { family, start, key_len: from.len(), op });
    }

    /// Number of changes.
    pub(crate) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Bytes of all keys and values.
    #[must_use]
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Removes all changes, keeping a bounded amount of capacity for reuse.
    pub fn clear(&mut self) {
        const KEPT_BYTES: usize = 1 << 20;
        const KEPT_CHANGES: usize = 1 << 14;
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
        self.changes.clear();
        self.changes.shrink_to(KEPT_CHANGES);
    }

    /// Each change with its column family.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (Family, Edit<'_>)> {
        self.changes.iter().map(|c| {
            let (key, rest) = self.bytes[c.start..].split_at(c.key_len);
            let edit = match c.op {
                Op::Put(len) => Edit::Put { key, value: &rest[..len] },
                Op::Delete => Edit::Delete { key },
                Op::DeleteRange(len) => Edit::DeleteRange { from: key, below: &rest[..len] },
            };
            (c.family, edit)
        })
    }
}

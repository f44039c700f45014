//! Reads commands from the log, by position or sequentially.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use commitlog::position::{LogIndex, LogOffset};
use commitlog::{CheckedRange, Kind, ReadMode};

use crate::proposal::batch;
use crate::repair::{Repairer, corrupt_segment};
use crate::{Entry, Payload};

/// Reads applied commands, on any replica. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Reader {
    log: Arc<OnceLock<commitlog::Reader>>,
    repairer: Arc<OnceLock<Arc<Repairer>>>,
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("the group has not formed yet, so that there is no log")]
    NotFormed,
    #[error(transparent)]
    Log(#[from] commitlog::Error),
    #[error("entry {0} cannot be decoded")]
    Malformed(LogIndex),
}

impl Reader {
    pub(crate) fn new(
        log: Arc<OnceLock<commitlog::Reader>>,
        repairer: Arc<OnceLock<Arc<Repairer>>>,
    ) -> Reader {
        Reader { log, repairer }
    }

    /// Reads `len` bytes at `position`, within one committed entry. Does not copy if the data is
    /// mapped or still in memory. Corruption is repaired first, which may block for some seconds.
    pub fn bytes(&self, position: LogOffset, len: u32) -> Result<Bytes, ReadError> {
        self.read_or_repair(|log| log.bytes(position, len))
    }

    /// Reads ranges of committed entries, see [`commitlog::Reader::ranges`]. Corruption is repaired
    /// first, as in [`Reader::bytes`].
    pub fn ranges(
        &self,
        ranges: &[CheckedRange],
        mode: ReadMode,
    ) -> Result<Option<Vec<Bytes>>, ReadError> {
        self.read_or_repair(|log| log.ranges(ranges, mode))
    }

    /// Runs `read` on the log, and repairs each corrupt segment that it meets, at most once.
    pub fn read_or_repair<T>(
        &self,
        read: impl Fn(&commitlog::Reader) -> Result<T, commitlog::Error>,
    ) -> Result<T, ReadError> {
        let log = self.log.get().ok_or(ReadError::NotFormed)?;
        let mut repaired = Vec::new();
        loop {
            let error = match read(log) {
                Ok(found) => return Ok(found),
                Err(error) => error,
            };
            let corrupt = corrupt_segment(&error).filter(|base| !repaired.contains(base));
            match (corrupt, self.repairer.get()) {
                (Some(base), Some(repairer)) if repairer.repair_blocking(base) => {
                    repaired.push(base);
                }
                _ => return Err(error.into()),
            }
        }
    }

    /// Reads entries from `from` on, until their bodies total `max_bytes`; at least one if the log
    /// has one. They may be uncommitted. Entries without commands are returned as blank. If
    /// `from` was removed, they begin with the next entry that the log holds.
    pub fn entries(&self, from: LogIndex, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
        let log = self.log.get().ok_or(ReadError::NotFormed)?;
        let mut from = from;
        let frames = loop {
            match log.frames(from..LogIndex(u64::MAX), max_bytes) {
                Err(commitlog::Error::Purged { first }) if first > from => from = first,
                read => break read?,
            }
        };
        let entry = |frame: commitlog::Frame| {
            let record = frame.record;
            let payload = match record.kind {
                Kind::Batch => Payload::Batch(
                    batch::decode(&record.body, frame.position)
                        .map_err(|_| ReadError::Malformed(record.log_id.index))?,
                ),
                Kind::Blank | Kind::Membership => Payload::Blank,
            };
            Ok(Entry { log_id: record.log_id, stamp: record.stamp, payload })
        };
        frames.into_iter().map(entry).collect()
    }
}

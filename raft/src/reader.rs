//! Reading commands back, by their position or one after the other.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use commitlog::Kind;
use commitlog::position::{LogIndex, LogOffset};

use crate::{
    Entry, Payload, batch,
    repair::{Mender, damaged},
};

/// Reads what was applied, on any replica. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Reader {
    log: Arc<OnceLock<commitlog::Reader>>,
    mender: Arc<OnceLock<Arc<Mender>>>,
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
        mender: Arc<OnceLock<Arc<Mender>>>,
    ) -> Reader {
        Reader { log, mender }
    }

    /// `len` bytes from `position` on, within one committed entry. Not copied where the log is
    /// mapped or still in memory. Damage is repaired first, for which this may wait some seconds.
    pub fn bytes(&self, position: LogOffset, len: u32) -> Result<Bytes, ReadError> {
        let log = self.log.get().ok_or(ReadError::NotFormed)?;
        let error = match log.bytes(position, len) {
            Ok(bytes) => return Ok(bytes),
            Err(error) => error,
        };
        match (damaged(&error), self.mender.get()) {
            (Some(base), Some(mender)) if mender.mended(base) => Ok(log.bytes(position, len)?),
            _ => Err(error.into()),
        }
    }
    /// Entries from `from` on, until their bodies have `max_bytes` bytes: at least one if the log
    /// has one. Whether they are committed is for the caller to know. What holds no commands is
    /// blank here.
    pub fn entries(&self, from: LogIndex, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
        let log = self.log.get().ok_or(ReadError::NotFormed)?;
        let frames = log.frames(from..LogIndex(u64::MAX), max_bytes)?;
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

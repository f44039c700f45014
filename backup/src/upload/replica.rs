//! The uploader's interface to the leader.

use std::{ops::Range, path::PathBuf};

use bytes::Bytes;
use commitlog::{
    EntryInfo, GroupId, Spans,
    position::{LogIndex, LogOffset},
};
use futures::future::BoxFuture;
use proto::{Timestamp, backup_rpc::Manifest};

/// A failure of the replica.
pub type ReplicaError = Box<dyn std::error::Error + Send + Sync>;

/// The leader of a broker group, during one term.
pub trait Replica: Send + Sync + 'static {
    fn broker_name(&self) -> &str;
    fn group_id(&self) -> GroupId;
    fn term(&self) -> u64;
    fn segment_size(&self) -> u64;
    /// The start and the end of its log, committed or not.
    fn log_span(&self) -> Range<LogOffset>;
    /// See [`commitlog::Reader::removed`].
    fn removed(&self) -> Spans;
    /// The segments that its applied state has released. They include the gaps of its log.
    fn released(&self) -> Spans;
    fn applied(&self) -> LogIndex;
    /// The current log time.
    fn now(&self) -> Timestamp;
    /// The time by which data expires, which does not jump forward.
    fn retention_time(&self) -> Timestamp;
    /// See [`commitlog::Reader::entry_info`]. May block.
    fn entry(&self, index: LogIndex) -> Result<Option<EntryInfo>, commitlog::Error>;
    /// See [`commitlog::Reader::chunk`]. May block.
    fn chunk(
        &self,
        range: &Range<LogOffset>,
        max_bytes: u64,
    ) -> Result<(Bytes, Option<EntryInfo>), commitlog::Error>;
    /// Succeeds if a quorum confirms that it still leads in this term.
    fn confirm_leadership(&self) -> BoxFuture<'_, Result<(), ReplicaError>>;
    /// Creates a snapshot of the applied state, and verifies it.
    fn snapshot(&self) -> BoxFuture<'_, Result<Box<dyn Snapshot>, ReplicaError>>;
    /// The Raft addresses of the members.
    fn members(&self) -> Vec<String>;
    /// The log time at which the broker group first ran after its last restore.
    fn restored_at(&self) -> Option<Timestamp>;
    /// Whether the broker group was restored, and has stored no message since.
    fn is_unused(&self) -> bool;
}

/// A snapshot, whose files stay until it is dropped.
pub trait Snapshot: Send + Sync {
    /// The directory of the state files.
    fn dir(&self) -> PathBuf;
    /// Its description, without segments.
    fn manifest(&self) -> Manifest;
}

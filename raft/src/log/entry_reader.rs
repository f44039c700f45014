//! Reads log entries for replication and for the state machine.
//!
//! Reads are capped by bytes. Entries past the end of the log are omitted; a gap anywhere else is
//! an error, because the entry after it would be mistaken for the next one.
//!
//! The callers run on the thread that commits entries, so only the log's cache is read there.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use commitlog::position::LogIndex;
use commitlog::{Frame, Kind};
use futures::{Stream, StreamExt, stream};
use openraft::alias::LeaderIdOf;
use openraft::errors::LeaderChanged;
use openraft::storage::{LeaderBoundedStreamError, LeaderBoundedStreamResult, RaftLogReader};
use openraft::{OptionalSend, RaftTypeConfig};
use proto::ErrorChain;

use super::view::LogView;
use crate::blocking::run_blocking;
use crate::consensus::types::{
    Batch, EntryPayload, LogEntry, MembershipBody, RaftLogId, RaftVote, TypeConfig, to_raft,
};
use crate::membership;
use crate::repair::{Repairer, corrupt_segment};

/// Bytes of bodies per read, unless a single entry has more.
const CHUNK_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(crate) struct LogReader {
    reader: commitlog::Reader,
    view: Arc<LogView>,
    repairer: Option<Arc<Repairer>>,
}

impl LogReader {
    pub(crate) fn new(
        reader: commitlog::Reader,
        view: Arc<LogView>,
        repairer: Option<Arc<Repairer>>,
    ) -> LogReader {
        LogReader { reader, view, repairer }
    }

    pub(crate) async fn log_id(&self, index: LogIndex) -> Result<RaftLogId, io::Error> {
        Ok(to_raft(self.frame(index).await?.record.log_id))
    }

    pub(crate) async fn stamp(&self, index: LogIndex) -> Result<u64, io::Error> {
        Ok(self.frame(index).await?.record.stamp)
    }

    async fn frame(&self, index: LogIndex) -> Result<Frame, io::Error> {
        let next = LogIndex(index.0 + 1);
        let read =
            move |log: &LogReader| log.reader.frames(index..next, 0).map_err(io::Error::other);
        let frames = self.read_disk(read).await?;
        frames.into_iter().next().ok_or_else(|| hole(index.0))
    }

    /// Runs `read` on the blocking pool; if it finds a corrupt segment, repairs that and retries.
    async fn read_disk<T: Send + 'static>(
        &self,
        read: impl Fn(&LogReader) -> Result<T, io::Error> + Copy + Send + Sync + 'static,
    ) -> Result<T, io::Error> {
        let read = move || {
            // Without the repairer, so that an abandoned read does not keep the log open.
            let log = LogReader::new(self.reader.clone(), self.view.clone(), None);
            async move { run_blocking(move || Ok(read(&log))).await.map_err(io::Error::other)? }
        };
        let error = match read().await {
            Err(error) => error,
            read => return read,
        };
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<commitlog::Error>());
        let (Some(base), Some(repairer)) = (cause.and_then(corrupt_segment), &self.repairer) else {
            return Err(error);
        };
        match repairer.repair(base).await {
            Ok(()) => read().await,
            Err(_) => Err(error),
        }
    }

    async fn chunk_with_repair(&self, from: u64, to: u64) -> Result<Vec<LogEntry>, io::Error> {
        let to = to.min(self.end());
        if from >= to {
            return Ok(Vec::new());
        }
        match self.reader.cached_frames(LogIndex(from)..LogIndex(to), CHUNK_BYTES) {
            Some(frames) => frames.into_iter().map(entry).collect(),
            None => Box::pin(self.read_disk(move |log| log.chunk(from, to))).await,
        }
    }

    /// Entries from `from` on, up to `to` or about a chunk's bytes. Empty only if the log ends
    /// before `from`.
    fn chunk(&self, from: u64, to: u64) -> Result<Vec<LogEntry>, io::Error> {
        let read = self.reader.frames(LogIndex(from)..LogIndex(to), CHUNK_BYTES);
        // The end may have moved during the read: a new leader can truncate the log's tail.
        let gone = from >= self.end();
        let frames = match read {
            Ok(frames) => frames,
            Err(_) if gone => Vec::new(),
            Err(error) => return Err(io::Error::other(error)),
        };
        if frames.is_empty() && !gone {
            return Err(hole(from));
        }
        let numbered = frames.into_iter().zip(from..);
        numbered
            .map(|(frame, expected)| {
                let found = frame.record.log_id.index.0;
                if found == expected { entry(frame) } else { Err(hole(expected)) }
            })
            .collect()
    }

    /// One past the last entry.
    fn end(&self) -> u64 {
        self.view.watermarks.marks().last.map_or(0, |last| last.0 + 1)
    }

    /// One past the last purged entry.
    fn start(&self) -> u64 {
        self.view.watermarks.marks().purged.map_or(0, |purged| purged.0 + 1)
    }

    /// `range` without the purged entries.
    fn present(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let from = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(&index) => index.saturating_add(1),
            Bound::Excluded(&index) => index,
            Bound::Unbounded => u64::MAX,
        };
        (from.max(self.start()), to)
    }

    /// Chunks until `to` or the end of the log.
    fn chunks(
        self,
        from: u64,
        to: u64,
    ) -> impl Stream<Item = Result<Vec<LogEntry>, io::Error>> + Send {
        stream::unfold((self, Some(from)), move |(reader, next)| async move {
            let from = next?;
            match reader.chunk_with_repair(from, to).await {
                Ok(entries) if entries.is_empty() => None,
                Ok(entries) => {
                    let next = from + entries.len() as u64;
                    Some((Ok(entries), (reader, Some(next))))
                }
                Err(error) => Some((Err(error), (reader, None))),
            }
        })
    }
}

fn hole(index: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the log has no entry {index}"))
}

fn entry(frame: Frame) -> Result<LogEntry, io::Error> {
    let record = frame.record;
    let payload = match record.kind {
        Kind::Blank => EntryPayload::Blank,
        Kind::Batch => EntryPayload::Batch(Batch {
            stamp: record.stamp,
            body: record.body,
            body_crc: record.body_crc,
        }),
        Kind::Membership => {
            let membership = membership::decode(record.body.clone()).map_err(io::Error::other)?;
            let membership = membership.membership;
            EntryPayload::Membership(MembershipBody { membership, body: record.body })
        }
    };
    let position = Some(frame.position);
    Ok(LogEntry { log_id: to_raft(record.log_id), stamp: record.stamp, payload, position })
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<LogEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (mut from, to) = self.present(&range);
        let mut entries = Vec::new();
        loop {
            let chunk = self.chunk_with_repair(from, to).await?;
            if chunk.is_empty() {
                return Ok(entries);
            }
            from += chunk.len() as u64;
            entries.extend(chunk);
        }
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<LogEntry>, io::Error> {
        match self.chunk_with_repair(start, end).await {
            // Only replication calls this. Raft may purge entries that a replica lacks while that
            // replica rejects appends, for example for lack of space. Given no entries, openraft
            // probes the replica's position and sends a snapshot; an error would stop this node,
            // the leader. openraft's contract forbids an empty result, but purged entries leave no
            // third choice, and 0.10.2 treats it as a heartbeat. Check that again when upgrading it.
            Err(error) if start < self.start() => {
                tracing::debug!(error = %ErrorChain(&error), start, "a replica needs entries that were purged");
                Ok(Vec::new())
            }
            read => read,
        }
    }

    async fn read_vote(&mut self) -> Result<Option<RaftVote>, io::Error> {
        Ok(self.view.vote())
    }

    async fn leader_bounded_stream<RB>(
        &mut self,
        leader: LeaderIdOf<TypeConfig>,
        range: RB,
    ) -> impl Stream<Item = LeaderBoundedStreamResult<TypeConfig>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = self.present(&range);
        let view = self.view.clone();
        // The vote is checked after a chunk is read and before it is returned: a change before the
        // read is still visible then.
        let still_leads = move || {
            let vote = view.vote();
            let leads = |vote: &RaftVote| *vote.leader_id() == leader && vote.is_committed();
            if vote.as_ref().is_some_and(leads) {
                Ok(())
            } else {
                Err(LeaderBoundedStreamError::LeaderChanged(LeaderChanged::new(leader, vote)))
            }
        };
        let checked = self.clone().chunks(from, to).map(move |chunk| {
            let chunk = chunk.map_err(LeaderBoundedStreamError::IoError)?;
            still_leads()?;
            Ok(chunk)
        });
        flattened(checked)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<LogEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = self.present(&range);
        flattened(self.clone().chunks(from, to))
    }
}

/// One item per entry, ending after the first error.
fn flattened<E: Send>(
    chunks: impl Stream<Item = Result<Vec<<TypeConfig as RaftTypeConfig>::Entry>, E>> + Send,
) -> impl Stream<Item = Result<LogEntry, E>> + Send {
    let mut failed = false;
    chunks
        .take_while(move |chunk| {
            let proceed = !failed;
            failed = chunk.is_err();
            std::future::ready(proceed)
        })
        .flat_map(|chunk| {
            let items: Vec<Result<LogEntry, E>> = match chunk {
                Ok(entries) => entries.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            };
            stream::iter(items)
        })
}

//! openraft's log storage over the commit log.
//!
//! Appends return immediately: entries are readable from memory, and the log's writer thread
//! reports the flush. Votes use the same queue, so that votes and entries reach the disk in
//! submission order.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use commitlog::position::LogIndex;
use commitlog::{CommitLog, Kind, Record};
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::entry_reader::LogReader;
use super::view::{LogView, STALL};
use super::vote;
use crate::consensus::types::{
    EntryPayload, LogEntry, RaftLogId, RaftVote, TypeConfig, from_raft, to_raft,
};
use crate::repair::Repairer;

/// The log storage of openraft's core, which is its only writer.
pub(crate) struct LogStore {
    log: Arc<CommitLog>,
    view: Arc<LogView>,
    repairer: Option<Arc<Repairer>>,
}

impl LogStore {
    pub(crate) fn new(log: Arc<CommitLog>, view: Arc<LogView>) -> LogStore {
        LogStore { log, view, repairer: None }
    }

    /// Enables repairing corruption found by a read, which is then retried.
    pub(crate) fn repaired_by(self, repairer: Arc<Repairer>) -> LogStore {
        LogStore { repairer: Some(repairer), ..self }
    }

    fn reader(&self) -> LogReader {
        LogReader::new(self.log.reader(), self.view.clone(), self.repairer.clone())
    }

    /// Converts consecutive entries to records. Stamps never decrease: a blank or membership entry
    /// takes the previous stamp, and a batch stamped before another leader's later entries is
    /// raised to their stamp. On a follower this changes nothing, because its leader did the same.
    fn records(&self, entries: impl IntoIterator<Item = LogEntry>) -> (Vec<Record>, u64) {
        let mut last_stamp = self.view.last_stamp();
        let records = entries.into_iter().map(|entry| {
            last_stamp = last_stamp.max(entry.stamp);
            record(entry, last_stamp)
        });
        let records = records.collect();
        (records, last_stamp)
    }
}

fn record(entry: LogEntry, stamp: u64) -> Record {
    let log_id = from_raft(&entry.log_id);
    let (kind, body, body_crc) = match entry.payload {
        EntryPayload::Blank => (Kind::Blank, Bytes::new(), 0),
        EntryPayload::Batch(batch) => (Kind::Batch, batch.body, batch.body_crc),
        EntryPayload::Membership(body) => {
            let crc = crc32fast::hash(&body.body);
            (Kind::Membership, body.body, crc)
        }
    };
    Record { log_id, kind, stamp, body, body_crc }
}

type LogResult = Result<(), commitlog::Error>;
type Done = Box<dyn FnOnce(LogResult) + Send>;

/// A callback for the log's thread, and the receiver of its result.
fn signal() -> (Done, oneshot::Receiver<LogResult>) {
    let (sender, receiver) = oneshot::channel();
    let done = Box::new(move |result| {
        // The receiver is dropped only when the node stops.
        let _ = sender.send(result);
    });
    (done, receiver)
}

async fn finished(receiver: oneshot::Receiver<LogResult>) -> Result<(), io::Error> {
    match receiver.await {
        Ok(result) => result.map_err(io::Error::other),
        Err(_) => Err(io::Error::other("the log's thread has stopped")),
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.log.state();
        let last_purged_log_id = state.purged.map(to_raft);
        Ok(LogState { last_purged_log_id, last_log_id: state.last.map(to_raft) })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> Result<(), io::Error> {
        let (done, saved) = signal();
        self.log.save_vote(vote::encode(vote), done).map_err(io::Error::other)?;
        let mut saved = pin!(finished(saved));
        match timeout(STALL, &mut saved).await {
            Ok(result) => result?,
            Err(_) => {
                self.view.stalled_vote.send_replace(vote.leader_id().term);
                saved.await?;
            }
        }
        self.view.set_vote(*vote);
        Ok(())
    }

    /// Only records the index in memory; it is persisted with another write, or when the log is
    /// closed.
    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> Result<(), io::Error> {
        let Some(committed) = committed else { return Ok(()) };
        let index = LogIndex(committed.index());
        self.view.watermarks.committed(index);
        self.log.set_committed(index);
        Ok(())
    }

    /// The commit index is written lazily, so it may name entries lost in a crash; those are
    /// ignored. So are purged entries, which the state machine has applied anyway.
    async fn read_committed(&mut self) -> Result<Option<RaftLogId>, io::Error> {
        let state = self.log.state();
        let committed = state.committed.min(state.last.map(|last| last.index));
        match committed.filter(|&index| Some(index) > state.purged.map(|purged| purged.index)) {
            Some(index) => self.reader().log_id(index).await.map(Some),
            None => Ok(None),
        }
    }

    async fn append<I>(
        &mut self,
        entries: I,
        flushed: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (records, last_stamp) = self.records(entries);
        let Some(last) = records.last().map(|record| record.log_id) else {
            flushed.io_completed(Ok(()));
            return Ok(());
        };
        let view = self.view.clone();
        let done = Box::new(move |result: LogResult| {
            if result.is_ok() {
                view.set_stored(last.index);
            }
            flushed.io_completed(result.map_err(io::Error::other));
        });
        self.log.append(records, done).map_err(io::Error::other)?;
        self.view.appended(last, last_stamp);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> Result<(), io::Error> {
        let kept = last.as_ref().map(from_raft);
        let before = self.log.state();
        if kept.map(|id| id.index) >= before.last.map(|id| id.index) {
            return Ok(());
        }

        // 1. Update the view first: it asserts the watermarks before any entry is removed.
        self.view.truncated(kept);

        // 2. Remove the entries.
        let (done, truncated) = signal();
        self.log.truncate_after(kept, done).map_err(io::Error::other)?;
        finished(truncated).await?;

        // 3. In-flight flushes have completed by now, and may have reported truncated entries.
        self.view.forget_stored(kept);

        // 4. Take the last stamp from the new last entry, unless that is purged.
        let last_stamp = match self.log.state().last {
            Some(last) if Some(last) != self.log.state().purged => {
                self.reader().stamp(last.index).await?
            }
            _ => 0,
        };
        self.view.reset_stamp(last_stamp);
        Ok(())
    }

    async fn purge(&mut self, upto: RaftLogId) -> Result<(), io::Error> {
        let upto = from_raft(&upto);
        self.view.purged(upto);
        let (done, purged) = signal();
        self.log.purge_to(upto, done).map_err(io::Error::other)?;
        finished(purged).await
    }
}

#[cfg(test)]
#[path = "store_test.rs"]
mod tests;

//! Shared state of the upload loops.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use commitlog::position::{LogIndex, LogOffset};
use proto::Timestamp;
use tokio::sync::{Mutex, watch};

use super::{replica::Replica, status::Status};
use crate::{
    error::{Error, describe},
    format::{Entry, HEAD, HEAD_KIND, Head, PART_BYTES},
    store::Store,
};

/// When and how fast to upload.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Schedule {
    /// Maximum time between uploads of the log's tail.
    pub interval: Duration,
    /// Time between generations.
    pub snapshot_interval: Duration,
    /// How far back restore points reach.
    pub keep: Duration,
    /// Bytes per second of everything but the tail.
    pub rate: u64,
}

impl Schedule {
    pub fn new(interval: Duration, snapshot_interval: Duration, keep: Duration, rate: u64) -> Self {
        Schedule { interval, snapshot_interval, keep, rate }
    }
}

/// A [`Replica`] whose blocking calls run on other threads.
#[derive(Clone)]
pub(super) struct Leader(pub(super) Arc<dyn Replica>);

impl std::ops::Deref for Leader {
    type Target = dyn Replica;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl Leader {
    pub(super) fn span(&self) -> Range<u64> {
        let span = self.log_span();
        span.start.0..span.end.0
    }

    pub(super) async fn confirm(&self) -> Result<(), Error> {
        self.confirm_leadership().await.map_err(|error| failed("confirm leadership", &*error))
    }

    /// `None` if the log does not hold it.
    pub(super) async fn read_entry(&self, index: u64) -> Result<Option<Entry>, Error> {
        let entry = self.read(move |replica| replica.entry(LogIndex(index))).await?;
        Ok(entry.flatten().map(Entry::from))
    }

    /// The first chunk of `range` and its last entry; `None` if it is purged.
    pub(super) async fn read_chunk(
        &self,
        range: Range<u64>,
    ) -> Result<Option<(Bytes, Option<Entry>)>, Error> {
        let range = LogOffset(range.start)..LogOffset(range.end);
        let chunk = self.read(move |replica| replica.chunk(&range, PART_BYTES)).await?;
        Ok(chunk.map(|(data, last)| (data, last.map(Entry::from))))
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Replica) -> Result<T, commitlog::Error> + Send + 'static,
    ) -> Result<Option<T>, Error> {
        let replica = self.clone();
        blocking(move || match read(&*replica) {
            Err(commitlog::Error::Purged { .. }) => Ok(None),
            result => result.map(Some).map_err(|error| failed("read the log", &error)),
        })
        .await
    }
}

/// The upload of one contiguous run of the log by one leader.
pub(super) struct Session<'a> {
    pub(super) leader: Leader,
    /// The backup's directory.
    pub(super) store: Store,
    pub(super) schedule: Schedule,
    pub(super) status: &'a Status,
    /// As it was last written.
    pub(super) head: watch::Sender<Head>,
    /// Held while the head is written.
    pub(super) writing_head: Mutex<()>,
    /// The log offset at which the tail continues.
    pub(super) position: watch::Sender<u64>,
}

impl Session<'_> {
    /// Changes the head in the store, and then in memory.
    pub(super) async fn update_head(&self, change: impl FnOnce(&mut Head)) -> Result<(), Error> {
        let _writing = self.writing_head.lock().await;
        let mut head = self.head.borrow().clone();
        change(&mut head);
        self.leader.confirm().await?;
        self.store.put_message(HEAD, HEAD_KIND, &head).await?;
        self.status.lock().latest = head.latest().map(Timestamp);
        self.head.send_replace(head);
        Ok(())
    }

    pub(super) async fn put(&self, name: String, data: Bytes) -> Result<(), Error> {
        let len = data.len() as u64;
        self.store.put_data(&name, data).await?;
        self.status.lock().uploaded_bytes += len;
        Ok(())
    }
}

pub(super) fn failed(action: &str, error: &dyn std::error::Error) -> Error {
    Error::Replica(format!("failed to {action}: {}", describe(error)))
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|error| failed("access the disk", &error))?
}

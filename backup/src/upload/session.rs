//! Shared state of the upload loops.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use commitlog::position::{LogIndex, LogOffset};
use proto::Timestamp;
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep_until},
};

use super::{replica::Replica, status::Status};
use crate::{
    error::{Error, describe},
    format::{End, Entry, HEAD, HEAD_KIND, Head},
    store::Store,
};

/// When and how fast to upload.
#[derive(Debug, Clone, Copy)]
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

    /// The offset from which the log has no gap.
    pub(super) fn unbroken_from(&self) -> u64 {
        self.removed().iter().next_back().map_or(0, |span| span.end.0)
    }

    pub(super) async fn confirm(&self) -> Result<(), Error> {
        self.confirm_leadership().await.map_err(|error| failed("confirm leadership", &*error))
    }

    /// `None` if the log does not hold it.
    pub(super) async fn read_entry(&self, index: u64) -> Result<Option<Entry>, Error> {
        let entry = self.read(move |replica| replica.entry(LogIndex(index))).await?;
        Ok(entry.flatten().map(Entry::from))
    }

    pub(super) async fn has(&self, entry: Entry) -> Result<bool, Error> {
        Ok(self.read_entry(entry.index).await? == Some(entry))
    }

    /// The first chunk of `range` and its last entry; `None` if it is purged.
    pub(super) async fn read_chunk(
        &self,
        range: Range<u64>,
        max_bytes: u64,
    ) -> Result<Option<(Bytes, Option<Entry>)>, Error> {
        let range = LogOffset(range.start)..LogOffset(range.end);
        let chunk = self.read(move |replica| replica.chunk(&range, max_bytes)).await?;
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

/// How far the log's tail is in the store.
#[derive(Clone, Copy)]
pub(super) struct Tail {
    /// The log offset at which it continues.
    pub(super) position: u64,
    pub(super) end: End,
    /// The last batch left applied entries for the next.
    pub(super) is_behind: bool,
}

/// The upload of one contiguous run of the log by one leader.
pub(super) struct Session<'a> {
    pub(super) leader: Leader,
    /// The directory of all backups of this broker name.
    pub(super) parent: Store,
    /// The backup's directory.
    pub(super) store: Store,
    pub(super) schedule: Schedule,
    pub(super) status: &'a Status,
    /// As it was last written.
    pub(super) head: watch::Sender<Head>,
    /// When the head may be written again. Held while it is written.
    pub(super) next_head: Mutex<Instant>,
    pub(super) tail: watch::Sender<Tail>,
}

impl Session<'_> {
    /// Changes the head in the store, and then in memory.
    pub(super) async fn update_head(&self, change: impl FnOnce(&mut Head)) -> Result<(), Error> {
        let mut next = self.next_head.lock().await;
        sleep_until(*next).await;
        let mut head = self.head.borrow().clone();
        head.end = self.tail.borrow().end;
        head.members = self.leader.members();
        head.unused = self.leader.is_unused();
        change(&mut head);
        self.leader.confirm().await?;
        *next = Instant::now() + self.store.overwrite_interval();
        self.store.put_message(HEAD, HEAD_KIND, &head).await?;
        self.status.lock().latest = head.latest().map(Timestamp);
        self.head.send_replace(head);
        Ok(())
    }

    /// Reports a backup with entries that the broker group has lost, until it is deleted.
    pub(super) async fn report_divergence(&self) {
        let ids = self.head.borrow().diverged.clone();
        let mut found = None;
        for id in ids {
            if !matches!(self.parent.child(&id).get(HEAD).await, Err(Error::Missing { .. })) {
                found = Some(format!(
                    "committed entries were lost: backup {id} has entries that this log lacks, as \
                     after a replica returned from an old copy of its disk. It is kept; to get its \
                     messages, use broker restore --backup-id {id} \
                     (docs/operations/restore.md#diverged-replicas)"
                ));
            }
        }
        self.status.set_divergence(found);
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

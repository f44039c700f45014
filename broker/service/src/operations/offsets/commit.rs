//! Queries and commits the offsets of queues and consumer groups.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use commitlog::Bug;
use parking_lot::Mutex;
use proto::hop_rpc::Reader;
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic};
use raft::Batching;

use super::{Doubt, OffsetOps};
use crate::machine::{Command, CommitOffset, Outcome, Rejection};
use crate::replica::{Error, unexpected};

/// Specifies an offset in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The first retained message.
    Begin,
    /// The offset of the next message.
    End,
    /// The first message that entered the queue at or after this time, or the end if there is none.
    Time(Timestamp),
    /// An explicit offset.
    Offset(QueueOffset),
}

impl OffsetOps {
    /// Commits that the group has consumed the queue below the offset. Returns the committed
    /// offset, which is higher if the group was already ahead.
    pub(crate) async fn commit_offset(
        &self,
        commit: CommitOffset,
        reader: &Reader,
        deadline: Instant,
    ) -> Result<QueueOffset, Error> {
        self.replica.leading()?;
        if let Some(doubt @ Doubt::OtherHistory { resume_at, .. }) =
            self.check_commit(&commit, reader)?
        {
            self.note_doubted_commit(&commit, reader, doubt);
            return Err(Rejection::OffsetReset { to: resume_at }.into());
        }
        match self
            .replica
            .propose_as(&Command::CommitOffset(commit), Batching::Small, deadline)
            .await?
        {
            Outcome::OffsetCommitted { offset } => Ok(offset),
            other => unexpected(&other),
        }
    }

    /// The group's committed offset. Linearizable.
    pub(crate) async fn committed_offset(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        deadline: Instant,
    ) -> Result<QueueOffset, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        if self.catalog.is_future_queue(&Queue { topic: topic.clone(), id: queue }) {
            return Ok(QueueOffset(0));
        }
        let held = self.view.queue_range(topic, queue)?;
        if self.view.read(|state| state.is_closed_lane(group, topic)) {
            // Its first pull opens it, here or later.
            return Ok(held.end);
        }
        let committed = self.view.committed_offset(group, topic, queue).ok_or(Error::NoOffset)?;
        Ok(if Bug::B08.is_injected() { stale_offset(topic, queue, committed) } else { committed })
    }

    /// Resolves a [`OffsetSpec`] to an offset of the queue. Linearizable.
    pub(crate) async fn find_offset(
        &self,
        topic: &Topic,
        queue: QueueId,
        spot: OffsetSpec,
        deadline: Instant,
    ) -> Result<QueueOffset, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        if self.catalog.is_future_queue(&Queue { topic: topic.clone(), id: queue }) {
            return Ok(QueueOffset(0));
        }
        let range = self.view.queue_range(topic, queue)?;
        match spot {
            OffsetSpec::Begin => Ok(range.start),
            OffsetSpec::End => Ok(range.end),
            OffsetSpec::Offset(offset) => Ok(offset),
            OffsetSpec::Time(time) => self.view.seek(topic, queue, time, deadline).await,
        }
    }
}

/// How long a stale committed offset is cached.
const STALE_FOR: Duration = Duration::from_secs(1);

static STALE_OFFSETS: Mutex<BTreeMap<(Topic, QueueId), (QueueOffset, Instant)>> =
    Mutex::new(BTreeMap::new());

/// B08: returns a recently cached committed offset instead of the current one.
fn stale_offset(topic: &Topic, queue: QueueId, committed: QueueOffset) -> QueueOffset {
    let mut cached = STALE_OFFSETS.lock();
    let stale_offset = cached.entry((topic.clone(), queue)).or_insert((committed, Instant::now()));
    if stale_offset.1.elapsed() > STALE_FOR {
        *stale_offset = (committed, Instant::now());
    }
    stale_offset.0
}

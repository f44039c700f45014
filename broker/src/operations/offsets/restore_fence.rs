//! Consumers that kept running while their broker group was restored from a backup.
//!
//! A restore reassigns the offsets behind the backup. A client whose position is among them would
//! skip the new messages, so its pulls are sent back and its commits have no effect, until it has
//! pulled from an offset that the backup knows.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use super::OffsetOps;
use crate::machine::{CommitOffset, RestorePoint, State};
use crate::operations::messages::Pull;
use crate::replica::Error;

/// How long after a queue's first new message the positions of unknown groups are distrusted.
/// Broadcasting groups never become known, and new ones must be able to start at the end.
const UNKNOWN_GROUP_WINDOW: Duration = Duration::from_mins(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Classic,
    Grpc,
}

/// A consumer group that has not passed the restore point of a queue yet.
struct Fence {
    /// The last offset that means the same before and after the restore.
    end: QueueOffset,
    /// Where a client beyond it continues.
    resume_at: QueueOffset,
    /// Each member has a position of its own.
    per_client: bool,
}

impl OffsetOps {
    /// Where a pull must continue instead, if its offset may be from before the restore.
    pub(crate) fn resume_after_restore(
        &self,
        pull: &Pull,
        protocol: Protocol,
        is_leader: bool,
    ) -> Result<Option<QueueOffset>, Error> {
        let Some(fence) = self.fence(&pull.group, &pull.topic, pull.queue, protocol)? else {
            return Ok(None);
        };
        if !is_leader {
            // Only the leader knows which clients have resumed. That matters once there is a new message.
            let end = self.view.queue_range(&pull.topic, pull.queue)?.end;
            let is_idle = pull.offset == fence.end && end == fence.end;
            return if is_idle { Ok(None) } else { Err(self.replica.not_leader()) };
        }
        let queue = (pull.group.clone(), pull.topic.clone(), pull.queue);
        if pull.offset <= fence.end {
            self.resumed.add(queue, pull.client.clone());
            return Ok(None);
        }
        let clients = self.resumed.lock();
        let has_resumed = clients.of.get(&queue);
        let has_resumed =
            has_resumed.is_some_and(|it| !fence.per_client || it.contains(&pull.client));
        Ok((!has_resumed).then_some(fence.resume_at))
    }

    /// Where the group must pull from first, if the offset may be from before the restore.
    pub(super) fn stale_since_restore(
        &self,
        CommitOffset { group, topic, queue, offset }: &CommitOffset,
        protocol: Protocol,
    ) -> Result<Option<QueueOffset>, Error> {
        let Some(fence) = self.fence(group, topic, *queue, protocol)? else { return Ok(None) };
        let is_stale = *offset > fence.end
            && !self.resumed.lock().of.contains_key(&(group.clone(), topic.clone(), *queue));
        Ok(is_stale.then_some(fence.resume_at))
    }

    fn fence(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        protocol: Protocol,
    ) -> Result<Option<Fence>, Error> {
        let found = self.view.read(|state| {
            let point = last_restore_point(state, topic, queue)?;
            // Beyond it, the group has passed the restore point, or retention has.
            let progress = state.progress(group, topic, queue).filter(|it| it.next <= point.end)?;
            // The group may also have missed earlier restores.
            let ends = state.queues.history_ends(
                state.catalog.topics.id(topic)?,
                queue,
                progress.next..point.end,
            );
            let ends: Vec<_> = ends.map(|(end, _)| end).chain([point.end]).collect();
            Some((ends, point.time, state.subscribed_since(group, topic), progress.committed))
        });
        let Some((ends, time, since, committed)) = found else { return Ok(None) };
        if let Some(since) = since {
            let fence = Fence { end: ends[0], resume_at: committed, per_client: false };
            return Ok((since <= time).then_some(fence));
        }
        for end in ends.into_iter().filter(|_| protocol == Protocol::Classic) {
            let first_new = self.view.entry_time(topic, queue, end)?;
            if first_new.is_none_or(|at| self.view.now() < at.plus(UNKNOWN_GROUP_WINDOW)) {
                return Ok(Some(Fence { end, resume_at: end, per_client: true }));
            }
        }
        Ok(None)
    }
}

/// Its time is that of the lost history's end, because other broker groups share the subscriptions
/// of that history.
fn last_restore_point(state: &State, topic: &Topic, queue: QueueId) -> Option<RestorePoint> {
    let stored = state.restore_point(topic, queue);
    let Some(began) = state.queues.history().and_then(|history| history.began) else {
        return stored;
    };
    // A queue that is created soon after the restore may have existed in the lost history.
    let empty = (state.log_time() < began.plus(UNKNOWN_GROUP_WINDOW)).then_some(QueueOffset(0));
    Some(RestorePoint {
        end: stored.map(|point| point.end).or(empty)?,
        time: Timestamp(began.0 - 1),
    })
}

/// The clients that have pulled from before the restore point, as far as this node has seen.
#[derive(Debug, Default)]
pub(crate) struct Resumed(Mutex<Clients>);

impl Resumed {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Clients> {
        self.0.lock().expect("no holder panics")
    }

    pub(crate) fn add(&self, queue: GroupQueue, client: Option<ClientId>) {
        let mut clients = self.lock();
        if clients.count >= CLIENTS {
            *clients = Clients::default();
        }
        let is_new = clients.of.entry(queue).or_default().insert(client);
        clients.count += usize::from(is_new);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Clients {
    pub(crate) of: HashMap<GroupQueue, HashSet<Option<ClientId>>>,
    count: usize,
}

pub(crate) type GroupQueue = (ConsumerGroup, Topic, QueueId);

/// Resumed clients that are remembered. Beyond it all are forgotten, and sent back once more.
const CLIENTS: usize = 262_144;

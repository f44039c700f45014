//! Offsets, as classic consumers query and commit them.

use std::time::Instant;

use proto::classic::Response;
use proto::classic::commit::Rewind;
use proto::hop_rpc::Reader;
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic, remoting};
use raft::Batching;
use tokio::time::timeout_at;

use super::{OffsetOps, commit::OffsetSpec};
use crate::machine::{Command, CommitOffset, Rejection};
use crate::replica::Error;

impl OffsetOps {
    /// The offset at which a group continues; `None` if the client is to choose. Linearizable.
    pub(crate) async fn classic_offset(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        zero_if_young: bool,
        deadline: Instant,
    ) -> Result<Option<QueueOffset>, Error> {
        let Queue { topic, id } = queue;
        self.await_deferred_commit(group, topic, *id, deadline).await?;
        self.replica.catch_up(deadline).await?;
        if self.catalog.is_future_queue(queue) {
            return Ok(Some(QueueOffset(0)));
        }
        let held = self.view.queue_range(topic, *id)?;
        if self.view.read(|state| state.is_closed_lane(group, topic)) {
            // Its first pull opens it, here or later.
            return Ok(Some(held.end));
        }
        if let Some(committed) = self.view.committed_offset(group, topic, *id) {
            return Ok(Some(committed));
        }
        if remoting::retrying_group(topic).is_some() {
            return Ok(Some(held.start));
        }
        self.start_offset(group, queue, zero_if_young, deadline).await
    }

    /// Commits an offset, and returns the group's as `offset`. `moved` means that nothing was
    /// stored, because the group must first pull from there after a reset.
    pub(crate) async fn classic_commit(
        &self,
        commit: CommitOffset,
        rewind: Rewind,
        deadline: Instant,
    ) -> Result<Response, Error> {
        let at = |offset: QueueOffset, moved| {
            Ok(Response { offset: Some(offset.0), moved, ..Response::default() })
        };
        let CommitOffset { group, topic, queue, offset } = commit.clone();
        self.await_deferred_commit(&group, &topic, queue, deadline).await?;
        // Its own entry confirms a commit that advances, and the state machine checks it again.
        if self.committed_before(&commit).is_some_and(|committed| committed < offset) {
            let command = Command::CommitOffset(commit.clone());
            match self.replica.propose_as(&command, Batching::Small, deadline).await {
                Ok(_) => {
                    self.pulled.note_progress(&group, &Queue { topic, id: queue });
                    return at(offset, false);
                }
                Err(Error::Rejected(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.replica.catch_up(deadline).await?;
        if self.catalog.is_future_queue(&Queue { topic: topic.clone(), id: queue }) {
            let empty = QueueOffset(0);
            if offset > empty {
                return Err(Rejection::OffsetOutOfRange { min: empty, max: empty }.into());
            }
            return at(empty, false);
        }
        let offset = offset.max(self.view.queue_range(&topic, queue)?.start);
        let is_reset = self.view.pending_reset(&group, &topic, queue).is_some();
        let command = match self.view.committed_offset(&group, &topic, queue) {
            Some(committed) if committed == offset => return at(committed, false),
            Some(_) if is_reset && rewind == Rewind::IfIdle => {
                self.check_tools_may_rewind()?;
                let spot = OffsetSpec::Offset(offset);
                let reset = self.reset_command(group, topic, Some(queue), spot, deadline).await?;
                self.reset_offsets(&reset, deadline).await?;
                return at(offset, false);
            }
            Some(committed) if is_reset => return at(committed, true),
            Some(committed) if committed > offset => match rewind {
                Rewind::Never | Rewind::Carried => return at(committed, false),
                Rewind::Always => Command::RewindOffset(commit),
                Rewind::IfIdle => {
                    self.check_tools_may_rewind()?;
                    Command::RewindOffset(commit)
                }
            },
            Some(_) | None => Command::CommitOffset(commit),
        };
        match self.replica.propose_as(&command, Batching::Small, deadline).await {
            // A higher offset is that of a commit which counts as later.
            Ok(_) => at(offset, false),
            Err(Error::Rejected(Rejection::OffsetReset { to })) => at(to, true),
            Err(error) => Err(error),
        }
    }

    /// Leaves the commit that a pull carries to [`super::task`]. False if it needs
    /// [`Self::classic_commit`].
    pub(crate) fn defer_commit(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        offset: QueueOffset,
        reader: &Reader,
    ) -> bool {
        if !self.replica.is_leader() {
            return self.recent_offset(group, queue).is_some_and(|committed| offset <= committed);
        }
        let Ok(Queue { topic, id }) = self.catalog.physical_queue(queue.clone()) else {
            return false;
        };
        let commit = CommitOffset { group: group.clone(), topic, queue: id, offset };
        self.committed_before(&commit).is_some_and(|committed| {
            offset <= committed
                || (self.check_commit(&commit, reader) == Ok(None)
                    && self.deferred_commits.add(commit))
        })
    }

    /// The group's offset on this replica, if that is recent enough to drop a commit that no client
    /// waits for and that would change nothing.
    pub(crate) fn recent_offset(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
    ) -> Option<QueueOffset> {
        self.replica.replica_reads.is_fresh().then_some(())?;
        let queue = self.catalog.physical_queue(queue.clone()).ok()?;
        let committed = self.view.committed_offset(group, &queue.topic, queue.id);
        committed.or_else(|| self.catalog.is_future_queue(&queue).then_some(QueueOffset(0)))
    }

    /// The group's offset as this leader has applied it. `None` if there is none, or if the commit
    /// would be refused.
    fn committed_before(&self, commit: &CommitOffset) -> Option<QueueOffset> {
        let CommitOffset { group, topic, queue, offset } = commit;
        if !self.replica.role.borrow().is_leader() {
            return None;
        }
        self.view.read(|state| {
            let is_valid = *offset <= state.topic(topic)?.offsets(*queue)?.end
                && state.pending_reset(group, topic, *queue).is_none();
            state.committed_offset(group, topic, *queue).filter(|_| is_valid)
        })
    }

    /// Has a deferred commit to the queue proposed at once, and waits for it.
    pub(crate) async fn await_deferred_commit(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        deadline: Instant,
    ) -> Result<(), Error> {
        let key = (group.clone(), topic.clone(), queue);
        timeout_at(deadline.into(), self.deferred_commits.flush(&key))
            .await
            .map_err(|_| self.replica.not_leader())
    }

    fn check_tools_may_rewind(&self) -> Result<(), Error> {
        if self.replica.effective_config().has_admin_secret() {
            return Err(Error::BadSetting {
                field: "admin.secret_file",
                why: "is set, so only a consumer of the group can move its offset back over remoting",
            });
        }
        Ok(())
    }

    /// The first and next offset of a queue, and that of a time. Linearizable.
    pub(crate) async fn bounds(
        &self,
        queue: &Queue,
        time: Option<Timestamp>,
        deadline: Instant,
    ) -> Result<Response, Error> {
        self.replica.catch_up(deadline).await?;
        if self.catalog.is_future_queue(queue) {
            return Ok(Response::default());
        }
        let held = self.view.queue_range(&queue.topic, queue.id)?;
        let offset = match time {
            Some(time) => Some(self.view.seek(&queue.topic, queue.id, time, deadline).await?.0),
            None => None,
        };
        Ok(Response {
            offset,
            min_offset: held.start.0,
            max_offset: held.end.0,
            ..Response::default()
        })
    }
}

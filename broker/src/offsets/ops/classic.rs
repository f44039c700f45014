//! Offsets, as classic consumers query and commit them.

use std::time::Instant;

use proto::{
    ConsumerGroup, Queue, QueueOffset, Timestamp,
    classic::{Response, commit::Rewind},
    remoting,
};

use super::restore_fence::Protocol;
use crate::{
    Error,
    engine::{Broker, Command, Rejection},
    offsets::commands::CommitOffset,
};

impl Broker {
    /// The offset at which a group continues; `None` if the client is to choose. Linearizable.
    pub(crate) async fn classic_offset(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        zero_if_young: bool,
        deadline: Instant,
    ) -> Result<Option<QueueOffset>, Error> {
        let Queue { topic, id } = queue;
        self.catch_up(deadline).await?;
        if self.is_future_retry_queue(queue) {
            return Ok(Some(QueueOffset(0)));
        }
        let held = self.view.queue(topic, *id)?;
        if let Some(committed) = self.view.committed_offset(group, topic, *id) {
            return Ok(Some(committed));
        }
        if remoting::retrying_group(topic).is_some() {
            return Ok(Some(held.start));
        }
        self.start_offset(group, queue, zero_if_young, deadline).await
    }

    /// Commits an offset. A commit that a pending reset overrules succeeds, as in RocketMQ.
    pub(crate) async fn classic_commit(
        &self,
        commit: CommitOffset,
        rewind: Rewind,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.catch_up(deadline).await?;
        let CommitOffset { group, topic, queue, offset } = &commit;
        if self.is_future_retry_queue(&Queue { topic: topic.clone(), id: *queue }) {
            return Ok(());
        }
        if self.stale_since_restore(&commit, Protocol::Classic)?.is_some() {
            return Ok(());
        }
        let command = match self.view.committed_offset(group, topic, *queue) {
            Some(committed) if committed >= *offset => {
                if committed == *offset || !self.may_rewind(group, rewind).await? {
                    return Ok(());
                }
                Command::RewindOffset(commit)
            }
            Some(_) | None => Command::CommitOffset(commit),
        };
        match self.propose(&command, deadline).await {
            Ok(_) | Err(Error::Rejected(Rejection::OffsetReset { .. })) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn may_rewind(&self, group: &ConsumerGroup, rewind: Rewind) -> Result<bool, Error> {
        match rewind {
            Rewind::Never => Ok(false),
            Rewind::Always => Ok(true),
            Rewind::IfIdle if !self.classic_consumers(group.as_str()).await?.is_empty() => {
                Ok(false)
            }
            Rewind::IfIdle if self.settings.book.has_admin_secret() => Err(Error::BadSetting {
                field: "admin.secret_file",
                why: "is set, so only a member of the group can move its offset back over remoting",
            }),
            Rewind::IfIdle => Ok(true),
        }
    }

    /// The first and next offset of a queue, and that of a time. Linearizable.
    pub(crate) async fn bounds(
        &self,
        queue: &Queue,
        time: Option<Timestamp>,
        deadline: Instant,
    ) -> Result<Response, Error> {
        self.catch_up(deadline).await?;
        if self.is_future_retry_queue(queue) {
            return Ok(Response::default());
        }
        let held = self.view.queue(&queue.topic, queue.id)?;
        let offset = time.map(|time| self.view.offset_at(&queue.topic, queue.id, time));
        Ok(Response {
            offset: offset.transpose()?.map(|offset| offset.0),
            min_offset: held.start.0,
            max_offset: held.end.0,
            ..Response::default()
        })
    }
}

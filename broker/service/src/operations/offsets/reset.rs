//! Plans and applies the reset of a consumer group's offsets in a topic.

use std::time::Instant;

use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use super::OffsetOps;
use super::commit::OffsetSpec;
use crate::machine::{Command, Outcome, QueueReset, ResetOffsets, ResetPlan, ResetTo};
use crate::replica::{Error, unexpected};

/// Queues in which a reset looks up a time at once, since each may need tiered storage.
const CONCURRENT_SEEKS: usize = 32;

impl OffsetOps {
    /// The command that resets one queue, or all queues of the topic.
    pub(crate) async fn reset_command(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        queue: Option<QueueId>,
        spot: OffsetSpec,
        deadline: Instant,
    ) -> Result<ResetOffsets, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        if self.view.topic(&topic).is_none() {
            return Err(Error::TopicNotFound(topic.clone()));
        }

        let queues: Vec<QueueId> = match queue {
            Some(queue) => vec![queue],
            None if self.view.read(|state| state.bound_topic(&group) == Some(&topic)) => {
                self.view.read(|state| state.lite_queues(&topic).collect())
            }
            None => self.view.queue_ends(&topic).into_iter().map(|(id, ..)| id).collect(),
        };
        let found = queues.len();
        let max = ResetOffsets::MAX_QUEUES;
        if found > max {
            return Err(Error::TooManyEntries { found, max });
        }

        let targets = stream::iter(queues).map(|queue| {
            self.reset_target(&topic, queue, spot, deadline).map_ok(move |to| (queue, to))
        });
        let queues = targets.buffered(CONCURRENT_SEEKS).try_collect().await?;
        Ok(ResetOffsets { group, topic, queues })
    }

    /// What the reset would do in each of its queues. Broadcasting consumers keep their own offsets,
    /// so their messages are not counted.
    pub(crate) async fn plan_reset(&self, reset: &ResetOffsets) -> Result<Vec<ResetPlan>, Error> {
        let ResetOffsets { group, topic, queues } = reset;
        let is_broadcasting = self.is_broadcasting(group).await?;

        let plan = |&(queue, target): &(QueueId, ResetTo)| {
            if !is_broadcasting {
                return Ok(self
                    .view
                    .read(|state| state.plan_reset(group, topic, queue, target))?);
            }
            let reset = self.broadcast_reset(topic, queue, target)?;
            Ok(ResetPlan { reset, skipped: 0, replayed: 0 })
        };
        queues.iter().map(plan).collect()
    }

    /// Atomically resets the queues.
    pub(crate) async fn reset_offsets(
        &self,
        reset: &ResetOffsets,
        deadline: Instant,
    ) -> Result<Vec<QueueReset>, Error> {
        let ResetOffsets { group, topic, queues } = reset;
        if self.is_broadcasting(group).await? {
            let resets = queues.iter().map(|(queue, to)| self.broadcast_reset(topic, *queue, *to));
            let resets = resets.collect::<Result<Vec<_>, _>>()?;
            self.reset_broadcasting(group, topic, &resets);
            tracing::info!(%group, %topic, "offsets of broadcasting consumers reset");
            return Ok(resets);
        }

        match self.replica.propose(&Command::ResetOffsets(reset.clone()), deadline).await? {
            Outcome::OffsetsReset { queues } => {
                tracing::info!(%group, %topic, queues = queues.len(), "offsets reset");
                Ok(queues)
            }
            other => unexpected(&other),
        }
    }

    fn broadcast_reset(
        &self,
        topic: &Topic,
        queue: QueueId,
        target: ResetTo,
    ) -> Result<QueueReset, Error> {
        let held = self.view.queue_range(topic, queue)?;
        let to = match target {
            ResetTo::Begin => held.start,
            ResetTo::End => held.end,
            ResetTo::Offset(offset) => offset.clamp(held.start, held.end),
        };
        Ok(QueueReset { queue, from: QueueOffset(0), to, ended: 0 })
    }

    /// Messages that arrive between this lookup and the reset are stamped later than any past time,
    /// so the offset found for a time stays correct. A future time resolves to the end.
    async fn reset_target(
        &self,
        topic: &Topic,
        queue: QueueId,
        spot: OffsetSpec,
        deadline: Instant,
    ) -> Result<ResetTo, Error> {
        Ok(match spot {
            OffsetSpec::Begin => ResetTo::Begin,
            OffsetSpec::End => ResetTo::End,
            OffsetSpec::Offset(offset) => ResetTo::Offset(offset),
            OffsetSpec::Time(time) if time > self.view.log_time() => ResetTo::End,
            OffsetSpec::Time(time) => {
                self.view.queue_range(topic, queue)?;
                ResetTo::Offset(self.view.seek(topic, queue, time, deadline).await?)
            }
        })
    }
}

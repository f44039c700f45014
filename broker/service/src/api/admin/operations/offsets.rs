//! Moves a consumer group past messages, or back to them.

use proto::admin::message_count::Kind;
use proto::admin::reset_offsets::To;
use proto::admin::{
    GroupTopic, OperationCursor, QueueReset, ResetOffsets, SkipRetries, TimerPlace,
};
use proto::{QueueId, QueueOffset, Timestamp};

use super::Run;
use crate::machine::TimerId;
use crate::operations::OffsetSpec;
use crate::operations::dead_letters::skip_retries::{RetryCursor, RetrySearch};
use crate::replica::{Error, SubscriptionKey};

impl Run<'_> {
    pub(super) async fn reset(&mut self, reset: &ResetOffsets) -> Result<(), Error> {
        let why = "must be begin, end, a time or an offset";
        let spot = match reset.to.ok_or(Error::BadSetting { field: "to", why })? {
            To::Begin(_) => OffsetSpec::Begin,
            To::End(_) => OffsetSpec::End,
            To::TimeMs(ms) => OffsetSpec::Time(Timestamp(ms)),
            To::Offset(offset) => OffsetSpec::Offset(QueueOffset(offset)),
        };
        let group = reset.group.parse()?;
        let topic = reset.topic.parse()?;
        let queue = reset.queue_id.map(QueueId);

        let offsets = &self.broker.offsets;
        let command = offsets.reset_command(group, topic, queue, spot, self.deadline).await?;
        let mut plans = offsets.plan_reset(&command).await?;
        if !self.is_plan {
            let applied = offsets.reset_offsets(&command, self.deadline).await?;
            offsets.reset_lock_holders(command.group, command.topic, &applied);
            for (plan, applied) in plans.iter_mut().zip(applied) {
                // A reset to the end also skips the messages that have arrived since the count.
                plan.skipped += applied.to.0.saturating_sub(plan.reset.to.0);
                plan.reset = applied;
            }
        }

        for plan in plans {
            self.outcome.add_effect(Kind::Skipped, &reset.topic, &reset.group, plan.skipped);
            self.outcome.add_effect(Kind::Replayed, &reset.topic, &reset.group, plan.replayed);
            self.outcome.queues.push(QueueReset {
                broker_name: self.outcome.broker_name.clone(),
                queue_id: plan.reset.queue.0,
                from_offset: plan.reset.from.0,
                to_offset: plan.reset.to.0,
                ended: plan.reset.ended,
                skipped: plan.skipped,
                replayed: plan.replayed,
            });
        }
        Ok(())
    }

    pub(super) async fn skip_retries(&mut self, skip: &SkipRetries) -> Result<(), Error> {
        let search = RetrySearch {
            group: skip.group.parse()?,
            topic: skip.topic.parse()?,
            dry_run: self.is_plan,
        };
        let from = match (self.cursor.timer, self.cursor.offset) {
            (Some(TimerPlace { due_ms, number }), _) => {
                RetryCursor::Timer(TimerId { due: Timestamp(due_ms), number })
            }
            (None, Some(offset)) => RetryCursor::Offset(QueueOffset(offset)),
            (None, None) => RetryCursor::START,
        };
        let page = self.broker.dead_letters.skip_retries(&search, from, self.deadline).await?;

        self.outcome.add_effect(Kind::Retries, &skip.topic, &skip.group, page.waiting + page.due);
        self.outcome.next = page.next.map(|next| match next {
            RetryCursor::Timer(TimerId { due, number }) => OperationCursor {
                timer: Some(TimerPlace { due_ms: due.0, number }),
                ..Default::default()
            },
            RetryCursor::Offset(offset) => {
                OperationCursor { offset: Some(offset.0), ..Default::default() }
            }
        });
        Ok(())
    }

    pub(super) async fn forget_topic(&mut self, names: &GroupTopic) -> Result<(), Error> {
        let SubscriptionKey { group, topic } = subscription(names)?;
        let retention = &self.broker.retention;
        let unread = retention.forget_topic(&group, &topic, self.is_plan, self.deadline).await?;

        self.outcome.is_absent = unread.is_none();
        self.outcome.add_effect(Kind::Unread, &names.topic, &names.group, unread.unwrap_or(0));
        Ok(())
    }

    pub(super) async fn release_handover(&mut self, names: &GroupTopic) -> Result<(), Error> {
        let SubscriptionKey { group, topic } = subscription(names)?;
        let held = self.broker.handover.release(group, topic, self.is_plan, self.deadline).await?;

        let messages = held.iter().map(|queue| queue.messages).sum();
        self.outcome.add_effect(Kind::HeldBack, &names.topic, &names.group, messages);
        self.outcome.is_absent = held.is_empty();
        self.outcome.released = held;
        Ok(())
    }

    pub(super) async fn release_rollout(&mut self, names: &GroupTopic) -> Result<(), Error> {
        let key = subscription(names)?;
        let mut statuses = self.broker.rollouts.statuses(&key.group);
        statuses.retain(|status| status.ordered && status.topic == names.topic);

        let is_released = self.broker.rollouts.release(&key, self.is_plan, self.deadline).await?;
        let waiting = statuses.iter().map(|status| status.waiting).sum();
        self.outcome.add_effect(Kind::HeldBack, &names.topic, &names.group, waiting);
        self.outcome.is_absent = !is_released;
        Ok(())
    }
}

fn subscription(names: &GroupTopic) -> Result<SubscriptionKey, Error> {
    Ok(SubscriptionKey { group: names.group.parse()?, topic: names.topic.parse()? })
}

//! Deletes the old messages of one topic, as far as [`Protection`] allows.

use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::RetentionOps;
use super::expire::{MAX_MESSAGES_PER_COMMAND, expire};
use super::protection::Protection;
use super::queues::{self, Heads};
use crate::machine::{ExpiryBounds, State};
use crate::monitoring::EvictionCause;
use crate::replica::Error;
use crate::store;

/// One deletion by age, in one topic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Trim<'a> {
    pub(super) topic: &'a Topic,
    pub(super) protection: &'a Protection,
    pub(super) bounds: ExpiryBounds,
    pub(super) cause: EvictionCause,
}

/// The result of a [`Trim`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Trimmed {
    pub(super) has_deleted: bool,
    /// Whether another step may delete more at once.
    pub(super) has_more: bool,
    /// Whether messages may stay that are old enough, because a consumer group waits for them.
    pub(super) is_held: bool,
}

impl std::ops::BitOrAssign for Trimmed {
    fn bitor_assign(&mut self, other: Self) {
        self.has_deleted |= other.has_deleted;
        self.has_more |= other.has_more;
        self.is_held |= other.is_held;
    }
}

impl Trim<'_> {
    /// The end of the messages that may be deleted, whatever their age.
    pub(super) fn allowed_end(
        &self,
        state: &State,
        queue: QueueId,
    ) -> Result<QueueOffset, store::Error> {
        match self.cause {
            EvictionCause::Time => Ok(self.protection.expiry_end(state, self.topic, queue)),
            EvictionCause::Disk | EvictionCause::Size => {
                self.protection.eviction_end(state, self.topic, queue)
            }
        }
    }

    /// The end of one command's worth of deletable messages that entered a queue before `since`.
    pub(super) fn step_end(
        &self,
        state: &State,
        queue: QueueId,
        since: Timestamp,
        trimmed: &mut Trimmed,
    ) -> Result<Option<QueueOffset>, store::Error> {
        let allowed = self.allowed_end(state, queue)?;
        if state.held_below(self.topic, queue, allowed) == 0 {
            trimmed.is_held = true;
            return Ok(None);
        }

        let old = state.older_than(self.topic, queue, since, MAX_MESSAGES_PER_COMMAND)?;
        let Some(old) = old else { return Ok(None) };

        // While a consumer group drains an old backlog, each round follows it by one step.
        trimmed.has_deleted = true;
        trimmed.is_held |= allowed < old;
        trimmed.has_more |= old <= allowed;
        Ok(Some(old.min(allowed)))
    }

    /// Trims the topic's queues, but not its lite topics.
    pub(super) async fn queues(
        &self,
        ops: &RetentionOps,
        heads: &mut Heads,
    ) -> Result<Trimmed, Error> {
        let mut trimmed = Trimmed::default();
        let mut ends = Vec::new();

        queues::visit_regular(&ops.view, self.topic, |state, queue, held| {
            let first = heads.time_of(state, self.topic, queue, held.start)?;
            if first.is_some_and(|time| time < self.bounds.first_before) {
                let end = self.step_end(state, queue, self.bounds.keep_since, &mut trimmed)?;
                ends.extend(end.map(|end| (queue, end)));
            }
            Ok(())
        })
        .await?;

        expire(ops, self.topic, ends, Some(self.cause)).await?;
        Ok(trimmed)
    }
}

//! Deletes idle lite topics, and the old messages of the others.

use std::time::Instant;

use proto::{QueueId, QueueOffset, Timestamp, lite::FIRST_QUEUE};

use super::RetentionOps;
use super::evictions::Eviction;
use super::expire::{PROPOSAL_TIMEOUT, QUEUES_AT_A_TIME, expire};
use super::trim::{Trim, Trimmed};
use crate::machine::{Command, LiteCommand, State};
use crate::replica::{Error, error};
use crate::store;

/// The deletions for some lite topics.
#[derive(Default)]
struct Steps {
    whole: Vec<QueueId>,
    ends: Vec<(QueueId, QueueOffset)>,
}

impl Trim<'_> {
    /// Trims the topic's lite topics. Those without a send since `idle_before` expire too.
    pub(super) async fn lite_topics(
        &self,
        ops: &RetentionOps,
        idle_before: Option<Timestamp>,
    ) -> Result<Trimmed, Error> {
        let view = &ops.view;
        let count = view.read(|state| state.lite_topic_count(self.topic));

        // A lite topic whose last message is older than the bounds counts as idle too.
        let delete_before = self.bounds.keep_since.max(idle_before.unwrap_or_default());

        // A scan locks the state, so it covers one page of lite topics at a time.
        let mut next_page = (count > 0).then_some(FIRST_QUEUE);
        let mut trimmed = Trimmed::default();
        while let Some(from) = next_page {
            let expiry =
                view.read(|state| state.lite_expiry(self.topic, from, delete_before, self.bounds));

            let idle = expiry.to_delete.into_iter().map(|queue| (queue, None));
            let active = expiry.to_trim.into_iter().map(|(queue, since)| (queue, Some(since)));
            let candidates: Vec<_> = idle.chain(active).collect();

            let mut steps = Steps::default();
            for chunk in candidates.chunks(QUEUES_AT_A_TIME as usize) {
                let planned = view.read(|state| {
                    for &(queue, since) in chunk {
                        if since.is_none() && self.may_delete_whole(state, queue)? {
                            steps.whole.push(queue);
                            continue;
                        }
                        let since = since.unwrap_or(delete_before);
                        let end = self.step_end(state, queue, since, &mut trimmed)?;
                        steps.ends.extend(end.map(|end| (queue, end)));
                    }
                    Ok(())
                });
                planned.map_err(|failure| error::store(&failure))?;
            }

            if !steps.whole.is_empty() {
                trimmed.has_deleted = true;
                self.delete_idle(ops, steps.whole, delete_before).await?;
            }
            expire(ops, self.topic, steps.ends, Some(self.cause)).await?;

            next_page = expiry.next;
            tokio::task::yield_now().await;
        }

        Ok(trimmed)
    }

    /// A lite topic with unread messages is trimmed first, even if they are given up, which counts
    /// them.
    fn may_delete_whole(&self, state: &State, queue: QueueId) -> Result<bool, store::Error> {
        let held = state.topic(self.topic).and_then(|topic| topic.offsets(queue));
        let Some(held) = held.filter(|held| !held.is_empty()) else { return Ok(true) };

        let is_awaited =
            state.waiters(self.topic, queue).iter().any(|waiter| waiter.from < held.end);
        Ok(!is_awaited && held.end <= self.allowed_end(state, queue)?)
    }

    /// Deletes whole lite topics. The command checks again that each is idle, so one that has
    /// received a message meanwhile stays.
    async fn delete_idle(
        &self,
        ops: &RetentionOps,
        queues: Vec<QueueId>,
        idle_before: Timestamp,
    ) -> Result<(), Error> {
        // An eviction is measured while the messages still exist, and reported once they are gone.
        let mut eviction = Eviction::default();
        for queue in &queues {
            eviction.add(Eviction::of(ops, self.topic, *queue, QueueOffset(u64::MAX)));
        }

        let command = LiteCommand::Expire { topic: self.topic.clone(), queues, idle_before };
        ops.replica.propose(&Command::Lite(command), Instant::now() + PROPOSAL_TIMEOUT).await?;

        eviction.report(ops, self.topic, self.cause);
        Ok(())
    }
}

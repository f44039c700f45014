//! Deletes the messages that entered a topic's queues before a time, for an operator.

use std::time::{Duration, Instant};

use proto::admin::PurgeMessagesResponse;
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::RetentionOps;
use super::expire::{MAX_CONCURRENT, MAX_MESSAGES_PER_COMMAND, expire};
use crate::machine::base::level;
use crate::machine::{Command, RecordPurge};
use crate::replica::Error;

/// A call starts no further step after this long, so that its counts arrive in time.
const WORK_TIME: Duration = Duration::from_secs(5);

impl RetentionOps {
    /// With `dry_run` it only counts. A topic that this broker group lacks has no messages.
    pub(crate) async fn purge(
        &self,
        topic: &Topic,
        before: Timestamp,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<PurgeMessagesResponse, Error> {
        self.replica.catch_up(deadline).await?;
        let until = Instant::now() + WORK_TIME;
        let queues: Vec<_> = self.view.read(|state| {
            let Some(known) = state.topic(topic) else { return Vec::new() };
            let has_messages = |queue: &_| known.offsets(*queue).is_some_and(|it| !it.is_empty());
            known.queues_from(QueueId(0)).filter(has_messages).collect()
        });
        if queues.is_empty() && !dry_run {
            // The messages have expired, but their keys may not have.
            self.record_purge(topic, before, deadline).await?;
        }

        let mut response = PurgeMessagesResponse::default();
        for queues in queues.chunks(MAX_CONCURRENT) {
            let mut ends = Vec::new();
            for queue in queues {
                ends.push((*queue, self.view.seek(topic, *queue, before, deadline).await?));
            }
            if !dry_run {
                self.record_purge(topic, before, deadline).await?;
            }

            let step = if dry_run { u64::MAX } else { MAX_MESSAGES_PER_COMMAND };
            loop {
                if Instant::now() >= until {
                    response.has_more = true;
                    return Ok(response);
                }
                let ends = self.count_step(topic, &ends, step, &mut response);
                if dry_run || ends.is_empty() {
                    break;
                }
                expire(self, topic, ends, None).await?;
            }
        }
        if !dry_run {
            tracing::info!(%topic, messages = response.messages, "messages purged");
        }
        Ok(response)
    }

    /// Frees the deduplication keys of the messages for corrected ones. This must follow the choice
    /// of the messages and precede their deletion, so that it covers all of them after any failure.
    async fn record_purge(
        &self,
        topic: &Topic,
        before: Timestamp,
        deadline: Instant,
    ) -> Result<(), Error> {
        let now = self.view.now();
        if self.view.level() < level::EXACT_KEYS
            || !self.view.read(|state| state.has_keys(topic, now))
        {
            return Ok(());
        }

        let command = Command::RecordPurge(RecordPurge { topic: topic.clone(), before });
        self.replica.administer(&command, deadline).await
    }

    /// Counts up to `step` messages of each queue below its end. Returns the ends of those.
    fn count_step(
        &self,
        topic: &Topic,
        ends: &[(QueueId, QueueOffset)],
        step: u64,
        counts: &mut PurgeMessagesResponse,
    ) -> Vec<(QueueId, QueueOffset)> {
        self.view.read(|state| {
            let mut steps = Vec::new();
            for &(queue, end) in ends {
                let Some(held) = state.topic(topic).and_then(|it| it.offsets(queue)) else {
                    continue;
                };
                let count = end.min(held.end).0.saturating_sub(held.start.0).min(step);
                if count == 0 {
                    continue;
                }
                let end = (queue, QueueOffset(held.start.0 + count));
                counts.messages += count;
                if !topic.is_dead_letters() {
                    counts.unread += state.most_unread(topic, &[end]);
                }
                steps.push(end);
            }
            steps
        })
    }
}

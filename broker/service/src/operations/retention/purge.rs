//! Deletes the messages that entered a topic's queues before a time, for an operator.

use std::time::{Duration, Instant};

use proto::admin::{OperationCursor, Outcome, message_count::Kind};
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::expire::{MAX_CONCURRENT, MAX_MESSAGES_PER_COMMAND, expire};
use super::{RetentionOps, queues};
use crate::machine::{Command, RecordPurge};
use crate::replica::Error;

/// A call starts no further step after this long, so that its counts arrive in time.
const WORK_TIME: Duration = Duration::from_secs(5);

/// The messages that one command for each queue deletes.
#[derive(Default)]
struct Step {
    ends: Vec<(QueueId, QueueOffset)>,
    messages: u64,
    unread: u64,
}

impl RetentionOps {
    /// With `dry_run` it only counts. A topic that this broker group lacks has no messages.
    pub(crate) async fn purge(
        &self,
        topic: &Topic,
        before: Timestamp,
        dry_run: bool,
        outcome: &mut Outcome,
        deadline: Instant,
    ) -> Result<(), Error> {
        // A stale state would miss messages that were acknowledged before this call.
        self.replica.catch_up(deadline).await?;
        let stop_at = Instant::now() + WORK_TIME;

        let queues = self.queues_with_messages(topic);
        if queues.is_empty() && !dry_run {
            // The messages have expired, but their keys may not have.
            self.record_purge(topic, before, deadline).await?;
        }

        for batch in queues.chunks(MAX_CONCURRENT) {
            // 1. Choose the messages by offset, so that later sends are not purged.
            let mut ends = Vec::new();
            for queue in batch {
                ends.push((*queue, self.view.seek(topic, *queue, before, deadline).await?));
            }

            // 2. Free their deduplication keys.
            if !dry_run {
                self.record_purge(topic, before, deadline).await?;
            }

            // 3. Delete them in steps. A dry run moves no queue's start, so it counts all at once.
            let step = if dry_run { u64::MAX } else { MAX_MESSAGES_PER_COMMAND };
            loop {
                if Instant::now() >= stop_at {
                    // A further call of a dry run would count the same messages.
                    outcome.is_incomplete = dry_run;
                    outcome.next = (!dry_run).then(OperationCursor::default);
                    return Ok(());
                }

                let step = self.count_step(topic, &ends, step);
                let is_last = dry_run || step.ends.is_empty();
                if !is_last {
                    expire(self, topic, step.ends, None).await?;
                }
                outcome.add_effect(Kind::Stored, topic.as_str(), "", step.messages);
                outcome.add_effect(Kind::UnreadBySlowest, topic.as_str(), "", step.unread);
                if is_last {
                    break;
                }
            }
        }

        if !dry_run {
            tracing::info!(%topic, before_ms = before.0, "messages purged");
        }
        Ok(())
    }

    /// The messages in the queues and lite topics of a topic.
    pub(crate) async fn stored_messages(&self, topic: &Topic) -> Result<u64, Error> {
        let mut count = 0;
        queues::visit(&self.view, topic, |_, _, held| {
            count += held.end.0 - held.start.0;
            Ok(())
        })
        .await?;
        Ok(count)
    }

    fn queues_with_messages(&self, topic: &Topic) -> Vec<QueueId> {
        self.view.read(|state| {
            let Some(known) = state.topic(topic) else { return Vec::new() };
            let has_messages =
                |queue: &QueueId| known.offsets(*queue).is_some_and(|offsets| !offsets.is_empty());
            known.queues_from(QueueId(0)).filter(has_messages).collect()
        })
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
        if !self.view.read(|state| state.has_keys(topic, now)) {
            return Ok(());
        }

        let command = Command::RecordPurge(RecordPurge { topic: topic.clone(), before });
        self.replica.administer(&command, deadline).await
    }

    /// Counts up to `step` messages of each queue below its end.
    fn count_step(&self, topic: &Topic, ends: &[(QueueId, QueueOffset)], step: u64) -> Step {
        self.view.read(|state| {
            let mut counts = Step::default();
            for &(queue, end) in ends {
                let Some(held) = state.topic(topic).and_then(|topic| topic.offsets(queue)) else {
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
                counts.ends.push(end);
            }
            counts
        })
    }
}

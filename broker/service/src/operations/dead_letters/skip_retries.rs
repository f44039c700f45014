//! Counts or skips the retries that classic consumers have left of one topic.
//!
//! A retry waits as a timer, and then in `%RETRY%group`, beside those of the consumer group's other
//! topics. Only its message tells the topic. The search reads the timers first, so a retry that
//! becomes due meanwhile is found in the queue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use gateway_core::run_blocking;
use prost::Message as _;
use proto::{ConsumerGroup, Queue, QueueOffset, Timestamp, Topic, classic, remoting};

use super::{DeadLetterOps, retry::source_topic};
use crate::machine::dead_letters::SkipRetries;
use crate::machine::{Command, Outcome, PendingTimer, Recall, RecallOutcome, SendBack, TimerId};
use crate::replica::Error;

/// A page takes no further step after this time.
const PAGE_TIME: Duration = Duration::from_secs(2);
/// Maximum messages that one step reads.
const STEP_MESSAGES: usize = 256;
/// Maximum timers of all topics that one step scans.
const STEP_TIMERS: usize = 10_000;

/// The retries to search for.
#[derive(Debug, Clone)]
pub(crate) struct RetrySearch {
    pub(crate) group: ConsumerGroup,
    /// The consumer group's retry topic stands for all topics.
    pub(crate) topic: Topic,
    /// Counts the retries, and keeps them.
    pub(crate) dry_run: bool,
}

/// The position at which a search goes on.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RetryCursor {
    Timer(TimerId),
    Offset(QueueOffset),
}

impl RetryCursor {
    pub(crate) const START: Self = Self::Timer(TimerId { due: Timestamp(0), number: 0 });
}

/// The retries that one call has counted or skipped.
#[derive(Debug, Default)]
pub(crate) struct RetryPage {
    pub(crate) waiting: u64,
    pub(crate) due: u64,
    /// `None` on the last page.
    pub(crate) next: Option<RetryCursor>,
}

impl DeadLetterOps {
    /// Counts or skips retries for about [`PAGE_TIME`].
    pub(crate) async fn skip_retries(
        self: &Arc<Self>,
        search: &RetrySearch,
        from: RetryCursor,
        deadline: Instant,
    ) -> Result<RetryPage, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        if self.view.topic(&remoting::retry_topic(&search.group)).is_none() {
            return Ok(RetryPage::default());
        }

        let until = Instant::now() + PAGE_TIME;
        let mut page = RetryPage { next: Some(from), ..RetryPage::default() };
        while let Some(cursor) = page.next.filter(|_| Instant::now() < until) {
            let step = match cursor {
                RetryCursor::Timer(from) => self.skip_waiting(search, from, deadline).await?,
                RetryCursor::Offset(from) => self.skip_due(search, from, deadline).await?,
            };
            page.waiting += step.waiting;
            page.due += step.due;
            page.next = step.next;
        }

        let RetrySearch { group, topic, dry_run } = search;
        if !dry_run && page.waiting + page.due > 0 {
            tracing::info!(%group, %topic, page.waiting, page.due, "retries skipped");
        }
        Ok(page)
    }

    /// One step among the timers.
    async fn skip_waiting(
        self: &Arc<Self>,
        search: &RetrySearch,
        from: TimerId,
        deadline: Instant,
    ) -> Result<RetryPage, Error> {
        let ops = Arc::clone(self);
        let owned = search.clone();
        let (timers, next) = run_blocking(move || ops.find_waiting(&owned, from)).await?;
        let next = Some(next.map_or(RetryCursor::Offset(QueueOffset(0)), RetryCursor::Timer));
        if search.dry_run {
            return Ok(RetryPage { waiting: timers.len() as u64, due: 0, next });
        }

        let retries = remoting::retry_topic(&search.group);
        let recalls = timers.into_iter().map(|timer| {
            let command = Command::Recall(Recall { topic: retries.clone(), timer });
            self.replica.submit(command.encode(), deadline)
        });
        let mut outcomes = try_join_all(recalls).await?;
        outcomes.retain(|outcome| *outcome == Outcome::Recalled(RecallOutcome::Done));
        Ok(RetryPage { waiting: outcomes.len() as u64, due: 0, next })
    }

    /// Returns the matching timers of one step, and the start of the next.
    fn find_waiting(
        &self,
        search: &RetrySearch,
        from: TimerId,
    ) -> Result<(Vec<TimerId>, Option<TimerId>), Error> {
        let retries = remoting::retry_topic(&search.group);
        if self.view.timers_pending_of(&retries) == 0 {
            return Ok((Vec::new(), None));
        }

        let (_, page) = self.view.list_timers(&retries, from, STEP_MESSAGES, STEP_TIMERS)?;
        let mut found = Vec::new();
        for PendingTimer { timer, position, len, .. } in page.timers {
            let read = || {
                classic::Message::decode(self.view.read_bytes(position, len)?)
                    .map_err(|error| Error::unreadable(position, len, &error))
            };
            if search.topic == retries
                || (!self.view.is_lost(position)
                    && source_topic(&read()?, &retries)? == search.topic)
            {
                found.push(timer);
            }
        }
        Ok((found, page.next))
    }

    /// One step in the retry topic.
    async fn skip_due(
        self: &Arc<Self>,
        search: &RetrySearch,
        from: QueueOffset,
        deadline: Instant,
    ) -> Result<RetryPage, Error> {
        let ops = Arc::clone(self);
        let owned = search.clone();
        let (offsets, next) = run_blocking(move || ops.find_due(&owned, from)).await?;
        let due = offsets.len() as u64;

        if !search.dry_run && due > 0 {
            let command = SkipRetries { group: search.group.clone(), offsets };
            self.replica.administer(&Command::SkipRetries(command), deadline).await?;
        }
        Ok(RetryPage { waiting: 0, due, next: next.map(RetryCursor::Offset) })
    }

    /// Returns the matching entries of one step, and the start of the next.
    fn find_due(
        &self,
        search: &RetrySearch,
        from: QueueOffset,
    ) -> Result<(Vec<QueueOffset>, Option<QueueOffset>), Error> {
        let RetrySearch { group, topic, .. } = search;
        let queue = Queue { topic: remoting::retry_topic(group), id: SendBack::QUEUE };
        let held = self.view.queue_range(&queue.topic, queue.id)?;
        let committed = self.view.committed_offset(group, &queue.topic, queue.id);
        let start = from.max(held.start).max(committed.unwrap_or_default());

        let mut found = Vec::new();
        let mut next = start;
        for offset in (start.0..held.end.0).take(STEP_MESSAGES).map(QueueOffset) {
            let read = || self.messages.classic_message(&queue, offset);
            if self.view.read(|state| state.is_for(group, &queue.topic, queue.id, offset))
                && (*topic == queue.topic || source_topic(&read()?, &queue.topic)? == *topic)
            {
                found.push(offset);
            }
            next = offset.next();
        }
        Ok((found, (next < held.end).then_some(next)))
    }
}

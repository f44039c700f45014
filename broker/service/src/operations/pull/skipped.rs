//! Finds the messages that a classic consumer skips without a commit, so that neither a hand-over nor
//! retention waits for them. `handover/skipped.rs` and `retention/rejected.rs` keep the results.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::ErrorChain;
use proto::{ConsumerGroup, Filter, Queue, QueueOffset, TagFilter, Topic};

use super::PullOps;
use super::output::Format;
use super::scan::Found;
use crate::operations::messages::Pull;
use crate::replica::{Error, RESPONSE_BYTES, SubscriptionKey};

/// How long one pull searches. The next one continues the search.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

impl PullOps {
    /// Whether a pull from `offset` may show that a hand-over waits for skipped messages.
    pub(super) fn may_have_skipped(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        offset: QueueOffset,
    ) -> bool {
        let Queue { topic, id } = queue;
        self.view.read(|state| {
            if state.catalog.placement_history(topic).is_none()
                || state.subscribed_since(group, topic).is_none()
            {
                return false;
            }

            // Without a commit, every pull counts: the lowest shows where the consumer has started.
            let has_commit = state.committed_offset(group, topic, *id).is_some();
            let next = state.next_offset(group, topic, *id);
            state.placement_end(topic, *id, next).is_some_and(|end| end <= offset || !has_commit)
        })
    }

    pub(super) fn note_read(&self, pull: &Pull) {
        let queue = Queue { topic: pull.topic.clone(), id: pull.queue };
        self.handover.note_read(&pull.group, queue, pull.offset);
    }

    /// Looks for the first message that the consumer has pulled, but not committed.
    pub(super) async fn note_skipped(self: &Arc<Self>, pull: &Pull, queue: Queue) {
        let mut run = self.handover.skipped_run(&pull.group, &queue, &pull.filter, pull.offset);
        let deadline = pull.deadline.min(Instant::now() + SEARCH_TIMEOUT);
        let mut probe = Pull { offset: run.end, batch: 1, deadline, ..pull.clone() };

        if !run.has_commit()
            && let Ok(start) = self.offsets.default_start(&pull.group, &queue, deadline).await
        {
            probe.offset = probe.offset.max(start.min(run.lowest_pull));
        }
        if let Err(error) = self.skip_filtered(&mut probe, pull.offset).await {
            tracing::debug!(%queue, error = %ErrorChain(&error), "failed to find skipped messages; the next pull retries");
        }

        run.end = probe.offset.min(pull.offset);
        self.handover.put_skipped_run(probe.group, queue, run);
    }

    /// The consumer groups of a topic whose members are all pull consumers with the same filter.
    pub(crate) fn pull_filters(&self, topic: &Topic) -> Vec<(ConsumerGroup, Filter)> {
        let classic = &self.clients.classic;
        let filter_of = |group: String| {
            let expression = classic.subscription(&group, topic.as_str())?.filter;
            let filter = self.clients.filters.filter(expression.as_ref()).ok()?;
            let key = SubscriptionKey { group: group.parse().ok()?, topic: topic.clone() };
            let has_share = || self.view.read(|state| state.share(&key.group, topic).is_some());
            if filter == Filter::Tags(TagFilter::ALL) && !has_share() {
                return None;
            }

            let is_agreed = classic.has_only_pull_consumers(&group, topic.as_str())
                && classic.filters_of(&group, topic.as_str()).len() == 1
                && !self.rollouts.may_have_filters(&key);
            is_agreed.then_some((key.group, filter))
        };
        classic.groups_of(topic.as_str()).into_iter().filter_map(filter_of).collect()
    }

    /// The first of these offsets whose message matches, or the one at which the search has ended.
    pub(crate) async fn first_match(
        self: &Arc<Self>,
        group: &ConsumerGroup,
        queue: Queue,
        filter: &Filter,
        offsets: Range<QueueOffset>,
        deadline: Instant,
    ) -> QueueOffset {
        let mut probe = Pull {
            client: None,
            group: group.clone(),
            topic: queue.topic,
            queue: queue.id,
            offset: offsets.start,
            filter: filter.clone(),
            batch: 1,
            wait_until: Instant::now(),
            deadline,
        };
        if let Err(error) = self.skip_filtered(&mut probe, offsets.end).await {
            tracing::debug!(topic = %probe.topic, error = %ErrorChain(&error), "failed to find rejected messages; the next round retries");
        }
        probe.offset
    }

    /// Advances the probe until a message matches its filter, or until it has reached `end`.
    async fn skip_filtered(
        self: &Arc<Self>,
        probe: &mut Pull,
        end: QueueOffset,
    ) -> Result<(), Error> {
        // Keeps the last fetched block cached.
        let mut _block;
        while probe.offset < end && Instant::now() < probe.deadline {
            let scan = match self.scan_from(probe, RESPONSE_BYTES) {
                Ok(Found::Entries(scan)) => scan,
                Ok(
                    Found::Nothing
                    | Found::PullAgain
                    | Found::PendingReset
                    | Found::Fenced(_)
                    | Found::Misplaced(_),
                ) => break,
                Err(Error::NotCached(key)) => {
                    _block = self.view.fetch(key, probe.deadline).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };

            let pulled = self.read(probe, scan, Format::ClassicMessages, RESPONSE_BYTES).await?;
            if let Some((offset, _)) = pulled.delivered.first() {
                probe.offset = *offset;
                break;
            }
            probe.offset = pulled.next;
            tokio::task::consume_budget().await;
        }
        Ok(())
    }
}

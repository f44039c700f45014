//! Finds the messages that a pull consumer's filter rejects, so that its offset does not hold them.
//!
//! A lite pull consumer commits only the messages that it got, and would move back an offset that the
//! broker had advanced. So the leader looks for the first match after each offset, and keeps the
//! result in memory. It counts only while the members are connected and agree on their filter.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use proto::{ConsumerGroup, Filter, Queue, QueueId, QueueOffset, Topic};

use super::RetentionOps;
use super::limits::TopicLimits;
use super::queues;
use crate::machine::{State, Waiter};
use crate::replica::Error;
use crate::store::TopicId;

/// How long one round searches. The next one continues.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(250);

/// The rejected messages of one topic, by consumer group.
#[derive(Debug, Default)]
pub(crate) struct Rejected(HashMap<ConsumerGroup, Runs>);

/// In each queue, messages from the consumer group's offset on, none of which matches.
#[derive(Debug)]
struct Runs {
    filter: Filter,
    /// Offsets mean other messages in a topic that was created again.
    topic_id: Option<TopicId>,
    by_queue: BTreeMap<QueueId, Range<QueueOffset>>,
}

impl Rejected {
    /// The waiters of a queue, each from the first message that it may want.
    pub(super) fn waiters(&self, state: &State, topic: &Topic, queue: QueueId) -> Vec<Waiter> {
        let mut waiters = state.waiters(topic, queue);
        for waiter in waiters.iter_mut().filter(|waiter| !waiter.is_dead_letters) {
            let runs = self.0.get(&waiter.group);
            let runs = runs.filter(|runs| runs.topic_id == state.catalog.topics.id(topic));
            if let Some(run) = runs.and_then(|runs| runs.by_queue.get(&queue))
                && run.contains(&waiter.from)
            {
                waiter.from = run.end;
            }
        }
        waiters
    }
}

/// The results of the last round.
#[derive(Debug, Default)]
pub(super) struct RejectedByTopic(RwLock<HashMap<Topic, Arc<Rejected>>>);

impl RejectedByTopic {
    pub(super) fn of(&self, topic: &Topic) -> Option<Arc<Rejected>> {
        self.0.read().get(topic).cloned()
    }

    pub(super) fn clear(&self) {
        self.0.write().clear();
    }
}

impl RetentionOps {
    /// Continues the search, and adds its results to the protection of each topic.
    pub(super) async fn find_rejected(&self, topics: &mut [TopicLimits]) -> Result<(), Error> {
        let deadline = Instant::now() + SEARCH_TIMEOUT;
        let known = std::mem::take(&mut *self.rejected.0.write());

        let mut found = HashMap::new();
        for TopicLimits { topic, protection, .. } in topics {
            tokio::task::consume_budget().await;

            let mut rejected = Rejected::default();
            for (group, filter) in self.pull.pull_filters(topic) {
                let before = known.get(topic).and_then(|known| known.0.get(&group));
                let runs = self.search(topic, &group, filter, before, deadline).await?;
                rejected.0.insert(group, runs);
            }
            if !rejected.0.is_empty() {
                let rejected = protection.rejected.insert(Arc::new(rejected));
                found.insert(topic.clone(), Arc::clone(rejected));
            }
        }

        *self.rejected.0.write() = found;
        Ok(())
    }

    async fn search(
        &self,
        topic: &Topic,
        group: &ConsumerGroup,
        filter: Filter,
        before: Option<&Runs>,
        deadline: Instant,
    ) -> Result<Runs, Error> {
        let topic_id = self.view.read(|state| state.catalog.topics.id(topic));
        let before = before.filter(|runs| runs.filter == filter && runs.topic_id == topic_id);

        let mut unread = Vec::new();
        queues::visit_regular(&self.view, topic, |state, queue, held| {
            let waiters = state.waiters(topic, queue).into_iter();
            let own = waiters.filter(|waiter| waiter.group == *group && waiter.from < held.end);
            unread.extend(own.map(|waiter| (queue, waiter.from..held.end)));
            Ok(())
        })
        .await?;

        let mut by_queue = BTreeMap::new();
        for (id, offsets) in unread {
            let run = before.and_then(|runs| runs.by_queue.get(&id));
            let run = run.filter(|run| run.contains(&offsets.start));
            let rest = run.map_or(offsets.start, |run| run.end)..offsets.end;

            let queue = Queue { topic: topic.clone(), id };
            let end = self.pull.first_match(group, queue, &filter, rest, deadline).await;
            by_queue.insert(id, offsets.start..end);
        }

        Ok(Runs { filter, topic_id, by_queue })
    }
}

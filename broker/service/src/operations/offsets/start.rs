//! Chooses where a classic consumer group starts in a queue in which it has no offset.
//!
//! A client that gets "no offset" usually starts at the queue's end. That is right only for a group
//! that is new to the whole topic. Any other group would skip messages, so the leader chooses.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use proto::classic::Consumer;
use proto::classic::commit::Rewind;
use proto::{ConsumerGroup, Queue, QueueOffset, Timestamp, Topic};

use super::OffsetOps;
use crate::machine::{CommitOffset, Subscribe};
use crate::operations::clients::consumer;
use crate::replica::Error;
use crate::replica::error::store;

/// Maximum commits in flight for one pop, however many queues the topic has.
const MAX_CONCURRENT_COMMITS: usize = 256;
/// A queue is young while its first message ever is this close to the end of the log.
const YOUNG_BYTES: u64 = 4 << 30;
/// How long the members of a new group have to find their own starting offsets.
const START_WINDOW: Duration = Duration::from_secs(60);
const FROM_TIMESTAMP: &str = "CONSUME_FROM_TIMESTAMP";

impl OffsetOps {
    /// `None` if the client is to choose. Like RocketMQ, it starts a group at 0 in a young queue, so
    /// that a consumer with default settings gets the messages that were sent just before it.
    pub(super) async fn start_offset(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        zero_if_young: bool,
        deadline: Instant,
    ) -> Result<Option<QueueOffset>, Error> {
        let Queue { topic, id } = queue;
        let clients = self.clients.classic_consumers(group.as_str()).await?;
        let members: Vec<_> =
            clients.iter().filter_map(|client| consumer(client, group.as_str())).collect();
        if !zero_if_young {
            return Ok(None);
        }
        let since = self.view.read(|state| state.subscribed_since(group, topic));
        // A hand-over must hold even a consumer that pulls before its first heartbeat.
        let is_held = || self.view.read(|state| state.holds_subscribers(topic, 0));
        if since.is_none() && (!members.is_empty() || is_held()) {
            self.subscribe(group, topic, deadline).await?;
        }
        let by_time = members.iter().any(|member| member.consume_from_where == FROM_TIMESTAMP);
        if !by_time && self.is_young(queue)? {
            return Ok(Some(QueueOffset(0)));
        }
        let Some(since) = since else { return Ok(None) };
        if !members.is_empty() && members.iter().all(|member| starts_at_end(member)) {
            return self.view.seek(topic, *id, since, deadline).await.map(Some);
        }
        let opened = self.view.read(|state| Some(state.topic(topic)?.queue_config().opened));
        if opened <= Some(since) && self.view.now() < since.plus(START_WINDOW) {
            return Ok(None);
        }
        Ok(Some(self.view.queue_range(topic, *id)?.start))
    }

    /// Where a consumer with default settings has started, if its group has no offset in the queue.
    pub(crate) async fn default_start(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        deadline: Instant,
    ) -> Result<QueueOffset, Error> {
        if self.is_young(queue)? {
            return Ok(QueueOffset(0));
        }

        let since = self.view.read(|state| state.subscribed_since(group, &queue.topic));
        self.view.seek(&queue.topic, queue.id, since.unwrap_or_default(), deadline).await
    }

    /// For a pop from the end: gives the group an offset in each queue where it has none. That is 0
    /// in a young queue, else where the queue ended when the group first read the topic.
    pub(crate) async fn start_at_end(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        let unstarted = || {
            let mut queues = self.view.queue_ends(topic);
            queues.retain(|(id, ..)| self.view.committed_offset(group, topic, *id).is_none());
            queues
        };
        if unstarted().is_empty() {
            return Ok(());
        }
        self.replica.catch_up(deadline).await?;
        self.subscribe(group, topic, deadline).await?;
        let since = self.view.read(|state| state.subscribed_since(group, topic));
        let commits = stream::iter(unstarted()).map(|(id, start, end)| async move {
            let offset = match since {
                _ if self.is_young(&Queue { topic: topic.clone(), id })? => start,
                Some(since) => self.view.seek(topic, id, since, deadline).await?,
                None => end,
            };
            let commit =
                CommitOffset { group: group.clone(), topic: topic.clone(), queue: id, offset };
            self.classic_commit(commit, Rewind::Never, deadline).await.map(drop)
        });
        commits.buffer_unordered(MAX_CONCURRENT_COMMITS).try_collect().await
    }

    /// Records that the group reads the topic from now on, unless it did before.
    async fn subscribe(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        // After every message that is stored already, also one of this millisecond.
        let since = self.view.now().max(Timestamp(self.view.log_time().0 + 1));
        let subscribe = Subscribe { group: group.clone(), topic: topic.clone(), since };
        self.catalog.add_subscriptions(vec![subscribe], deadline).await
    }

    fn is_young(&self, Queue { topic, id }: &Queue) -> Result<bool, Error> {
        let log_end = self.replica.group.log_span().map_or(0, |span| span.end.0);
        let first = self.view.read(|state| match state.object_of(topic, *id, QueueOffset(0))? {
            Some(object) => Ok(Some(object.record.log_position)),
            None => Ok(state.entry(topic, *id, QueueOffset(0))?.map(|entry| entry.position.0)),
        });
        Ok(match first.map_err(|error| store(&error))? {
            Some(first) => log_end.saturating_sub(first) <= YOUNG_BYTES,
            None => self.view.queue_range(topic, *id)?.end == QueueOffset(0),
        })
    }
}

/// Only push consumers count: pull consumers may report this value whatever their setting is.
fn starts_at_end(member: &Consumer) -> bool {
    member.consume_type == "CONSUME_PASSIVELY"
        && member.consume_from_where == "CONSUME_FROM_LAST_OFFSET"
}

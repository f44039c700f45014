//! Applies `PutTopic`, which erases drained queues beyond a topic's queue count. Only replayed
//! commands lower that count; leaders do so with `PutQueues`, which erases nothing.

use proto::QueueId;

use crate::machine::base::{Outcome, Rejection};
use crate::machine::catalog::keys::{queue_head, topic_metadata};
use crate::machine::catalog::{self, PutTopic, TopicState};
use crate::machine::state::State;
use crate::store::{self, TopicId};

impl State {
    pub(crate) fn put_topic(&mut self, c: PutTopic) -> Result<Outcome, store::Error> {
        let Some((id, known)) = self.catalog.topics.find(&c.topic) else {
            return Ok(self.catalog.create_topic(&mut self.core, c));
        };
        let current = known.config();
        let unchanged = Outcome::TopicPut { created: false, version: current.version };
        if c.create_only || *current == c.config {
            return Ok(unchanged);
        }
        if c.config.version <= current.version {
            let current = current.version;
            return Ok(Outcome::Rejected(Rejection::StaleVersion { current }));
        }
        if let Err(rejection) =
            self.catalog.check_queue_limit(&self.core, &c.topic, c.config.queues)
        {
            return Ok(Outcome::Rejected(rejection));
        }
        let version = c.config.version;
        catalog::keys::topic::put(&mut self.core.batch, id, &c.topic, &c.config);
        self.catalog.topics.replace(id, c.config);
        self.close_drained(id)?;
        self.catalog.topic_changed(&mut self.core, c.topic);
        Ok(Outcome::TopicPut { created: false, version })
    }

    /// Makes drained queues beyond the topic's queue count unreadable, from the last one down to
    /// the first that is not drained. Returns whether any was closed.
    pub(crate) fn close_drained(&mut self, id: TopicId) -> Result<bool, store::Error> {
        let readable_before = self.catalog.topics.get(id).readable();

        // Readable queues have consecutive ids, so only the last one can be closed.
        while let Some(last) = surplus(self.catalog.topics.get(id))
            && self.is_drained(id, last)
        {
            self.erase_last_queue(id, last)?;
        }

        let topic = self.catalog.topics.get(id);
        topic_metadata::put(&mut self.core.batch, id, topic.metadata());
        Ok(topic.readable() < readable_before)
    }

    /// Deletes the messages of a topic's last readable queue, and closes the queue.
    fn erase_last_queue(&mut self, id: TopicId, last: QueueId) -> Result<(), store::Error> {
        // The entries go first, while the queue's head still covers them.
        let open_head = *self.catalog.topics.get(id).head(last).expect("it is readable");
        self.queues.remove_entries(&mut self.core.batch, &self.catalog, id, last, open_head.max)?;

        let (queue, closed_head) = self.catalog.topics.close_last(id);
        queue_head::put(&mut self.core.batch, id, queue, &closed_head);

        let erased = open_head.min..open_head.max;
        self.dead_letters.delete_origins(&mut self.core, &self.catalog, id, queue, &erased);
        self.dead_letters.copies.expire(&mut self.core.batch, id, queue, &erased)?;
        self.tier_applier().drop_expired(id)
    }

    /// Whether the queue is empty, or consumed by every subscribed group. While there is no such
    /// group, messages count as unconsumed.
    pub(crate) fn is_drained(&self, id: TopicId, queue: QueueId) -> bool {
        let head = self.catalog.topics.get(id).head(queue).expect("it is readable");
        let is_empty = head.min == head.max;

        let groups = self.subscriptions.groups_of(id);
        let all_have_consumed = groups.iter().all(|group| {
            let subscription = self.subscriptions.get(*group, id).expect("it was listed");
            let progress = subscription.of(queue);
            head.max <= progress.next && progress.in_flight == 0
        });
        let is_consumed = all_have_consumed && !groups.is_empty();

        // A message that a rollout has set aside lies below the group's offset, but is unconsumed.
        is_empty || (is_consumed && !self.rollouts.has_messages(id, queue))
    }
}

/// The last readable queue, if it is beyond the topic's queue count.
fn surplus(topic: &TopicState) -> Option<QueueId> {
    (topic.readable() > topic.config().queues.max(1)).then(|| QueueId(topic.readable() - 1))
}

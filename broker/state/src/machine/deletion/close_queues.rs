//! Applies `PutTopic` and `CloseQueues`, which erase drained queues beyond a topic's write count.
//! That is needed to replay older logs; leaders now change queue counts with `PutQueues`.

use proto::{QueueId, Topic};

use crate::machine::base::{Outcome, Rejection};
use crate::machine::catalog::keys::{queue_head, topic_metadata};
use crate::machine::catalog::{self, CloseQueues, PutTopic, TopicState};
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

    pub(crate) fn close_queues(&mut self, c: CloseQueues) -> Result<Outcome, store::Error> {
        let Some(id) = self.catalog.topics.id(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        if self.close_drained(id)? {
            self.catalog.topic_changed(&mut self.core, c.topic);
        }
        Ok(Outcome::Done)
    }

    /// Makes drained queues beyond the topic's queue count unreadable, from the last one down to
    /// the first that is not drained. Returns whether any was closed.
    fn close_drained(&mut self, id: TopicId) -> Result<bool, store::Error> {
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

    /// Topics whose last queue can be closed.
    pub fn closable(&self) -> impl Iterator<Item = &Topic> {
        self.catalog.topics.iter().filter_map(|topic| {
            let last = surplus(topic)?;
            let id = self.catalog.topics.id(topic.name())?;
            self.is_drained(id, last).then_some(topic.name())
        })
    }

    /// Whether any topic has surplus queues left to close.
    #[must_use]
    pub fn is_shrinking(&self) -> bool {
        self.catalog.topics.iter().any(|topic| surplus(topic).is_some())
    }

    /// Whether the queue is empty, or consumed by every subscribed group. While there is no such
    /// group, messages count as unconsumed.
    pub(super) fn is_drained(&self, id: TopicId, queue: QueueId) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{
        Script, append, config, handle, message, pick, pop, put_topic, topic,
    };
    use crate::machine::apply::table::Command;

    fn put(queues: u32, version: u64) -> Command {
        put_topic("orders", config(queues, version))
    }

    fn close() -> Command {
        Command::CloseQueues(CloseQueues { topic: topic() })
    }

    fn readable(script: &Script) -> u32 {
        script.state.topic(&topic()).unwrap().readable()
    }

    #[test]
    fn a_queue_that_is_to_go_takes_nothing_and_is_read_until_it_is_drained() {
        let mut script = Script::with_queues(3);
        (0..3).for_each(|queue| drop(script.appends(queue, &[message("m")])));
        assert_eq!(script.execute(put(1, 2)), Outcome::TopicPut { created: false, version: 2 });
        let refused = Outcome::Rejected(Rejection::QueueNotFound { queues: 1 });
        assert_eq!(script.appends(1, &[message("late")]), refused);
        script.execute(close());
        assert_eq!(readable(&script), 3, "nobody has consumed it");

        let picks = vec![pick(1, 0..1, &[0]), pick(2, 0..1, &[0])];
        let granted = script.pops(pop("worker", picks));
        script.execute(close());
        assert_eq!(readable(&script), 3, "it is in flight");
        script.acks(&[handle(&granted[1])]);
        assert_eq!(script.state.closable().collect::<Vec<_>>(), [&topic()]);
        script.execute(close());
        assert_eq!(readable(&script), 2, "the other one is in flight");
        let mut script = script.restarted();
        assert_eq!(readable(&script), 2);
        assert!(script.state.is_shrinking() && script.state.closable().next().is_none());
        script.acks(&[handle(&granted[0])]);
        script.execute(close());
        assert_eq!(readable(&script), 1);
        assert!(!script.state.is_shrinking());
        assert_eq!(script.state.topic(&topic()).unwrap().offsets(QueueId(1)), None);
    }

    #[test]
    fn empty_queues_go_at_once() {
        let mut script = Script::with_queues(8);
        script.execute(put(2, 2));
        assert_eq!(readable(&script), 2);
        assert_eq!(readable(&script.restarted()), 2);
    }

    #[test]
    fn a_queue_that_comes_back_goes_on_where_it_ended() {
        let mut script = Script::with_queues(2);
        script.appends(1, &[message("a"), message("b")]);
        let granted = script.pops(pop("worker", vec![pick(1, 0..2, &[0, 1])]));
        script.acks(&[handle(&granted[0]), handle(&granted[1])]);
        script.execute(put(1, 2));
        assert_eq!(readable(&script), 1);
        let mut script = script.restarted();
        script.execute(put(2, 3));
        script.execute(append(1, &[message("c")]));
        let offsets = script.state.topic(&topic()).unwrap().offsets(QueueId(1)).unwrap();
        assert_eq!(offsets.start.0..offsets.end.0, 2..3);
        assert_eq!(script.pops(pop("worker", vec![pick(1, 2..3, &[2])])).len(), 1);
    }
}

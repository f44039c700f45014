//! Creates topics, and writes their records.

use proto::{QueueId, Topic, remoting::WideTicket};

use super::commands::topics::{PutTopic, TopicConfig};
use super::topics::TopicState;
use super::{Catalog, keys};
use crate::machine::base::keys::next_ids::{self, NextIds};
use crate::machine::base::level::READ_COUNTS;
use crate::machine::base::{Core, Outcome, Rejection};
use crate::store::TopicId;

impl Catalog {
    pub(crate) fn create_topic(&mut self, core: &mut Core, c: PutTopic) -> Outcome {
        if self.topics.len() >= core.limits.topics as usize {
            return Outcome::Rejected(Rejection::TooManyTopics { max: core.limits.topics });
        }
        // Logs of lower levels overlook the queue that a closed topic keeps, and create it.
        let is_overlooked = core.level < READ_COUNTS
            && c.config.queues == 0
            && self.topics.queues() == core.limits.queues;
        if !is_overlooked
            && let Err(rejection) = self.check_queue_limit(core, &c.topic, c.config.queues)
        {
            return Outcome::Rejected(rejection);
        }
        let version = c.config.version;
        self.add_topic(core, c.topic, c.config);
        Outcome::TopicPut { created: true, version }
    }

    /// Checks that the broker group is within its queue limit if the topic has `queues` queues.
    /// A topic has at least one, and keeps all that it ever had.
    pub(crate) fn check_queue_limit(
        &self,
        core: &Core,
        topic: &Topic,
        queues: u32,
    ) -> Result<(), Rejection> {
        let had = self.topic(topic).map_or(0, |known| known.heads().len() as u64);
        let added = u64::from(queues.max(1)).saturating_sub(had);
        let max = core.limits.queues;
        let total = u64::from(self.topics.queues()) + added;
        if total > u64::from(max) {
            return Err(Rejection::TooManyQueues { max });
        }
        Ok(())
    }

    /// Adds a new topic. The caller has checked the limits.
    pub(crate) fn add_topic(
        &mut self,
        core: &mut Core,
        name: Topic,
        config: TopicConfig,
    ) -> TopicId {
        let id = self.topics.add(name.clone(), config, core.command);
        let topic = self.topics.get(id);
        keys::topic::put(&mut core.batch, id, &name, topic.config());
        keys::topic_metadata::put(&mut core.batch, id, topic.metadata());
        self.write_next_ids(core);
        self.topic_changed(core, name);
        id
    }

    /// Makes `next` the id of the next topic. It must not be lower than that is now.
    pub(crate) fn skip_topic_ids(&mut self, core: &mut Core, next: TopicId) {
        self.topics.set_next_id(next);
        self.write_next_ids(core);
    }

    /// Gives wide tickets to the future topics that need them.
    pub(crate) fn begin_wide_tickets(&mut self, core: &mut Core) {
        let first = self.topics.next_id().max(TopicId(WideTicket::FIRST_TOPIC_ID));
        keys::wide_tickets::put(&mut core.batch, first);
        self.first_wide_topic = Some(first);
    }

    pub(super) fn write_next_ids(&mut self, core: &mut Core) {
        let next = NextIds { topic: self.topics.next_id(), group: self.groups.next_id() };
        next_ids::put(&mut core.batch, next);
    }

    /// A topic, if it exists.
    #[must_use]
    pub(crate) fn topic(&self, topic: &Topic) -> Option<&TopicState> {
        self.topics.find(topic).map(|(_, state)| state)
    }

    /// Writes a queue's head record.
    pub(crate) fn put_head(&mut self, core: &mut Core, topic: TopicId, queue: QueueId) {
        let batch = &mut core.batch;
        let known = self.topics.get(topic);
        let head = known.any_head(queue);
        assert!(head.min <= head.max, "queue {topic}/{queue} begins after its end");
        match known.lite().get(queue) {
            Some(lite) => keys::lite::put_queue(batch, topic, queue, lite),
            None => keys::queue_head::put(batch, topic, queue, head),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::machine::apply::script::{Script, config, message, put_topic, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::level::RaiseLevel;
    use crate::machine::base::limits;
    use crate::machine::catalog::commands::topics::DeleteTopic;

    fn put(queues: u32, version: u64) -> Command {
        put_topic("orders", config(queues, version))
    }

    fn stale(current: u64) -> Outcome {
        Outcome::Rejected(Rejection::StaleVersion { current })
    }

    #[test]
    fn a_topic_is_created_changed_and_never_goes_back() {
        let mut script = Script::new();
        let done = |created, version| Outcome::TopicPut { created, version };
        let steps = [
            (put(4, 7), done(true, 7), 1),
            (put(4, 7), done(false, 7), 1),
            (put(8, 7), stale(7), 1),
            (put(8, 6), stale(7), 1),
            (put(8, 9), done(false, 9), 2),
            (put(7, 10), done(false, 10), 3),
            (put(7, 10), done(false, 10), 3),
        ];
        for (number, (command, expected, version)) in steps.into_iter().enumerate() {
            let before = script.state.topics_version();
            assert_eq!(script.execute(command), expected, "step {number}");
            assert_eq!(script.state.topics_version(), version, "step {number}");
            assert_eq!(script.effects.is_empty(), before == version, "step {number}");
        }
        assert_eq!(*script.state.topic(&topic()).unwrap().config(), config(7, 10));
    }

    #[test]
    fn creating_on_use_leaves_an_existing_topic_alone() {
        let mut script = Script::with_queues(4);
        let create =
            |config| Command::PutTopic(PutTopic { topic: topic(), config, create_only: true });
        let outcome = script.execute(create(config(16, 99)));
        assert_eq!(outcome, Outcome::TopicPut { created: false, version: 1 });
        assert_eq!(script.state.topic(&topic()).unwrap().config().queues, 4);
    }

    #[test]
    fn new_queues_are_empty_and_old_ones_keep_their_messages() {
        let mut script = Script::with_messages(3);
        script.execute(put(3, 2));
        script.appends(2, &[message("new")]);
        let script = script.restarted();
        let ends = (0..4).map(|q| script.state.topic(&topic()).unwrap().offsets(QueueId(q)));
        let expected = [Some(3), Some(0), Some(1), None]
            .map(|end| end.map(|end| QueueOffset(0)..QueueOffset(end)));
        assert_eq!(ends.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn queues_are_bounded_over_all_topics() {
        let mut script = Script::new();
        script.execute(put_topic("large", config(limits::QUEUES - 2, 1)));
        let refused = Outcome::Rejected(Rejection::TooManyQueues { max: limits::QUEUES });
        assert_eq!(script.execute(put(3, 1)), refused);
        assert_eq!(script.execute(put(2, 1)), Outcome::TopicPut { created: true, version: 1 });
        assert_eq!(script.execute(put(3, 2)), refused);
        assert_eq!(script.state.topic(&topic()).unwrap().config().queues, 2);
    }

    #[test]
    fn a_closed_topic_counts_against_the_queue_limit() {
        let mut script = Script::with_queues(limits::QUEUES);
        script.execute(Command::RaiseLevel(RaiseLevel { level: READ_COUNTS }));
        let refused = Outcome::Rejected(Rejection::TooManyQueues { max: limits::QUEUES });
        assert_eq!(script.execute(put_topic("closed", config(0, 1))), refused);
    }

    #[test]
    fn a_log_in_which_an_older_release_passed_the_queue_limit_is_applied() {
        let mut script = Script::with_queues(limits::QUEUES);
        let created = Outcome::TopicPut { created: true, version: 1 };
        assert_eq!(script.execute(put_topic("closed", config(0, 1))), created);
        let mut script = script.restarted();
        let refused = Outcome::Rejected(Rejection::TooManyQueues { max: limits::QUEUES });
        for (name, queues) in [("new", 1), ("new", 0), ("closed", 2)] {
            assert_eq!(script.execute(put_topic(name, config(queues, 2))), refused, "{name}");
        }
        script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
        assert_eq!(script.execute(put_topic("new", config(1, 1))), created);
    }

    #[test]
    fn settings_survive_a_restart() {
        let mut script = Script::new();
        let custom = TopicConfig {
            permission: proto::v2::Permission::Read,
            accepts: vec![proto::v2::MessageType::Fifo, proto::v2::MessageType::Delay],
            ..config(5, 3)
        };
        script.execute(put_topic("orders", custom.clone()));
        script.execute(put_topic("bills", config(2, 2)));
        let digest = script.state.digest();
        let script = script.restarted();
        assert_eq!(*script.state.topic(&topic()).unwrap().config(), custom);
        let names: Vec<_> = script.state.topics().map(|t| t.name().to_string()).collect();
        assert_eq!(names, ["orders", "bills"]);
        assert_eq!(script.state.topics_version(), 2);
        assert_eq!(script.state.digest(), digest);
    }
}

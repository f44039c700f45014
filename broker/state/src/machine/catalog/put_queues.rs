//! Sets a topic's read count, write count and permission.

use proto::{QueueId, QueueOffset, Topic, v2};

use super::commands::topics::{PutQueues, QueueCounts, TopicConfig};
use super::placements::writable_hosts;
use super::{Catalog, keys, keys::queue_config::QueueConfig};
use crate::machine::base::{Core, Outcome, Rejection};
use crate::store::TopicId;

impl Catalog {
    pub(crate) fn put_queues(
        &mut self,
        core: &mut Core,
        c: PutQueues,
    ) -> Result<Outcome, Rejection> {
        let PutQueues { topic: name, config, counts } = c;
        self.check_queues(core, &name, &config, counts)?;
        let version = config.version;
        let known = self.topics.find(&name);
        if known.is_some_and(|(_, topic)| topic.config().version == version) {
            return Ok(Outcome::TopicPut { created: false, version });
        }

        let now = core.stamp;
        let created = known.is_none();
        let id = match known {
            Some((id, _)) => id,
            None => self.add_topic(core, name.clone(), config.clone()),
        };
        let topic = self.topics.get(id);
        let mut next = QueueConfig { counts, ..topic.queue_config() };
        if counts.write > 0 {
            next.last_write = counts.write;
        }
        if created || config.queues > topic.config().queues || counts.read > topic.served() {
            next.opened = now;
        }
        if config.queues < topic.config().queues {
            next.stale_write = topic.accepting(now);
            next.closed = now;
        }
        // The keys are placed as in a new topic, unless the command comes with their placement.
        if writable_hosts(&config) != writable_hosts(topic.config()) {
            self.placements.remove(&mut core.batch, id);
        }
        keys::topic::put(&mut core.batch, id, &name, &config);
        keys::queue_config::put(&mut core.batch, id, &next);
        let readable = topic.readable();
        self.topics.replace(id, config);
        self.topics.set_queue_config(id, next);
        assert!(readable <= self.topics.get(id).readable(), "new queue counts close no queue");
        keys::topic_metadata::put(&mut core.batch, id, self.topics.get(id).metadata());
        self.topic_changed(core, name);
        Ok(Outcome::TopicPut { created, version })
    }

    /// Checks that `PutQueues` is a repetition, or is newer and within the limits.
    pub(super) fn check_queues(
        &self,
        core: &Core,
        name: &Topic,
        config: &TopicConfig,
        counts: QueueCounts,
    ) -> Result<(), Rejection> {
        let known = self.topic(name);
        match known {
            Some(topic) if (topic.config(), topic.queue_config().counts) == (config, counts) => {
                return Ok(());
            }
            Some(topic) if config.version <= topic.config().version => {
                return Err(Rejection::StaleVersion { current: topic.config().version });
            }
            None if self.topics.len() >= core.limits.topics as usize => {
                return Err(Rejection::TooManyTopics { max: core.limits.topics });
            }
            Some(_) | None => {}
        }
        let needed = counts.read.max(counts.write).max(config.queues).max(1) as usize;
        let added = needed.saturating_sub(known.map_or(0, |topic| topic.heads().len()));
        if added > core.limits.queues.saturating_sub(self.topics.queues()) as usize {
            return Err(Rejection::TooManyQueues { max: core.limits.queues });
        }
        Ok(())
    }

    /// Checks that the queue is writable. Returns the topic id and the queue's end offset.
    pub(crate) fn writable(
        &self,
        core: &Core,
        topic: &Topic,
        queue: QueueId,
    ) -> Result<(TopicId, QueueOffset), Rejection> {
        let (id, topic) = self.topics.find(topic).ok_or(Rejection::TopicNotFound)?;
        match topic.config().permission {
            v2::Permission::Write | v2::Permission::ReadWrite => {}
            v2::Permission::Unspecified | v2::Permission::None | v2::Permission::Read => {
                return Err(Rejection::TopicNotWritable);
            }
        }
        let queues = topic.accepting(core.stamp);
        let taken = queue.0 < queues;
        let head = topic.head(queue).filter(|_| taken);
        let head = head.ok_or(Rejection::QueueNotFound { queues })?;
        Ok((id, head.max))
    }

    /// The id of the topic, if it holds this entry.
    pub(crate) fn check_retained(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<TopicId, Rejection> {
        let (id, topic) = self.topics.find(topic).ok_or(Rejection::TopicNotFound)?;
        let queues = topic.readable();
        let held = topic.offsets(queue).ok_or(Rejection::QueueNotFound { queues })?;
        let expired = Rejection::OffsetOutOfRange { min: held.start, max: held.end };
        held.contains(&offset).then_some(id).ok_or(expired)
    }
}

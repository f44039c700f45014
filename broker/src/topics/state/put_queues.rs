//! Sets a topic's read count, write count and permission.

use crate::{
    engine::{Outcome, Rejection, State},
    topics::{
        commands::PutQueues,
        keys::{self, queue_config::QueueConfig},
    },
};

impl State {
    pub(crate) fn put_queues(&mut self, c: PutQueues) -> Result<Outcome, Rejection> {
        let PutQueues { topic: name, config, counts } = c;
        let (version, known) = (config.version, self.topics.find(&name));
        match known {
            Some((_, topic))
                if (topic.config(), topic.queue_config().counts) == (&config, counts) =>
            {
                return Ok(Outcome::TopicPut { created: false, version });
            }
            Some((_, topic)) if version <= topic.config().version => {
                return Err(Rejection::StaleVersion { current: topic.config().version });
            }
            None if self.topics.len() >= self.limits.topics as usize => {
                return Err(Rejection::TooManyTopics { max: self.limits.topics });
            }
            Some(_) | None => {}
        }
        let needed = counts.read.max(counts.write).max(config.queues).max(1) as usize;
        let added = needed.saturating_sub(known.map_or(0, |(_, topic)| topic.heads().len()));
        if added > self.limits.queues.saturating_sub(self.topics.queues()) as usize {
            return Err(Rejection::TooManyQueues { max: self.limits.queues });
        }

        let (now, created) = (self.stamp, known.is_none());
        let id = match known {
            Some((id, _)) => id,
            None => self.add_topic(name.clone(), config.clone()),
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
            (next.stale_write, next.closed) = (topic.accepting(now), now);
        }
        keys::topic::put(&mut self.change.batch, id, &name, &config);
        keys::queue_config::put(&mut self.change.batch, id, &next);
        self.topics.replace(id, config);
        self.topics.set_queue_config(id, next);
        keys::metadata::put(&mut self.change.batch, id, self.topics.get(id).metadata());
        self.topic_changed(name);
        Ok(Outcome::TopicPut { created, version })
    }
}

//! The deduplication window of a topic: its settings, and the commands that remove keys from it.

use std::time::Duration;

use commitlog::Bug;
use proto::admin::Deduplication;

use super::commands::ExpireKeys;
use crate::machine::base::{Outcome, Rejection};
use crate::machine::catalog::PutTopicSpec;
use crate::machine::state::State;
use crate::store::TopicId;

impl State {
    pub(crate) fn deduplication(&self, topic: TopicId) -> Option<&Deduplication> {
        self.catalog.placements.get(topic)?.deduplication()
    }

    /// The window of a topic; zero if it does not deduplicate.
    pub(crate) fn dedup_window(&self, topic: TopicId) -> Duration {
        match self.deduplication(topic) {
            Some(_) if Bug::B24.is_injected() => Duration::from_millis(100),
            settings => Duration::from_millis(settings.map_or(0, |settings| settings.window_ms)),
        }
    }

    pub(crate) fn expire_keys(&mut self, c: &ExpireKeys) -> Outcome {
        for topic in c.0.iter().filter_map(|name| self.catalog.topics.id(name)).collect::<Vec<_>>()
        {
            let since = self.core.stamp.minus(self.dedup_window(topic));
            self.queues.key_windows.expire(&mut self.core.batch, topic, since);
        }
        Outcome::Done
    }

    /// Also removes the topic's keys if something else identifies its messages from now on.
    pub(crate) fn put_topic_spec(&mut self, c: PutTopicSpec) -> Result<Outcome, Rejection> {
        let existing = self.catalog.topics.id(&c.topic);
        let rule = |state: &Self| Some(state.deduplication(existing?)?.key.clone());
        let before = rule(self);
        let outcome = self.catalog.put_topic_spec(&mut self.core, c)?;
        if let Some(topic) = existing.filter(|_| rule(self) != before) {
            self.queues.key_windows.expire(&mut self.core.batch, topic, self.core.stamp);
            self.transactions.keys.remove_topic(&mut self.core.batch, topic);
        }
        Ok(outcome)
    }
}

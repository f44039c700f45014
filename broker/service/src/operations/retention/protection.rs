//! Decides which messages may be deleted. Every deletion by time or for space asks here.

use std::collections::HashSet;
use std::sync::Arc;

use proto::admin::TopicOptions;
use proto::trace::trace_topic;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use super::rejected::Rejected;
use crate::machine::{State, Waiter};
use crate::store;

const ALL: QueueOffset = QueueOffset(u64::MAX);

/// The parties that have given up the unread messages of one topic.
#[derive(Debug, Clone, Default)]
pub(crate) struct Protection {
    /// Whether the topic or the whole broker group has `expire_unread`.
    pub(super) expires_unread: bool,
    /// The consumer groups that have it.
    pub(super) expiring_groups: Arc<HashSet<ConsumerGroup>>,
    /// The messages that pull consumers do not want, although their offsets are before them.
    pub(super) rejected: Option<Arc<Rejected>>,
}

impl Protection {
    /// By the stored settings, as it will be once no grace period delays it.
    pub(crate) fn configured(state: &State, topic: &Topic, expires_all_unread: bool) -> Self {
        let catalog = &state.catalog;
        let is_own = catalog.options_of_topic(topic).is_some_and(TopicOptions::expire_unread);

        // The owner of retries or dead letters need not have read them.
        let owners = state.waiters(topic, QueueId(0)).into_iter().map(|waiter| waiter.group);
        let mut groups: HashSet<_> = owners.chain(state.groups_reading(topic)).collect();
        groups.retain(|group| {
            catalog.options_of_group(group).is_some_and(|options| options.expire_unread)
        });

        Self {
            expires_unread: expires_all_unread || is_own,
            expiring_groups: Arc::new(groups),
            rejected: None,
        }
    }

    pub(super) fn waiters(&self, state: &State, topic: &Topic, queue: QueueId) -> Vec<Waiter> {
        match &self.rejected {
            Some(rejected) => rejected.waiters(state, topic, queue),
            None => state.waiters(topic, queue),
        }
    }

    pub(super) fn protects(&self, waiter: &Waiter) -> bool {
        !self.expires_unread && !self.expiring_groups.contains(&waiter.group)
    }

    /// Whether a consumer group will wait for the messages that enter the topic's queues.
    pub(super) fn keeps_new_messages(&self, state: &State, topic: &Topic) -> bool {
        state.waiters(topic, QueueId(0)).iter().any(|waiter| self.protects(waiter))
    }

    /// The messages below this offset may expire once their time is over.
    pub(crate) fn expiry_end(&self, state: &State, topic: &Topic, queue: QueueId) -> QueueOffset {
        if self.expires_unread {
            ALL
        } else {
            self.first_awaited(&self.waiters(state, topic, queue))
        }
    }

    /// The messages below this offset may be deleted early: traces, and those that are consumed.
    pub(super) fn eviction_end(
        &self,
        state: &State,
        topic: &Topic,
        queue: QueueId,
    ) -> Result<QueueOffset, store::Error> {
        if self.expires_unread || *topic == trace_topic() {
            return Ok(ALL);
        }

        let waiters = self.waiters(state, topic, queue);
        if !waiters.is_empty() {
            return Ok(self.first_awaited(&waiters));
        }

        // Without a consumer group, only the messages that one has given up count as consumed.
        let Some(forgotten) = state.forgotten_at(topic) else { return Ok(QueueOffset(0)) };
        let until = Timestamp(forgotten.0.saturating_add(1));
        Ok(state.older_than(topic, queue, until, u64::MAX)?.unwrap_or_default())
    }

    fn first_awaited(&self, waiters: &[Waiter]) -> QueueOffset {
        let protected = waiters.iter().filter(|waiter| self.protects(waiter));
        protected.map(|waiter| waiter.from).min().unwrap_or(ALL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, commit, group, message, topic};
    use crate::machine::{Command, CommitOffset, ForgetTopic};

    const QUEUE: QueueId = QueueId(0);

    /// The ends of expiry and of eviction.
    fn ends(protection: &Protection, script: &Script) -> (QueueOffset, QueueOffset) {
        let eviction = protection.eviction_end(&script.state, &topic(), QUEUE).unwrap();
        (protection.expiry_end(&script.state, &topic(), QUEUE), eviction)
    }

    fn commit_other(script: &mut Script, offset: u64) {
        let group = "other".parse().unwrap();
        let commit =
            CommitOffset { group, topic: topic(), queue: QUEUE, offset: QueueOffset(offset) };
        script.execute(Command::CommitOffset(commit));
    }

    #[test]
    fn without_a_consumer_group_messages_expire_but_are_not_evicted() {
        let script = Script::with_messages(5);
        assert_eq!(ends(&Protection::default(), &script), (ALL, QueueOffset(0)));

        let given_up = Protection { expires_unread: true, ..Protection::default() };
        assert_eq!(ends(&given_up, &script), (ALL, ALL));
    }

    #[test]
    fn the_slowest_consumer_group_that_has_not_given_up_decides() {
        let mut script = Script::with_messages(5);
        script.execute(commit(0, 1));
        let expiring_groups = Arc::new(HashSet::from([group()]));
        let given_up = Protection { expiring_groups, ..Protection::default() };
        assert_eq!(ends(&given_up, &script), (ALL, ALL));

        commit_other(&mut script, 3);
        assert_eq!(ends(&Protection::default(), &script), (QueueOffset(1), QueueOffset(1)));
        assert_eq!(ends(&given_up, &script), (QueueOffset(3), QueueOffset(3)));
    }

    #[test]
    fn only_the_messages_that_were_there_when_the_topic_was_forgotten_count_as_consumed() {
        let mut script = Script::with_messages(5);
        script.execute(commit(0, 1));
        script.at(10).execute(Command::ForgetTopic(ForgetTopic { group: group(), topic: topic() }));
        script.at(11).appends(0, &[message("later")]);
        assert_eq!(ends(&Protection::default(), &script), (ALL, QueueOffset(5)));

        commit_other(&mut script, 2);
        assert_eq!(ends(&Protection::default(), &script), (QueueOffset(2), QueueOffset(2)));
    }
}

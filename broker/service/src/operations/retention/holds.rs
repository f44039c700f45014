//! Finds the consumer groups for which messages are kept past their retention time.

use std::collections::BTreeMap;

use parking_lot::RwLock;
use proto::{ConsumerGroup, Timestamp, Topic};
use tracing::warn;

use super::RetentionOps;
use super::limits::TopicLimits;
use super::queues::{self, Heads, share};
use crate::replica::Error;

/// The messages of a topic that one consumer group waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub topic: Topic,
    pub group: ConsumerGroup,
    /// Whether they are the consumer group's own dead letters.
    pub is_dead_letters: bool,
    /// From its first unconsumed message in each queue on.
    pub messages: u64,
    /// An estimate, for messages of equal size.
    pub bytes: u64,
    /// When the oldest entered its queue.
    pub oldest: Timestamp,
    /// When the consumer group last had a member, if that is known.
    pub last_active: Option<Timestamp>,
    pub has_members: bool,
}

/// The holds that the last round of retention found.
#[derive(Debug, Default)]
pub(super) struct Holds(RwLock<BTreeMap<Topic, Vec<Hold>>>);

impl Holds {
    /// Replaces all holds, and logs those that begin.
    pub(super) fn set(&self, new: BTreeMap<Topic, Vec<Hold>>) {
        let mut holds = self.0.write();
        for hold in new.values().flatten() {
            let mut known = holds.get(&hold.topic).into_iter().flatten();
            if !known.any(|known| known.group == hold.group) {
                let Hold { topic, group, messages, bytes, .. } = hold;
                warn!(
                    %group, %topic, messages, bytes,
                    "unread messages are kept past their retention time; mqadmin topicStatus has the remedies"
                );
            }
        }
        *holds = new;
    }
}

impl RetentionOps {
    /// Empty on a follower.
    pub fn holds(&self) -> Vec<Hold> {
        self.holds.0.read().values().flatten().cloned().collect()
    }

    pub fn holds_of(&self, topic: &Topic) -> Vec<Hold> {
        self.holds.0.read().get(topic).cloned().unwrap_or_default()
    }

    /// The backlog of each consumer group that the topic keeps messages for, largest first.
    pub(super) async fn backlogs(
        &self,
        limits: &TopicLimits,
        heads: &mut Heads,
    ) -> Result<Vec<Hold>, Error> {
        let topic = &limits.topic;
        let mut queued = 0;
        let mut found = BTreeMap::<(ConsumerGroup, bool), (u64, Timestamp)>::new();

        queues::visit(&self.view, topic, |state, queue, held| {
            queued += held.end.0 - held.start.0;
            for waiter in limits.protection.waiters(state, topic, queue) {
                if waiter.from >= held.end || !limits.protection.protects(&waiter) {
                    continue;
                }

                let time = heads.time_of(state, topic, queue, waiter.from)?.unwrap_or_default();
                let key = (waiter.group, waiter.is_dead_letters);
                let (messages, oldest) = found.entry(key).or_insert((0, time));
                *messages += held.end.0 - waiter.from.0;
                *oldest = time.min(*oldest);
            }
            Ok(())
        })
        .await?;

        let pending = self.view.timers_pending_of(topic);
        let stored_bytes = self.view.read(|state| state.stored_bytes(topic));
        let mut holds = Vec::new();
        for ((group, is_dead_letters), (messages, oldest)) in found {
            let has_members = !self.clients.member_ids(&group).is_empty();
            holds.push(Hold {
                topic: topic.clone(),
                is_dead_letters,
                messages,
                bytes: share(stored_bytes, messages, queued + pending),
                oldest,
                last_active: if has_members {
                    Some(self.view.now())
                } else {
                    self.last_active(&group)
                },
                has_members,
                group,
            });
        }

        holds.sort_by_key(|hold| std::cmp::Reverse(hold.messages));
        Ok(holds)
    }
}

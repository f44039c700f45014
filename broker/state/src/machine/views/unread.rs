//! Counts the unconsumed messages that a deletion would remove, per consumer group.

use std::collections::{BTreeMap, BTreeSet};

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic, lite::is_lite};

use crate::machine::state::State;

impl State {
    /// The messages below `ends` that the slowest consumer group has not read; all, if there is none.
    pub fn most_unread(&self, topic: &Topic, ends: &[(QueueId, QueueOffset)]) -> u64 {
        match self
            .catalog
            .topics
            .find(topic)
            .filter(|(id, _)| self.subscriptions.groups_of(*id).is_empty())
        {
            Some((_, topic)) => ends
                .iter()
                .filter_map(|(queue, end)| end.0.checked_sub(topic.offsets(*queue)?.start.0))
                .sum(),
            None => self.unread_below(topic, ends).into_values().max().unwrap_or(0),
        }
    }

    /// For each consumer group of a topic, how many messages below an offset in each queue it has
    /// not consumed: undelivered or unacknowledged. Groups without any are left out.
    pub fn unread_below(
        &self,
        topic: &Topic,
        ends: &[(QueueId, QueueOffset)],
    ) -> BTreeMap<ConsumerGroup, u64> {
        let mut unread = BTreeMap::new();
        let Some((id, known)) = self.catalog.topics.find(topic) else { return unread };
        let consumers = self.subscriptions.groups_of(id);
        for &(queue, end) in ends {
            let Some(held) = known.offsets(queue) else { continue };
            let end = end.min(held.end);
            // A lite topic concerns only its subscribers, and the groups that have read it.
            let reads = |group: &_| {
                !is_lite(queue) || self.subscriptions.next_and_known(*group, id, queue).1
            };
            let mut groups: BTreeSet<_> = consumers.iter().copied().filter(reads).collect();
            groups.extend(self.lite_subscribed_groups(topic, queue));
            for group in groups {
                let next = self.subscriptions.next(group, id, queue).max(held.start);
                let subscription = self.subscriptions.get(group, id);
                let in_flight = subscription
                    .map_or(0, |subscription| subscription.in_flight.count_below(queue, end));
                let name = self.catalog.groups.name(group);
                let set_aside = self.set_aside_below(name, topic, queue, end.min(next));
                let undelivered = self.count_for(name, topic, queue, &(next..end));
                let count = undelivered + in_flight as u64 + set_aside;
                if count > 0 {
                    *unread.entry(name.clone()).or_default() += count;
                }
            }
        }
        unread
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, group, handle, topic};

    #[test]
    fn undelivered_and_unacknowledged_messages_are_unread() {
        let mut script = Script::with_messages(9);
        let unread = |script: &Script, end| {
            script.state.unread_below(&topic(), &[(QueueId(0), QueueOffset(end))]).remove(&group())
        };
        assert_eq!(unread(&script, 9), None, "the group has never read the topic");
        let held = script.pops_range(0..4);
        script.acks(&[handle(&held[0]), handle(&held[2])]);
        let counts = [1, 3, 4, 6, 99].map(|end| unread(&script, end));
        assert_eq!(counts, [None, Some(1), Some(2), Some(4), Some(7)]);
    }
}

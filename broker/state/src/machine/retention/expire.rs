//! Applies `Expire`: removes the oldest messages of a queue.

use proto::{QueueOffset, lite::is_lite};

use super::commands::Expire;
use crate::machine::base::{ApplyContext, Effect, Outcome, Rejection};
use crate::machine::state::State;
use crate::machine::subscriptions::keys::progress;
use crate::store::{self, TopicId};

impl State {
    /// Deliveries below the new minimum offset count as acknowledged, and groups that are below it
    /// continue at the first retained message.
    pub(crate) fn expire(&mut self, at: ApplyContext, c: &Expire) -> Result<Outcome, store::Error> {
        let Some((topic, state)) = self.catalog.topics.find(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let queues = state.readable();
        let Some(head) = state.head(c.queue).copied() else {
            return Ok(Outcome::Rejected(Rejection::QueueNotFound { queues }));
        };

        // The queue's start never moves back, nor beyond its end, so a repeated command is
        // harmless.
        let new_min = c.to.min(head.max);
        if new_min <= head.min {
            return Ok(Outcome::Done);
        }

        // 1. Release the entries and their deliveries, while the queue's head still covers them.
        self.queues.remove_entries(&mut self.core.batch, &self.catalog, topic, c.queue, new_min)?;
        self.move_groups_past_expired(at, c, topic, new_min);

        // 2. Move the queue's start. A lite topic also keeps the time of its first message.
        self.catalog.topics.get_mut(topic).head_mut(c.queue).expect("it was found").min = new_min;
        if is_lite(c.queue) && new_min < head.max {
            let first =
                self.queues.entries_at(&self.catalog, topic, c.queue, &[new_min])?[0].visible;
            self.catalog.topics.get_mut(topic).lite_mut(c.queue).expect("it was found").first =
                first;
        }
        self.rollouts.expire(&mut self.core.batch, topic, c.queue, new_min);
        self.catalog.put_head(&mut self.core, topic, c.queue);

        // 3. Delete the records about the expired messages. Objects are judged by the new start.
        let expired = head.min..new_min;
        self.dead_letters.delete_origins(&mut self.core, &self.catalog, topic, c.queue, &expired);
        self.dead_letters.copies.expire(&mut self.core.batch, topic, c.queue, &expired)?;
        self.dead_letters.expire_exclusive(&mut self.core, topic, c.queue, new_min);
        self.tier_applier().drop_expired(topic)?;

        Ok(Outcome::Done)
    }

    /// Leaves no consumer group with a delivery or a next offset below `new_min`.
    fn move_groups_past_expired(
        &mut self,
        at: ApplyContext,
        c: &Expire,
        topic: TopicId,
        new_min: QueueOffset,
    ) {
        for group in self.subscriptions.groups_of(topic) {
            let place = (group, topic, c.queue);

            let ended = self.subscriptions.end_deliveries(&mut self.core, place, new_min);
            if ended > 0 {
                // This frees in-flight capacity, and unblocks messages that waited for these.
                self.core.effects.push(Effect::Visible {
                    group: self.catalog.groups.name(group).clone(),
                    topic: c.topic.clone(),
                    queue: c.queue,
                    at: at.stamp,
                });
            }

            // A group without an offset in this queue gets none, since it would look like a commit.
            let (next, has_offset) = self.subscriptions.next_and_known(group, topic, c.queue);
            if has_offset && next < new_min {
                self.subscriptions.set_next(group, topic, c.queue, new_min);
                progress::put(&mut self.core.batch, place, new_min);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::machine::apply::script::{Script, group, handle, message, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::AckOutcome;

    fn expire(to: u64) -> Command {
        let topic = topic();
        let queue = QueueId(0);
        Command::Expire(Expire { topic, queue, to: QueueOffset(to) })
    }

    fn offsets(script: &Script) -> std::ops::Range<u64> {
        let held = script.state.topic(&topic()).unwrap().offsets(QueueId(0)).unwrap();
        held.start.0..held.end.0
    }

    #[test]
    fn what_is_not_kept_is_gone_for_everybody() {
        let mut script = Script::with_messages(6);
        let held = script.pops_range(0..2);
        assert_eq!(script.execute(expire(4)), Outcome::Done);
        assert_eq!(offsets(&script), 4..6);
        assert_eq!(script.progress(), (4, 4, 0));
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(offsets(&script), 4..6);
        assert_eq!(script.acks(&[handle(&held[0])]), [AckOutcome::Acked], "nothing comes back");
        let entries = script.state.scan(&topic(), QueueId(0), QueueOffset(0), 9).unwrap();
        assert_eq!(entries.iter().map(|e| e.offset.0).collect::<Vec<_>>(), [4, 5]);
        assert_eq!(script.pops_range(4..6).len(), 2);
    }

    #[test]
    fn a_group_that_comes_later_begins_with_what_is_kept() {
        let mut script = Script::with_messages(6);
        script.execute(expire(4));
        let mut script = script.restarted();
        assert_eq!(script.state.next_offset(&group(), &topic(), QueueId(0)), QueueOffset(4));
        assert!(script.state.has_available(&group(), &topic(), None, script.now()));
        assert_eq!(script.progress(), (4, 4, 0));
        assert_eq!(script.pops_range(4..6).len(), 2);
        assert_eq!(script.progress(), (6, 4, 2));
    }

    #[test]
    fn expiry_never_goes_back_nor_beyond_the_end() {
        let mut script = Script::with_messages(6);
        for (to, kept) in [(2, 2..6), (1, 2..6), (9, 6..6)] {
            assert_eq!(script.execute(expire(to)), Outcome::Done);
            assert_eq!(offsets(&script), kept);
        }
        assert!(!script.state.has_available(&group(), &topic(), None, script.now()));
        script.appends(0, &[message("next")]);
        assert_eq!(offsets(&script), 6..7);
        assert_eq!(script.pops_range(6..7).len(), 1);
    }
}

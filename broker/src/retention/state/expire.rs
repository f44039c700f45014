//! Applies `Expire`: removes the oldest messages of a queue.

use proto::{QueueId, QueueOffset, lite::is_lite};

use crate::{
    dead_letters::commands::{Retry, is_dead_letter_topic},
    delivery,
    engine::{
        self, ApplyContext, Effect, Outcome, Rejection, State,
        store::{self, TopicId},
    },
    retention::{
        commands::{Expire, PutRetention},
        keys::LiveRefs,
    },
    topics::{self, state::entries::QueueEntry},
};

impl State {
    /// Deliveries below the new minimum offset count as acknowledged, and groups that are below it
    /// continue at the first retained message.
    pub(crate) fn expire(&mut self, at: ApplyContext, c: &Expire) -> Result<Outcome, store::Error> {
        let Some((topic, state)) = self.topics.find(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let queues = state.readable();
        let Some(head) = state.head(c.queue).copied() else {
            return Ok(Outcome::Rejected(Rejection::QueueNotFound { queues }));
        };
        let to = c.to.min(head.max);
        if to <= head.min {
            return Ok(Outcome::Done);
        }
        self.release_entries(topic, c.queue, head.min, to)?;
        for group in self.subscriptions.groups_of(topic) {
            let place = (group, topic, c.queue);
            if self.end_deliveries(place, to) > 0 {
                // This frees in-flight capacity, and unblocks messages that waited for these.
                self.change.effects.push(Effect::Visible {
                    group: self.groups.name(group).clone(),
                    topic: c.topic.clone(),
                    queue: c.queue,
                    at: at.stamp,
                });
            }
            let (next, known) = self.subscriptions.next_and_known(group, topic, c.queue);
            if known && next < to {
                self.subscriptions.set_next(group, topic, c.queue, to);
                delivery::keys::progress::put(&mut self.change.batch, place, to);
            }
        }
        self.topics.get_mut(topic).head_mut(c.queue).expect("it was found").min = to;
        if is_lite(c.queue) && to < head.max {
            let first = self.entries_at(topic, c.queue, &[to])?[0].visible;
            self.topics.get_mut(topic).lite_mut(c.queue).expect("it was found").first = first;
        }
        self.put_head(topic, c.queue);
        engine::keys::purge::entries(&mut self.change.batch, topic, c.queue, to);
        self.delete_origins(topic, c.queue, to);
        self.expire_exclusive(topic, c.queue, to);
        Ok(Outcome::Done)
    }

    /// Deletes the origins of the dead letters and retries below `to`.
    pub(crate) fn delete_origins(&mut self, topic: TopicId, queue: QueueId, to: QueueOffset) {
        if Retry::may_be_in(self.topics.get(topic).name()) {
            engine::keys::purge::retries(&mut self.change.batch, topic, queue, to);
        }
        if is_dead_letter_topic(self.topics.get(topic).name()) {
            self.forget_resent(topic, queue, to);
            engine::keys::purge::origins(&mut self.change.batch, topic, queue, to);
            self.change
                .origins
                .retain(|(of, at, offset), _| (*of, *at) != (topic, queue) || to <= *offset);
        }
    }

    /// Releases the references of a queue's entries in `from..to`. Must be called while the queue's
    /// head still covers them.
    pub(crate) fn release_entries(
        &mut self,
        topic: TopicId,
        queue: QueueId,
        from: QueueOffset,
        to: QueueOffset,
    ) -> Result<(), store::Error> {
        /// Maximum entries loaded at a time.
        const PAGE: u64 = 4096;
        let mut next = from;
        while next < to {
            let page = usize::try_from((to.0 - next.0).min(PAGE)).expect("a page is small");
            let entries = self.entries(topic, queue, next, page)?;
            let base = |entry: &QueueEntry| self.retained.base(entry.position);
            let runs = entries.chunk_by(|a, b| base(a) == base(b));
            let runs = runs.map(|run| {
                let bytes = run.iter().map(|entry| u64::from(entry.len)).sum();
                (run[0].position, LiveRefs { references: run.len() as u64, bytes })
            });
            for (position, gone) in runs.collect::<Vec<_>>() {
                self.retained.release_all(topic, position, gone);
            }
            next = QueueOffset(next.0 + page as u64);
        }
        Ok(())
    }

    pub(crate) fn put_retention(&mut self, c: &PutRetention) -> Outcome {
        let Some(id) = self.topics.id(&c.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        self.topics.set_retention(id, c.retention);
        self.change.effects.push(Effect::TopicChanged { topic: c.topic.clone() });
        topics::keys::metadata::put(&mut self.change.batch, id, self.topics.get(id).metadata());
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{
        Command,
        commands::outcome::AckOutcome,
        state::script::{Script, group, handle, message, topic},
    };

    fn expire(to: u64) -> Command {
        let (topic, queue) = (topic(), QueueId(0));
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

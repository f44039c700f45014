//! Applies `CommitOffset` and `FollowReset`.

use super::OffsetApplier;
use super::commands::{CommitOffset, FollowReset};
use crate::machine::base::trace::{Kind, Subject};
use crate::machine::base::{ApplyContext, Effect, Outcome, Rejection};
use crate::machine::subscriptions;
use crate::machine::subscriptions::keys::progress;
use crate::store::TopicId;

impl OffsetApplier<'_> {
    /// Acknowledges every message below the offset. A commit never moves a consumer group back.
    pub(crate) fn commit_offset(&mut self, at: ApplyContext, c: &CommitOffset) -> Outcome {
        // The offset is checked first, so that a rejected commit creates no consumer group.
        let topic = match self.committable(c) {
            Ok(topic) => topic,
            Err(rejection) => return Outcome::Rejected(rejection),
        };
        // A closed lane has no unconsumed message below any offset.
        if self.catalog.is_closed_lane(&c.group, topic) {
            return Outcome::OffsetCommitted { offset: c.offset };
        }
        let group = match self.catalog.ensure_group(self.core, &c.group) {
            Ok(group) => group,
            Err(rejection) => return Outcome::Rejected(rejection),
        };
        let place = (group, topic, c.queue);

        // The trace needs the committed offset as it was before this command.
        let passed =
            || Subject::range(c.queue, self.subscriptions.committed(self.catalog, place)..c.offset);
        self.subscriptions.trace_progress(self.core, self.catalog, Kind::Committed, place, passed);

        // A first commit is stored even if it moves nothing, so that the group has an offset.
        let ended = self.subscriptions.end_deliveries(self.core, place, c.offset);
        let (next, has_offset) = self.subscriptions.next_and_known(group, topic, c.queue);
        if next < c.offset || !has_offset {
            let new_next = next.max(c.offset);
            self.subscriptions.set_next(group, topic, c.queue, new_next);
            progress::put(&mut self.core.batch, place, new_next);
        }

        if ended > 0 {
            // This frees in-flight capacity and unblocks waiting messages, so wake the pops.
            self.core.effects.push(Effect::Visible {
                group: c.group.clone(),
                topic: c.topic.clone(),
                queue: c.queue,
                at: at.stamp,
            });
        }

        Outcome::OffsetCommitted { offset: self.subscriptions.committed(self.catalog, place) }
    }

    /// Checks that the offset can be committed, and returns the topic id.
    fn committable(&self, c: &CommitOffset) -> Result<TopicId, Rejection> {
        let (id, topic) = self.catalog.topics.find(&c.topic).ok_or(Rejection::TopicNotFound)?;
        let queues = topic.readable();
        let head = topic.head(c.queue).ok_or(Rejection::QueueNotFound { queues })?;
        if c.offset > head.max {
            return Err(Rejection::OffsetOutOfRange { min: head.min, max: head.max });
        }

        // Until the consumer has followed a reset, its commits are of the old position and would
        // undo the reset.
        let group = self.catalog.groups.id(&c.group);
        let last_reset = group.and_then(|group| self.subscriptions.reset(group, id, c.queue));
        match last_reset {
            Some(reset) if reset.pending => Err(Rejection::OffsetReset { to: reset.to }),
            Some(_) | None => Ok(id),
        }
    }

    pub(crate) fn follow_reset(&mut self, c: &FollowReset) -> Outcome {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        let Some(group) = self.catalog.groups.id(&c.group) else {
            return Outcome::Rejected(Rejection::GroupNotFound);
        };
        let reset = self.subscriptions.reset(group, topic, c.queue);
        if let Some(mut reset) = reset.filter(|reset| reset.id == c.reset && reset.pending) {
            reset.pending = false;
            self.subscriptions.put_reset(group, topic, c.queue, reset);
            subscriptions::keys::reset::put(&mut self.core.batch, (group, topic, c.queue), &reset);
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::machine::apply::script::{Script, commit, group, handle, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::AckOutcome;

    fn committed(outcome: &Outcome) -> u64 {
        match outcome {
            Outcome::OffsetCommitted { offset } => offset.0,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_commit_moves_the_group_ahead_and_never_back() {
        let mut script = Script::with_messages(9);
        assert_eq!(script.state.committed_offset(&group(), &topic(), QueueId(0)), None);
        assert_eq!(committed(&script.execute(commit(0, 4))), 4);
        assert_eq!(script.progress(), (4, 4, 0));
        assert_eq!(committed(&script.execute(commit(0, 2))), 4);
        assert_eq!(committed(&script.execute(commit(0, 9))), 9);
        let out_of_range = Rejection::OffsetOutOfRange { min: QueueOffset(0), max: QueueOffset(9) };
        assert_eq!(script.execute(commit(0, 10)), Outcome::Rejected(out_of_range));
        let no_queue = Rejection::QueueNotFound { queues: 1 };
        assert_eq!(script.execute(commit(1, 0)), Outcome::Rejected(no_queue));
        let script = script.restarted();
        assert_eq!(script.progress(), (9, 9, 0));
    }

    #[test]
    fn a_commit_of_zero_is_a_commit() {
        let mut script = Script::with_messages(1);
        let before = script.state.digest();
        assert_eq!(committed(&script.execute(commit(0, 0))), 0);
        assert_ne!(script.state.digest(), before);
        let digest = script.state.digest();
        let script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        let known = script.state.committed_offset(&group(), &topic(), QueueId(0));
        assert_eq!(known, Some(QueueOffset(0)));
    }

    #[test]
    fn deliveries_below_a_commit_end_and_the_others_do_not() {
        let mut script = Script::with_messages(9);
        let granted = script.pops_range(0..6);
        assert_eq!(committed(&script.execute(commit(0, 4))), 4);
        assert_eq!(script.progress(), (6, 4, 2));
        let handles: Vec<_> = granted.iter().map(handle).collect();
        assert_eq!(script.acks(&handles[3..5]), [AckOutcome::Acked; 2]);
        assert_eq!(script.progress(), (6, 5, 1));
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(committed(&script.execute(commit(0, 8))), 8);
        assert_eq!(script.progress(), (8, 8, 0));
        assert_eq!(script.pops_range(8..9).len(), 1, "pops go on after it");
    }

    #[test]
    fn a_commit_for_no_topic_is_rejected_and_makes_no_group() {
        let mut script = Script::new();
        let rejected = Outcome::Rejected(Rejection::TopicNotFound);
        assert_eq!(script.execute(commit(0, 0)), rejected);
        let follow = FollowReset { group: group(), topic: topic(), queue: QueueId(0), reset: 1 };
        assert_eq!(script.execute(Command::FollowReset(follow)), rejected);
        assert_eq!(script.state.groups().count(), 0);
    }
}

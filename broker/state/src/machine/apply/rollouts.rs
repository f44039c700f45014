//! Applies the commands that change rollouts.

use proto::QueueOffset;

use crate::machine::base::{ApplyContext, Outcome, Rejection};
use crate::machine::dead_letters::ResendMessage;
use crate::machine::offsets::commands::{ResetOffsets, ResetTo};
use crate::machine::pop::PopInRollout;
use crate::machine::rollouts::{FilterList, PutRollout, SetAsideAction, UpdateSetAside};
use crate::machine::state::State;
use crate::store;

impl State {
    pub(super) fn put_rollout(&mut self, mut c: PutRollout) -> Outcome {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };

        c.list.filters.truncate(FilterList::MAX_FILTERS);
        self.rollouts.edit(&mut self.core.batch, topic, &c.group).put_filters(c.list);
        Outcome::Done
    }

    pub(super) fn pop_in_rollout(
        &mut self,
        at: ApplyContext,
        PopInRollout { pop, set_aside }: &PopInRollout,
    ) -> Result<Outcome, store::Error> {
        let (outcome, passed) = self.pop_applier().pop_in_rollout(at, pop, set_aside)?;

        for (queue, offsets) in passed {
            let topic = self.catalog.topics.id(&pop.topic).expect("the pop found it");
            self.rollouts.edit(&mut self.core.batch, topic, &pop.group).add(queue, &offsets);
        }
        Ok(outcome)
    }

    pub(super) fn update_set_aside(
        &mut self,
        at: ApplyContext,
        mut c: UpdateSetAside,
    ) -> Result<Outcome, store::Error> {
        let Some((topic, known)) = self.catalog.topics.find(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let queues = known.readable();
        let Some(retained) = known.offsets(c.queue).filter(|_| c.queue.0 < queues) else {
            return Ok(Outcome::Rejected(Rejection::QueueNotFound { queues }));
        };
        c.offsets.retain(|offset| retained.contains(offset));

        let mut outcome = Outcome::Done;
        if c.action == SetAsideAction::Resend {
            outcome = self.resend_set_aside(at, &mut c)?;
        }

        let mut rollout = self.rollouts.edit(&mut self.core.batch, topic, &c.group);
        match c.action {
            SetAsideAction::Add => rollout.add(c.queue, &c.offsets),
            SetAsideAction::Remove | SetAsideAction::Resend => rollout.remove(c.queue, &c.offsets),
        }
        Ok(outcome)
    }

    /// Stops at the first rejection, and leaves only the resent offsets in the command.
    fn resend_set_aside(
        &mut self,
        at: ApplyContext,
        c: &mut UpdateSetAside,
    ) -> Result<Outcome, store::Error> {
        for offset in std::mem::take(&mut c.offsets) {
            if !self.is_set_aside(&c.group, &c.topic, c.queue, offset) {
                continue;
            }

            let group = c.group.clone();
            let topic = c.topic.clone();
            let resend = ResendMessage { group, topic, queue: c.queue, offset };
            match self.dead_letter_applier().resend_message(at, &resend)? {
                Outcome::Done => c.offsets.push(offset),
                rejected => return Ok(rejected),
            }
        }
        Ok(Outcome::Done)
    }

    /// A reset to a queue's end also skips the messages that are set aside there.
    pub(super) fn reset_offsets(&mut self, at: ApplyContext, c: &ResetOffsets) -> Outcome {
        let outcome = self.offset_applier().reset_offsets(at, c);

        if let Outcome::OffsetsReset { .. } = outcome {
            let topic = self.catalog.topics.id(&c.topic).expect("the reset found it");
            let mut rollout = self.rollouts.edit(&mut self.core.batch, topic, &c.group);
            for (queue, _) in c.queues.iter().filter(|(_, to)| *to == ResetTo::End) {
                rollout.remove_below(*queue, QueueOffset(u64::MAX));
            }
            self.replay_lanes(&c.group, topic, &outcome);
        }
        outcome
    }
}

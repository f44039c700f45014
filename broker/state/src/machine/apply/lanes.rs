//! Applies the commands of lanes, and the changes of consumer groups that concern them.

use proto::lite::is_lite;
use proto::v2::FilterExpression;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, queues, remoting};

use crate::machine::base::trace::{Kind, Subject};
use crate::machine::base::{ApplyContext, Effect, Outcome, Rejection};
use crate::machine::catalog::PutGroupSpec;
use crate::machine::dead_letters::ResendMessage;
use crate::machine::lanes::{
    ChangeLanes, Claim, Division, HastenRetries, Lane, LaneChange, LaneReturn, LaneState,
    RemoveLane, Selector,
};
use crate::machine::state::State;
use crate::machine::subscriptions::InFlightKey;
use crate::machine::subscriptions::keys::{progress, subscription};
use crate::store::{self, TopicId};

impl State {
    pub(super) fn change_lanes(
        &mut self,
        at: ApplyContext,
        c: ChangeLanes,
    ) -> Result<Outcome, store::Error> {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };

        match c.change {
            LaneChange::Open { lane, filters } => {
                let opened = self.open_lane(&c.base, topic, &lane, filters);
                return Ok(opened.map_or_else(Outcome::Rejected, |()| Outcome::Done));
            }
            LaneChange::Close(lane) => self.close_lane(&c.base, topic, &lane),
            LaneChange::Return(step) => return self.return_to_base(at, &c.base, &c.topic, &step),
            LaneChange::Tidy => self.tidy_lanes(&c.base, topic),
        }
        Ok(Outcome::Done)
    }

    fn open_lane(
        &mut self,
        base: &ConsumerGroup,
        topic: TopicId,
        lane: &ConsumerGroup,
        filters: Vec<FilterExpression>,
    ) -> Result<(), Rejection> {
        let settings = self.catalog.lane_in(lane, topic);
        let Some(settings) = settings.filter(|known| known.base == *base && !known.is_deleted)
        else {
            return Ok(());
        };
        let claim = Claim::new(lane.clone(), &settings.spec, filters);
        let state = self.catalog.lanes.state(lane, topic);
        if state == Some(LaneState::Closing) {
            return Ok(());
        }

        // The base may not have come to this broker group yet, and messages are returned to its id.
        self.catalog.ensure_group(&mut self.core, base)?;
        if state.is_none() {
            self.start_at_ends(lane, topic);
        }
        self.put_claim(base, topic, lane, claim);
        Ok(())
    }

    /// Gives an opening lane its offsets.
    fn start_at_ends(&mut self, lane: &ConsumerGroup, topic: TopicId) {
        let group = self.catalog.groups.id(lane).expect("a lane has options");

        // A queue that is added later is read from its start.
        self.subscriptions.add(group, topic, Timestamp(0));
        subscription::put(&mut self.core.batch, group, topic, Timestamp(0));
        for (queue, end) in (0..).map(QueueId).zip(self.queue_ends_of(topic)) {
            self.subscriptions.set_next(group, topic, queue, end);
            progress::put(&mut self.core.batch, (group, topic, queue), end);
        }
    }

    fn put_claim(
        &mut self,
        base: &ConsumerGroup,
        topic: TopicId,
        lane: &ConsumerGroup,
        claim: Claim,
    ) {
        let current =
            self.catalog.lanes.division(base, topic).and_then(|known| known.claim_of(lane));
        if current != Some(&claim) {
            let ends = self.queue_ends_of(topic);
            self.edit_division(base, topic, |division| division.open(claim, ends));
        }
    }

    /// Returns the unfinished messages of one step. Nothing changes if it is rejected.
    fn return_to_base(
        &mut self,
        at: ApplyContext,
        base: &ConsumerGroup,
        name: &Topic,
        step: &LaneReturn,
    ) -> Result<Outcome, store::Error> {
        let LaneReturn { lane, queue, .. } = step;
        let (topic, known) = self.catalog.topics.find(name).expect("the caller has found it");
        let Some(held) = known.offsets(*queue) else {
            return Ok(Outcome::Rejected(Rejection::QueueNotFound { queues: known.readable() }));
        };
        let is_closing = self.catalog.lanes.state(lane, topic) == Some(LaneState::Closing);
        let Some(group) = self.catalog.groups.id(lane).filter(|_| is_closing) else {
            return Ok(Outcome::Done);
        };
        if step.offsets.iter().any(|offset| known.is_offloaded(*queue, *offset)) {
            return Ok(Outcome::Rejected(Rejection::NeedsMessage));
        }
        if let Err(rejection) = self.catalog.ensure_group(&mut self.core, base) {
            return Ok(Outcome::Rejected(rejection));
        }

        // 1. Resend the messages that no member has finished since the leader looked.
        let next = self.subscriptions.next(group, topic, *queue);
        let place = |offset| InFlightKey { group, topic, queue: *queue, offset };
        let mut returned = step.offsets.clone();
        returned.retain(|&offset| {
            let is_unfinished = next <= offset
                || self.subscriptions.find(&place(offset)).is_some()
                || self.is_set_aside(lane, name, *queue, offset);
            is_unfinished && held.contains(&offset)
        });
        returned.extend(&step.copied);
        let subject = || Subject::entries(*queue, returned.iter().copied());
        let kind = Kind::ReturnedToBase;
        let Self { subscriptions, core, catalog, .. } = self;
        subscriptions.trace_progress(core, catalog, kind, (group, topic, *queue), subject);
        for &offset in &returned[..returned.len() - step.copied.len()] {
            let resend =
                ResendMessage { group: lane.clone(), topic: name.clone(), queue: *queue, offset };
            self.dead_letter_applier().resend_message(at, &resend)?;
        }

        // 2. Take them from the lane.
        let listed = [&step.offsets[..], &step.copied].concat();
        for &offset in &listed {
            if self.subscriptions.find(&place(offset)).is_some() {
                self.subscriptions.remove(&place(offset));
            }
        }
        self.rollouts.edit(&mut self.core.batch, topic, lane).remove(*queue, &listed);
        let next = next.max(step.next.min(held.end));
        self.subscriptions.set_next(group, topic, *queue, next);
        progress::put(&mut self.core.batch, (group, topic, *queue), next);
        Ok(Outcome::Done)
    }

    fn tidy_lanes(&mut self, base: &ConsumerGroup, topic: TopicId) {
        for lane in self.emptied_lanes(base, topic) {
            self.settle_lane(base, topic, &lane);
        }

        let passed = self.passed_periods(base, topic);
        if passed > 0 {
            self.edit_division(base, topic, |division| division.forget_periods(passed));
        }
    }

    fn settle_lane(&mut self, base: &ConsumerGroup, topic: TopicId, lane: &ConsumerGroup) {
        if let Some(group) = self.catalog.groups.id(lane) {
            self.end_subscription(group, topic);
        }
        self.edit_division(base, topic, |division| division.settle(lane));
    }

    pub(super) fn hasten_retries(
        &mut self,
        at: ApplyContext,
        c: &HastenRetries,
    ) -> Result<Outcome, store::Error> {
        let Some(topic) = self.catalog.topics.id(&remoting::retry_topic(&c.group)) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };

        for id in c.timers.iter().filter(|id| id.due > at.stamp) {
            let found = self.timers.find(&*self.core.kv, *id)?;
            let Some(timer) = found.filter(|timer| timer.topic == topic) else { continue };

            self.timers.recall(&*self.core.kv, &mut self.core.batch, *id, topic)?;
            self.timers.set(&mut self.core.batch, at.stamp, timer);
        }
        self.core.effects.push(Effect::Scheduled { due: at.stamp });
        Ok(Outcome::Done)
    }

    pub(super) fn remove_lane(&mut self, c: RemoveLane) -> Outcome {
        let is_deleted = self.catalog.lanes.get(&c.lane).is_some_and(|lane| lane.is_deleted);
        if is_deleted && !self.lane_has_messages(&c.lane) {
            self.remove_group(c.lane);
        }
        Outcome::Done
    }

    /// Stores the parts of a consumer group. A change of a lane holds from this command on.
    pub(super) fn put_group_spec(
        &mut self,
        c: PutGroupSpec,
        wildcard: Option<String>,
    ) -> Result<Outcome, Rejection> {
        let group = c.group.clone();
        let outcome = self.catalog.put_group_spec(&mut self.core, c, wildcard)?;
        let previous = self.catalog.index_lane(&group);
        let current = self.catalog.lanes.get(&group).cloned();

        let base_of = |lane: &Option<Lane>| lane.as_ref().map(|lane| lane.base.clone());
        if base_of(&previous) != base_of(&current) {
            self.change_role(&group, base_of(&previous).as_ref());
        }
        if let Some(lane) = current {
            for (topic, _) in self.catalog.lanes.topics_of(&lane.base, &group) {
                let division = self.catalog.lanes.division(&lane.base, topic);
                let Some(claim) = division.and_then(|known| known.claim_of(&group)) else {
                    continue;
                };
                let claim = claim.with_selector(Selector::of(&lane.spec));
                self.put_claim(&lane.base, topic, &group, claim);
            }
        }
        Ok(outcome)
    }

    /// A consumer group has become a lane, or has left its base. Leaders refuse that while it has
    /// offsets, but a broker group that has missed changes must follow the others.
    fn change_role(&mut self, group: &ConsumerGroup, former_base: Option<&ConsumerGroup>) {
        if let Some(base) = former_base {
            for (topic, _) in self.catalog.lanes.topics_of(base, group) {
                // The lane cannot return its messages any more, so the base reads them itself.
                let ends = self.queue_ends_of(topic);
                self.close_lane(base, topic, group);
                self.edit_division(base, topic, |division| replay_all(division, ends));
                self.settle_lane(base, topic, group);
            }
        }

        let id = self.catalog.groups.id(group).expect("it was just stored");
        let topics = Vec::from_iter(self.subscriptions.of_group(id).map(|(topic, _)| topic));
        for topic in topics {
            if !queues::is_internal(self.catalog.topics.get(topic).name()) {
                self.end_subscription(id, topic);
            }
        }
    }

    /// A reset of a base brings back its lanes' messages too, as far as it had come.
    pub(super) fn replay_lanes(&mut self, base: &ConsumerGroup, topic: TopicId, outcome: &Outcome) {
        let Outcome::OffsetsReset { queues } = outcome else { return };
        if self.catalog.lanes.division(base, topic).is_none() {
            return;
        }

        // Lanes do not divide lite topics, whose queue ids are far too high for a list by queue.
        let rewound = queues.iter().filter(|reset| reset.to < reset.from && !is_lite(reset.queue));
        self.edit_division(base, topic, |division| {
            for reset in rewound {
                division.replay_below(reset.queue, reset.from);
            }
        });
    }
}

fn replay_all(division: &mut Division, ends: Vec<QueueOffset>) {
    for (queue, end) in (0..).map(QueueId).zip(ends) {
        division.replay_below(queue, end);
    }
}

//! Decides whether a receive call gets suspects or other messages; see `plan::suspects`.

use std::cell::Cell;
use std::time::{Duration, Instant};

use proto::{ClientId, Timestamp};

use super::receive::Delivered;
use super::reservations::ReservedOffsets;
use crate::machine::subscriptions::keys::in_flight::Delivery;
use crate::machine::{DueDelivery, DuePosition, State};
use crate::monitoring::guards::Guard;
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::QueueView;
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::delivery::plan::survivals::Survivals;
use crate::operations::delivery::plan::suspects::{
    LeftOut, NextAttempt, OUTAGE_MESSAGES, Progress, SUSPECT_ATTEMPTS, SUSPECT_FROM_ATTEMPT, Sieve,
    Watched,
};
use crate::operations::delivery::plan::unordered::{PickRequest, Plan, Planned};
use crate::operations::messages::ReceiveRequest;
use crate::replica::{Error, SubscriptionKey};

/// How often a call scans while suspects wait for its client's answer. An answer wakes no call.
pub(super) const ANSWER_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum unacknowledged messages that are examined for an outage.
const OUTAGE_SCAN: usize = 4 * OUTAGE_MESSAGES;

impl DeliveryOps {
    /// Like [`Self::plan`], but suspects get a plan of their own.
    pub(super) fn plan_receive<P: Planned>(
        &self,
        poll: &ReceiveRequest,
        skipped: &mut Skipped,
        reserved: &mut ReservedOffsets,
        pick_request: &PickRequest<'_>,
        planner: impl Fn(&QueueView<'_>, &ReservedOffsets, &PickRequest<'_>) -> Result<P, Error>,
    ) -> Result<Option<P>, Error> {
        let reports_failures = poll.auto_renew || skipped.is_classic;
        let is_on = self.replica.is_on(Guard::PoisonMessages);
        self.examine_responses(poll, &mut reserved.survivals);
        let mut must_answer = self.settle(poll, reserved, reports_failures, pick_request.now);
        skipped.awaits_answer = false;

        let survivals = &reserved.survivals;
        let has_survived = Cell::new(false);
        let suspicion = |state: &State, due: &DueDelivery| {
            let attempt = next_attempt(state, poll, due).filter(|_| is_on)?;
            if survivals.is_survived((due.queue, due.offset)) {
                return None;
            }

            let (delivery, holder) =
                state.held_delivery(&poll.group, &poll.topic, due.queue, due.offset)?;
            if reports_failures {
                return (!self.is_answered(&delivery, holder, poll)).then_some(attempt);
            }

            // A simple consumer that changes the invisible duration may only be asking for more time.
            has_survived.set(has_survived.get() || *holder == poll.client);
            Some(attempt)
        };

        let sieve = Sieve::of_others(&suspicion, reserved.course.allowance());
        let plan_others = |queues: &QueueView<'_>| planner(queues, reserved, pick_request);
        let Some(mut others) = self.plan(poll, skipped, Some(&sieve), plan_others)? else {
            return Ok(None);
        };

        let course = &mut reserved.course;
        let Some(left_out) = sieve.left_out() else {
            if !sieve.has_met_suspect() {
                course.start_again();
            }
            return Ok(Some(others));
        };
        if has_survived.get() {
            course.add_survivor(&poll.client);
            must_answer = false;
        }
        if !reports_failures && !course.is_outage {
            course.is_outage = self.view.read(|state| is_outage(state, poll));
        }

        others.plan_mut().more = true;
        skipped.awaits_answer = must_answer;
        if must_answer || goes_first(&mut others, left_out, course.had_suspects) {
            return Ok(Some(others));
        }

        let sieve = sieve.into_suspects(left_out.limit);
        let messages = left_out.limit.min(pick_request.messages);
        let pick_request = PickRequest { messages, ..*pick_request };
        let plan_suspects = |queues: &QueueView<'_>| planner(queues, reserved, &pick_request);
        let suspects = self.plan(poll, skipped, Some(&sieve), plan_suspects)?;

        // Other calls may have reserved them all.
        let Some(mut suspects) = suspects.filter(Planned::has_messages) else {
            return Ok(Some(others));
        };
        let plan = suspects.plan_mut();
        plan.suspect_limit = Some(left_out.limit);
        plan.more = true;
        Ok(Some(suspects))
    }

    /// Called for each plan that is proposed, under the lock that it was made with.
    pub(super) fn note_suspects(
        &self,
        poll: &ReceiveRequest,
        reserved: &mut ReservedOffsets,
        plan: &Plan,
    ) {
        let Some(limit) = plan.suspect_limit else {
            reserved.course.had_suspects = false;
            return;
        };

        let delivered = Instant::now();
        let watch =
            |&(queue, offset)| Watched { client: poll.client.clone(), queue, offset, delivered };
        reserved.course.note_response(plan.stamps.keys().map(watch), limit);

        if let Some((queue, offset)) = plan.stamps.keys().min() {
            let reason = format_args!("offset {offset} of queue {queue} got no answer again");
            self.replica.report_guard(Guard::PoisonMessages, poll.consumer(), &reason);
        }
    }

    /// Keeps a response to a simple consumer, whose acknowledgements will show what it has survived.
    pub(crate) fn note_simple_response(&self, poll: &ReceiveRequest, delivered: &[Delivered]) {
        let handles = delivered.iter().map(|delivered| delivered.outgoing.handle);
        let messages = handles.map(|handle| (handle.queue, handle.offset)).collect();

        let subscription = SubscriptionKey { group: poll.group.clone(), topic: poll.topic.clone() };
        let table = self.reservations.at(&subscription);
        table.lock().survivals.note_response(
            &poll.client,
            messages,
            poll.invisible,
            Instant::now(),
        );
    }

    fn examine_responses(&self, poll: &ReceiveRequest, survivals: &mut Survivals) {
        let now = Instant::now();
        if !survivals.has_due_response(&poll.client, now) {
            return;
        }

        self.view.read(|state| {
            let is_in_flight = |(queue, offset)| {
                state.held_delivery(&poll.group, &poll.topic, queue, offset).is_some()
            };
            survivals.examine(&poll.client, is_in_flight, now);
        });
    }

    /// Whether a consumer has moved the end of its delivery. The members of a consumer group are taken
    /// to use the same invisible duration.
    fn is_answered(&self, delivery: &Delivery, holder: &ClientId, poll: &ReceiveRequest) -> bool {
        let is_moved = !delivery.auto_renew && delivery.due != delivery.since.plus(poll.invisible);
        is_moved && !self.clients.released.contains(holder)
    }

    /// Counts the outcomes of the suspects that were delivered. Returns whether the client must answer
    /// before it gets further ones.
    fn settle(
        &self,
        poll: &ReceiveRequest,
        reserved: &mut ReservedOffsets,
        reports_failures: bool,
        log_time: Timestamp,
    ) -> bool {
        let (course, is_pending) = reserved.course_and_pending();
        if !course.is_watching() {
            return false;
        }

        let now = Instant::now();
        self.view.read(|state| {
            let progress = |watched: &Watched| {
                let Watched { queue, offset, .. } = *watched;
                let is_own = watched.client == poll.client;
                let has_timed_out = !poll.auto_renew && now >= watched.delivered + poll.invisible;

                match state.held_delivery(&poll.group, &poll.topic, queue, offset) {
                    // It has probably become a dead letter. A member that has left may be a job that
                    // acknowledged it long ago.
                    None if has_timed_out && is_own => Progress::Unanswered,
                    None => Progress::Answered,
                    Some((held, _)) if held.due <= log_time && is_pending(queue) => Progress::Open,
                    Some((_, holder)) if *holder != watched.client => Progress::Unanswered,
                    Some((held, holder)) if self.is_answered(&held, holder, poll) => {
                        Progress::Answered
                    }
                    Some((held, _)) if held.due <= log_time || has_timed_out => {
                        Progress::Unanswered
                    }
                    Some(_) => Progress::Open,
                }
            };
            course.settle(progress);
            course.awaits_answer(&poll.client, progress, reports_failures, now)
        })
    }
}

/// `None` if the message has had too few attempts to be a suspect, or has none left.
fn next_attempt(state: &State, poll: &ReceiveRequest, due: &DueDelivery) -> Option<NextAttempt> {
    if due.attempt < SUSPECT_FROM_ATTEMPT {
        return None;
    }

    match state.group(&poll.group)?.max_attempts.saturating_sub(due.attempt) {
        1 => Some(NextAttempt::Last),
        2..=SUSPECT_ATTEMPTS => Some(NextAttempt::Other),
        _ => None,
    }
}

/// Whether more messages near their last attempt than a poison message would explain.
fn is_outage(state: &State, poll: &ReceiveRequest) -> bool {
    let ever = Timestamp(u64::MAX);
    let unacked = state.due_in_served(&poll.group, &poll.topic, DuePosition::default(), ever);
    let suspects = unacked.take(OUTAGE_SCAN).filter_map(|(_, due)| next_attempt(state, poll, &due));
    suspects.count() > OUTAGE_MESSAGES
}

/// Suspects and other messages take turns, so that small responses starve neither.
fn goes_first(others: &mut impl Planned, suspects: LeftOut, had_suspects: bool) -> bool {
    let has_messages = others.has_messages();
    let plan = others.plan_mut();
    if plan.by_priority {
        plan.stamps.keys().any(|(queue, _)| *queue > suspects.highest_queue)
    } else {
        had_suspects && has_messages
    }
}

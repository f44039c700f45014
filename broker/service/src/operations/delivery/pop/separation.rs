//! Decides whether a receive call gets suspects or other messages; see `plan::suspects`.

use std::time::{Duration, Instant};

use proto::Timestamp;

use super::reservations::ReservedOffsets;
use crate::machine::subscriptions::keys::in_flight::Delivery;
use crate::machine::{DueDelivery, State};
use crate::monitoring::guards::Guard;
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::QueueView;
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::delivery::plan::suspects::{
    Allowance, LeftOut, NextAttempt, Progress, SUSPECT_FROM_ATTEMPT, Sieve, Watched,
};
use crate::operations::delivery::plan::unordered::{PickRequest, Plan, Planned};
use crate::operations::messages::ReceiveRequest;
use crate::replica::Error;

/// How often a call scans while suspects wait for its client's answer. An answer wakes no call.
pub(super) const ANSWER_INTERVAL: Duration = Duration::from_millis(20);

/// Where a member stands at the start of a plan.
struct Standing {
    allowance: Allowance,
    must_answer: bool,
    had_suspects: bool,
}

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
        let suspicion = |state: &State, due: &DueDelivery| {
            is_on.then(|| self.suspicion(state, poll, due, reports_failures)).flatten()
        };
        let standing = self.standing(poll, reserved, reports_failures, pick_request.now);
        skipped.awaits_answer = false;

        let sieve = Sieve::of_others(&suspicion, standing.allowance);
        let plan_others = |queues: &QueueView<'_>| planner(queues, reserved, pick_request);
        let Some(mut others) = self.plan(poll, skipped, Some(&sieve), plan_others)? else {
            return Ok(None);
        };

        let Some(left_out) = sieve.left_out() else {
            let member = reserved.members.get_mut(&poll.client);
            if let Some(member) = member.filter(|_| !sieve.has_met_suspect()) {
                member.start_again();
            }
            return Ok(Some(others));
        };
        others.plan_mut().more = true;
        skipped.awaits_answer = standing.must_answer;
        if standing.must_answer || goes_first(&mut others, left_out, standing.had_suspects) {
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
            if let Some(member) = reserved.members.get_mut(&poll.client) {
                member.had_suspects = false;
            }
            return;
        };

        let delivered = Instant::now();
        let suspects =
            plan.stamps.keys().map(|&(queue, offset)| Watched { queue, offset, delivered });
        reserved.members.get_or_add(&poll.client, delivered).was_given(suspects, limit);

        if let Some((queue, offset)) = plan.stamps.keys().min() {
            let reason = format_args!("offset {offset} of queue {queue} got no answer again");
            self.replica.report_guard(Guard::PoisonMessages, poll.consumer(), &reason);
        }
    }

    fn suspicion(
        &self,
        state: &State,
        poll: &ReceiveRequest,
        due: &DueDelivery,
        reports_failures: bool,
    ) -> Option<NextAttempt> {
        if due.attempt < SUSPECT_FROM_ATTEMPT {
            return None;
        }
        let config = state.group(&poll.group).filter(|config| !config.is_exhausted(due.attempt))?;

        // A simple consumer that changes the invisible duration may only be asking for more time.
        if reports_failures {
            let (delivery, holder) =
                state.held_delivery(&poll.group, &poll.topic, due.queue, due.offset)?;
            if is_changed(&delivery, poll) && !self.clients.released.contains(holder) {
                return None;
            }
        }

        let is_last = config.is_exhausted(due.attempt.saturating_add(1));
        Some(if is_last { NextAttempt::Last } else { NextAttempt::Other })
    }

    fn standing(
        &self,
        poll: &ReceiveRequest,
        reserved: &mut ReservedOffsets,
        reports_failures: bool,
        log_time: Timestamp,
    ) -> Standing {
        let Some((member, is_pending)) = reserved.member(&poll.client) else {
            return Standing {
                allowance: Allowance::FIRST,
                must_answer: false,
                had_suspects: false,
            };
        };

        let now = Instant::now();
        let must_answer = self.view.read(|state| {
            let progress = |watched: &Watched| {
                let Watched { queue, offset, delivered } = *watched;
                let has_timed_out = !poll.auto_renew && now >= delivered + poll.invisible;

                match state.held_delivery(&poll.group, &poll.topic, queue, offset) {
                    // It may have become a dead letter, or another member may have consumed it.
                    _ if has_timed_out => Progress::Unanswered,
                    None => Progress::Answered,
                    Some((held, _)) if held.due <= log_time && is_pending(queue) => Progress::Open,
                    Some((_, holder)) if *holder != poll.client => Progress::Unanswered,
                    Some((held, _)) if is_changed(&held, poll) => Progress::Answered,
                    Some((held, _)) if held.due <= log_time => Progress::Unanswered,
                    Some(_) => Progress::Open,
                }
            };
            member.settle(progress, reports_failures, now)
        });
        Standing { allowance: member.allowance(), must_answer, had_suspects: member.had_suspects }
    }
}

/// Whether the end of a delivery was moved, by its consumer or by a release. The members of a
/// consumer group are taken to use the same invisible duration.
fn is_changed(delivery: &Delivery, poll: &ReceiveRequest) -> bool {
    !delivery.auto_renew && delivery.due != delivery.since.plus(poll.invisible)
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

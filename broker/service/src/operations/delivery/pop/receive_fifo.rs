//! The FIFO receive path: reads unknown message groups, plans a batch and proposes it.
//!
//! The message group is stored only in the message, in the log. It is read without holding a lock
//! and cached by log position, which is never reused.

use std::{collections::HashSet, future::poll_fn, sync::Arc, task::Poll};

use commitlog::position::LogOffset;
use gateway_core::run_blocking;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::{QueueId, clock::millis, filter::stored_tag_hash};

use super::filter::is_prefiltered;
use super::filter_state::FilterState;
use super::receive::PendingPop;
use super::reservations::{QueueReservation, ReservationTable, ReservedOffsets};
use crate::machine::{Command, FifoPick, MessageRef, PopFifo, State};
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::fifo::{InspectedMessages, plan_in_order};
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::delivery::plan::unordered::Plan;
use crate::operations::messages::{Interests, ReceiveRequest, WantedBy};
use crate::replica::{Error, SubscriptionKey};

/// Maximum rounds of reading before a call proposes the messages it has found.
const MAX_ROUNDS: usize = 32;

/// The block of a message. Messages without a message group share one.
fn block_of(message: &BorrowedMessage<'_>) -> u64 {
    stored_tag_hash(message.message_group())
}

/// The inputs that are the same in every round of a scan.
struct Scan<'a> {
    poll: &'a ReceiveRequest,
    subscription: &'a SubscriptionKey,
    /// The queue to start at.
    first: QueueId,
    filter_state: FilterState<'a>,
}

enum ScanResult {
    PendingPop(Box<PendingPop>),
    Nothing,
    /// These messages must be read first.
    Unread(Vec<MessageRef>),
}

impl DeliveryOps {
    /// Proposes the FIFO delivery of available messages; `None` if there are none.
    pub(super) async fn try_take_in_order(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
        interests: &Interests,
        skipped: &mut Skipped,
    ) -> Result<Option<PendingPop>, Error> {
        let filter_state = FilterState::by_tags(interests);
        let prefilter = is_prefiltered(poll, interests).then_some(interests);
        let first = self.first_queue(poll, subscription);
        let cache = (!interests.needs_message()).then_some(&self.blocks);
        let mut inspected = InspectedMessages::with_cache(cache);
        inspected.for_others = prefilter.is_some_and(Interests::is_rollout).then(HashSet::new);

        let scan = Scan { poll, subscription, first, filter_state };
        for round in 0.. {
            match self.scan_in_order(&scan, &inspected, skipped, round < MAX_ROUNDS).await? {
                ScanResult::PendingPop(pending_pop) => return Ok(Some(*pending_pop)),
                ScanResult::Unread(unread) => {
                    for (position, wanted_by, block) in
                        self.read_blocks(poll, prefilter, unread).await?
                    {
                        self.blocks.insert(position, block);
                        inspected.add(position, wanted_by != WantedBy::Nobody, block);
                        if wanted_by == WantedBy::OtherMember {
                            inspected.for_others.get_or_insert_default().insert(position);
                        }
                    }
                    tokio::task::yield_now().await;
                }
                ScanResult::Nothing => return Ok(None),
            }
        }
        unreachable!("the last round does not ask for more")
    }

    /// Reads the message groups of messages, omitting those that are gone.
    async fn read_blocks(
        &self,
        poll: &ReceiveRequest,
        prefilter: Option<&Interests>,
        unread: Vec<MessageRef>,
    ) -> Result<Vec<(LogOffset, WantedBy, u64)>, Error> {
        let cold = unread.first().is_some_and(|first| self.replica.is_cold(first.position));
        let view = self.view.clone();
        let messages = Arc::clone(&self.messages);
        let prefilter = prefilter.cloned();
        let topic = poll.topic.clone();
        let read = move || {
            let inspect = |at: MessageRef, message: &BorrowedMessage<'_>| {
                // Every filter is applied again before the message is sent.
                let wanted_by = match &prefilter {
                    Some(interests) => messages.wanted_by(interests, at, message),
                    None => WantedBy::Reader,
                };
                (at.position, wanted_by, block_of(message))
            };
            view.inspect_retained(&topic, &unread, inspect)?.collect()
        };
        if cold { run_blocking(read).await } else { read() }
    }

    /// Plans, reserves and proposes under one lock. With `may_read`, returns the unread messages
    /// instead of proposing a partial batch.
    async fn scan_in_order(
        &self,
        scan: &Scan<'_>,
        inspected: &InspectedMessages<'_>,
        skipped: &mut Skipped,
        may_read: bool,
    ) -> Result<ScanResult, Error> {
        let Scan { poll, subscription, first, filter_state } = *scan;
        let table = self.reservations.at(subscription);
        poll_fn(|context| {
            let mut reserved = table.lock();
            let repeated =
                |id: &u64| self.view.is_repeated(&poll.group, &poll.topic, &poll.client, *id);
            if poll.attempt_id.as_ref().is_some_and(repeated) {
                let pending_pop =
                    self.propose_in_order(context, poll, &table, &mut reserved, vec![], vec![]);
                return Poll::Ready(Ok(ScanResult::PendingPop(pending_pop(Plan::default()))));
            }
            let mut pick_request = self.pick_request(poll, first, filter_state);
            pick_request.one_per_block = self.reorders_batches(poll);
            let plan = self.plan_receive(
                poll,
                skipped,
                &mut reserved,
                &pick_request,
                |queues, reserved, request| plan_in_order(queues, reserved, inspected, request),
            );
            let mut plan = match plan {
                Ok(Some(plan)) => plan,
                Ok(None) => return Poll::Ready(Ok(ScanResult::Nothing)),
                Err(error) => return Poll::Ready(Err(error)),
            };
            for (queue, offset) in &plan.waits.0 {
                self.rollouts.waits.note(subscription, *queue, *offset, &poll.filter);
                self.rollouts.report_wait(poll.consumer(), *queue, *offset);
            }

            let max_skips = || self.view.max_uncommitted_skips(&poll.topic);
            let idle = plan.is_empty() || skipped.defer(plan.only_skips(), max_skips);
            let may_read = may_read || idle && poll.has_time();
            if may_read && !plan.plan.full && !plan.unread.is_empty() {
                return Poll::Ready(Ok(ScanResult::Unread(plan.unread)));
            }
            if idle {
                return Poll::Ready(Ok(ScanResult::Nothing));
            }
            plan.plan.final_skip =
                !plan.plan.more && plan.unread.is_empty() && plan.only_skips().is_some();
            self.note_suspects(poll, &mut reserved, &plan.plan);
            let to_reserve = plan.to_reserve();
            let picks = plan.take_picks();
            let pending_pop =
                self.propose_in_order(context, poll, &table, &mut reserved, to_reserve, picks);
            Poll::Ready(Ok(ScanResult::PendingPop(pending_pop(plan.plan))))
        })
        .await
    }

    pub(super) fn propose_in_order(
        &self,
        context: &mut std::task::Context<'_>,
        poll: &ReceiveRequest,
        table: &Arc<ReservationTable>,
        reserved: &mut ReservedOffsets,
        to_reserve: Vec<(QueueId, QueueReservation)>,
        picks: Vec<FifoPick>,
    ) -> impl FnOnce(Plan) -> Box<PendingPop> + use<> {
        let command = Command::PopFifo(PopFifo {
            group: poll.group.clone(),
            topic: poll.topic.clone(),
            client: poll.client.clone(),
            auto_renew: poll.auto_renew,
            invisible_ms: millis(poll.invisible),
            attempt_id: poll.attempt_id,
            picks,
        });
        let reservation = table.reserve(reserved, to_reserve);
        let (proposal, first) = self.begin(&command, poll.deadline, context);
        move |plan| Box::new(PendingPop::new(proposal, first, reservation, plan, true))
    }

    pub(super) fn receives_in_order(&self, poll: &ReceiveRequest) -> bool {
        self.view.read(|state| state.receives_in_order(&poll.group, &poll.topic))
    }

    /// Whether the client may process the messages of a response at the same time. A push consumer
    /// does unless its whole consumer group is ordered.
    fn reorders_batches(&self, poll: &ReceiveRequest) -> bool {
        let is_ordered = |state: &State| state.group(&poll.group).is_some_and(|config| config.fifo);
        poll.reorders_batches || (poll.auto_renew && !self.view.read(is_ordered))
    }
}

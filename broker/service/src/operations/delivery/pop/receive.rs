//! The receive path: plans a batch, proposes it, and assembles the granted messages.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use gateway_core::capacity::Lease;
use proto::ErrorChain;
use proto::clock::millis;
use proto::v2::{MessageType, Permission};
use proto::{Filter, QueueId, TagFilter};

use super::filter::is_prefiltered;
use super::offloaded::TierWait;
use super::separation::ANSWER_INTERVAL;
use super::{filter_state::FilterState, reservations::Reservation};
use crate::machine::QueueEntry;
use crate::machine::{
    Command, Granted, Handle, MessageRef, Outcome, Pop, PopInRollout, Rejection, TopicConfig,
};
use crate::monitoring::Tally;
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::in_flight::unconfirmed::Outgoing;
use crate::operations::delivery::in_flight::unsent::{CLEANUP_TIMEOUT, outgoing_of};
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::delivery::plan::unordered::{HIGHEST_FIRST, PickRequest, Plan, plan};
use crate::operations::messages::assemble::assemble;
use crate::operations::messages::{
    Body, Interests, PROPOSAL_RESERVE, Packed, ReceiveRequest, StoredMessage,
};
use crate::operations::quotas::Load;
use crate::replica::{
    Bound, Error, ErrorOutcome, Limit, MessageReader, RESPONSE_BYTES, ReadSpan, ResponseSize,
    SubscriptionKey, proposal_deadline, propose, unexpected,
};

/// How often the calls of a FIFO consumer group scan during a rollout. A wake-up goes to one call,
/// which may have to leave the message to another member.
const ORDERED_ROLLOUT_INTERVAL: Duration = Duration::from_millis(200);
/// The pause between two scans that pass unavailable redeliveries, in which other calls get the CPU.
const SWEEP_INTERVAL: Duration = Duration::from_millis(1);

/// The granted messages of a call, sorted by what becomes of them.
#[derive(Default)]
struct Assembled {
    messages: Vec<Delivered>,
    /// Those that do not match the filter after all: tag hash collisions, dead letters, and
    /// redeliveries from before the filter changed.
    unwanted: Vec<Handle>,
    /// Those that only another member wants.
    for_others: Vec<Handle>,
    /// Those that do not fit the response.
    cut: Vec<Outgoing>,
}

/// The delivered messages. Their bytes count as in flight until this is dropped.
#[derive(Debug, Default)]
pub struct Delivery {
    /// In response order.
    pub messages: Vec<Delivered>,
    _lease: Option<Lease>,
}

/// One message, ready to be sent.
#[derive(Debug)]
pub struct Delivered {
    /// The encoded message.
    pub message: Packed,
    /// The delivery.
    pub outgoing: Outgoing,
}

pub(crate) type Proposal = Pin<Box<dyn Future<Output = Result<Outcome, Error>> + Send>>;

/// A pop whose proposal is in flight. Dropping it does not cancel the proposal: the messages are
/// redelivered when their invisible duration expires.
pub struct PendingPop {
    proposal: Proposal,
    first: Option<Result<Outcome, Error>>,
    reservation: Reservation,
    plan: Plan,
    /// Other calls wait for the outcome before they scan the same queues.
    exclusive: bool,
}

impl PendingPop {
    /// It only skips filtered messages, up to the end of the queues.
    pub(crate) fn is_final_skip(&self) -> bool {
        self.plan.final_skip
    }

    pub(crate) fn new(
        proposal: Proposal,
        first: Option<Result<Outcome, Error>>,
        reservation: Reservation,
        plan: Plan,
        exclusive: bool,
    ) -> Self {
        Self { proposal, first, reservation, plan, exclusive }
    }
}

/// The result of scanning the queues.
enum ScanResult {
    PendingPop(Box<PendingPop>),
    Nothing,
    /// There are messages, but the filter must be evaluated on them first.
    Unknown,
}

impl ScanResult {
    fn pending_pop(self) -> Option<PendingPop> {
        match self {
            Self::PendingPop(pending_pop) => Some(*pending_pop),
            Self::Nothing | Self::Unknown => None,
        }
    }
}

impl std::fmt::Debug for PendingPop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PendingPop").field("plan", &self.plan).finish_non_exhaustive()
    }
}

fn location_of(granted: &Granted) -> MessageRef {
    let Granted { queue, offset, position, len, .. } = *granted;
    MessageRef { queue, offset, position, len }
}

/// Moves the picks of a plan into its command.
fn pop_command(poll: &ReceiveRequest, plan: &mut Plan) -> Command {
    let pop = Pop {
        group: poll.group.clone(),
        topic: poll.topic.clone(),
        client: poll.client.clone(),
        auto_renew: poll.auto_renew,
        invisible_ms: millis(poll.invisible),
        picks: plan.take_picks(),
    };

    let set_aside = std::mem::take(&mut plan.set_aside);
    if set_aside.is_empty() {
        Command::Pop(pop)
    } else {
        Command::PopInRollout(Box::new(PopInRollout { pop, set_aside }))
    }
}

impl DeliveryOps {
    /// Builds the pick request of a receive call, starting at queue `first`.
    pub(crate) fn pick_request<'a>(
        &self,
        poll: &ReceiveRequest,
        first: QueueId,
        filter_state: FilterState<'a>,
    ) -> PickRequest<'a> {
        PickRequest {
            first,
            messages: poll.batch,
            one_per_block: false,
            bytes: self.replica.response_allowance(),
            filter_state,
            now: self.view.now(),
        }
    }

    /// Waits for messages and proposes their delivery. Returns `None` if the polling time has
    /// elapsed. Cancel-safe: nothing is proposed if the future is dropped before it returns.
    pub(super) async fn find(
        &self,
        poll: &ReceiveRequest,
        mut skipped: Skipped,
    ) -> Result<Option<PendingPop>, Error> {
        self.replica.leading()?;
        if self.has_too_many_unconfirmed() {
            return Err(Error::Overloaded(Bound::Answers));
        }
        self.clients.registry().seen(&poll.client, Instant::now());
        let config = match self.catalog.topic(&poll.topic, poll.deadline).await {
            Ok(config) => Some(config),
            Err(Error::TopicNotFound(_)) => None,
            Err(error) => return Err(error),
        };
        self.may_consume(poll, config.as_ref())?;
        self.quotas.await_quotas(poll.consumer(), poll.deadline).await;
        self.quotas.check_quotas(poll.consumer())?;
        let subscription = SubscriptionKey { group: poll.group.clone(), topic: poll.topic.clone() };
        if config.map_or(Ok(false), |config| self.is_lite_poll(poll, &config))? {
            return Box::pin(self.find_lite(poll, &subscription)).await;
        }
        let mut tier_wait = TierWait::default();
        let flush_at = poll
            .deadline
            .checked_sub(PROPOSAL_RESERVE)
            .unwrap_or(poll.deadline)
            .min(poll.wait_until);
        if self.has_outdated_filter(poll, &subscription) {
            return Ok(None);
        }
        self.rollouts.note_call(&subscription, &poll.client, &poll.filter);
        if poll.filter != Filter::Tags(TagFilter::ALL) {
            Box::pin(self.handover.adopt_rollout(&subscription, QueueId(0), poll.deadline)).await?;
        }
        if let Some(pending_pop) = self.try_take(poll, &subscription, &mut skipped).await? {
            return Ok(Some(pending_pop));
        }
        skipped.larger_batch = None;
        self.ensure_position(poll).await;
        loop {
            // Register first and then scan again, so that no wake-up is missed.
            let Ok(wait) = self.replica.waiting.join(&subscription) else {
                return Err(Error::Overloaded(Bound::LongPolls));
            };
            if self.replica.is_stopping() {
                return Ok(None);
            }
            self.replica.leading()?;
            if let Err(error) = self.may_consume(poll, self.view.topic(&poll.topic).as_ref()) {
                // The other waiters must fail too.
                self.replica.waiting.wake_next(&subscription);
                return Err(error);
            }
            if self.has_outdated_filter(poll, &subscription) {
                return Ok(None);
            }
            if let Some(pending_pop) = self.try_take(poll, &subscription, &mut skipped).await? {
                return Ok(Some(pending_pop));
            }
            if skipped.awaits_answer {
                // Another member may take the suspects meanwhile.
                drop(wait);
                self.replica.waiting.wake_next(&subscription);
                if Instant::now() + ANSWER_INTERVAL >= poll.wait_until {
                    return Ok(None);
                }
                tokio::time::sleep(ANSWER_INTERVAL).await;
                continue;
            }
            if skipped.misses.continues_sweep() && poll.has_time() {
                // A timeout leads to the next scan too.
                let _ = tokio::time::timeout(SWEEP_INTERVAL, wait.woken()).await;
                continue;
            }
            if skipped.misses.lock().is_partial {
                let fetched = Box::pin(self.await_offloaded(
                    poll,
                    &skipped.misses,
                    &mut tier_wait,
                    wait.woken(),
                ));
                if fetched.await? {
                    continue;
                }
                return Ok(None);
            }
            let next_scan = Instant::now() + ORDERED_ROLLOUT_INTERVAL;
            let is_ordered_rollout = skipped.rollout().is_some() && self.receives_in_order(poll);
            if is_ordered_rollout && next_scan < flush_at {
                // A timeout leads to the next scan too.
                let _ = tokio::time::timeout_at(next_scan.into(), wait.woken()).await;
                continue;
            }
            // A message that awaits a hand-over is due all the time. The hand-over's task wakes the
            // polls instead.
            let (is_held, next_due) = self.view.read(|state| {
                let is_held = self.handover.gate(state, &poll.group, &poll.topic).is_some();
                (is_held, state.next_due_in_served(&poll.group, &poll.topic))
            });
            if is_held {
                self.handover.report_hold(poll.consumer());
            } else if let Some(due) = next_due.filter(|_| !is_ordered_rollout) {
                self.replica.waiting.due_at(&subscription, due);
            }
            let must_flush = !skipped.is_empty() && !skipped.flush;
            let until = if must_flush { flush_at } else { poll.wait_until };
            // A steady stream of wake-ups must not keep the poll from ending.
            let timed_out = Instant::now() >= until
                || tokio::time::timeout_at(until.into(), wait.woken()).await.is_err();
            skipped.flush |= timed_out;
            if timed_out && !must_flush {
                return Ok(None);
            }
        }
    }

    /// Whether the client has subscribed again since the call began. The call must then end without
    /// messages, and passes its wake-up on.
    pub(super) fn has_outdated_filter(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
    ) -> bool {
        let is_outdated =
            self.clients.current_filters.is_outdated(&poll.subscriber(), &poll.filter);
        if is_outdated {
            self.replica.waiting.wake_next(subscription);
        }
        is_outdated
    }

    pub(crate) fn may_consume(
        &self,
        poll: &ReceiveRequest,
        topic: Option<&TopicConfig>,
    ) -> Result<(), Error> {
        match topic.map(|topic| topic.permission) {
            Some(Permission::Read | Permission::ReadWrite) => (),
            // This broker group has no dead letters yet.
            None if poll.topic.is_dead_letters() => (),
            None => return Err(Error::TopicNotFound(poll.topic.clone())),
            Some(Permission::Unspecified | Permission::None | Permission::Write) => {
                return Err(Error::NotReadable(poll.topic.clone()));
            }
        }
        if !self.view.is_enabled(&poll.group) {
            return Err(Error::Rejected(Rejection::GroupDisabled));
        }
        Ok(())
    }

    /// Proposes the delivery of available messages; `None` if there are none.
    async fn try_take(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
        skipped: &mut Skipped,
    ) -> Result<Option<PendingPop>, Error> {
        let interests = self.interests(poll, subscription, skipped).await?;

        skipped.misses.clear();
        let found = if self.receives_in_order(poll) {
            self.try_take_in_order(poll, subscription, &interests, skipped).await
        } else {
            self.try_take_unordered(poll, subscription, &interests, skipped).await
        };
        if let Err(Error::NotCached(key)) = found {
            skipped.misses.add(key, self.view.is_failing(key));
            return Ok(None);
        }

        // Otherwise a steady flow of other messages would keep these from being fetched. The quick
        // scans of a sweep leave it to their last one, to spare a store that fails.
        let scans_again = matches!(found, Ok(None)) && skipped.misses.continues_sweep();
        if let Some(tier) = self.view.tier.as_ref().filter(|_| !scans_again) {
            skipped.misses.all().into_iter().for_each(|key| tier.prefetch(key));
        }
        found
    }

    async fn try_take_unordered(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
        interests: &Interests,
        skipped: &mut Skipped,
    ) -> Result<Option<PendingPop>, Error> {
        if !is_prefiltered(poll, interests) {
            let filter_state = FilterState::by_tags(interests);
            let first = self.first_queue(poll, subscription);
            let scan = self.scan(poll, subscription, first, filter_state, skipped).await?;
            return Ok(scan.pending_pop());
        }
        loop {
            let first = self.first_queue(poll, subscription);
            let verdicts =
                self.evaluate_filter(poll, subscription, first, interests, skipped).await?;
            match self
                .scan(poll, subscription, first, FilterState::Evaluated(&verdicts), skipped)
                .await?
            {
                // New messages arrived, or other calls took the evaluated ones. Let those calls
                // proceed.
                ScanResult::Unknown if poll.has_time() => {
                    tokio::task::yield_now().await;
                }
                scan => return Ok(scan.pending_pop()),
            }
        }
    }

    /// The queue to scan first: the highest priority or the requested queue, otherwise round-robin.
    pub(super) fn first_queue(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
    ) -> QueueId {
        let turn = || self.reservations.at(subscription).lock().next_turn();
        let priority_factor = self.view.read(|state| {
            let accepts = &state.topic(&poll.topic)?.config().accepts;
            let has_priorities = accepts.contains(&MessageType::Priority);
            has_priorities.then(|| state.catalog.group_attributes(&poll.group).priority_factor)
        });
        match priority_factor.map(|factor| (factor, turn())) {
            Some((factor, turn)) if turn % 100 < factor => HIGHEST_FIRST,
            Some((_, turn)) => QueueId(turn / 100 + turn % 100),
            None => poll.queue.unwrap_or_else(|| QueueId(turn() % HIGHEST_FIRST.0)),
        }
    }

    /// Plans, reserves and proposes under one lock, so that commands enter the log in reservation
    /// order.
    async fn scan(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
        first: QueueId,
        filter_state: FilterState<'_>,
        skipped: &mut Skipped,
    ) -> Result<ScanResult, Error> {
        let table = self.reservations.at(subscription);
        poll_fn(|context| {
            let mut reserved = table.lock();
            let mut pick_request = self.pick_request(poll, first, filter_state);
            pick_request.messages = skipped.larger_batch.unwrap_or(poll.batch);
            let planned = self.plan_receive(
                poll,
                skipped,
                &mut reserved,
                &pick_request,
                |queues, reserved, request| plan(queues, reserved, request),
            );
            let max_skips = || self.view.max_uncommitted_skips(&poll.topic);
            let mut plan = match planned {
                Ok(Some(plan))
                    if !plan.is_empty() && !skipped.defer(plan.only_skips(), max_skips) =>
                {
                    plan
                }
                Ok(Some(plan)) if plan.unknown => return Poll::Ready(Ok(ScanResult::Unknown)),
                Ok(_) => return Poll::Ready(Ok(ScanResult::Nothing)),
                Err(error) => return Poll::Ready(Err(error)),
            };
            plan.final_skip = !plan.more && plan.messages == 0;
            self.note_suspects(poll, &mut reserved, &plan);
            let to_reserve = plan.to_reserve();
            if !plan.set_aside.is_empty() {
                self.rollouts.report_set_aside(poll.consumer());
            }
            let command = pop_command(poll, &mut plan);
            let reservation = table.reserve(&mut reserved, to_reserve);
            let (proposal, first) = self.begin(&command, poll.deadline, context);
            drop(reserved);
            if plan.more {
                self.replica.waiting.wake_next(subscription);
            }
            let pending_pop = PendingPop::new(proposal, first, reservation, plan, false);
            Poll::Ready(Ok(ScanResult::PendingPop(Box::new(pending_pop))))
        })
        .await
    }

    /// Starts a proposal immediately, so that commands enter the log in call order.
    pub(crate) fn begin(
        &self,
        command: &Command,
        deadline: Instant,
        context: &mut Context<'_>,
    ) -> (Proposal, Option<Result<Outcome, Error>>) {
        // It outlives its call; see `release_when_granted`.
        let mut proposal = self.proposal(command, deadline + CLEANUP_TIMEOUT);
        match proposal.as_mut().poll(context) {
            Poll::Ready(result) => (proposal, Some(result)),
            Poll::Pending => (proposal, None),
        }
    }

    fn proposal(&self, command: &Command, deadline: Instant) -> Proposal {
        let group = self.replica.group.clone();
        let fault = self.replica.settings.fault.clone();
        let parts = command.encode();
        Box::pin(async move { propose::propose(&group, &fault, parts, deadline).await })
    }

    /// Waits for the proposal and reads the granted messages. Empty if other calls won them, or if
    /// the filter rejects them after all.
    pub(crate) async fn take(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        pending_pop: PendingPop,
    ) -> Result<Delivery, Error> {
        self.take_as(poll, pending_pop, Body::Decompressed).await
    }

    /// Like [`Self::take`], with CRC-32 digests, which cost a twentieth of MD5.
    pub(crate) async fn take_with_crc32(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        pending_pop: PendingPop,
    ) -> Result<Delivery, Error> {
        self.take_as(poll, pending_pop, Body::DecompressedWithCrc32).await
    }

    pub(super) async fn take_as(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        pending_pop: PendingPop,
        body: Body,
    ) -> Result<Delivery, Error> {
        let PendingPop { mut proposal, first, reservation, plan, exclusive } = pending_pop;
        let outcome = match first {
            Some(result) => result,
            None => {
                let until = proposal_deadline(poll.deadline).into();
                let Ok(result) = tokio::time::timeout_at(until, &mut proposal).await else {
                    self.release_when_granted(poll.clone(), proposal, reservation);
                    return Err(Error::Unknown);
                };
                result
            }
        };
        let subscription = SubscriptionKey { group: poll.group.clone(), topic: poll.topic.clone() };
        let mut granted = match outcome {
            Ok(Outcome::Popped { granted }) => granted,
            Ok(other) => unexpected(&other),
            Err(error) => {
                if error.outcome() == ErrorOutcome::Unknown {
                    // The client may have been granted messages that no response will contain.
                    self.mark_unconfirmed([poll.client.clone()]);
                }
                drop(reservation);
                self.replica.waiting.wake_next(&subscription);
                return Err(error);
            }
        };
        if granted.len() == plan.messages && !exclusive {
            reservation.fulfilled();
        } else {
            drop(reservation);
            self.replica.waiting.wake_next(&subscription);
        }
        if plan.by_priority {
            granted.sort_by_key(|granted| std::cmp::Reverse(granted.queue));
        }
        self.deliver(poll, granted, plan, body).await
    }

    async fn deliver(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        mut granted: Vec<Granted>,
        plan: Plan,
        body: Body,
    ) -> Result<Delivery, Error> {
        let outgoing: Vec<Outgoing> = granted.iter().map(outgoing_of).collect();
        let mut _blocks = Vec::new();
        if granted.iter().any(|granted| granted.position == QueueEntry::OFFLOADED) {
            match Box::pin(self.locate_offloaded(poll, &mut granted)).await {
                Ok(blocks) => _blocks = blocks,
                Err(error) => {
                    self.release_unseen(poll, outgoing).await;
                    return Err(error);
                }
            }
        }
        // Other responses may have been read since the plan. A repeated one must not shrink: the
        // client may hold its messages.
        let is_repeated = outgoing.iter().any(|outgoing| outgoing.repeated);
        let max = if is_repeated { RESPONSE_BYTES } else { self.replica.response_allowance() };
        let mut bytes = granted.iter().map(|g| u64::from(g.len)).sum::<u64>();
        if max < RESPONSE_BYTES {
            bytes = bytes.min(granted.first().map_or(0, |first| max.max(first.len.into())));
        }
        let first = granted.first().map(|granted| granted.position);
        let ops = Arc::clone(self);
        let asked = poll.clone();
        let read = move |size: &mut ResponseSize| ops.read_all(&asked, &granted, &plan, body, size);
        let span = ReadSpan { first, examined: bytes, stored: bytes };
        match self.replica.read_response(span, max, read).await {
            Ok((Assembled { messages, unwanted, for_others, cut }, lease)) => {
                self.count_delivered(poll, &messages);
                let delivered = messages.iter().map(|delivered| delivered.outgoing);
                self.trace_response(poll, delivered, &unwanted);

                self.ack_filtered(poll, unwanted);
                self.set_aside(poll, &for_others);
                self.release_unseen(poll, cut).await;
                Ok(Delivery { messages, _lease: lease })
            }
            // Offloaded since the pop.
            Err(Error::NotCached(_)) => {
                self.release_unseen(poll, outgoing).await;
                Ok(Delivery::default())
            }
            Err(error @ (Error::Overloaded(_) | Error::Tier(_))) => {
                self.release_unseen(poll, outgoing).await;
                Err(error)
            }
            Err(error) => {
                tracing::error!(error = %ErrorChain(&error), topic = %poll.topic, "failed to read a message");
                let first = outgoing.iter().filter(|outgoing| !outgoing.repeated);
                self.release_undelivered(poll, first.map(|outgoing| outgoing.handle).collect());
                Err(error)
            }
        }
    }

    fn read_all(
        &self,
        poll: &ReceiveRequest,
        batch: &[Granted],
        plan: &Plan,
        body: Body,
        size: &mut ResponseSize,
    ) -> Result<Assembled, Error> {
        let mut all = Assembled::default();
        all.messages.reserve(batch.len());
        let wanted = batch.iter().map(location_of);
        let mut reader = MessageReader::new(&self.view, &poll.topic, wanted)?;
        for (index, granted) in batch.iter().enumerate() {
            let outgoing = outgoing_of(granted);
            // It may have expired since, and its delivery with it.
            let Some(bytes) = reader.read_next(size)? else {
                all.unwanted.extend(self.view.is_lost(granted.position).then_some(outgoing.handle));
                continue;
            };
            let stored =
                StoredMessage { topic: &poll.topic, at: location_of(granted), bytes: &bytes };
            let Some(message) = self.messages.read_matching(&poll.filter, stored)? else {
                if self.is_for_other_member(poll, stored)? {
                    all.for_others.push(outgoing.handle);
                } else {
                    all.unwanted.push(outgoing.handle);
                }
                continue;
            };
            let stamp = plan.stamps.get(&(granted.queue, granted.offset)).copied();
            let stamp = match stamp {
                Some(stamp) => Some(stamp),
                None => self.view.entry_time(&poll.topic, granted.queue, granted.offset)?,
            };
            let message = assemble(&self.messages, poll, granted, stamp, &message, body, size);
            let Some(message) = message.map_err(|error| stored.unreadable(error))? else {
                all.cut.extend(batch[index..].iter().map(outgoing_of));
                break;
            };
            let message = match body {
                Body::AsSent => self.messages.with_retry(stored, message)?,
                Body::Decompressed | Body::DecompressedWithCrc32 => Some(message),
            };
            all.messages.extend(message.map(|message| Delivered { message, outgoing }));
        }
        if size.reached() == Some(Limit::Response) {
            // They did not fit an earlier response to this call either, so no client holds them.
            all.cut.iter_mut().for_each(|outgoing| outgoing.repeated = false);
        }
        Ok(all)
    }

    /// Counts the messages of a response in the metrics and against the quotas.
    fn count_delivered(&self, poll: &ReceiveRequest, messages: &[Delivered]) {
        let mut first = Tally::default();
        let mut again = Tally::default();
        for Delivered { message, outgoing } in messages {
            let tally = if outgoing.attempt > 1 { &mut again } else { &mut first };
            tally.add(Tally::of(message.body));
        }
        let subscription = (&poll.group, &poll.topic);
        self.replica.metrics.delivered(subscription, first, false);
        self.replica.metrics.delivered(subscription, again, true);
        let bodies = messages.iter().map(|delivered| delivered.message.body);
        self.quotas.charge_delivery(poll.consumer(), Load::of(bodies));
    }
}

//! The proposal pipeline, from a command to its outcome.
//!
//! The [`Batcher`] forms the next entry, a task submits entries to openraft, and openraft's results
//! go back to the batcher and the proposers.

pub(crate) mod batch;
pub(crate) mod batcher;
mod linger;
mod pipeline;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commitlog::Bug;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, ForwardToLeader};
use openraft::raft::ClientWriteResult;
use parking_lot::{Mutex, MutexGuard};
use proto::ErrorChain;
use proto::Timestamp;
use proto::clock::millis;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use self::batcher::{BatchSize, Batcher, CommandBatch, Declined};
use self::pipeline::Pipeline;
use crate::clock::{LogClock, SkewWarning};
use crate::consensus::machine::RaftNode;
use crate::consensus::types::{AnyOutcome, Batch, Responder, TypeConfig};
use crate::log::space::{Claim, Space};
use crate::log::view::LogView;
use crate::{Limits, Member, NodeId, ProposeError, membership};

type Ack = oneshot::Sender<Result<AnyOutcome, ProposeError>>;

thread_local! {
    /// The address of the [`Proposals`] whose [`Proposals::together`] is running on this thread.
    static TOGETHER: Cell<usize> = const { Cell::new(0) };
}

/// Whether a command may wait a few milliseconds, to share its entry with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Batching {
    /// It ends any such wait.
    Immediate,
    /// It stores the requests of this many producers.
    Sends(usize),
    /// A small command whose client waits for it, and probably sends another one then.
    Small,
    /// No client waits for it, so it joins any wait, and never causes or ends one.
    Unawaited,
}

/// The pending proposals.
#[derive(Debug)]
pub(crate) struct Proposals {
    batcher: Mutex<Batcher<Ack>>,
    command_bytes: usize,
    /// Notified when a batch is ready.
    progress: Notify,
}

impl Proposals {
    pub(crate) fn new(limits: Limits) -> Proposals {
        let command_bytes = limits.command_bytes;
        let batcher = Mutex::new(Batcher::new(limits));
        Proposals { batcher, command_bytes, progress: Notify::new() }
    }

    fn batcher(&self) -> MutexGuard<'_, Batcher<Ack>> {
        self.batcher.lock()
    }

    /// Changes the batcher, and wakes the submitter if that leaves a batch ready.
    fn update<T>(&self, change: impl FnOnce(&mut Batcher<Ack>) -> T) -> T {
        let mut batcher = self.batcher();
        let result = change(&mut batcher);
        let wakes = TOGETHER.get() != self.address() && batcher.needs_submitter();
        drop(batcher);
        if wakes {
            self.progress.notify_one();
        }
        result
    }

    /// Runs `propose`, and wakes the submitter only afterwards.
    pub(crate) fn together<T>(&self, propose: impl FnOnce() -> T) -> T {
        let outer = TOGETHER.replace(self.address());
        let result = propose();
        TOGETHER.set(outer);
        self.update(Batcher::end_round);
        result
    }

    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Proposes one command, and awaits its outcome.
    pub(crate) async fn propose(
        &self,
        parts: Vec<Bytes>,
        batching: Batching,
        deadline: Instant,
    ) -> Result<AnyOutcome, ProposeError> {
        let early_deadline = Instant::now() + Duration::from_millis(300);
        let deadline = if Bug::B26.is_injected() { deadline.min(early_deadline) } else { deadline };
        let (ack, outcome) = oneshot::channel();
        let is_single = TOGETHER.get() != self.address();
        let ticket = self.update(|batcher| match batching {
            Batching::Immediate => batcher.offer(parts, 0, ack),
            Batching::Sends(_) if is_single => batcher.offer_single(parts, ack),
            Batching::Sends(sends) => batcher.offer(parts, sends, ack),
            Batching::Small => batcher.offer_small(parts, ack),
            Batching::Unawaited => batcher.offer_unawaited(parts, ack),
        });
        let ticket = ticket.map_err(|declined| self.error(declined))?;
        match tokio::time::timeout_at(deadline, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_dropped)) => Err(ProposeError::Unknown),
            Err(_elapsed) => match self.batcher().withdraw(ticket) {
                Some(_) => Err(ProposeError::Overloaded),
                None if Bug::B26.is_injected() => Err(ProposeError::Overloaded),
                None => Err(ProposeError::Unknown),
            },
        }
    }

    fn error(&self, declined: Declined) -> ProposeError {
        match declined {
            Declined::TooLarge { bytes } => {
                ProposeError::TooLarge { bytes, max: self.command_bytes }
            }
            Declined::Overloaded => ProposeError::Overloaded,
            Declined::Closed => ProposeError::Stopped,
            Declined::QuorumFull => ProposeError::DiskFull,
        }
    }

    /// Fails all queued commands with `error`, which must mean "not applied".
    pub(crate) fn abort(&self, error: &ProposeError) {
        for queued in self.batcher().drain() {
            // The proposer may have stopped waiting.
            let _ = queued.ack.send(Err(error.clone()));
        }
    }

    /// While set, refuses the commands that are in no entry yet.
    pub(crate) fn set_quorum_full(&self, is_full: bool) {
        self.batcher().is_quorum_full = is_full;
        if is_full {
            self.abort(&ProposeError::DiskFull);
        }
    }

    /// Sets the round trip to the nearest quorum.
    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        self.update(|batcher| batcher.set_pipeline(Pipeline::for_round_trip(round_trip)));
    }

    pub(crate) fn pipeline(&self) -> Option<(usize, Duration)> {
        let Pipeline { depth, spacing, .. } = self.batcher().pipeline();
        (depth > 0).then_some((depth, spacing))
    }

    /// Waits until a batch may be ready. `last_entry` is the time at which the last one left.
    async fn changed(&self, last_entry: Instant) {
        let until = self.batcher().delayed_until(last_entry);
        let Some(until) = until else { return self.progress.notified().await };
        if tokio::time::timeout_at(until, self.progress.notified()).await.is_err() {
            self.batcher().end_delay();
        }
    }

    pub(crate) fn has_many_sends(&self) -> bool {
        self.batcher().has_many_sends
    }

    /// Declines new proposals.
    pub(crate) fn close(&self) {
        self.batcher().close();
    }

    /// Waits until all accepted proposals have completed, for at most `limit`.
    pub(crate) async fn drained(&self, limit: Duration) -> bool {
        const CHECK_INTERVAL: Duration = Duration::from_millis(2);
        let deadline = Instant::now() + limit;
        while !self.batcher().is_idle() {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        true
    }
}

/// Submits entries to openraft, in order.
pub(crate) struct Submitter {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) raft: RaftNode,
    pub(crate) log: Arc<LogView>,
    pub(crate) clock: Arc<LogClock>,
    pub(crate) space: Arc<Space>,
}

impl Submitter {
    pub(crate) async fn run(self) {
        // Until then proposals stay in the batcher, where their deadlines withdraw them.
        self.clock.established().await;
        let mut skew_warning = SkewWarning::default();
        let mut last_entry = Instant::now();
        loop {
            let next = self.proposals.batcher().next();
            let Some(load) = next else {
                self.proposals.changed(last_entry).await;
                continue;
            };
            last_entry = Instant::now();
            let batch = self.pack(&load, &mut skew_warning);
            let Ok(claim) = self.space.claim_proposal(batch.body.len()) else {
                self.reject_disk_full(load);
                continue;
            };
            let responder = self.responder(load, claim);
            if self.raft.client_write_ff(batch, Some(responder)).await.is_err() {
                // Raft has stopped; dropping the responder has notified the proposers.
                return;
            }
        }
    }

    fn pack(&self, load: &CommandBatch<Ack>, skew_warning: &mut SkewWarning) -> Batch {
        let body = batch::encode(load.commands.iter().map(|command| &command.parts[..]));
        let body_crc = crc32fast::hash(&body);
        let term = self.log.vote().map_or(0, |vote| vote.leader_id().term);
        let stamp = self.clock.stamp(term, Timestamp(self.log.last_stamp()));
        let skew = stamp.since(self.clock.wall());
        if skew_warning.should_warn(skew) {
            tracing::warn!(
                skew_ms = millis(skew),
                "wall clock is behind log time, which runs at half speed until it has caught up"
            );
        }
        Batch { stamp: stamp.0, body, body_crc }
    }

    fn reject_disk_full(&self, load: CommandBatch<Ack>) {
        self.proposals.batcher().abandoned(load.size);
        for command in load.commands {
            // The proposer may have stopped waiting.
            let _ = command.ack.send(Err(ProposeError::DiskFull));
        }
    }

    fn responder(
        &self,
        load: CommandBatch<Ack>,
        claim: Claim,
    ) -> Responder<ClientWriteResult<TypeConfig>> {
        let entry = Arc::new(InFlightEntry {
            proposals: self.proposals.clone(),
            size: load.size,
            sent_at: Instant::now(),
            stage: Mutex::new(Stage::Sent(claim)),
        });
        let acks: Vec<Ack> = load.commands.into_iter().map(|command| command.ack).collect();
        let raft = self.raft.clone();
        let committing = entry.clone();
        Responder {
            on_commit: Some(Box::new(move || committing.commit())),
            on_complete: Box::new(move |result| {
                entry.finish();
                resolve(acks, result, &raft);
            }),
        }
    }
}

/// An entry's share of the batcher's limits. Released exactly once: when the entry is applied, or
/// when openraft drops it without a response.
struct InFlightEntry {
    proposals: Arc<Proposals>,
    size: BatchSize,
    sent_at: Instant,
    stage: Mutex<Stage>,
}

#[derive(Debug)]
enum Stage {
    /// The entry may still be appended here.
    Sent(#[expect(dead_code, reason = "held until the entry is committed")] Claim),
    Committed,
    Finished,
}

impl InFlightEntry {
    fn commit(&self) {
        let mut stage = self.stage.lock();
        if matches!(*stage, Stage::Sent(_)) {
            *stage = Stage::Committed;
            self.proposals.update(|batcher| batcher.committed(self.size, self.sent_at.elapsed()));
        }
    }

    fn finish(&self) {
        let mut stage = self.stage.lock();
        match std::mem::replace(&mut *stage, Stage::Finished) {
            Stage::Sent(_) => self.proposals.update(|batcher| batcher.abandoned(self.size)),
            Stage::Committed => self.proposals.update(|batcher| batcher.applied(self.size)),
            Stage::Finished => {}
        }
    }
}

impl Drop for InFlightEntry {
    fn drop(&mut self) {
        self.finish();
    }
}

/// Sends each proposer of an entry the outcome of its command.
fn resolve(acks: Vec<Ack>, result: ClientWriteResult<TypeConfig>, raft: &RaftNode) {
    let error = match result {
        Ok(response) => {
            let outcomes = response.data.into_outcomes();
            assert_eq!(acks.len(), outcomes.len(), "one outcome per command");
            for (ack, outcome) in acks.into_iter().zip(outcomes) {
                // A proposer whose deadline has passed already got `Unknown`.
                let _ = ack.send(Ok(outcome));
            }
            return;
        }
        // Returned only before the entry is appended.
        Err(ClientWriteError::ForwardToLeader(forward)) => {
            ProposeError::NotLeader { leader: leader_member(&forward, raft) }
        }
        // The entry was appended and then dropped here; another replica may have committed it.
        Err(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unknown,
        Err(
            error @ (ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_)),
        ) => {
            tracing::error!(error = %ErrorChain(&error), "unexpected response to a batch");
            ProposeError::Unknown
        }
    };
    for ack in acks {
        let _ = ack.send(Err(error.clone()));
    }
}

fn leader_member(forward: &ForwardToLeader<TypeConfig>, raft: &RaftNode) -> Option<Member> {
    let leader = NodeId(forward.leader_id?);
    let metrics = raft.server_metrics();
    let membership = metrics.borrow_watched().membership_config.clone();
    membership::members(membership.membership()).into_iter().find(|m| m.node_id == leader)
}

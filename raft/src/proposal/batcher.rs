//! Batches concurrent proposals, so that many share one entry, one write and one fsync.
//!
//! Batching is driven by back-pressure: the commands that arrive while an entry is in flight form
//! the next one. Only an entry that is at least half full is sent earlier, because an entry of any
//! size costs every replica a write, an fsync and several wake-ups. For the same reason, an entry
//! may [`Linger`] for more sends or small commands. When the quorum is far away, waiting costs more
//! than that, and a [`Pipeline`] admits more entries.
//!
//! Invariants: commands are dequeued in the order in which they were accepted; entries in flight,
//! unacknowledged bytes, and committed but unapplied bytes are bounded; every accepted command is
//! returned exactly once, by [`Batcher::next`], [`Batcher::withdraw`] or [`Batcher::drain`].

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use proto::linger::{ENOUGH_SENDS, MIN_SENDS};
use tokio::time::Instant;

use super::linger::{Linger, SmallTrial, Trial};
use super::pipeline::Pipeline;
use crate::Limits;

/// Identifies an accepted command while it is queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// A queued command; `A` is the channel for its response.
#[derive(Debug)]
pub(crate) struct QueuedCommand<A> {
    ticket: Ticket,
    /// The command, as parts to concatenate.
    pub(crate) parts: Vec<Bytes>,
    len: usize,
    /// The producers' requests that it stores.
    sends: usize,
    /// No linger may delay it.
    is_immediate: bool,
    pub(crate) ack: A,
}

impl<A> QueuedCommand<A> {
    fn size(&self) -> BatchSize {
        BatchSize { bytes: self.len, commands: 1, sends: self.sends, arrivals: Arrivals::default() }
    }
}

/// Commands that go into one entry.
#[derive(Debug)]
pub(crate) struct CommandBatch<A> {
    pub(crate) commands: Vec<QueuedCommand<A>>,
    pub(crate) size: BatchSize,
}

/// The size of a batch, reported back to the batcher as the batch is committed and applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchSize {
    bytes: usize,
    commands: usize,
    sends: usize,
    arrivals: Arrivals,
}

/// The requests in an entry whose clients a linger can wait for.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Arrivals {
    /// Rounds of sends.
    rounds: usize,
    /// Sends that came in no round.
    singles: usize,
    small: usize,
}

/// Why a command was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Declined {
    TooLarge { bytes: usize },
    Overloaded,
    Closed,
    QuorumFull,
}

#[derive(Debug)]
pub(crate) struct Batcher<A> {
    limits: Limits,
    queue: VecDeque<QueuedCommand<A>>,
    queued_bytes: usize,
    /// Since the last entry.
    arrivals: Arrivals,
    /// Sends are queued whose round has not ended.
    is_in_round: bool,
    next_ticket: u64,
    /// Accepted but unacknowledged: queued, in flight, or committed and unapplied.
    unacked_bytes: usize,
    unacked_commands: usize,
    entries_in_flight: usize,
    bytes_in_flight: usize,
    pipeline: Pipeline,
    /// The spacing after the last entry has not passed yet.
    is_spacing: bool,
    linger: Option<Linger>,
    trial: Trial,
    small_trial: SmallTrial,
    /// The last committed entry had enough sends for a linger, in it or behind it.
    pub(super) has_many_sends: bool,
    unapplied_bytes: usize,
    closed: bool,
    /// No quorum has disk space for the entries in flight.
    pub(super) is_quorum_full: bool,
}

impl<A> Batcher<A> {
    pub(crate) fn new(limits: Limits) -> Batcher<A> {
        Batcher {
            limits,
            queue: VecDeque::new(),
            queued_bytes: 0,
            arrivals: Arrivals::default(),
            is_in_round: false,
            next_ticket: 0,
            unacked_bytes: 0,
            unacked_commands: 0,
            entries_in_flight: 0,
            bytes_in_flight: 0,
            pipeline: Pipeline::default(),
            is_spacing: false,
            linger: None,
            trial: Trial::default(),
            small_trial: SmallTrial::default(),
            has_many_sends: false,
            unapplied_bytes: 0,
            closed: false,
            is_quorum_full: false,
        }
    }

    /// Accepts or declines a command. A command that exceeds the limit on unacknowledged bytes is
    /// accepted when nothing else is pending, so that it cannot starve.
    fn accept(
        &mut self,
        parts: Vec<Bytes>,
        sends: usize,
        is_immediate: bool,
        ack: A,
    ) -> Result<Ticket, Declined> {
        let len: usize = parts.iter().map(Bytes::len).sum();
        if self.closed {
            return Err(Declined::Closed);
        }
        if len > self.limits.command_bytes {
            return Err(Declined::TooLarge { bytes: len });
        }
        if self.is_quorum_full {
            return Err(Declined::QuorumFull);
        }
        let full = self.unacked_commands >= self.limits.unacked_commands
            || self.unacked_bytes + len > self.limits.unacked_bytes;
        if full && self.unacked_commands > 0 {
            return Err(Declined::Overloaded);
        }
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.unacked_bytes += len;
        self.unacked_commands += 1;
        self.queued_bytes += len;
        self.queue.push_back(QueuedCommand { ticket, parts, len, sends, is_immediate, ack });
        Ok(ticket)
    }

    /// Offers a command that is part of a round of sends, or without `sends` an immediate one.
    pub(crate) fn offer(
        &mut self,
        parts: Vec<Bytes>,
        sends: usize,
        ack: A,
    ) -> Result<Ticket, Declined> {
        let ticket = self.accept(parts, sends, sends == 0, ack)?;
        self.is_in_round |= sends > 0;
        self.linger.take_if(|linger| linger.command_arrived(sends));
        Ok(ticket)
    }

    /// Like [`Batcher::offer`], for one send that is in no round.
    pub(crate) fn offer_single(&mut self, parts: Vec<Bytes>, ack: A) -> Result<Ticket, Declined> {
        if self.trial.is_paused() {
            return self.offer(parts, 0, ack);
        }

        let ticket = self.accept(parts, 1, false, ack)?;
        self.arrivals.singles += 1;
        self.linger.take_if(|linger| linger.command_arrived(1) || linger.client_returned());
        Ok(ticket)
    }

    /// Offers a small command that its client waits for.
    pub(crate) fn offer_small(&mut self, parts: Vec<Bytes>, ack: A) -> Result<Ticket, Declined> {
        let has_company = !self.queue.is_empty();
        let ticket = self.accept(parts, 0, false, ack)?;
        self.arrivals.small += 1;

        if has_company && self.linger.as_mut().is_some_and(Linger::becomes_useful) {
            self.small_trial.count_useful();
        }
        self.linger.take_if(Linger::client_returned);
        Ok(ticket)
    }

    /// Offers a command that no client waits for.
    pub(crate) fn offer_unawaited(
        &mut self,
        parts: Vec<Bytes>,
        ack: A,
    ) -> Result<Ticket, Declined> {
        self.accept(parts, 0, false, ack)
    }

    /// Records that the last commands were offered together. If they are sends, that is a round.
    pub(crate) fn end_round(&mut self) {
        if std::mem::take(&mut self.is_in_round) {
            self.arrivals.rounds += 1;
            self.linger.take_if(Linger::client_returned);
        }
    }

    /// Removes a command that is still queued.
    pub(crate) fn withdraw(&mut self, ticket: Ticket) -> Option<QueuedCommand<A>> {
        let at = self.queue.binary_search_by_key(&ticket, |queued| queued.ticket).ok()?;
        let queued = self.queue.remove(at)?;
        self.queued_bytes -= queued.len;
        self.release(queued.size());
        Some(queued)
    }

    /// Whether [`Batcher::next`] has an entry.
    pub(crate) fn is_ready(&self) -> bool {
        let room = self.entries_in_flight < self.limits.entries_in_flight
            || self.bytes_in_flight < self.pipeline.window.saturating_mul(self.limits.entry_bytes);
        let has_turn = self.entries_in_flight == 0
            || self.entries_in_flight <= self.pipeline.depth && !self.is_spacing;
        let due =
            has_turn && self.linger.is_none() || self.queued_bytes >= self.limits.entry_bytes / 2;
        room && due && !self.queue.is_empty() && self.unapplied_bytes < self.limits.apply_lag_bytes
    }

    pub(crate) fn pipeline(&self) -> Pipeline {
        self.pipeline
    }

    pub(crate) fn set_pipeline(&mut self, pipeline: Pipeline) {
        self.pipeline = pipeline;
    }

    /// Whether the submitter must be woken: for an entry, or to time a linger that holds one.
    pub(crate) fn needs_submitter(&mut self) -> bool {
        let holding = self.linger.as_mut().filter(|_| !self.queue.is_empty());
        holding.is_some_and(|linger| !std::mem::replace(&mut linger.is_timed, true))
            || self.is_ready()
    }

    /// If set, the time at which to call [`Batcher::end_delay`].
    pub(crate) fn delayed_until(&self, last_entry: Instant) -> Option<Instant> {
        let holding = self.linger.as_ref().filter(|linger| linger.is_timed);
        let spacing = self.is_spacing.then(|| last_entry + self.pipeline.spacing);
        holding.map(|linger| linger.until).or(spacing)
    }

    pub(crate) fn end_delay(&mut self) {
        self.is_spacing = false;
        if self.linger.take().is_some_and(|linger| linger.is_futile()) {
            self.small_trial.count_futile();
        }
    }

    /// The next entry's commands, if there are any and there is room for an entry.
    pub(crate) fn next(&mut self) -> Option<CommandBatch<A>> {
        if !self.is_ready() {
            return None;
        }
        let count = self.first_entry();
        let commands: Vec<QueuedCommand<A>> = self.queue.drain(..count).collect();
        let bytes = commands.iter().map(|queued| queued.len).sum();
        self.entries_in_flight += 1;
        self.bytes_in_flight += bytes;
        self.is_spacing = self.pipeline.depth > 0;
        self.linger = None;
        self.queued_bytes -= bytes;
        let sends = commands.iter().map(|queued| queued.sends).sum();
        self.is_in_round = false;
        let arrivals = std::mem::take(&mut self.arrivals);
        let size = BatchSize { bytes, commands: commands.len(), sends, arrivals };
        Some(CommandBatch { size, commands })
    }

    /// How many commands from the head of the queue fit into one entry: at least one.
    fn first_entry(&self) -> usize {
        let mut bytes = 0;
        let fits = |queued: &&QueuedCommand<A>| {
            bytes += queued.len;
            bytes <= self.limits.entry_bytes
        };
        self.queue.iter().take_while(fits).count().max(1)
    }

    /// Records that a batch was committed in the time `took`, which frees an in-flight slot.
    pub(crate) fn committed(&mut self, size: BatchSize, took: Duration) {
        self.entries_in_flight -= 1;
        self.bytes_in_flight -= size.bytes;
        self.unapplied_bytes += size.bytes;
        self.linger = self.linger_after(size, took);
    }

    fn linger_after(&mut self, size: BatchSize, took: Duration) -> Option<Linger> {
        let Arrivals { rounds, singles, small } = size.arrivals;
        let waiting = self.queue.iter().take(ENOUGH_SENDS).map(|queued| queued.sends).sum();
        self.has_many_sends = size.sends + waiting >= MIN_SENDS;
        self.trial.count_entry(if self.has_many_sends { singles } else { 0 }, waiting);
        let may_await_small = self.small_trial.count_entry();

        let is_alone = self.entries_in_flight == 0 && self.pipeline.depth == 0;
        let is_small = size.bytes < self.limits.entry_bytes / 2;
        let may_wait =
            self.queue.len() < ENOUGH_SENDS && !self.queue.iter().any(|queued| queued.is_immediate);
        if !(is_alone && is_small && may_wait) {
            return None;
        }

        if self.has_many_sends {
            return Linger::for_sends(rounds, singles, took, waiting);
        }
        // A lone client gains nothing, and no send waits for small commands.
        let has_several_clients = small + self.arrivals.small > 1;
        let has_sends = size.sends + waiting > 0;
        if !may_await_small || !has_several_clients || has_sends {
            return None;
        }
        Linger::for_small_commands(small.min(ENOUGH_SENDS - self.queue.len()), took)
    }

    /// Records that a committed batch was applied and acknowledged.
    pub(crate) fn applied(&mut self, size: BatchSize) {
        self.unapplied_bytes -= size.bytes;
        self.release(size);
    }

    /// Records that a batch was abandoned before it was known to be committed.
    pub(crate) fn abandoned(&mut self, size: BatchSize) {
        self.entries_in_flight -= 1;
        self.bytes_in_flight -= size.bytes;
        self.release(size);
    }

    fn release(&mut self, size: BatchSize) {
        self.unacked_bytes -= size.bytes;
        self.unacked_commands -= size.commands;
    }

    /// Removes and returns all queued commands.
    pub(crate) fn drain(&mut self) -> Vec<QueuedCommand<A>> {
        let drained: Vec<_> = self.queue.drain(..).collect();
        self.queued_bytes = 0;
        self.arrivals = Arrivals::default();
        self.is_in_round = false;
        for queued in &drained {
            self.release(queued.size());
        }
        drained
    }

    /// Declines new commands. Accepted commands still proceed.
    pub(crate) fn close(&mut self) {
        self.closed = true;
    }

    /// Whether no command is unacknowledged.
    pub(crate) fn is_idle(&self) -> bool {
        self.unacked_commands == 0
    }
}

#[cfg(test)]
mod tests;

//! Batches concurrent proposals, so that many share one entry, one write and one fsync.
//!
//! Batching is driven by back-pressure: the commands that arrive while an entry is in flight form
//! the next one. Only an entry that is at least half full is sent earlier, because an entry of any
//! size costs every replica a write, an fsync and several wake-ups. For the same reason, an entry
//! may [`Linger`] for more sends. When the quorum is far away, waiting costs more than that, and a
//! [`Pipeline`] admits more entries.
//!
//! Invariants: commands are dequeued in the order in which they were accepted; entries in flight,
//! unacknowledged bytes, and committed but unapplied bytes are bounded; every accepted command is
//! returned exactly once, by [`Batcher::next`], [`Batcher::withdraw`] or [`Batcher::drain`].

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use proto::linger::{ENOUGH_SENDS, MIN_SENDS};
use tokio::time::Instant;

use super::linger::{Linger, Trial};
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
    pub(crate) ack: A,
}

impl<A> QueuedCommand<A> {
    fn size(&self) -> BatchSize {
        BatchSize { bytes: self.len, commands: 1, sends: self.sends, rounds: 0, singles: 0 }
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
    rounds: usize,
    singles: usize,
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
    /// The rounds of sends since the last entry.
    queued_rounds: usize,
    /// The sends since the last entry that came in no round.
    queued_singles: usize,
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
            queued_rounds: 0,
            queued_singles: 0,
            next_ticket: 0,
            unacked_bytes: 0,
            unacked_commands: 0,
            entries_in_flight: 0,
            bytes_in_flight: 0,
            pipeline: Pipeline::default(),
            is_spacing: false,
            linger: None,
            trial: Trial::default(),
            has_many_sends: false,
            unapplied_bytes: 0,
            closed: false,
            is_quorum_full: false,
        }
    }

    /// Accepts or declines a command. A command that exceeds the limit on unacknowledged bytes is
    /// accepted when nothing else is pending, so that it cannot starve.
    pub(crate) fn offer(
        &mut self,
        parts: Vec<Bytes>,
        sends: usize,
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
        self.queue.push_back(QueuedCommand { ticket, parts, len, sends, ack });
        self.linger.take_if(|linger| linger.command_arrived(sends));
        Ok(ticket)
    }

    /// Like [`Batcher::offer`], for one send that is in no round.
    pub(crate) fn offer_single(&mut self, parts: Vec<Bytes>, ack: A) -> Result<Ticket, Declined> {
        if self.trial.is_paused() {
            return self.offer(parts, 0, ack);
        }

        let ticket = self.offer(parts, 1, ack)?;
        self.queued_singles += 1;
        self.linger.take_if(Linger::round_arrived);
        Ok(ticket)
    }

    /// Records that the last commands were offered together. If they are sends, that is a round.
    pub(crate) fn end_round(&mut self) {
        if self.queue.back().is_some_and(|last| last.sends > 0) {
            self.queued_rounds += 1;
            self.linger.take_if(Linger::round_arrived);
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
        self.linger = None;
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
        let rounds = std::mem::take(&mut self.queued_rounds);
        let singles = std::mem::take(&mut self.queued_singles);
        let size = BatchSize { bytes, commands: commands.len(), sends, rounds, singles };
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
        let mut queued = self.queue.iter().take(ENOUGH_SENDS).map(|queued| queued.sends);
        let waiting = queued.clone().sum();
        self.has_many_sends = size.sends + waiting >= MIN_SENDS;
        self.trial.count_entry(if self.has_many_sends { size.singles } else { 0 }, waiting);

        let is_alone = self.entries_in_flight == 0 && self.pipeline.depth == 0;
        let is_small = size.bytes < self.limits.entry_bytes / 2;
        if !(self.has_many_sends && is_alone && is_small && queued.all(|sends| sends > 0)) {
            return None;
        }
        Linger::after(size.rounds, size.singles, took, waiting)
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
        self.queued_rounds = 0;
        self.queued_singles = 0;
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
mod tests {
    use super::*;

    fn limits() -> Limits {
        Limits {
            entry_bytes: 10,
            command_bytes: 50,
            entries_in_flight: 2,
            unacked_bytes: 60,
            unacked_commands: 8,
            apply_lag_bytes: 20,
        }
    }

    fn command(len: usize) -> Vec<Bytes> {
        vec![Bytes::from(vec![b'x'; len])]
    }

    /// A batcher that holds commands of the given lengths, acknowledged by their number.
    fn holding(lens: &[usize]) -> Batcher<usize> {
        let mut batcher = Batcher::new(limits());
        for (number, len) in lens.iter().enumerate() {
            batcher.offer(command(*len), 0, number).unwrap();
        }
        batcher
    }

    fn acks(load: &CommandBatch<usize>) -> Vec<usize> {
        load.commands.iter().map(|queued| queued.ack).collect()
    }

    #[test]
    fn commands_share_an_entry_up_to_its_size() {
        let mut batcher = holding(&[4, 6, 5]);
        assert_eq!(acks(&batcher.next().unwrap()), [0, 1]);
        assert_eq!(acks(&batcher.next().unwrap()), [2]);
    }

    #[test]
    fn a_command_larger_than_an_entry_gets_one_of_its_own() {
        let mut batcher = holding(&[1, 40, 1]);
        assert_eq!(acks(&batcher.next().unwrap()), [0]);
        assert_eq!(acks(&batcher.next().unwrap()), [1]);
    }

    #[test]
    fn what_arrives_while_entries_are_in_flight_makes_up_the_next() {
        let mut batcher = holding(&[1]);
        let first = batcher.next().unwrap();
        batcher.offer(command(1), 0, 2).unwrap();
        batcher.offer(command(1), 0, 3).unwrap();
        assert!(batcher.next().is_none(), "an entry is in flight");
        batcher.committed(first.size, Duration::ZERO);
        assert_eq!(acks(&batcher.next().unwrap()), [2, 3]);
    }

    #[test]
    fn only_a_large_entry_follows_one_in_flight() {
        let mut batcher = Batcher::new(Limits { entries_in_flight: 3, ..limits() });
        let mut leaves_after = |len| {
            batcher.offer(command(len), 0, 0).unwrap();
            batcher.next().is_some()
        };
        assert_eq!([1, 1, 4, 5, 9].map(&mut leaves_after), [true, false, true, true, false]);
    }

    fn offer_round(batcher: &mut Batcher<usize>, sends: usize) {
        batcher.offer(command(1), sends, 0).unwrap();
        batcher.end_round();
    }

    /// A batcher that has just committed an entry with rounds of these sizes, with others behind it.
    fn after_commit(rounds: &[usize], waiting: &[usize]) -> Batcher<usize> {
        let mut batcher = Batcher::new(Limits::default());
        for sends in rounds {
            offer_round(&mut batcher, *sends);
        }
        let entry = batcher.next().unwrap();
        for sends in waiting {
            offer_round(&mut batcher, *sends);
        }
        batcher.committed(entry.size, Duration::from_millis(1));
        batcher
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_waits_for_as_many_rounds_as_the_last_one_had() {
        let mut batcher = after_commit(&[5, 5], &[6]);
        let mut is_ready_after = |sends| {
            offer_round(&mut batcher, sends);
            batcher.is_ready()
        };
        assert_eq!([5, 5].map(&mut is_ready_after), [false, true]);
        assert_eq!(batcher.next().unwrap().size.sends, 16);

        let mut batcher = after_commit(&[16], &[]);
        offer_round(&mut batcher, 1);
        assert!(batcher.is_ready(), "the only access point has nothing more");
    }

    #[tokio::test(start_paused = true)]
    async fn a_linger_is_bounded_and_delays_only_sends() {
        let now = Instant::now();
        let mut batcher = after_commit(&[8, 8], &[1]);
        assert_eq!([(); 2].map(|()| batcher.needs_submitter()), [true, false]);
        assert_eq!(batcher.delayed_until(now), Some(now + Duration::from_millis(3)));
        batcher.end_delay();
        assert!(batcher.is_ready());

        assert!(after_commit(&[2, 2], &[1]).is_ready(), "few producers");
        assert!(after_commit(&[8, 8], &[64]).is_ready(), "enough sends");
        assert!(after_commit(&[8, 8], &[1, 0]).is_ready(), "another command waits");
        let mut batcher = after_commit(&[8, 8], &[1]);
        batcher.offer(command(1), 0, 0).unwrap();
        assert!(batcher.is_ready(), "another command arrives");

        let mut batcher = after_commit(&[8, 8], &[]);
        tokio::time::advance(Duration::from_millis(3)).await;
        offer_round(&mut batcher, 1);
        assert!(batcher.is_ready(), "a round arrives late");
    }

    fn offer_singles(batcher: &mut Batcher<usize>, count: usize) {
        for _ in 0..count {
            batcher.offer_single(command(1), 0).unwrap();
        }
    }

    /// Commits the queued commands while `arriving` single sends come.
    fn commit_beside(batcher: &mut Batcher<usize>, arriving: usize) {
        batcher.end_delay();
        let entry = batcher.next().unwrap();
        offer_singles(batcher, arriving);
        batcher.committed(entry.size, Duration::from_millis(1));
        batcher.applied(entry.size);
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_waits_for_blocking_single_senders_but_not_for_a_lone_one() {
        for (senders, awaited) in [(1, 1), (5, 1), (16, 14)] {
            let mut batcher = Batcher::new(Limits::default());
            offer_singles(&mut batcher, senders);

            for _ in 0..100 {
                commit_beside(&mut batcher, 0);
                offer_singles(&mut batcher, awaited - 1);
                assert!(!batcher.is_ready(), "{senders} senders");
                offer_singles(&mut batcher, 1);
                assert!(batcher.is_ready(), "{senders} senders");
                offer_singles(&mut batcher, senders - awaited);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn single_sends_that_keep_their_own_pace_seldom_wait() {
        let mut batcher = Batcher::new(Limits::default());
        offer_singles(&mut batcher, 8);

        let mut lingers = 0;
        for _ in 0..1000 {
            commit_beside(&mut batcher, 8);
            lingers += usize::from(!batcher.is_ready());
        }
        assert!((1..100).contains(&lingers), "{lingers}");
    }

    /// How many commands of `len` bytes leave as entries while none is committed.
    fn in_flight(round_trip_us: u64, len: usize, spaced: bool) -> usize {
        let mut batcher = Batcher::new(Limits::default());
        batcher.set_pipeline(Pipeline::for_round_trip(Duration::from_micros(round_trip_us)));
        let leaves = |_: &usize| {
            if spaced {
                batcher.end_delay();
            }
            batcher.offer(command(len), 0, 0).unwrap();
            batcher.next().is_some()
        };
        (0..100).take_while(leaves).count()
    }

    #[test]
    fn the_pipeline_grows_with_the_round_trip() {
        let round_trips = [300, 2_300, 100_000];
        assert_eq!(round_trips.map(|us| in_flight(us, 1, true)), [1, 3, 17]);
        assert_eq!(round_trips.map(|us| in_flight(us, 1, false)), [1, 1, 1]);
        assert_eq!(round_trips.map(|us| in_flight(us, 512 << 10, false)), [4, 8, 24]);
    }

    #[test]
    fn entries_wait_while_too_much_is_committed_and_not_applied() {
        let mut batcher = holding(&[20, 1]);
        let large = batcher.next().unwrap();
        batcher.committed(large.size, Duration::ZERO);
        assert!(batcher.next().is_none());
        batcher.applied(large.size);
        assert_eq!(acks(&batcher.next().unwrap()), [1]);
    }

    #[test]
    fn too_many_bytes_or_commands_are_overload_until_some_are_answered() {
        let mut batcher = holding(&[30, 30]);
        assert_eq!(batcher.offer(command(1), 0, 2), Err(Declined::Overloaded));
        let load = batcher.next().unwrap();
        batcher.abandoned(load.size);
        assert!(batcher.offer(command(1), 0, 2).is_ok());

        let mut batcher = holding(&[0; 8]);
        assert_eq!(batcher.offer(command(0), 0, 9), Err(Declined::Overloaded));
    }

    #[test]
    fn a_command_beyond_the_byte_bound_is_accepted_when_it_is_alone() {
        let mut batcher = Batcher::new(Limits { unacked_bytes: 10, ..limits() });
        assert!(batcher.offer(command(40), 0, 0).is_ok());
        assert_eq!(batcher.offer(command(1), 0, 1), Err(Declined::Overloaded));
    }

    #[test]
    fn a_command_that_can_never_fit_is_rejected() {
        let mut batcher = holding(&[]);
        assert_eq!(batcher.offer(command(51), 0, 0), Err(Declined::TooLarge { bytes: 51 }));
    }

    #[test]
    fn a_command_can_be_withdrawn_until_it_left() {
        let mut batcher = holding(&[5, 5, 5]);
        let first = batcher.next().unwrap();
        assert!(batcher.withdraw(first.commands[0].ticket).is_none());
        let third = Ticket(2);
        assert_eq!(batcher.withdraw(third).unwrap().ack, 2);
        assert!(batcher.withdraw(third).is_none());
        batcher.abandoned(first.size);
        assert!(batcher.is_idle());
    }

    #[test]
    fn draining_hands_back_what_has_not_left() {
        let mut batcher = holding(&[10, 1, 1]);
        let load = batcher.next().unwrap();
        let drained: Vec<usize> = batcher.drain().iter().map(|queued| queued.ack).collect();
        assert_eq!(drained, [1, 2]);
        assert!(!batcher.is_idle());
        batcher.committed(load.size, Duration::ZERO);
        batcher.applied(load.size);
        assert!(batcher.is_idle());
    }

    #[test]
    fn a_closed_batcher_finishes_what_it_accepted() {
        let mut batcher = holding(&[1]);
        batcher.close();
        assert_eq!(batcher.offer(command(1), 0, 1), Err(Declined::Closed));
        assert_eq!(acks(&batcher.next().unwrap()), [0]);
    }
}

//! The view of the replicated state that the delivery planners read.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use commitlog::Bug;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use super::fifo::{BlockMessage, DueBlock, LeavesBlock, OrderedQueues};
use super::redeliveries::{Readiness, Search, Sweeps};
use super::skipped::Skipped;
use super::suspects::Sieve;
use super::unordered::{Entry, HIGHEST_FIRST, Overdue, Queues};
use crate::machine::QueueEntry;
use crate::machine::{DueDelivery, State, TopicState};
use crate::operations::delivery::DeliveryOps;
use crate::operations::handover::Gate;
use crate::operations::messages::ReceiveRequest;
use crate::replica::Error;
use crate::replica::view::offloaded::scan_queue;
use crate::tier::Tier;

/// The in-flight records of a consumer group up to which messages that await a hand-over are
/// deferred. The rest of its budget is left to the messages that they wait for.
const MAX_HANDOVER_RECORDS: usize = 1 << 15;
/// A scan that finds fewer bytes in the cache asks for the next block.
const MIN_CACHED_BYTES: u64 = 1 << 20;

/// The queues of one topic for one receive call. No command is applied while it lives.
pub(crate) struct QueueView<'a> {
    pub(crate) state: &'a State,
    pub(crate) tier: Option<&'a Arc<Tier>>,
    pub(crate) group: &'a ConsumerGroup,
    pub(crate) topic: &'a Topic,
    pub(crate) skipped: &'a Skipped,
    pub(super) sweeps: &'a Sweeps,
    pub(super) gate: Option<Gate>,
    pub(super) sieve: Option<&'a Sieve<'a>>,
}

impl Queues for QueueView<'_> {
    fn backlogged(&self, first: QueueId) -> Box<dyn Iterator<Item = QueueId> + '_> {
        if !self.has_new_messages() {
            return Box::new(std::iter::empty());
        }

        let queues = self.state.topic(self.topic).map_or(1, TopicState::served);
        if first == HIGHEST_FIRST {
            let ascending: Vec<_> =
                self.state.backlogged(self.group, self.topic, QueueId(0)).collect();
            let is_open = |_: &QueueId| !self.skipped.misses.blocks_lower_priorities();
            return Box::new(ascending.into_iter().rev().take_while(is_open));
        }
        let first = QueueId(first.0 % queues.max(1));
        Box::new(self.state.backlogged(self.group, self.topic, first))
    }

    fn next(&self, queue: QueueId) -> QueueOffset {
        self.state.next_offset(self.group, self.topic, queue)
    }

    fn skipped_to(&self, queue: QueueId, from: QueueOffset) -> QueueOffset {
        self.skipped.end(queue, from)
    }

    fn entries(&self, queue: QueueId, from: QueueOffset, most: usize) -> Result<Vec<Entry>, Error> {
        let found = self.scan(queue, from, most)?;
        if let Some(key) = self.state.offloaded(self.topic, queue, from) {
            self.skipped.misses.lock().is_partial = true;
            if let Some(tier) = self.tier.filter(|_| !found.is_empty()) {
                tier.read_ahead(key);
            }
            let bytes: u64 = found.iter().map(|entry| u64::from(entry.len)).sum();
            if let Some(last) =
                found.last().filter(|_| found.len() < most && bytes < MIN_CACHED_BYTES)
            {
                self.scan(queue, last.offset.next(), 1)?;
            }
        }
        Ok(found.iter().map(Entry::of).collect())
    }

    fn overdue(
        &self,
        now: Timestamp,
        most: usize,
        by_priority: bool,
    ) -> Result<Vec<Overdue>, Error> {
        let mut overdue = Vec::new();
        let early = Duration::from_millis(if Bug::B16.is_injected() { 500 } else { 0 });
        for due in self.ready(now.plus(early), most, by_priority, None) {
            if !self.awaits_dead_letter(&due)
                && let Some(entry) = self.scan(due.queue, due.offset, 1)?.pop()
            {
                let queue = due.queue;
                let delivery = due.delivery;
                overdue.push(Overdue { queue, entry: Entry::of(&entry), delivery });
            }
        }
        Ok(overdue)
    }
}

impl OrderedQueues for QueueView<'_> {
    fn ready(
        &self,
        now: Timestamp,
        most: usize,
        by_priority: bool,
        leaves: Option<&LeavesBlock<'_>>,
    ) -> Vec<DueDelivery> {
        let Self { state, group, topic, .. } = *self;
        let readiness = &|due: &DueDelivery| self.readiness(due, leaves);
        let found =
            Search { state, group, topic, now, most, by_priority, readiness }.run(self.sweeps);

        if found.is_sweeping {
            self.skipped.misses.lock().is_sweeping = true;
        }
        found.ready
    }

    fn messages(&self, head: &DueDelivery, most: usize) -> Result<DueBlock, Error> {
        let all = match head.block {
            // Fetch one extra to detect whether there are more.
            Some(block) => self.state.block_of(self.group, self.topic, head.queue, block, most + 1),
            None => vec![*head],
        };
        let most = if self.awaits_dead_letter(head) { 0 } else { most };
        let messages = all.iter().take(most).take_while(|due| !self.is_deferred_for_handover(due));
        let messages = messages.map_while(|due| self.held(due).transpose());
        let messages = messages.collect::<Result<Vec<_>, Error>>()?;
        Ok(DueBlock { complete: messages.len() == all.len(), messages })
    }

    fn awaits_handover(&self, queue: QueueId, offset: QueueOffset, block: u64) -> bool {
        self.gate.as_ref().is_some_and(|gate| gate.holds(queue, offset, block))
    }

    fn handover_room(&self) -> usize {
        MAX_HANDOVER_RECORDS.saturating_sub(self.state.in_flight_records(self.group))
    }

    fn ends_placement(&self, queue: QueueId, offsets: Range<QueueOffset>) -> bool {
        let end = self.state.placement_end(self.topic, queue, offsets.start);
        end.is_some_and(|end| end <= offsets.end)
    }

    fn is_held(&self, queue: QueueId, block: u64) -> bool {
        !Bug::B17.is_injected() && self.state.is_held(self.group, self.topic, queue, block)
    }
}

impl QueueView<'_> {
    /// Whether the plan may take messages that were not delivered before.
    pub(super) fn has_new_messages(&self) -> bool {
        self.sieve.is_none_or(Sieve::passes_new_messages)
    }

    /// Whether the plan may take this redelivery.
    pub(super) fn shows(&self, due: &DueDelivery) -> bool {
        self.sieve.is_none_or(|sieve| sieve.passes(self.state, due))
    }

    /// Empty if the first entry is offloaded and not cached.
    fn scan(
        &self,
        queue: QueueId,
        from: QueueOffset,
        most: usize,
    ) -> Result<Vec<QueueEntry>, Error> {
        match scan_queue(self.state, self.tier, self.topic, queue, from, most) {
            Err(Error::NotCached(key)) => {
                self.skipped.misses.add(key, self.tier.is_some_and(|tier| tier.is_failing(key)));
                Ok(Vec::new())
            }
            found => found,
        }
    }

    fn readiness(&self, due: &DueDelivery, leaves: Option<&LeavesBlock<'_>>) -> Readiness {
        // The planner reads a ready message again, and reports the error if there is one.
        let is_left = |leaves: &LeavesBlock<'_>| {
            let first = self.scan(due.queue, due.offset, 1).unwrap_or_default();
            first.first().is_some_and(|entry| leaves(due.queue, &Entry::of(entry)))
        };

        if self.is_unreadable(due) {
            Readiness::Unavailable
        } else if self.is_deferred_for_handover(due) {
            Readiness::Deferred
        } else if leaves.is_some_and(is_left) || !self.shows(due) {
            Readiness::Unavailable
        } else {
            Readiness::Ready
        }
    }

    /// Whether the message's last read has failed. It is then fetched again, and other redeliveries
    /// pass it meanwhile.
    fn is_unreadable(&self, due: &DueDelivery) -> bool {
        let Some(tier) = self.tier else { return false };
        let key = self.state.offloaded(self.topic, due.queue, due.offset);
        let key = key.filter(|key| tier.is_failing(*key) && tier.cached(*key).is_none());
        key.inspect(|key| self.skipped.misses.add(*key, true)).is_some()
    }

    /// Whether a deferred message still awaits a hand-over.
    fn is_deferred_for_handover(&self, due: &DueDelivery) -> bool {
        let block = due.block.filter(|_| due.attempt == 0);
        block.is_some_and(|block| self.awaits_handover(due.queue, due.offset, block))
    }

    fn held(&self, due: &DueDelivery) -> Result<Option<BlockMessage>, Error> {
        Ok(self.scan(due.queue, due.offset, 1)?.first().map(|entry| BlockMessage {
            entry: Entry::of(entry),
            delivery: due.delivery,
            exhausted: self.is_exhausted(due),
        }))
    }

    fn is_exhausted(&self, due: &DueDelivery) -> bool {
        self.state.group(self.group).is_some_and(|config| config.is_exhausted(due.attempt))
    }

    /// Whether a message without attempts left is offloaded, which leaves it to the dead-letter task.
    fn awaits_dead_letter(&self, due: &DueDelivery) -> bool {
        let waits = self.state.offloaded(self.topic, due.queue, due.offset).is_some()
            && self.is_exhausted(due);
        if waits {
            self.skipped.misses.lock().is_partial = true;
        }
        waits
    }
}

impl DeliveryOps {
    /// Runs a planner on a group's view of a topic's queues; `None` if the topic does not exist, or
    /// the reader's interests have changed. It blocks applying, so it must be short.
    pub(crate) fn plan<T>(
        &self,
        poll: &ReceiveRequest,
        skipped: &mut Skipped,
        sieve: Option<&Sieve<'_>>,
        planner: impl FnOnce(&QueueView<'_>) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let ReceiveRequest { group, topic, .. } = poll;
        self.view.read(|state| {
            if state.topic(topic).is_none() || !skipped.is_current(state, group, topic) {
                return Ok(None);
            }
            skipped.validate(state.topics_version());
            let gate = self.handover.gate(state, group, topic);
            planner(&QueueView {
                state,
                tier: self.view.tier.as_ref(),
                group,
                topic,
                skipped,
                sweeps: &self.sweeps,
                gate,
                sieve,
            })
            .map(Some)
        })
    }
}

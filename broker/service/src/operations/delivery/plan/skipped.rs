//! Messages that a long poll's filter rejected, and that are not yet recorded as consumed.
//!
//! Recording each of them at once would cost a command per send for every waiting consumer group. The
//! poll remembers them instead, and proposes them with its next delivery, in bulk, or when it ends.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use proto::{QueueId, QueueOffset};

use super::misses::Misses;
use super::unordered::MAX_QUEUES_PER_COMMAND;
use crate::machine::rollouts::RolloutFilters;

/// Thresholds for proposing skips: skipped messages per queue, and queues with skipped messages.
/// A plan that stopped at its limit of queues must not wait, or the others would not be scanned.
const MAX_MESSAGES: u64 = 1024;
const MAX_QUEUES: usize = MAX_QUEUES_PER_COMMAND;

#[derive(Debug, Default)]
pub(crate) struct Skipped {
    ranges: BTreeMap<QueueId, Range<QueueOffset>>,
    /// Version of the topics when the ranges were found.
    topics_version: u64,
    /// The filters of the rollout under which the ranges were found.
    rollout: Option<Arc<RolloutFilters>>,
    /// The poll is about to end, so nothing is deferred.
    pub(crate) flush: bool,
    /// The messages that the last scan could not examine.
    pub(crate) misses: Misses,
    /// The poll is a classic pop.
    pub(crate) is_classic: bool,
    /// The size of an unordered response, if it may exceed the poll's; see `pace`.
    pub(crate) larger_batch: Option<usize>,
    /// The last scan has left out suspects, because the client has not answered the previous ones.
    pub(crate) awaits_answer: bool,
}

impl Skipped {
    pub(crate) fn of_classic_pop() -> Self {
        Self { is_classic: true, ..Self::default() }
    }

    /// Forgets the ranges if a topic has changed: it may have been deleted and created again.
    pub(crate) fn validate(&mut self, topics_version: u64) {
        if std::mem::replace(&mut self.topics_version, topics_version) != topics_version {
            self.ranges.clear();
        }
    }

    pub(crate) fn rollout(&self) -> Option<&Arc<RolloutFilters>> {
        self.rollout.as_ref()
    }

    /// Forgets the ranges if the filters have changed: a new member may want their messages.
    pub(crate) fn set_rollout(&mut self, filters: Option<Arc<RolloutFilters>>) {
        if self.rollout != filters {
            self.rollout = filters;
            self.ranges.clear();
        }
    }

    /// The first offset from `from` on that is not known to be filtered out.
    pub(crate) fn end(&self, queue: QueueId, from: QueueOffset) -> QueueOffset {
        self.ranges
            .get(&queue)
            .filter(|range| range.contains(&from))
            .map_or(from, |range| range.end)
    }

    /// Takes the ranges of a plan that only skips. Returns whether its proposal can wait, which
    /// it cannot from `max_messages` in a queue on.
    pub(crate) fn defer(
        &mut self,
        ranges: Option<Vec<(QueueId, Range<QueueOffset>)>>,
        max_messages: impl FnOnce() -> u64,
    ) -> bool {
        let Some(ranges) = ranges else { return false };
        let max_messages = max_messages().min(MAX_MESSAGES);
        let is_short = |range: &Range<QueueOffset>| range.end.0 - range.start.0 < max_messages;
        let defer = !self.flush
            && !self.misses.lock().is_partial
            && ranges.len() < MAX_QUEUES
            && ranges.iter().all(|(_, range)| is_short(range));
        self.ranges.extend(ranges);
        defer
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }
}

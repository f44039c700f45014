//! Messages that a long poll's filter rejected, and that are not yet recorded as consumed.
//!
//! Recording each of them at once would cost a command per send for every waiting consumer group. The
//! poll remembers them instead, and proposes them with its next delivery, in bulk, or when it ends.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use proto::{ConsumerGroup, Filter, QueueId, QueueOffset, Topic};

use super::misses::Misses;
use super::unordered::MAX_QUEUES_PER_COMMAND;
use crate::machine::rollouts::RolloutFilters;
use crate::machine::{Share, State};
use crate::operations::messages::Interests;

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
    /// The consumer group's share under which the ranges were found.
    share: Option<Share>,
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

    /// Forgets the ranges if the filters or the share have changed, since their messages may be wanted
    /// now. Returns the interests of a reader with this filter.
    pub(crate) fn update(
        &mut self,
        filter: &Filter,
        rollout: Option<Arc<RolloutFilters>>,
        share: Option<Share>,
    ) -> Interests {
        if self.rollout != rollout || self.share != share {
            self.rollout = rollout;
            self.share = share;
            self.ranges.clear();
        }
        Interests::new(Some(filter), self.rollout.as_deref()).within(self.share.clone())
    }

    /// Whether the last [`Self::update`] holds for all messages of this state.
    pub(crate) fn is_current(&self, state: &State, group: &ConsumerGroup, topic: &Topic) -> bool {
        state.rollout_filters(group, topic) == self.rollout()
            && state.share(group, topic) == self.share
            && self.share.as_ref().is_none_or(Share::is_readable)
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

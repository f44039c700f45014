//! The ids, ticket shifts and lost messages of a restored broker group.

use std::{ops::Range, time::Duration};

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp};

use super::entries::QueueEntry;
use super::{Queues, keys::history::History};
use crate::machine::base::{Core, DigestHasher};
use crate::store::TopicId;

/// How long a classic client uses a queue lock without renewing it.
const CLIENT_LOCK_TIME: Duration = Duration::from_secs(30);

impl Queues {
    /// The id of the next command of a restored broker group.
    pub(crate) fn take_command_id(&mut self) -> Option<u64> {
        let history = self.histories.current.as_mut()?;
        history.next_id += 1;
        Some(history.next_id - 1)
    }

    /// `None` unless the broker group was restored.
    pub fn history(&self) -> Option<&History> {
        self.histories.current.as_ref()
    }

    pub fn is_unused_since_restore(&self) -> bool {
        self.history().is_some_and(|history| history.sends == self.dedupe.counters().0)
    }

    /// Whether a client may still use a queue lock that only the lost history knew.
    pub(crate) fn may_have_unknown_locks(&self, core: &Core) -> bool {
        let is_recent = |began: Timestamp| core.stamp < began.plus(CLIENT_LOCK_TIME);
        self.history().is_some_and(|history| history.began.is_none_or(is_recent))
    }

    /// The ticket shifts of a queue, each with the offset below which it applies.
    pub(crate) fn ticket_shifts(&self, topic: TopicId, queue: QueueId) -> Vec<(QueueOffset, u64)> {
        let Some(history) = self.history() else { return Vec::new() };
        let end = QueueOffset(u64::MAX);
        self.history_ends(topic, queue, QueueOffset(0)..end)
            .chain([(end, history.ticket_shift)])
            .collect()
    }

    /// The offsets in `range` at which earlier histories left a queue, with their ticket shifts.
    pub fn history_ends(
        &self,
        topic: TopicId,
        queue: QueueId,
        range: Range<QueueOffset>,
    ) -> impl Iterator<Item = (QueueOffset, u64)> {
        let ends =
            self.histories.shifts.range((topic, queue, range.start)..(topic, queue, range.end));
        ends.map(|((.., end), shift)| (*end, *shift))
    }

    pub(crate) fn mark_lost(&mut self, core: &mut Core, range: Range<LogOffset>) {
        if !range.is_empty() {
            self.histories.add_lost(&mut core.batch, range, self.retained.floor());
        }
    }

    /// Whether the message at this position was missing from the backup that was restored, or from
    /// an object that an operator skipped.
    pub fn is_lost(&self, position: LogOffset) -> bool {
        position >= QueueEntry::OFFLOADED_LOST
            || self
                .histories
                .lost
                .range(..=position)
                .next_back()
                .is_some_and(|(_, end)| position < *end)
    }

    pub(crate) fn fold_histories(&self, fold: DigestHasher) -> DigestHasher {
        let shifts = self.histories.shifts.iter().flat_map(|((.., end), shift)| [end.0, *shift]);
        let lost = self.histories.lost.iter().flat_map(|(start, end)| [start.0, end.0]);
        let words = self.history().into_iter().flat_map(History::words);
        words.chain(shifts).chain(lost).fold(fold, DigestHasher::word)
    }
}

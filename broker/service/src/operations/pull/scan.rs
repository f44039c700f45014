//! Finds what this replica's state holds for a pull.

use proto::{Filter, Queue, QueueOffset, hop_rpc::Reader, lite::is_lite, v2::Permission};

use super::{PullOps, source::Source};
use crate::machine::{QueueEntry, Rejection, Share, TopicState};
use crate::operations::messages::Pull;
use crate::operations::offsets::Fenced;
use crate::replica::Error;

/// Entries that a pull with a filter examines at a time. More would slow Java's push consumer down:
/// it pauses for 50 ms when its unconsumed messages span 2,000 offsets.
const STEP_ENTRIES: usize = 1024;
/// An SQL filter may read this many bytes for a smaller response.
const SQL_READ_BYTES: u64 = 2 << 20;

/// Why an offset cannot be pulled from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPullOffset {
    /// The messages at that offset are no longer retained.
    #[error("offset {asked} is below the first one of the queue, {min}")]
    BeforeBegin {
        /// The requested offset.
        asked: QueueOffset,
        /// The queue's first offset.
        min: QueueOffset,
    },
    /// The offset is beyond the end of the queue.
    #[error("offset {asked} is beyond the end of the queue, {max}")]
    BeyondEnd {
        /// The requested offset.
        asked: QueueOffset,
        /// The queue's end offset.
        max: QueueOffset,
    },
    /// The group's offset was reset.
    #[error("the consumer group was reset to offset {to}")]
    Reset {
        /// The offset to continue at.
        to: QueueOffset,
    },
}

/// The result of scanning part of a queue on this replica.
pub(crate) struct ScanResult {
    /// Entries whose tags may match.
    pub(crate) entries: Vec<QueueEntry>,
    /// The offset after the last scanned entry.
    pub(crate) next: QueueOffset,
    /// Messages that are appended later would not change it.
    pub(crate) is_full: bool,
    /// Set if only some of the entries are the consumer group's.
    pub(crate) share: Option<Share>,
}

/// What this replica's state holds for a pull.
pub(crate) enum Found {
    /// At least one entry was scanned.
    Entries(ScanResult),
    Nothing,
    /// Only a new pull may go on.
    PullAgain,
    PendingReset,
    Fenced(Fenced),
    Misplaced(InvalidPullOffset),
}

impl PullOps {
    pub(super) fn find_entries(
        &self,
        pull: &Pull,
        source: Source,
        reader: &Reader,
        max_bytes: u64,
    ) -> Result<Found, Error> {
        // Admitted afterwards, so that no entry is newer than the state that admits it.
        let found = self.scan_from(pull, max_bytes);
        // A retry or dead-letter topic that does not exist yet counts as empty.
        if found.is_err()
            && pull.offset == QueueOffset(0)
            && self.catalog.is_future_queue(&Queue { topic: pull.topic.clone(), id: pull.queue })
        {
            return Ok(Found::Nothing);
        }
        match self.admit_pull(pull, source, reader)? {
            Some(instead) => Ok(instead),
            // The topic may have been created meanwhile.
            None => found.or_else(|_| self.scan_from(pull, max_bytes)),
        }
    }

    /// `None` if the group may read the queue from the pull's offset.
    pub(super) fn admit_pull(
        &self,
        pull: &Pull,
        source: Source,
        reader: &Reader,
    ) -> Result<Option<Found>, Error> {
        let Pull { group, topic, queue, .. } = pull;
        self.view.read(|state| {
            let known = state.topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
            if !matches!(known.config().permission, Permission::Read | Permission::ReadWrite) {
                return Err(Error::NotReadable(topic.clone()));
            }
            state.may_consume(group).then_some(()).ok_or(Error::Rejected(Rejection::GroupDisabled))
        })?;
        if self.view.pending_reset(group, topic, *queue).is_some() {
            return Ok(Some(Found::PendingReset));
        }
        match self.offsets.check_pull(pull, reader)? {
            Some(_) if source != Source::Leader => Err(self.replica.not_leader()),
            fenced => Ok(fenced.map(Found::Fenced)),
        }
    }

    pub(super) fn scan_from(&self, pull: &Pull, max_bytes: u64) -> Result<Found, Error> {
        let (served, share) = self.view.read(|state| {
            (
                state.topic(&pull.topic).map(TopicState::served),
                state.share(&pull.group, &pull.topic),
            )
        });
        let wide_bytes = max_bytes.max(SQL_READ_BYTES);
        let (hashes, most, max_bytes) = match (&pull.filter, share) {
            (Filter::Tags(tags), None) => (tags.hashes(), pull.batch, max_bytes),
            // A base usually keeps most messages.
            (Filter::Tags(tags), Some(Share { is_lane: false, .. })) => {
                (tags.hashes(), 2 * pull.batch, wide_bytes)
            }
            (Filter::Tags(tags), Some(_)) => (tags.hashes(), STEP_ENTRIES, wide_bytes),
            (Filter::Sql(_), _) => (None, STEP_ENTRIES, wide_bytes),
        };
        let step = if hashes.is_none() { most } else { STEP_ENTRIES };

        self.view.read_ahead(&pull.topic, pull.queue, pull.offset);
        let (range, mut entries) =
            self.view.queue_entries(&pull.topic, pull.queue, pull.offset, step)?;
        let asked = pull.offset;
        if asked < range.start {
            return Ok(Found::Misplaced(InvalidPullOffset::BeforeBegin {
                asked,
                min: range.start,
            }));
        }
        if asked > range.end {
            return Ok(Found::Misplaced(InvalidPullOffset::BeyondEnd { asked, max: range.end }));
        }
        if !is_lite(pull.queue) && served.is_some_and(|served| pull.queue.0 >= served) {
            // Beyond the read count, a queue looks as if it had nothing new.
            entries.clear();
        }
        if let Some(first) = self.handover.first_held(&pull.group, &pull.topic, pull.queue) {
            if first <= asked && !self.replica.is_leader() {
                // Only the leader finds out when the hand-over ends.
                return Err(self.replica.not_leader());
            }
            if first <= asked && !entries.is_empty() {
                self.handover.report_hold(pull.consumer());
            }
            entries.retain(|entry| entry.offset < first);
        }
        let Some(mut next) = entries.last().map(|entry| entry.offset.next()) else {
            return Ok(Found::Nothing);
        };

        if let Some(hashes) = &hashes {
            entries.retain(|entry| hashes.contains(&entry.tag_hash));
        }
        // The share is read again, so that no entry is newer than it.
        let share = self.view.read(|state| {
            entries
                .retain(|entry| state.is_for(&pull.group, &pull.topic, pull.queue, entry.offset));
            state.share(&pull.group, &pull.topic)
        });
        if share.as_ref().is_some_and(|share| !share.is_readable()) {
            return Ok(Found::PullAgain);
        }

        // The first message fits whatever its size.
        let mut bytes = 0;
        let fitting = entries.iter().take(most).take_while(|entry| {
            bytes += u64::from(entry.len);
            bytes <= max_bytes
        });
        let count = fitting.count().max(1);
        if let Some(first_left_out) = entries.get(count) {
            next = first_left_out.offset;
            entries.truncate(count);
        }

        let is_full = next < range.end || entries.len() == most;
        Ok(Found::Entries(ScanResult { entries, next, is_full, share }))
    }
}

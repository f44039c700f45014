//! Finds what this replica's state holds for a pull.

use proto::{Filter, Queue, QueueOffset, hop_rpc::Reader, lite::is_lite, v2::Permission};

use super::{PullOps, source::Source};
use crate::machine::{QueueEntry, Rejection, TopicState};
use crate::operations::messages::Pull;
use crate::operations::offsets::Fenced;
use crate::replica::Error;

/// Entries that a pull with a filter examines at a time.
const STEP_ENTRIES: usize = 1024;
/// A tag filter takes up to this many steps to fill a batch, since a pull costs far more than a step.
const MAX_TAG_STEPS: usize = 8;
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
        let mut selection = Selection::new(pull, max_bytes);
        self.view.read_ahead(&pull.topic, pull.queue, pull.offset);
        let (range, mut entries) =
            self.view.queue_entries(&pull.topic, pull.queue, pull.offset, selection.step)?;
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
        let served = self.view.read(|state| state.topic(&pull.topic).map(TopicState::served));
        if !is_lite(pull.queue) && served.is_some_and(|served| pull.queue.0 >= served) {
            // Beyond the read count, a queue looks as if it had nothing new.
            entries.clear();
        }

        // Later steps end here too, so that no entry is newer than the check of the hand-over.
        let mut end = range.end;
        if let Some(first) = self.handover.first_held(&pull.group, &pull.topic, pull.queue) {
            if first <= asked && !self.replica.is_leader() {
                // Only the leader finds out when the hand-over ends.
                return Err(self.replica.not_leader());
            }
            if first <= asked && !entries.is_empty() {
                self.handover.report_hold(pull.consumer());
            }
            end = end.min(first);
        }

        for step in 1..=MAX_TAG_STEPS {
            entries.truncate(entries.partition_point(|entry| entry.offset < end));
            let may_go_on = entries.len() == STEP_ENTRIES && selection.hashes.is_some();
            self.view.read(|state| {
                let is_for = |offset| state.is_for(&pull.group, &pull.topic, pull.queue, offset);
                selection.add(&entries, is_for);
            });
            if !may_go_on || selection.is_full || step == MAX_TAG_STEPS {
                break;
            }

            // The next pull meets any error, such as an offloaded block that is not cached.
            match self.view.queue_entries(&pull.topic, pull.queue, selection.next, STEP_ENTRIES) {
                Ok((_, further)) => entries = further,
                Err(_) => break,
            }
        }

        let Selection { entries, next, is_full, .. } = selection;
        if next == asked {
            return Ok(Found::Nothing);
        }
        Ok(Found::Entries(ScanResult { entries, next, is_full: is_full || next < range.end }))
    }
}

/// Picks the entries whose tags may match, up to the limits of one read.
struct Selection {
    /// `None` unless the filter is a list of tags.
    hashes: Option<Vec<u64>>,
    /// Entries to examine at a time.
    step: usize,
    max_entries: usize,
    max_bytes: u64,
    entries: Vec<QueueEntry>,
    bytes: u64,
    /// The offset after the last examined entry.
    next: QueueOffset,
    is_full: bool,
}

impl Selection {
    fn new(pull: &Pull, max_bytes: u64) -> Self {
        let (hashes, max_entries, max_bytes) = match &pull.filter {
            Filter::Tags(tags) => (tags.hashes(), pull.batch, max_bytes),
            Filter::Sql(_) => (None, STEP_ENTRIES, max_bytes.max(SQL_READ_BYTES)),
        };

        Self {
            step: if hashes.is_some() { STEP_ENTRIES } else { max_entries },
            hashes,
            max_entries,
            max_bytes,
            entries: Vec::new(),
            bytes: 0,
            next: pull.offset,
            is_full: false,
        }
    }

    /// Examines the next entries of the queue. `is_for` says whether the consumer group receives one.
    fn add(&mut self, entries: &[QueueEntry], is_for: impl Fn(QueueOffset) -> bool) {
        self.entries.reserve(entries.len().min(self.max_entries - self.entries.len()));
        for entry in entries {
            let may_match =
                self.hashes.as_ref().is_none_or(|hashes| hashes.contains(&entry.tag_hash));
            if may_match && is_for(entry.offset) {
                self.bytes += u64::from(entry.len);
                if self.is_full || (self.bytes > self.max_bytes && !self.entries.is_empty()) {
                    self.is_full = true;
                    return;
                }

                self.entries.push(*entry);
                self.is_full = self.entries.len() == self.max_entries;
            }
            self.next = entry.offset.next();
        }
    }
}

//! The reads that have failed on this replica, so that operators see them and receives avoid them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::{QueueId, QueueOffset};
use raftmq_backup::Error;

use super::format::{BlockInfo, Part};
use super::{Tier, lock};
use crate::machine::queues::EntryKey;
use crate::machine::tier::{Object, ObjectId};
use crate::monitoring::tier::Activity;

/// Maximum refused reads that are repeated until they succeed.
const MAX_REFUSED: usize = 64;
/// Maximum ranges of messages that are known to fail, and for how long.
const MAX_RANGES: usize = 16_384;
const RANGE_TIME: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(super) struct Failures {
    refused: BTreeMap<ObjectId, RefusedRead>,
    /// By the message after the range.
    ranges: BTreeMap<EntryKey, FailedRange>,
}

/// A read that failed without showing damage.
#[derive(Debug, Clone)]
struct RefusedRead {
    object: Object,
    part: Part,
    error: String,
}

#[derive(Debug)]
struct FailedRange {
    start: QueueOffset,
    until: Instant,
}

impl Tier {
    /// Whether a recent read of this message has failed.
    pub(crate) fn is_failing(&self, key: EntryKey) -> bool {
        let (topic, queue, offset) = key;
        let failures = lock(&self.failures);
        let mut later = failures.ranges.range((topic, queue, offset.next())..);
        later.next().is_some_and(|(end, range)| {
            (end.0, end.1) == (topic, queue)
                && range.start <= offset
                && Instant::now() < range.until
        })
    }

    /// Records whether the last read for these blocks has failed.
    pub(super) fn set_failing(&self, id: ObjectId, blocks: &[BlockInfo], has_failed: bool) {
        let ranges = &mut lock(&self.failures).ranges;
        let now = Instant::now();
        if ranges.len() >= MAX_RANGES {
            ranges.retain(|_, range| now < range.until);
        }
        for block in blocks {
            let offsets = block.offsets();
            let end = (id.topic, QueueId(block.queue), offsets.end);
            ranges.remove(&end);
            if has_failed && ranges.len() < MAX_RANGES {
                ranges.insert(end, FailedRange { start: offsets.start, until: now + RANGE_TIME });
            }
        }
    }

    /// Records the result of a read. A failure is reported until that object can be read again.
    pub(super) fn note_read(&self, object: &Object, part: Part, error: Option<&Error>) {
        let refused = &mut lock(&self.failures).refused;
        let was_refused = refused.remove(&object.id).is_some();
        match error.filter(|error| !error.is_damage()) {
            Some(error) if refused.len() < MAX_REFUSED => {
                let read = RefusedRead { object: object.clone(), part, error: error.to_string() };
                refused.insert(object.id, read);
            }
            None if was_refused => {}
            Some(_) | None => return,
        }
        self.metrics
            .report(Activity::Read, refused.values().next().map(|failure| failure.error.clone()));
    }

    /// Repeats the refused reads, and forgets those of objects that were dropped or replaced.
    pub(crate) async fn retry_refused_reads(&self) {
        let refused = lock(&self.failures).refused.clone();
        for (id, RefusedRead { object, part, .. }) in refused {
            let current = self.state.read().tier.live_object(id).ok().flatten();
            if current.is_some_and(|current| current.record.serial == object.record.serial) {
                // It records the result.
                let _ = self.get_part(&object, part).await;
            } else {
                self.note_read(&object, part, None);
            }
        }
    }
}

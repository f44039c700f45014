//! Reference counts per log segment, which determine how much of the log is retained.
//!
//! Counts are updated incrementally and kept per topic, so deleting a topic does not scan its
//! messages. A half or delayed message that enters its queue stays in the same row: only added,
//! released and relocated references change the counts.
//!
//! Invariants:
//! - `segments` is the sum of `rows` over topics.
//! - Rows and sums without references are removed.
//! - No reference points beyond the segment at `end`.
//! - The floor never decreases, because a new reference points to the log's end or to a message
//!   that is already referenced. For the same reason, a segment before `end` that has lost its last
//!   reference never gets another.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use commitlog::position::LogOffset;
use proto::{QueueId, Timestamp};

use super::keys;
use super::keys::retained::{LiveRefs, RetentionCounters};
use crate::machine::base::DigestHasher;
use crate::machine::catalog::Topics;
use crate::store::{self, Batch, Kv, TopicId};

#[derive(Debug)]
pub(crate) struct Retained {
    mark: RetentionCounters,
    rows: BTreeMap<(TopicId, LogOffset), LiveRefs>,
    segments: BTreeMap<LogOffset, LiveRefs>,
    /// Start times of the segments that the log keeps.
    starts: BTreeMap<LogOffset, Timestamp>,
    /// Segments below this base are removed once they have no references.
    released_below: LogOffset,
    /// Whether `starts` may have a segment that has become removable since the last write.
    has_new_gap: bool,
    touched: BTreeSet<(TopicId, LogOffset)>,
    /// The value of `mark` at the last write, which also determines the stored `starts`.
    written: RetentionCounters,
}

impl Retained {
    /// A store that was never counted, or used another segment size, is recounted: the entries of
    /// queues here, and all other references by `count_others`.
    ///
    /// # Panics
    /// If `segment` is 0.
    pub(crate) fn load(
        kv: &dyn Kv,
        topics: &Topics,
        segment: u64,
        count_others: impl FnOnce(&mut Self) -> Result<(), store::Error>,
    ) -> Result<Self, store::Error> {
        assert!(segment > 0, "a segment has bytes");
        let found = keys::retained::load_counters(kv)?.filter(|mark| mark.segment == segment);
        let empty = RetentionCounters { segment, ..RetentionCounters::default() };
        let mut all = Self {
            mark: found.unwrap_or(empty),
            rows: BTreeMap::new(),
            segments: BTreeMap::new(),
            starts: BTreeMap::new(),
            released_below: keys::retained::load_released_below(kv)?,
            has_new_gap: false,
            touched: BTreeSet::new(),
            written: found.unwrap_or_default(),
        };
        if found.is_none() {
            count_others(&mut all)?;
            all.count(kv, topics)?;
            return Ok(all);
        }
        keys::retained::load(kv, |topic, base, live| {
            all.rows.insert((topic, base), live);
            all.sum(base, |sum| {
                sum.references += live.references;
                sum.bytes += live.bytes;
            });
        })?;
        keys::retained::load_starts(kv, |base, stamp| {
            all.starts.insert(base, stamp);
        })?;
        Ok(all)
    }

    /// Counts the entries of all queues, and completes the recount.
    fn count(&mut self, kv: &dyn Kv, topics: &Topics) -> Result<(), store::Error> {
        for id in topics.ids() {
            let lite = topics.get(id).lite().iter().map(|(queue, lite)| (queue, &lite.head));
            for (queue, head) in (0..).map(QueueId).zip(topics.get(id).heads()).chain(lite) {
                let start = topics.get(id).local_start(queue);
                keys::consume_queue::scan(kv, id, queue, start, |run| {
                    for (offset, entry) in run.entries_from(start) {
                        if offset < head.max {
                            self.add(id, entry.position, 1, entry.len.into());
                        }
                    }
                    ControlFlow::Continue(())
                })?;
            }
        }
        let last = self.segments.keys().next_back().copied();
        self.mark.end = self.mark.end.max(last.unwrap_or_default());
        Ok(())
    }

    pub(crate) fn base(&self, position: LogOffset) -> LogOffset {
        LogOffset(position.0 - position.0 % self.mark.segment)
    }

    /// The segment size in bytes.
    pub(crate) fn segment(&self) -> u64 {
        self.mark.segment
    }

    /// Adds references of a topic to messages that start in the segment at `position`.
    pub(crate) fn add(&mut self, topic: TopicId, position: LogOffset, references: u64, bytes: u64) {
        let base = self.base(position);
        let row = self.rows.entry((topic, base)).or_default();
        row.references += references;
        row.bytes += bytes;
        self.sum(base, |sum| {
            sum.references += references;
            sum.bytes += bytes;
        });
        self.touched.insert((topic, base));
    }

    /// Releases one reference of a topic.
    pub(crate) fn release(&mut self, topic: TopicId, position: LogOffset, bytes: u64) {
        self.release_all(topic, position, LiveRefs { references: 1, bytes });
    }

    /// Releases references of a topic to messages in the segment at `position`.
    pub(super) fn release_all(&mut self, topic: TopicId, position: LogOffset, gone: LiveRefs) {
        let base = self.base(position);
        let row = self.rows.get_mut(&(topic, base)).expect("what is released was counted");
        row.references -= gone.references;
        row.bytes -= gone.bytes;
        if row.references == 0 {
            assert_eq!(row.bytes, 0, "the bytes of {topic} at {base} are counted like references");
            self.rows.remove(&(topic, base));
        }
        self.sum(base, |sum| {
            sum.references -= gone.references;
            sum.bytes -= gone.bytes;
        });
        self.touched.insert((topic, base));
    }

    /// Releases all references of a deleted topic. Its records are deleted elsewhere.
    pub(crate) fn forget(&mut self, topic: TopicId) {
        let all = (topic, LogOffset(0))..=(topic, LogOffset(u64::MAX));
        let gone: Vec<_> = self.rows.range(all).map(|((_, base), live)| (*base, *live)).collect();
        for (base, live) in gone {
            self.rows.remove(&(topic, base));
            self.sum(base, |sum| {
                sum.references -= live.references;
                sum.bytes -= live.bytes;
            });
        }
        self.touched.retain(|(of, _)| *of != topic);
    }

    pub(crate) fn sum(&mut self, base: LogOffset, change: impl FnOnce(&mut LiveRefs)) {
        let sum = self.segments.entry(base).or_default();
        change(sum);
        if sum.references == 0 {
            self.segments.remove(&base);
            self.has_new_gap |= base < self.released_below;
        }
    }

    /// Releases the segments before the one at `position`. The last segment is never released.
    pub(crate) fn release_below(&mut self, batch: &mut Batch, position: LogOffset) {
        let base = self.base(position).min(self.mark.end);
        if base > self.released_below {
            self.released_below = base;
            self.has_new_gap = true;
            keys::retained::put_released_below(batch, base);
        }
    }

    pub(crate) fn released_below(&self) -> LogOffset {
        self.released_below
    }

    /// Records the end position of an applied command.
    pub(crate) fn reached(&mut self, end: LogOffset, stamp: Timestamp) {
        let base = self.base(end);
        if base > self.mark.end || self.starts.is_empty() {
            self.mark.end = self.mark.end.max(base);
            self.starts.entry(self.mark.end).or_insert(stamp);
        }
    }

    pub(crate) fn carried(&mut self, bytes: u64) {
        self.mark.carried += bytes;
    }

    /// The segment base below which nothing is retained.
    pub(crate) fn floor(&self) -> LogOffset {
        self.segments.keys().next().copied().unwrap_or(self.mark.end).min(self.mark.end)
    }

    pub(crate) fn mark(&self) -> RetentionCounters {
        self.mark
    }

    /// Referenced segments, oldest first.
    pub(crate) fn segments(&self) -> impl Iterator<Item = (LogOffset, LiveRefs)> {
        self.segments.iter().map(|(base, live)| (*base, *live))
    }

    pub(crate) fn of_segment(&self, base: LogOffset) -> LiveRefs {
        self.segments.get(&base).copied().unwrap_or_default()
    }

    /// Topics with references into a segment.
    pub(crate) fn topics_of(&self, base: LogOffset) -> impl Iterator<Item = (TopicId, LiveRefs)> {
        let rows = self.rows.iter().filter(move |((_, of), _)| *of == base);
        rows.map(|((topic, _), live)| (*topic, *live))
    }

    /// The total references and bytes of a topic.
    pub(crate) fn of_topic(&self, topic: TopicId) -> LiveRefs {
        let all = (topic, LogOffset(0))..=(topic, LogOffset(u64::MAX));
        self.rows.range(all).fold(LiveRefs::default(), |sum, (_, live)| LiveRefs {
            references: sum.references + live.references,
            bytes: sum.bytes + live.bytes,
        })
    }

    /// The start time of the segment at `base`, or of the first one after it.
    pub(crate) fn started(&self, base: LogOffset) -> Option<Timestamp> {
        self.starts.range(base..).next().map(|(_, stamp)| *stamp)
    }

    /// Whether the segments that the log keeps have changed since the last write.
    pub(crate) fn span_changed(&self) -> bool {
        self.mark != self.written
            || self.has_new_gap
            || self.starts.keys().next().is_some_and(|base| *base < self.floor())
    }

    /// Adds the pending changes to the batch.
    pub(crate) fn write(&mut self, batch: &mut Batch) {
        for (topic, base) in std::mem::take(&mut self.touched) {
            let live = self.rows.get(&(topic, base)).copied().unwrap_or_default();
            keys::retained::put(batch, topic, base, live);
        }
        let floor = self.floor();
        while let Some((&base, _)) = self.starts.first_key_value()
            && base < floor
        {
            self.starts.remove(&base);
            keys::retained::delete_start(batch, base);
        }
        if std::mem::take(&mut self.has_new_gap) {
            let is_gap = |base: &LogOffset, _: &mut Timestamp| !self.segments.contains_key(base);
            for (base, _) in self.starts.extract_if(..self.released_below, is_gap) {
                keys::retained::delete_start(batch, base);
            }
        }
        if self.mark == self.written {
            return;
        }
        if self.written.segment != self.mark.segment {
            // After a recount, write every row.
            for ((topic, base), live) in &self.rows {
                keys::retained::put(batch, *topic, *base, *live);
            }
        }
        if let Some(stamp) = self.starts.get(&self.mark.end) {
            keys::retained::put_start(batch, self.mark.end, *stamp);
        }
        keys::retained::put_counters(batch, &self.mark);
        self.written = self.mark;
    }

    /// Hashes the reference counts. The log's end position is left out of the digest, like the last
    /// index.
    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        let mut fold = fold.word(self.mark.carried);
        if self.released_below > LogOffset(0) {
            fold = fold.word(self.released_below.0);
        }
        self.rows.iter().fold(fold, |fold, ((topic, base), live)| {
            fold.word(topic.0.into()).word(base.0).word(live.references).word(live.bytes)
        })
    }
}

//! Read-only queries for retention and relocation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;

use commitlog::position::LogOffset;
use proto::queues::is_internal;
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::tier::MAX_EXPIRED_OBJECTS;
use crate::machine::base::TimerId;
use crate::machine::catalog::TopicState;
use crate::machine::queues::QueueEntry;
use crate::machine::queues::keys::retained::LiveRefs;
use crate::machine::retention::Reference;
use crate::machine::state::State;
use crate::machine::timers;
use crate::store::{self, TopicId};

/// The times that decide which of a queue's messages expire.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExpiryBounds {
    /// Messages that entered the queue before this time expire.
    pub keep_since: Timestamp,
    /// A queue is trimmed only if its first message entered before this time, so that messages
    /// expire in steps.
    pub first_before: Timestamp,
}

/// Statistics on the retained part of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RetentionStats {
    /// The position below which nothing is retained.
    pub floor: LogOffset,
    /// The base of the segment in which the last command ended.
    pub end: LogOffset,
    /// The segment size in bytes.
    pub segment: u64,
    /// Number of referenced segments.
    pub segments: usize,
    /// Retained messages and their total size. A message that is in two queues counts twice.
    pub messages: u64,
    pub bytes: u64,
    /// The start time of the oldest retained segment, in log time.
    pub since: Option<Timestamp>,
    /// Bytes of messages relocated since the broker group was created.
    pub carried_bytes: u64,
}

/// A message's location in the log, and one reference to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageLocation {
    pub position: LogOffset,
    pub len: u32,
    pub reference: Reference,
}

/// The cursor of a scan over the references into a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReferenceCursor {
    /// Half messages after this one.
    Half(u64),
    /// Entries of a queue from an offset on, then those of the queues and topics after it.
    Entry(TopicId, QueueId, QueueOffset),
    /// Timers from this one on.
    Timer(TimerId),
    Done,
}

impl ReferenceCursor {
    pub const BEGIN: Self = Self::Half(0);

    const TIMERS: Self = Self::Timer(TimerId { due: Timestamp(0), number: 0 });
}

impl State {
    /// The log position below which this state never reads. Never decreases, and is equal on
    /// replicas that applied the same entries.
    #[must_use]
    pub fn floor(&self) -> LogOffset {
        self.queues.retained.floor()
    }

    /// Computes retention statistics. Iterates over every segment.
    #[must_use]
    pub fn retention_stats(&self) -> RetentionStats {
        let floor = self.queues.retained.floor();
        let mark = self.queues.retained.mark();
        let none = RetentionStats {
            floor,
            end: mark.end,
            segment: mark.segment,
            since: self.queues.retained.started(floor),
            carried_bytes: mark.carried,
            ..RetentionStats::default()
        };
        self.queues.retained.segments().fold(none, |kept, (_, live)| RetentionStats {
            segments: kept.segments + 1,
            messages: kept.messages + live.references,
            bytes: kept.bytes + live.bytes,
            ..kept
        })
    }

    /// Referenced segments with their reference counts, oldest first.
    pub fn live_segments(&self) -> impl Iterator<Item = (LogOffset, LiveRefs)> {
        self.queues.retained.segments()
    }

    /// The start time of the segment at `base`, or of the first one after it.
    #[must_use]
    pub fn segment_started(&self, base: LogOffset) -> Option<Timestamp> {
        self.queues.retained.started(base)
    }

    /// The references to a topic's messages: queue entries, timers and half messages.
    #[must_use]
    pub fn retained_of(&self, topic: &Topic) -> LiveRefs {
        self.catalog
            .topics
            .id(topic)
            .map(|id| self.queues.retained.of_topic(id))
            .unwrap_or_default()
    }

    /// The entries of a topic that repeat a message.
    pub fn copies_of(&self, topic: &Topic) -> LiveRefs {
        self.catalog
            .topics
            .id(topic)
            .map(|id| self.dead_letters.copies.total(id))
            .unwrap_or_default()
    }

    /// The end offset of the messages that entered a queue before `since`, among its first `most`;
    /// `None` if there are none. The messages after that offset may be just as old. Offloaded
    /// messages are as old as the last of their object, and do not count towards `most`.
    ///
    /// # Errors
    /// The store failed.
    pub fn older_than(
        &self,
        topic: &Topic,
        queue: QueueId,
        since: Timestamp,
        most: u64,
    ) -> Result<Option<QueueOffset>, store::Error> {
        let Some((id, known)) = self.catalog.topics.find(topic) else { return Ok(None) };
        let Some(head) = known.head(queue) else { return Ok(None) };
        let start = known.local_start(queue);
        if head.min < start {
            let objects = if most == u64::MAX { most } else { MAX_EXPIRED_OBJECTS };
            let end = self.offloaded_before(id, queue, since, objects)?;
            if end < start {
                return Ok((head.min < end).then_some(end));
            }
        }
        let mut low = start.0;
        let mut high = head.max.0.min(start.0.saturating_add(most));
        while low < high {
            let middle = low + (high - low) / 2;
            let entry =
                self.queues.entries_at(&self.catalog, id, queue, &[QueueOffset(middle)])?[0];
            if entry.visible < since {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok((head.min.0 < low).then_some(QueueOffset(low)))
    }

    /// The offsets up to which a topic's queues must expire, oldest messages first, to free at
    /// least `excess` bytes. Covers at most `most` messages, and none from `end_of` its queue on.
    /// While there are offloaded messages, it covers the whole objects within `excess` instead.
    ///
    /// # Errors
    /// The store failed.
    pub fn oldest_of(
        &self,
        topic: &Topic,
        excess: u64,
        most: usize,
        end_of: impl Fn(QueueId) -> QueueOffset,
    ) -> Result<Vec<(QueueId, QueueOffset)>, store::Error> {
        const LITE_TOPICS: usize = 1024;
        let Some((id, known)) = self.catalog.topics.find(topic) else { return Ok(vec![]) };
        if !self.tier.cold(id).is_empty() {
            return self.oldest_offloaded(id, excess, end_of);
        }
        let read = |queue, from| {
            let mut page = self.counted_entries(id, queue, from)?;
            page.retain(|entry| entry.offset < end_of(queue));
            Ok::<_, store::Error>(page)
        };
        let mut pages = BTreeMap::new();
        let mut oldest = BTreeSet::new();
        // Read only the oldest lite topics, and stop at the age of the first one that is left out.
        let lite = known.lite().iter().filter(|(queue, lite)| lite.head.min < end_of(*queue));
        let mut lite: Vec<_> = lite.map(|(queue, lite)| (lite.first, queue)).collect();
        let until = (lite.len() > LITE_TOPICS).then(|| lite.select_nth_unstable(LITE_TOPICS).1.0);
        let lite = lite.into_iter().take(LITE_TOPICS).map(|(_, queue)| queue);
        for queue in (0..known.readable()).map(QueueId).chain(lite) {
            let page = read(queue, QueueOffset(0))?;
            if let Some(first) = page.front() {
                oldest.insert((first.visible, queue));
                pages.insert(queue, page);
            }
        }
        let mut gone = 0;
        let mut to = BTreeMap::new();
        for _ in 0..most {
            let is_due = |visible| gone < excess && until.is_none_or(|until| visible <= until);
            let Some((_, queue)) = oldest.pop_first().filter(|oldest| is_due(oldest.0)) else {
                break;
            };
            let page = pages.get_mut(&queue).expect("it has an oldest message");
            let entry = page.pop_front().expect("it has an oldest message");
            gone += u64::from(entry.len);
            to.insert(queue, entry.offset.next());
            if page.is_empty() {
                *page = read(queue, entry.offset.next())?;
            }
            if let Some(next) = page.front() {
                oldest.insert((next.visible, queue));
            }
        }
        Ok(to.into_iter().collect())
    }

    /// The next entries of a queue, with the lengths that a size limit counts: 0 for a copy.
    fn counted_entries(
        &self,
        topic: TopicId,
        queue: QueueId,
        from: QueueOffset,
    ) -> Result<VecDeque<QueueEntry>, store::Error> {
        const PAGE: usize = 64;

        let mut entries = self.queues.entries(&self.catalog, topic, queue, from, PAGE)?;
        let first = entries.first().map_or(from, |entry| entry.offset);
        let offsets = first..QueueOffset(first.0 + entries.len() as u64);

        self.dead_letters.copies.visit(topic, queue, &offsets, |offset, _| {
            entries[usize::try_from(offset.0 - first.0).expect("it is in the page")].len = 0;
        })?;
        Ok(entries.into())
    }

    /// The oldest segment, if it is sparse enough to relocate: less than `1 / share` of it is live.
    /// The next segment must be sparse too, because otherwise the rest of the oldest is about to
    /// expire. `pressed` skips the condition on the next segment.
    #[must_use]
    pub fn relocation_candidate(&self, share: u64, pressed: bool) -> Option<(LogOffset, LiveRefs)> {
        self.sparse_segment(share, pressed, |_, live| live.bytes)
    }

    /// Like [`Self::relocation_candidate`], on the assumption that every copy, retry and dead letter
    /// shares its message with another reference.
    pub fn candidate_without_repeats(
        &self,
        share: u64,
        pressed: bool,
    ) -> Option<(LogOffset, LiveRefs)> {
        self.sparse_segment(share, pressed, |base, _| {
            let mut bytes = 0;
            for (topic, live) in self.queues.retained.topics_of(base) {
                if !is_internal(self.catalog.topics.get(topic).name()) {
                    bytes += live.bytes.saturating_sub(self.dead_letters.copies.total(topic).bytes);
                }
            }
            bytes
        })
    }

    fn sparse_segment(
        &self,
        share: u64,
        pressed: bool,
        bytes_of: impl Fn(LogOffset, LiveRefs) -> u64,
    ) -> Option<(LogOffset, LiveRefs)> {
        let segment = self.queues.retained.segment();
        let end = self.queues.retained.mark().end;
        let mut segments = self.queues.retained.segments();
        let (base, live) = segments.next()?;
        let is_sparse = |base, live| bytes_of(base, live).saturating_mul(share) < segment;
        let next = LogOffset(base.0.saturating_add(segment));
        let after = segments.next().filter(|(after, _)| *after == next).map(|(_, live)| live);
        // The last segment is still growing, and receives the relocated messages.
        let alone = next < end && after.is_none_or(|after| is_sparse(next, after));
        (base < end && is_sparse(base, live) && (alone || pressed)).then_some((base, live))
    }

    /// Scans about `most` candidates for references into the segment at `base`. Returns the
    /// references found and the cursor to resume from.
    ///
    /// # Errors
    /// The store failed.
    pub fn references_in(
        &self,
        base: LogOffset,
        from: ReferenceCursor,
        most: usize,
    ) -> Result<(Vec<MessageLocation>, ReferenceCursor), store::Error> {
        let mut found = Vec::new();
        let next = match from {
            ReferenceCursor::Half(after) => self.halves_in(base, after, most, &mut found),
            ReferenceCursor::Entry(topic, queue, offset) => {
                self.entries_in(base, topic, queue, offset, most, &mut found)?
            }
            ReferenceCursor::Timer(from) => self.timers_in(base, from, most, &mut found)?,
            ReferenceCursor::Done => ReferenceCursor::Done,
        };
        Ok((found, next))
    }

    /// Like [`Self::references_in`], but only for the entries that entered their queues while the
    /// segment was written. These are usually all, and the scan then skips the rest of a long queue.
    ///
    /// # Errors
    /// The store failed.
    pub fn contemporary_references_in(
        &self,
        base: LogOffset,
        from: ReferenceCursor,
        most: usize,
    ) -> Result<(Vec<MessageLocation>, ReferenceCursor), store::Error> {
        let (id, queue, mut offset) = match from {
            ReferenceCursor::Half(_) => return Ok((Vec::new(), self.next_topic(base, TopicId(0)))),
            ReferenceCursor::Entry(id, queue, offset) => (id, queue, offset),
            ReferenceCursor::Timer(_) | ReferenceCursor::Done => {
                return Ok((Vec::new(), ReferenceCursor::Done));
            }
        };

        let name = self.catalog.topics.find_id(id).map(TopicState::name);
        if let Some((name, started)) = name.zip(self.segment_started(base))
            && offset == QueueOffset(0)
        {
            offset = self.older_than(name, queue, started, u64::MAX)?.unwrap_or_default();
        }

        let mut found = Vec::new();
        let mut next = self.entries_in(base, id, queue, offset, most, &mut found)?;

        let ended = self.segment_started(base + self.queues.retained.segment());
        if let (ReferenceCursor::Entry(_, _, offset @ QueueOffset(1..)), Some(name)) = (next, name)
            && ended.is_some()
            && self.entry_time(name, queue, offset)? > ended
        {
            next = ReferenceCursor::Entry(id, QueueId(queue.0 + 1), QueueOffset(0));
        }
        Ok((found, next))
    }

    fn is_in(&self, base: LogOffset, position: LogOffset) -> bool {
        base <= position && position < base + self.queues.retained.segment()
    }

    fn halves_in(
        &self,
        base: LogOffset,
        after: u64,
        most: usize,
        found: &mut Vec<MessageLocation>,
    ) -> ReferenceCursor {
        let mut last = None;
        for (number, half) in self.transactions.after(after).take(most) {
            last = Some(number);
            if self.is_in(base, half.position) {
                let position = half.position;
                let len = half.len;
                found.push(MessageLocation { position, len, reference: Reference::Half(number) });
            }
        }
        match last {
            Some(last) => ReferenceCursor::Half(last),
            None => self.next_topic(base, TopicId(0)),
        }
    }

    /// The cursor of the first topic at or after `from` with references into the segment.
    fn next_topic(&self, base: LogOffset, from: TopicId) -> ReferenceCursor {
        let topic =
            self.queues.retained.topics_of(base).map(|(topic, _)| topic).find(|id| from <= *id);
        match topic {
            Some(topic) => ReferenceCursor::Entry(topic, QueueId(0), QueueOffset(0)),
            None => ReferenceCursor::TIMERS,
        }
    }

    fn entries_in(
        &self,
        base: LogOffset,
        id: TopicId,
        queue: QueueId,
        offset: QueueOffset,
        most: usize,
        found: &mut Vec<MessageLocation>,
    ) -> Result<ReferenceCursor, store::Error> {
        let after = |id: TopicId| self.next_topic(base, TopicId(id.0.saturating_add(1)));
        let Some(topic) = self.catalog.topics.find_id(id) else { return Ok(after(id)) };
        let Some(head) = topic.head(queue) else {
            let next = topic.queues_from(queue).next();
            return Ok(next.map_or_else(
                || after(id),
                |next| ReferenceCursor::Entry(id, next, QueueOffset(0)),
            ));
        };
        let offset = offset.max(topic.local_start(queue));
        let entries = self.queues.entries(&self.catalog, id, queue, offset, most)?;
        let next = QueueOffset(offset.0 + entries.len() as u64);
        for entry in entries {
            if self.is_in(base, entry.position) {
                let reference =
                    Reference::Entry { topic: topic.name().clone(), queue, offset: entry.offset };
                found.push(MessageLocation { position: entry.position, len: entry.len, reference });
            }
        }
        Ok(if next < head.max {
            ReferenceCursor::Entry(id, queue, next)
        } else {
            ReferenceCursor::Entry(id, QueueId(queue.0 + 1), QueueOffset(0))
        })
    }

    fn timers_in(
        &self,
        base: LogOffset,
        from: TimerId,
        most: usize,
        found: &mut Vec<MessageLocation>,
    ) -> Result<ReferenceCursor, store::Error> {
        let mut left = most;
        let mut next = ReferenceCursor::Done;
        timers::keys::timer::scan(&*self.core.kv, from, |id, timer| {
            if left == 0 {
                next = ReferenceCursor::Timer(id);
                return ControlFlow::Break(());
            }
            left -= 1;
            let wanted = self.catalog.topics.find_id(timer.topic).is_some();
            if wanted && self.is_in(base, timer.position) {
                let position = timer.position;
                let len = timer.len;
                found.push(MessageLocation { position, len, reference: Reference::Timer(id) });
            }
            ControlFlow::Continue(())
        })?;
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, delayed, message, topic};

    #[test]
    fn the_oldest_go_first_whatever_their_queue() {
        let mut script = Script::with_queues(2);
        for n in 0..200 {
            script.at(n).appends(u32::from(n % 3 == 0), &[message("12345")]);
        }
        let unbounded = |_| QueueOffset(u64::MAX);
        let oldest = |excess| script.state.oldest_of(&topic(), excess, 150, unbounded).unwrap();
        let at = |queue, offset| (QueueId(queue), QueueOffset(offset));
        assert_eq!(oldest(0), []);
        assert_eq!(oldest(1), [at(1, 1)]);
        assert_eq!(oldest(11), [at(0, 2), at(1, 1)]);
        assert_eq!(oldest(9999), [at(0, 100), at(1, 50)], "no more than was asked for");
        let bounded =
            script.state.oldest_of(&topic(), 50, 150, |queue| QueueOffset(queue.0.into()));
        assert_eq!(bounded.unwrap(), [at(1, 1)]);
        let older = |since, most| {
            script.state.older_than(&topic(), QueueId(1), Timestamp(since), most).unwrap()
        };
        assert_eq!(older(0, 9), None);
        assert_eq!(older(7, 99), Some(QueueOffset(3)));
        assert_eq!(older(7, 2), Some(QueueOffset(2)));
        assert_eq!(older(999, 999), Some(QueueOffset(67)));
    }

    #[test]
    fn little_is_carried_when_the_next_segment_has_little_too() {
        let mut script = Script::with_queues(1);
        script.appends(0, &[message("first")]);
        let worth = |script: &Script, pressed| script.state.relocation_candidate(5, pressed);
        assert_eq!(worth(&script, true), None, "it still grows");
        script.appends(0, &[message("second")]);
        let live = LiveRefs { references: 1, bytes: 5 };
        assert_eq!(worth(&script, false), None, "the next one still grows");
        assert_eq!(worth(&script, true), Some((LogOffset(1000), live)));
        script.appends(0, &[message("third")]);
        assert_eq!(worth(&script, false), Some((LogOffset(1000), live)));
        assert_eq!(script.state.relocation_candidate(200, true), None, "it is a 200th");
        assert_eq!(
            script.state.relocation_candidate(190, false),
            None,
            "six are more than a 190th"
        );
        assert!(script.state.relocation_candidate(190, true).is_some());
    }

    #[test]
    fn a_scan_of_a_segment_s_own_time_skips_the_rest_of_a_queue() {
        let mut script = Script::with_queues(1);
        for time in 1..=50 {
            script.at(time).appends(0, &[message("a"), message("b")]);
        }

        let mut cursor = ReferenceCursor::BEGIN;
        let mut found = Vec::new();
        let mut steps = 0;
        while cursor != ReferenceCursor::Done {
            let base = LogOffset(25_000);
            let (more, next) = script.state.contemporary_references_in(base, cursor, 2).unwrap();
            found.extend(more.iter().map(|location| location.position.0 / 1000));
            cursor = next;
            steps += 1;
        }

        assert_eq!(found, [25, 25]);
        assert!(steps <= 5, "{steps}");
    }

    #[test]
    fn a_walk_finds_what_is_counted() {
        let mut script = Script::with_queues(2);
        script.appends(1, &[message("a"), message("b")]);
        script.delays(&[delayed(500, message("later"))]);
        script.appends(0, &[message("c"), message("d")]);
        script.appends_half(message("half"));
        let script = script.restarted();
        let state = &script.state;
        for (base, live) in state.live_segments() {
            for most in [1, 2, 99] {
                let mut all = vec![];
                let mut walk = ReferenceCursor::BEGIN;
                let mut steps = 0;
                while walk != ReferenceCursor::Done {
                    let (found, next) = state.references_in(base, walk, most).unwrap();
                    all.extend(found);
                    assert!(walk < next, "{walk:?} {next:?}");
                    walk = next;
                    steps += 1;
                    assert!(steps < 99);
                }
                assert_eq!(all.len() as u64, live.references);
                assert_eq!(all.iter().map(|l| u64::from(l.len)).sum::<u64>(), live.bytes);
            }
        }
        let kept = state.retention_stats();
        assert_eq!((kept.floor, kept.end), (LogOffset(1000), LogOffset(4000)));
        assert_eq!((kept.segments, kept.messages, kept.bytes), (4, 6, 13));
        assert_eq!(state.retained_of(&topic()).references, 6);
    }
}

//! Selects one object for each number of a topic, so that every queue is contiguous.
//!
//! A number may have several objects: uploads that were never recorded, and those that a
//! predecessor wrote after the restore point. The former hold committed messages too, so any of them
//! serves, and an overlap is trimmed. A number without an object gets a skipped record, which takes
//! up the gap in the offsets.

use std::collections::BTreeMap;

use super::summary::Summary;
use crate::machine::tier::{Object, ObjectId, ObjectRecord};

/// Maximum consecutive numbers without an object. After more, the earlier objects are left out.
const MAX_HOLE: u64 = 1 << 16;

#[derive(Debug)]
pub(super) struct Chain<'a> {
    /// The source of the first object.
    pub(super) first: &'a Summary,
    pub(super) objects: Vec<Object>,
    pub(super) damage: Vec<String>,
}

/// The objects so far. Their records have counts, but no starts yet.
#[derive(Debug, Clone)]
struct Links<'a> {
    first: &'a Summary,
    last: &'a Summary,
    records: Vec<ObjectRecord>,
    /// By queue, once it has had a message.
    queues: Vec<Option<QueueSpan>>,
}

#[derive(Debug, Clone, Copy)]
struct QueueSpan {
    start: u64,
    end: u64,
    /// The position in `records` after the last one that has its messages.
    after: usize,
}

/// `summaries` are those of one topic, and not empty.
pub(super) fn build(summaries: &[Summary]) -> Chain<'_> {
    let latest = summaries
        .iter()
        .max_by_key(|summary| (summary.rank, summary.name.id.number))
        .expect("not empty");
    let mut by_number: BTreeMap<u64, Vec<&Summary>> = BTreeMap::new();
    for summary in
        summaries.iter().filter(|summary| summary.name.id.number <= latest.name.id.number)
    {
        by_number.entry(summary.name.id.number).or_default().push(summary);
    }
    let queues = summaries.iter().map(|summary| summary.offsets.len()).max().unwrap_or(0);
    let mut damage = Vec::new();
    let mut chain: Option<Links<'_>> = None;
    for candidates in by_number.into_values() {
        let Some(next) = choose(chain.as_ref(), candidates) else { continue };
        if let Some(links) = &mut chain {
            if links.append(next) || next.name.term < links.last.name.term {
                continue;
            }
            damage.push(format!(
                "lost: topic {}, the messages before object {}, which earlier objects do not reach",
                next.topic, next.name
            ));
        }
        let mut links =
            Links { first: next, last: next, records: Vec::new(), queues: vec![None; queues] };
        links.append(next);
        chain = Some(links);
    }
    let links = chain.expect("the first number begins one");
    let first = links.first;
    let objects = links.finish();
    for record in objects.iter().map(|object| &object.record).filter(|record| record.skipped) {
        for (queue, range) in record.ranges().filter(|(_, range)| !range.is_empty()) {
            let last = range.end.0 - 1;
            let topic = &first.topic;
            damage.push(format!(
                "lost: topic {topic}, queue {queue}, offsets {} to {last}",
                range.start
            ));
        }
    }
    Chain { first, objects, damage }
}

/// Prefers a later directory, then no gap, then more messages.
fn choose<'a>(links: Option<&Links<'_>>, candidates: Vec<&'a Summary>) -> Option<&'a Summary> {
    let steps = |summary: &Summary| links.map(|links| links.steps(summary)).unwrap_or_default();
    // A predecessor's object may be from after the restore point.
    let may_follow = |summary: &&Summary| {
        links.is_none_or(|links| links.last.rank <= summary.rank)
            || steps(summary).iter().all(|(end, start)| end == start)
    };
    candidates.into_iter().filter(may_follow).max_by_key(|summary| {
        let is_gapless = steps(summary).iter().all(|(end, start)| start <= end);
        (summary.rank, is_gapless, summary.record.last_time, summary.record.size)
    })
}

impl<'a> Links<'a> {
    /// For each queue that both have: where the chain ends, and where `next` begins.
    fn steps(&self, next: &Summary) -> Vec<(u64, u64)> {
        let both = self.queues.iter().zip(&next.offsets).filter(|(_, offsets)| !offsets.is_empty());
        both.filter_map(|(span, offsets)| Some((span.as_ref()?.end, offsets.start))).collect()
    }

    /// False, and without effect, if missing objects cannot explain the gap before `next`.
    fn append(&mut self, next: &'a Summary) -> bool {
        let len = self.records.len();
        let hole = next.name.id.number - self.first.name.id.number - len as u64;
        if hole > MAX_HOLE {
            return false;
        }
        let time = self.records.last().map_or(0, |record| record.last_time);
        self.records.extend((0..hole).map(|_| stand_in(next, time, self.queues.len())));
        let Some(filled) = self.fill_gaps(next) else {
            self.records.truncate(len);
            return false;
        };
        for (position, record) in filled {
            self.records[position] = record;
        }
        let mut counts = vec![0; self.queues.len()];
        let after = self.records.len() + 1;
        for (queue, offsets) in
            next.offsets.iter().enumerate().filter(|(_, offsets)| !offsets.is_empty())
        {
            let empty = QueueSpan { start: offsets.start, end: offsets.start, after };
            let span = self.queues[queue].get_or_insert(empty);
            let count = offsets.end.saturating_sub(span.end.max(offsets.start));
            counts[queue] = u32::try_from(count).unwrap_or(u32::MAX);
            *span = QueueSpan { end: span.end.max(offsets.end), after, ..*span };
        }
        let last_time = next.record.last_time.max(time);
        self.records.push(ObjectRecord {
            counts,
            first_time: time,
            last_time,
            ..next.record.clone()
        });
        self.last = next;
        true
    }

    /// The stand-ins that change to take up the gaps before `next`, by position. `None` if they
    /// cannot.
    fn fill_gaps(&self, next: &Summary) -> Option<BTreeMap<usize, ObjectRecord>> {
        let mut filled = BTreeMap::new();
        for (queue, (span, offsets)) in self.queues.iter().zip(&next.offsets).enumerate() {
            let Some(span) = span else { continue };
            let mut gap = offsets.start.saturating_sub(span.end);
            let mut stand_ins =
                (span.after..self.records.len()).filter(|index| self.records[*index].skipped);
            while gap > 0 {
                let position = stand_ins.next()?;
                let record: &mut ObjectRecord =
                    filled.entry(position).or_insert_with(|| self.records[position].clone());
                let taken = gap.min(ObjectRecord::MAX_MESSAGES - record.messages());
                record.counts[queue] += u32::try_from(taken).expect("an object has few messages");
                gap -= taken;
            }
        }
        Some(filled)
    }

    fn finish(self) -> Vec<Object> {
        let mut starts: Vec<u64> =
            self.queues.iter().map(|queue| queue.map_or(0, |offsets| offsets.start)).collect();
        let first = self.first.name.id;
        let mut objects = Vec::new();
        for (number, record) in (first.number..).zip(self.records) {
            let record = ObjectRecord { starts, ..record };
            starts = record.ends();
            objects.push(Object { id: ObjectId { number, ..first }, record });
        }
        objects
    }
}

/// The record of a lost object. No upload has its name, so reads find it missing.
fn stand_in(next: &Summary, time: u64, queues: usize) -> ObjectRecord {
    ObjectRecord {
        directory: next.record.directory,
        size: 1,
        index_len: 1,
        first_time: time,
        last_time: time,
        counts: vec![0; queues],
        skipped: true,
        ..ObjectRecord::default()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::tier::name::ObjectName;

    fn summary(rank: usize, number: u64, term: u64, offsets: [Range<u64>; 2]) -> Summary {
        let name = ObjectName::parse(&format!("{rank:016x}/7-{number}-{term}-1.tier")).unwrap();
        let last_time = offsets.iter().map(|offsets| offsets.end).sum();
        let record = ObjectRecord { term, last_time, ..ObjectRecord::default() };
        let topic = "t".parse().unwrap();
        Summary { name, rank, topic, record, offsets: offsets.into(), positions: Vec::new() }
    }

    /// Each object as `NUMBER/TERM: RANGE RANGE`, and then the damage.
    fn chained(summaries: &[Summary]) -> Vec<String> {
        let Chain { objects, damage, .. } = build(summaries);
        let describe = |Object { id, record }: &Object| {
            let ranges =
                record.ranges().map(|(_, offsets)| format!("{}..{}", offsets.start, offsets.end));
            format!("{}/{}: {}", id.number, record.term, Vec::from_iter(ranges).join(" "))
        };
        objects.iter().map(describe).chain(damage).collect()
    }

    #[test]
    fn uploads_that_were_never_recorded_leave_no_gap_and_no_overlap() {
        let summaries = [
            summary(0, 3, 1, [10..20, 0..0]),
            summary(0, 4, 2, [20..25, 5..6]),
            summary(0, 4, 1, [20..30, 5..8]),
            summary(0, 5, 2, [25..40, 6..7]),
            summary(0, 5, 1, [50..60, 9..12]),
            summary(0, 6, 1, [60..70, 0..0]),
        ];
        assert_eq!(
            chained(&summaries),
            ["3/1: 10..20 5..5", "4/1: 20..30 5..8", "5/2: 30..40 8..8"]
        );
    }

    #[test]
    fn a_missing_object_takes_up_the_gap_of_every_queue() {
        let summaries = [
            summary(0, 0, 1, [0..4, 0..2]),
            summary(0, 2, 1, [9..10, 0..0]),
            summary(0, 3, 1, [0..0, 3..5]),
        ];
        let expected = [
            "0/1: 0..4 0..2",
            "1/0: 4..9 2..3",
            "2/1: 9..10 3..3",
            "3/1: 10..10 3..5",
            "lost: topic t, queue 0, offsets 4 to 8",
            "lost: topic t, queue 1, offsets 2 to 2",
        ];
        assert_eq!(chained(&summaries), expected);
    }

    #[test]
    fn a_gap_without_a_missing_object_begins_the_topic_anew() {
        let found = chained(&[summary(0, 0, 1, [0..4, 0..2]), summary(0, 1, 1, [9..10, 2..3])]);
        assert_eq!(found[0], "1/1: 9..10 2..3");
        assert!(found[1].starts_with("lost: topic t, the messages before"), "{found:?}");
    }

    #[test]
    fn objects_from_after_a_restore_point_are_left_out() {
        let summaries = [
            summary(0, 0, 1, [0..4, 0..2]),
            summary(0, 1, 1, [4..9, 2..9]),
            summary(0, 2, 1, [9..12, 9..12]),
            summary(1, 1, 3, [4..6, 2..3]),
        ];
        assert_eq!(chained(&summaries), ["0/1: 0..4 0..2", "1/3: 4..6 2..3"]);
    }
}

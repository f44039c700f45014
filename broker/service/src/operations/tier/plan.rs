//! Decides when a topic's messages are uploaded, and where its objects end.

use std::collections::{BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};

use proto::{QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::tier::{Object, ObjectId, ObjectRecord};
use crate::machine::{QueueEntry, State};
use crate::replica::{Error, View, error::store};
use crate::store::{self, TopicId};

/// Offloaded messages expire an object at a time, so an object covers about one part in this many
/// of its topic's retention time and size.
const RETENTION_SHARE: u64 = 100;
const SPAN_MS: RangeInclusive<u64> = 1000..=6 * 3_600_000;
/// With its index, an object takes one PUT of about 32 MiB.
const MESSAGE_BYTES: RangeInclusive<u64> = 256 << 10..=29 << 20;
/// This many bytes are uploaded after this time, while the log is likely to be cached.
const EARLY_BYTES: u64 = 4 << 20;
const EARLY_MS: u64 = 60_000;
/// Entries that are read ahead over all queues, and per queue.
const BUFFERED_ENTRIES: usize = 16_384;
const PAGE: RangeInclusive<usize> = 4..=512;

/// The limits of a topic's objects.
#[derive(Debug, Clone, Copy)]
pub(super) struct Policy {
    span_ms: u64,
    max_bytes: u64,
    /// The longest that a message waits for more.
    wait_ms: u64,
}

impl Policy {
    /// A retention time of `None` and a size of 0 are unlimited.
    pub(super) fn new(retention_ms: Option<u64>, retention_bytes: u64, local_time_ms: u64) -> Self {
        let share = |limit: Option<u64>, range: RangeInclusive<u64>| {
            (limit.unwrap_or(u64::MAX) / RETENTION_SHARE).clamp(*range.start(), *range.end())
        };
        let span_ms = share(retention_ms, SPAN_MS);
        let max_bytes = share(Some(retention_bytes).filter(|bytes| *bytes > 0), MESSAGE_BYTES);
        Self { span_ms, max_bytes, wait_ms: span_ms.min(local_time_ms) }
    }

    fn due(&self, oldest: Timestamp, bytes: u64) -> Timestamp {
        Timestamp(
            oldest.0 + if bytes < EARLY_BYTES { self.wait_ms } else { self.wait_ms.min(EARLY_MS) },
        )
    }
}

/// The messages of a topic that are not uploaded yet.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) topic: Topic,
    policy: Policy,
    next: ObjectId,
    /// By queue.
    ranges: Vec<Range<QueueOffset>>,
    oldest: Timestamp,
    average_bytes: u64,
}

impl Pending {
    /// `None` if there are none.
    pub(super) fn of(
        state: &State,
        topic: &Topic,
        policy: Policy,
    ) -> Result<Option<Self>, store::Error> {
        let Some((id, known)) = state.catalog.topics.find(topic) else { return Ok(None) };
        let uploaded = state.tiered_topic(topic).map_or(&[][..], |tiered| &tiered.uploaded_to);
        let uploaded = uploaded.iter().copied().chain(std::iter::repeat(0)).map(QueueOffset);
        let ranges: Vec<_> = known
            .heads()
            .iter()
            .zip(uploaded)
            .map(|(head, to)| head.min.max(to)..head.max)
            .collect();
        let oldest = state.oldest_local_time(topic, |queue| ranges[queue.0 as usize].start)?;
        Ok(oldest.map(|oldest| {
            let local = state.retained_of(topic);
            let next = ObjectId { topic: id, number: state.tier.live(id).end };
            let average_bytes = local.bytes / local.references.max(1);
            Self { topic: topic.clone(), policy, next, ranges, oldest, average_bytes }
        }))
    }

    pub(super) fn messages(&self) -> u64 {
        self.ranges.iter().map(|range| range.end.0 - range.start.0).sum()
    }

    /// When the next object is uploaded at the latest.
    pub(super) fn due(&self) -> Timestamp {
        self.policy.due(self.oldest, self.messages() * self.average_bytes)
    }

    pub(super) fn is_due(&self, now: Timestamp, pressure: Timestamp) -> bool {
        let messages = self.messages();
        let is_full = messages >= ObjectRecord::MAX_MESSAGES
            || messages * self.average_bytes >= self.policy.max_bytes;
        messages > 0 && (is_full || self.due() <= now || self.oldest < pressure)
    }

    /// Takes the oldest messages of all queues as the next object. `None` if some have expired.
    pub(super) fn take_object(&mut self, view: &View) -> Result<Option<Object>, Error> {
        let page = (BUFFERED_ENTRIES / self.ranges.len()).clamp(*PAGE.start(), *PAGE.end());
        let mut record = ObjectRecord {
            starts: self.ranges.iter().map(|range| range.start.0).collect(),
            counts: vec![0; self.ranges.len()],
            first_time: self.oldest.0,
            ..ObjectRecord::default()
        };
        let mut pages = vec![VecDeque::new(); self.ranges.len()];
        // The queues by the time of their next message, and those whose time is not known yet.
        let mut heads = BTreeSet::new();
        let mut messages = 0;
        let mut unknown: Vec<_> = (0..).map(QueueId).take(pages.len()).collect();
        loop {
            for queue in unknown.drain(..) {
                let entries = &mut pages[queue.0 as usize];
                let range = &self.ranges[queue.0 as usize];
                if entries.is_empty() && !range.is_empty() {
                    let Some(more) = local_entries(view, self.next.topic, queue, range, page)?
                    else {
                        return Ok(None);
                    };
                    *entries = more.into();
                }
                heads.extend(entries.front().map(|entry| (entry.visible, queue)));
            }
            let Some((time, queue)) = heads.pop_first() else { break };
            let entry = pages[queue.0 as usize].pop_front().expect("the queue has a head");
            let is_full = messages == ObjectRecord::MAX_MESSAGES
                || u64::from(record.message_bytes + entry.len) > self.policy.max_bytes
                || time.0 > record.first_time + self.policy.span_ms;
            self.oldest = time;
            if is_full && messages > 0 {
                break;
            }
            messages += 1;
            record.message_bytes += entry.len;
            record.counts[queue.0 as usize] += 1;
            record.last_time = time.0;
            self.ranges[queue.0 as usize].start = entry.offset.next();
            unknown.push(queue);
        }
        let id = self.next;
        self.next.number += 1;
        Ok(Some(Object { id, record }))
    }
}

/// Up to `most` entries at the start of a range; `None` if the first is no longer on this replica.
pub(super) fn local_entries(
    view: &View,
    topic: TopicId,
    queue: QueueId,
    range: &Range<QueueOffset>,
    most: usize,
) -> Result<Option<Vec<QueueEntry>>, Error> {
    let most = usize::try_from(range.end.0 - range.start.0).unwrap_or(most).min(most);
    view.read(|state| {
        let read = || state.queues.entries(&state.catalog, topic, queue, range.start, most);
        state
            .catalog
            .topics
            .holds(topic, queue, range.start)
            .then(read)
            .transpose()
            .map_err(|error| store(&error))
    })
}

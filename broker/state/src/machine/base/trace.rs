//! The events of message traces, before the leader writes them. They are no part of the state.

use std::ops::Range;

use commitlog::position::LogOffset;
pub use proto::admin::trace_event::Kind;
use proto::admin::{OffsetRange, TraceEvent, TraceRecord};
use proto::trace::Summary;
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

/// Something that happened to messages of a traced topic, or to their retries or dead letters.
/// `TraceEvent` of `admin.proto` describes the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub kind: Kind,
    pub time: Timestamp,
    pub topic: Topic,
    pub subject: Subject,
    pub group: Option<ConsumerGroup>,
    pub client: Option<ClientId>,
    pub attempt: u32,
    pub delivery: u64,
    pub due: Timestamp,
    pub elapsed_ms: u64,
    pub detail: &'static str,
}

/// The messages that an event concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// Entries of one queue. The ranges ascend, and none is empty.
    Entries {
        queue: QueueId,
        offsets: Vec<Range<QueueOffset>>,
    },
    /// A half message, which is in no queue.
    Half {
        position: LogOffset,
        len: u32,
    },
    Sent(Box<SentMessage>),
    /// A message of which only the id is known.
    Id(String),
}

/// A message as its send saw it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentMessage {
    pub summary: Summary,
    pub address: String,
    pub entry: Option<(QueueId, QueueOffset)>,
    /// Set if it is a repeat.
    pub first_message_id: String,
}

impl Event {
    /// A send has the time of its request, and stores its message after that.
    pub fn end_time(&self) -> Timestamp {
        let is_send = matches!(self.subject, Subject::Sent(_));
        if is_send { Timestamp(self.time.0 + self.elapsed_ms) } else { self.time }
    }

    pub fn new(kind: Kind, time: Timestamp, topic: &Topic, subject: Subject) -> Self {
        Self {
            kind,
            time,
            topic: topic.clone(),
            subject,
            group: None,
            client: None,
            attempt: 0,
            delivery: 0,
            due: Timestamp(0),
            elapsed_ms: 0,
            detail: "",
        }
    }

    /// The event without its subject.
    pub fn to_wire(&self) -> TraceEvent {
        let mut wire = TraceEvent::default();
        wire.set_kind(self.kind);
        wire.time_ms = self.time.0;
        wire.topic = self.topic.to_string();
        wire.group.extend(self.group.as_ref().map(ConsumerGroup::as_str));
        wire.client_id.extend(self.client.as_ref().map(ClientId::as_str));
        wire.attempt = self.attempt;
        wire.delivery = self.delivery;
        wire.due_ms = self.due.0;
        wire.elapsed_ms = self.elapsed_ms;
        wire.detail = self.detail.to_owned();
        wire
    }

    /// A record of the event for these entries, without the id of its topic.
    pub fn to_range_record(&self, queue: QueueId, offsets: &[Range<QueueOffset>]) -> TraceRecord {
        let to_wire = |range: &Range<QueueOffset>| OffsetRange {
            queue_id: queue.0,
            first_offset: range.start.0,
            last_offset: range.end.0 - 1,
        };

        TraceRecord {
            event: Some(self.to_wire()),
            ranges: offsets.iter().map(to_wire).collect(),
            ..Default::default()
        }
    }

    /// The approximate memory that it takes.
    pub fn size(&self) -> usize {
        let subject = match &self.subject {
            Subject::Entries { offsets, .. } => size_of_val(&offsets[..]),
            Subject::Half { .. } => 0,
            Subject::Id(id) => id.len(),
            Subject::Sent(sent) => {
                let Summary { id, tag, keys, born_host, .. } = &sent.summary;
                let texts = [id, tag, born_host, &sent.address].into_iter().chain(keys);
                size_of::<SentMessage>() + texts.map(String::len).sum::<usize>()
            }
        };

        size_of::<Self>() + subject
    }
}

impl Subject {
    pub fn entry(queue: QueueId, offset: QueueOffset) -> Self {
        Self::Entries { queue, offsets: Vec::from_iter(Some(offset..offset.next())) }
    }

    /// `None` if the range is empty.
    pub(crate) fn range(queue: QueueId, range: Range<QueueOffset>) -> Option<Self> {
        Self::range_without(queue, range, [])
    }

    /// The entries at these offsets, which may be in any order. `None` without any.
    pub fn entries(queue: QueueId, offsets: impl IntoIterator<Item = QueueOffset>) -> Option<Self> {
        let mut sorted = Vec::from_iter(offsets);
        sorted.sort_unstable();
        sorted.dedup();

        let runs = sorted.chunk_by(|first, second| first.next() == *second);
        let offsets: Vec<_> = runs.map(|run| run[0]..run[run.len() - 1].next()).collect();
        (!offsets.is_empty()).then_some(Self::Entries { queue, offsets })
    }

    /// The entries of a range, except at some ascending offsets within it. `None` if none is left.
    pub fn range_without(
        queue: QueueId,
        range: Range<QueueOffset>,
        excepted: impl IntoIterator<Item = QueueOffset>,
    ) -> Option<Self> {
        let mut offsets = Vec::new();
        let mut start = range.start;

        for end in excepted.into_iter().chain([range.end]) {
            if start < end {
                offsets.push(start..end);
            }
            start = end.next();
        }
        (!offsets.is_empty()).then_some(Self::Entries { queue, offsets })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(subject: Option<Subject>) -> Vec<(u64, u64)> {
        let Some(Subject::Entries { offsets, .. }) = subject else { return Vec::new() };
        offsets.iter().map(|range| (range.start.0, range.end.0)).collect()
    }

    #[test]
    fn offsets_become_ascending_ranges() {
        let entries = Subject::entries(QueueId(0), [7, 2, 3, 9, 2, 8].map(QueueOffset));
        assert_eq!(ranges(entries), [(2, 4), (7, 10)]);

        let all = QueueOffset(2)..QueueOffset(9);
        let others = Subject::range_without(QueueId(0), all, [2, 5, 6, 8].map(QueueOffset));
        assert_eq!(ranges(others), [(3, 5), (7, 8)]);

        assert_eq!(Subject::range(QueueId(0), QueueOffset(4)..QueueOffset(2)), None);
    }
}

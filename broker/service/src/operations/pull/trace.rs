//! Adds the trace events of pulls. A follower passes its events to the leader with its next round.

use prost::Message as _;
use proto::admin::{TraceEvent, TraceRecord};
use proto::hop_rpc::ReadIndexRequest;
use proto::trace::TOOL_CLIENT_PREFIX;
use proto::{QueueId, QueueOffset, Timestamp};

use super::PullOps;
use super::request::Pulled;
use crate::machine::base::trace::{Event, Kind, Subject};
use crate::operations::messages::Pull;
use crate::operations::offsets::TOOLS_GROUP;
use crate::replica::trace_buffer::GapCause;

/// Bytes of the records in one round, for which pulls may be waiting. Further ones are dropped.
const MAX_ROUND_BYTES: usize = 1 << 20;

impl PullOps {
    /// `began` is the offset that was requested.
    pub(super) fn trace_pull(&self, pull: &Pull, began: QueueOffset, pulled: &Pulled) {
        if pulled.next <= began || !self.view.may_hold_traced(&pull.topic) || is_of_tool(pull) {
            return;
        }

        let offsets = || pulled.delivered.iter().map(|(offset, _)| *offset);
        let delivered = Subject::entries(pull.queue, offsets());
        let filtered = Subject::range_without(pull.queue, began..pulled.next, offsets());

        let now = self.view.now();
        for (kind, subject) in [(Kind::Pulled, delivered), (Kind::Filtered, filtered)] {
            let Some(subject) = subject else { continue };
            self.view.traces().add(Event {
                group: Some(pull.group.clone()),
                client: pull.client.clone(),
                attempt: (kind == Kind::Pulled).into(),
                ..Event::new(kind, now, &pull.topic, subject)
            });
        }
        self.replica.replica_reads.note_use();
    }

    /// Moves a follower's events into its request.
    pub(super) fn take_traced_pulls(&self, request: &mut ReadIndexRequest) {
        let (events, gaps) = self.view.traces().take_all();
        request.has_lost_traces = !gaps.is_empty();

        let mut bytes = 0;
        for event in events {
            // Any other is left from a time as the leader.
            let (Kind::Pulled | Kind::Filtered, Subject::Entries { queue, offsets }) =
                (event.kind, &event.subject)
            else {
                continue;
            };

            let record = event.to_range_record(*queue, offsets);
            bytes += record.encoded_len();
            if bytes > MAX_ROUND_BYTES {
                request.has_lost_traces = true;
                return;
            }
            request.traced_pulls.push(record);
        }
    }

    /// On a follower, after a round with events has failed; on the leader, when it hears of that.
    pub(crate) fn note_lost_traces(&self) {
        self.view.traces().add_gap(None, GapCause::ReplicaLost, self.view.now());
    }

    /// Takes the events of a follower.
    pub(crate) fn add_traced_pulls(&self, records: Vec<TraceRecord>) {
        for event in records.into_iter().filter_map(event_of) {
            self.view.traces().add(event);
        }
    }
}

/// A tool that looks at a message does not consume it.
pub(super) fn is_of_tool(pull: &Pull) -> bool {
    let client = pull.client.as_ref().map_or("", |client| client.as_str());
    pull.group.as_str() == TOOLS_GROUP || client.starts_with(TOOL_CLIENT_PREFIX)
}

fn event_of(record: TraceRecord) -> Option<Event> {
    let wire: TraceEvent = record.event?;
    let queue = QueueId(record.ranges.first()?.queue_id);
    let offsets = record.ranges.iter().map(|range| {
        QueueOffset(range.first_offset)..QueueOffset(range.last_offset.saturating_add(1))
    });
    let subject = Subject::Entries { queue, offsets: offsets.collect() };

    Some(Event {
        group: wire.group.parse().ok(),
        client: wire.client_id.parse().ok(),
        attempt: wire.attempt,
        ..Event::new(wire.kind(), Timestamp(wire.time_ms), &wire.topic.parse().ok()?, subject)
    })
}

//! Turns events into records.
//!
//! A record by id needs a read of its message. Most events do without: a query learns a message's
//! offset, and finds the records of the ranges around it. A message is read if nothing else would lead
//! a query to its entry, or for the line that RocketMQ's tools show. Those lines have a budget.

use std::ops::Range;

use proto::TokenBucket;
use proto::admin::{TraceEvent, TraceRecord};
use proto::name::owning_group;
use proto::queues::is_internal;
use proto::trace::{self, Summary};
use proto::{Queue, QueueId, QueueOffset, Topic};

use super::TraceOps;
use super::packing::Packer;
use crate::machine::MessageRef;
use crate::machine::base::trace::{Event, Kind, SentMessage, Subject};
use crate::replica::trace_buffer::GapCause;

/// Messages that are read in a second for RocketMQ's lines.
pub(super) const READS_PER_SECOND: u64 = 1_000;
/// A message counts once more for each this many bytes.
const BYTES_PER_READ: u32 = 8 << 10;
/// The most retries or dead letters that are read for one event, such as a reset.
const MAX_READS_PER_EVENT: u64 = 4096;

impl TraceOps {
    /// Adds the records of an event, or a gap. It may block.
    pub(super) fn add_records(&self, event: &Event, budget: &mut TokenBucket, packer: &mut Packer) {
        let added = match &event.subject {
            Subject::Entries { queue, offsets } => {
                let queue = Queue { topic: event.topic.clone(), id: *queue };
                self.add_entries(event, &queue, offsets, budget, packer)
            }
            Subject::Half { position, len } => {
                let message = self.view.read_bytes(*position, *len).ok().and_then(Summary::of);
                let message = message.ok_or(GapCause::Unreadable);
                message.map(|message| self.add_message(event, event.to_wire(), &message, packer))
            }
            Subject::Sent(sent) => {
                self.add_message(event, send_event(event, sent), &sent.summary, packer);
                Ok(())
            }
            Subject::Id(id) => {
                let message = Summary::of_id(event.topic.clone(), id.clone());
                self.add_message(event, event.to_wire(), &message, packer);
                Ok(())
            }
        };

        if let Err(cause) = added {
            self.view.traces().add_gap(Some(&event.topic), cause, event.time);
        }
    }

    fn add_entries(
        &self,
        event: &Event,
        queue: &Queue,
        offsets: &[Range<QueueOffset>],
        budget: &mut TokenBucket,
        packer: &mut Packer,
    ) -> Result<(), GapCause> {
        let count: u64 = offsets.iter().map(|range| range.end.0 - range.start.0).sum();
        let needs_ids =
            is_internal(&queue.topic) || matches!(event.kind, Kind::Enqueued | Kind::Resent);
        let wants_ids = trace::is_consume_step(event.kind) && budget.holds(count);

        if needs_ids && count > MAX_READS_PER_EVENT {
            return Err(GapCause::Overload);
        }
        if !needs_ids && !wants_ids {
            self.add_ranges(event, queue.id, offsets, packer);
            return Ok(());
        }

        let mut unread = Vec::new();
        for offset in offsets.iter().flat_map(|range| range.start.0..range.end.0).map(QueueOffset) {
            let may_read = needs_ids || !budget.is_empty();
            match may_read.then(|| self.read_summary(queue, offset, budget)).flatten() {
                Some(message) => {
                    let wire = self.entry_event(event, queue, offset, &message);
                    self.add_message(event, wire, &message, packer);
                }
                None => unread.push(offset),
            }
        }

        match Subject::entries(queue.id, unread) {
            Some(_) if needs_ids => return Err(GapCause::Unreadable),
            Some(Subject::Entries { offsets, .. }) => {
                self.add_ranges(event, queue.id, &offsets, packer);
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    fn add_ranges(
        &self,
        event: &Event,
        queue: QueueId,
        offsets: &[Range<QueueOffset>],
        packer: &mut Packer,
    ) {
        let mut record = event.to_range_record(queue, offsets);
        record.topic_id = self.topic_id(&event.topic);
        packer.add(&record, None);
    }

    /// No topic has the highest id, so it stands for one that was deleted since the event.
    fn topic_id(&self, topic: &Topic) -> u32 {
        self.view.read(|state| state.catalog.topics.id(topic)).map_or(u32::MAX, |id| id.0)
    }

    /// `None` if the message is gone, or only in tiered storage: a trace causes no download.
    fn read_summary(
        &self,
        queue: &Queue,
        offset: QueueOffset,
        budget: &mut TokenBucket,
    ) -> Option<Summary> {
        budget.take(1);
        let entry = self.view.queue_entry(&queue.topic, queue.id, offset).ok()??;
        budget.take(u64::from(entry.len / BYTES_PER_READ));

        let stored = self.view.read_message(&queue.topic, MessageRef::new(queue.id, &entry));
        Summary::of(stored.ok()??)
    }

    fn entry_event(
        &self,
        event: &Event,
        queue: &Queue,
        offset: QueueOffset,
        message: &Summary,
    ) -> TraceEvent {
        let mut wire = event.to_wire();
        wire.queue_id = queue.id.0;
        wire.offset = Some(offset.0);

        if event.kind == Kind::Resent {
            let recipient = self.view.read(|state| state.recipient_of(queue, offset));
            wire.group = recipient.map(|group| group.to_string()).unwrap_or_default();
        }

        if event.kind == Kind::Pulled && proto::remoting::retrying_group(&queue.topic).is_some() {
            let retry = self.messages.retry_of(&queue.topic, queue.id, offset);
            let retry = retry.ok().and_then(Result::ok).flatten();
            let earlier = retry.map_or(message.reconsume_times, |retry| retry.reconsume_times);
            wire.attempt = earlier.saturating_add(1);
        }
        wire
    }

    /// Adds the record of one message, under the topic that the message was sent to.
    fn add_message(
        &self,
        event: &Event,
        mut wire: TraceEvent,
        message: &Summary,
        packer: &mut Packer,
    ) {
        if is_internal(&event.topic) {
            if !self.is_retry_of_traced(&event.topic, &message.topic) {
                return;
            }
            wire.queue_topic = std::mem::replace(&mut wire.topic, message.topic.to_string());
        }
        wire.message_id.clone_from(&message.id);

        let record = TraceRecord {
            event: Some(wire),
            topic_id: self.topic_id(&event.topic),
            ..Default::default()
        };
        packer.add(&record, Some(message));
    }

    /// A consumer writes the original topic of a retry itself, so that must be one of its own.
    fn is_retry_of_traced(&self, retries: &Topic, original: &Topic) -> bool {
        let Some(Ok(group)) = owning_group(retries.as_str()).map(str::parse) else { return false };

        self.view.read(|state| {
            state.is_traced(original) && state.subscribed_since(&group, original).is_some()
        })
    }
}

fn send_event(event: &Event, sent: &SentMessage) -> TraceEvent {
    let mut wire = event.to_wire();
    wire.keys.clone_from(&sent.summary.keys);
    wire.address.clone_from(&sent.address);
    wire.first_message_id.clone_from(&sent.first_message_id);

    if let Some((queue, offset)) = sent.entry {
        wire.queue_id = queue.0;
        wire.offset = Some(offset.0);
    }
    wire
}

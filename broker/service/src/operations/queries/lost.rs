//! Reads the messages that a superseded replica has, and the promoted history lacks.

use std::ops::ControlFlow;

use commitlog::position::LogOffset;
use proto::standby_rpc::Gap;
use proto::trace;
use proto::{QueueId, QueueOffset, Timestamp, Topic, TransactionId, queues};
use raft::LostEntries;

use super::lost_queue::QueueScan;
use super::query::{MAX_RESULTS, RESPONSE_BYTES};
use super::{Found, QueryOps};
use crate::machine::{QueueEntry, TimerId};
use crate::operations::messages::FileParts;
use crate::replica::Error;

/// Timers of all topics that one read of the state examines.
const SCANNED_TIMERS: usize = 10_000;

/// A page of what was lost.
pub(crate) enum Lost {
    Messages(Topic, Vec<(Found, FileParts)>),
    /// A half message whose transaction has no outcome.
    Unresolved(TransactionId, Topic, Box<(Found, FileParts)>),
    Gap(Topic, Gap),
}

impl Lost {
    /// Stands for a half or delayed message that cannot be read.
    fn unreadable(topic: Topic, queue: QueueId, position: LogOffset, error: &Error) -> Lost {
        let gap = Gap {
            queue_id: queue.0,
            log_offset: position.0,
            reason: error.to_string(),
            ..Default::default()
        };
        Lost::Gap(topic, gap)
    }
}

/// Takes each page, and breaks to end the scan.
pub(super) type Sink<'a> = &'a mut dyn FnMut(Lost) -> ControlFlow<()>;

impl QueryOps {
    /// Blocks. Retries and dead letters are left out: their messages were sent to another topic,
    /// where they are either lost too, or are delivered again. Traces are no messages of an application.
    pub(crate) fn read_lost(&self, lost: LostEntries, sink: Sink<'_>) -> Result<(), Error> {
        let mut topics = self.view.topic_names();
        topics.retain(|topic| !queues::is_internal(topic) && *topic != trace::trace_topic());
        for topic in &topics {
            if self.lost_in_queues(topic, lost, sink)?.is_break()
                || self.lost_timers(topic, lost, sink)?.is_break()
            {
                return Ok(());
            }
        }
        let mut after = 0;
        loop {
            let page = self.view.transactions(None, false, after, MAX_RESULTS);
            let Some(last) = page.last() else { return Ok(()) };
            after = last.number;
            for half in page.into_iter().filter(|half| half.position >= lost.start) {
                let id = TransactionId { broker: self.replica.name().clone(), number: half.number };
                let message =
                    self.unqueued(&half.topic, half.queue, half.position, half.len, half.born);
                let page = match message {
                    Ok(message) => Lost::Unresolved(id, half.topic, Box::new(message)),
                    Err(error) => Lost::unreadable(half.topic, half.queue, half.position, &error),
                };
                if sink(page).is_break() {
                    return Ok(());
                }
            }
        }
    }

    fn lost_in_queues(
        &self,
        topic: &Topic,
        lost: LostEntries,
        sink: Sink<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let queues: Vec<QueueId> = self.view.read(|state| {
            let Some(topic) = state.topic(topic) else { return Vec::new() };
            topic.queues_from(QueueId(0)).collect()
        });
        for queue in queues {
            let scan = QueueScan { ops: self, topic, queue, lost };
            if scan.run(sink)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn lost_timers(
        &self,
        topic: &Topic,
        lost: LostEntries,
        sink: Sink<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let first = TimerId { due: Timestamp(0), number: 0 };
        let mut next = (self.view.timers_pending_of(topic) > 0).then_some(first);
        while let Some(from) = next {
            let (_, page) = self.view.list_timers(topic, from, MAX_RESULTS, SCANNED_TIMERS)?;
            next = page.next;
            let mut found = Vec::new();
            let mut bytes = 0;
            for timer in page.timers {
                // Retention moves the earlier ones to the end of the log, but keeps their time.
                if timer.position < lost.start || timer.sent < lost.since {
                    continue;
                }
                if bytes >= RESPONSE_BYTES {
                    next = Some(timer.timer);
                    break;
                }
                match self.unqueued(topic, timer.queue, timer.position, timer.len, timer.sent) {
                    Ok(message) => {
                        bytes += message.0.message.body.len() as u64;
                        found.push(message);
                    }
                    Err(error) => {
                        let gap =
                            Lost::unreadable(topic.clone(), timer.queue, timer.position, &error);
                        if sink(gap).is_break() {
                            return Ok(ControlFlow::Break(()));
                        }
                    }
                }
            }
            if sink(Lost::Messages(topic.clone(), found)).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// A half or delayed message, which has no offset.
    fn unqueued(
        &self,
        topic: &Topic,
        queue: QueueId,
        position: LogOffset,
        len: u32,
        visible: Timestamp,
    ) -> Result<(Found, FileParts), Error> {
        let (message, parts) = self.messages.unqueued(topic, position, len)?;
        let entry = QueueEntry { offset: QueueOffset(0), position, len, tag_hash: 0, visible };
        Ok((Found { queue, entry, message }, parts))
    }
}

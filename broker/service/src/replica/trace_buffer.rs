//! Holds trace events until the leader writes them. Adding one never waits: beyond a limit it is
//! dropped, and a gap takes its place.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use proto::queues::is_internal;
use proto::{Timestamp, Topic};
use tokio::sync::{Notify, watch};

use crate::machine::base::trace::Event;

/// Memory for the waiting events of all topics, and of one.
const MAX_BYTES: usize = 32 << 20;
const MAX_TOPIC_BYTES: usize = 8 << 20;
/// Unwritten gaps of single topics. Further ones count for all topics.
const MAX_GAPS: usize = 1024;

/// Why records are missing. The texts appear in timelines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum GapCause {
    #[error("the leader changed")]
    LeaderChange,
    #[error("a replica did not pass on the pulls that it served")]
    ReplicaLost,
    #[error("tracing was turned off")]
    TracingEnded,
    #[error("events came faster than they could be written")]
    Overload,
    #[error("a write to the trace topic failed")]
    WriteFailed,
    #[error("a message could not be read for its id")]
    Unreadable,
    #[error("RMQ_TRACE_TOPIC is missing or not writable on this broker group")]
    NoTopic,
    #[error("the disks are near log.disk_high or log.disk_full")]
    DiskSpace,
    #[error("the trace topic has reached an eighth of log.retention_bytes")]
    LogShare,
}

/// The time of the last loss, by topic and cause. A gap without a topic concerns all.
pub(crate) type Gaps = BTreeMap<(Option<Topic>, GapCause), Timestamp>;

#[derive(Debug, Default)]
pub struct TraceBuffer {
    pending: Mutex<Pending>,
    /// Every replica applies the commands, but only the leader keeps their events.
    is_leading: AtomicBool,
    pub(crate) added: Notify,
    /// A query waits for the next batch.
    pub(crate) urgent: Notify,
    /// The number of the last batch that was written or given up.
    finished: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Pending {
    events: Vec<Event>,
    bytes: usize,
    topic_bytes: HashMap<Topic, usize>,
    gaps: Gaps,
    batches_taken: u64,
}

impl Pending {
    fn add_gap(&mut self, topic: Option<&Topic>, cause: GapCause, time: Timestamp) {
        // Retries and dead letters may be of any topic.
        let topic = topic.filter(|topic| !is_internal(topic) && self.gaps.len() < MAX_GAPS);

        let last = self.gaps.entry((topic.cloned(), cause)).or_default();
        *last = time.max(*last);
    }
}

impl TraceBuffer {
    fn lock(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.is_leading.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_leading(&self) {
        self.is_leading.store(true, Ordering::Relaxed);
    }

    /// Drops everything: the gap of the next leader covers it.
    pub(crate) fn end_leading(&self) {
        self.is_leading.store(false, Ordering::Relaxed);
        self.take_all();
    }

    /// Removes the events and the gaps, on a replica that does not write them.
    pub(crate) fn take_all(&self) -> (Vec<Event>, Gaps) {
        let (number, events) = self.take_batch();
        self.finish_batch(number);

        (events, std::mem::take(&mut self.lock().gaps))
    }

    pub(crate) fn add(&self, event: Event) {
        let size = event.size();
        let pending = &mut *self.lock();
        if pending.events.is_empty() {
            self.added.notify_one();
        }

        let topic_bytes = pending.topic_bytes.entry(event.topic.clone()).or_default();
        if *topic_bytes + size > MAX_TOPIC_BYTES || pending.bytes + size > MAX_BYTES {
            pending.add_gap(Some(&event.topic), GapCause::Overload, event.end_time());
            return;
        }

        *topic_bytes += size;
        pending.bytes += size;
        pending.events.push(event);
    }

    /// Records that events up to a time may be lost.
    pub(crate) fn add_gap(&self, topic: Option<&Topic>, cause: GapCause, time: Timestamp) {
        self.lock().add_gap(topic, cause, time);
        self.added.notify_one();
    }

    /// The gaps that are not written yet.
    pub(crate) fn gaps(&self) -> Gaps {
        self.lock().gaps.clone()
    }

    /// Forgets gaps once they are written, unless they have grown since.
    pub(crate) fn remove_gaps(&self, written: &Gaps) {
        self.lock().gaps.retain(|gap, time| written.get(gap) != Some(time));
    }

    /// Removes the events, and returns them with the number of their batch.
    pub(crate) fn take_batch(&self) -> (u64, Vec<Event>) {
        let mut pending = self.lock();
        pending.bytes = 0;
        pending.topic_bytes = HashMap::new();
        pending.batches_taken += 1;

        (pending.batches_taken, std::mem::take(&mut pending.events))
    }

    pub(crate) fn finish_batch(&self, number: u64) {
        self.finished.send_replace(number);
    }

    /// Returns when the events that were added so far are written, or have become gaps.
    pub(crate) async fn flush(&self) {
        let mut finished = self.finished.subscribe();
        let last_batch = {
            let pending = self.lock();
            pending.batches_taken + u64::from(!pending.events.is_empty())
        };
        if *finished.borrow() < last_batch {
            self.urgent.notify_one();
        }

        // The sender is a field of this buffer, so the channel cannot close.
        let _ = finished.wait_for(|number| *number >= last_batch).await;
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::machine::base::trace::{Kind, Subject};

    fn event(topic: &Topic, time: u64) -> Event {
        let subject = Subject::entry(QueueId(0), QueueOffset(time));
        Event::new(Kind::Pulled, Timestamp(time), topic, subject)
    }

    #[test]
    fn a_busy_topic_loses_only_its_own_events() {
        let busy: Topic = "busy".parse().unwrap();
        let quiet: Topic = "quiet".parse().unwrap();
        let buffer = TraceBuffer::default();

        for time in 1..=200_000 {
            buffer.add(event(&busy, time));
        }
        buffer.add(event(&quiet, 200_001));

        let (_, events) = buffer.take_batch();
        assert!(events.len() < 200_000);
        assert_eq!(events.last(), Some(&event(&quiet, 200_001)));
        assert_eq!(buffer.gaps(), [((Some(busy), GapCause::Overload), Timestamp(200_000))].into());
    }

    #[test]
    fn a_gap_that_grows_during_its_write_is_kept() {
        let buffer = TraceBuffer::default();
        buffer.add_gap(None, GapCause::LeaderChange, Timestamp(1));
        buffer.add_gap(None, GapCause::Overload, Timestamp(1));

        let written = buffer.gaps();
        buffer.add_gap(None, GapCause::Overload, Timestamp(2));
        buffer.remove_gaps(&written);

        assert_eq!(buffer.gaps(), [((None, GapCause::Overload), Timestamp(2))].into());
    }
}

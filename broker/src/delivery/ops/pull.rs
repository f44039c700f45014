//! Pulls: reads a queue from an offset without consuming its messages.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{Filter, QueueOffset, limits, lite::is_lite, v2::Permission};

use super::{
    assemble::{Body, Packed},
    request::Pull,
};
use crate::{
    Error,
    engine::{
        Broker, Command, ReadConsistency, Rejection,
        broker::{CLIENT_RESERVE, RESPONSE_BYTES, RESPONSE_RESERVE},
        budget::Lease,
        error::Bound,
        message_reader::MessageReader,
        response_size::ResponseSize,
    },
    node::metrics::rates::Tally,
    offsets::{commands::FollowReset, ops::restore_fence::Protocol},
    quotas::ops::buckets::quota_targets,
    topics::state::{
        entries::{MessageRef, QueueEntry},
        topics::TopicState,
    },
};

/// Maximum entries scanned per step with a tag filter.
const MAX_ENTRIES_SCANNED: usize = 1024;
/// Maximum messages read per step when the filter needs the message itself.
const MAX_MESSAGES_READ: usize = 256;

/// The result of a pull. Its bytes count as in flight until it is dropped.
#[derive(Debug)]
pub struct Pulled {
    /// In queue order. Empty if the polling time has elapsed, or with `misplaced`.
    pub messages: Vec<Packed>,
    /// The offset of the next pull.
    pub next: QueueOffset,
    /// Set if the requested offset is illegal; `next` is then the nearest legal one.
    pub misplaced: Option<InvalidPullOffset>,
    /// The offset of each message.
    pub(crate) offsets: Vec<QueueOffset>,
    _lease: Option<Lease>,
}

/// Why an offset cannot be pulled from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPullOffset {
    /// The messages at that offset are no longer retained.
    #[error("offset {asked} is below the first one of the queue, {min}")]
    BeforeBegin {
        /// The requested offset.
        asked: QueueOffset,
        /// The queue's first offset.
        min: QueueOffset,
    },
    /// The offset is beyond the end of the queue.
    #[error("offset {asked} is beyond the end of the queue, {max}")]
    BeyondEnd {
        /// The requested offset.
        asked: QueueOffset,
        /// The queue's end offset.
        max: QueueOffset,
    },
    /// The group's offset was reset.
    #[error("the consumer group was reset to offset {to}")]
    Reset {
        /// The offset to continue at.
        to: QueueOffset,
    },
}

/// The result of scanning part of a queue on this replica.
struct ScanResult {
    /// Entries whose tags may match.
    entries: Vec<QueueEntry>,
    /// The offset after the last scanned entry.
    next: QueueOffset,
}

impl Broker {
    /// Waits for messages at or after an offset, and reads them. Linearizable on the leader. A
    /// follower that may serve reads returns what it has applied, and defers to the leader for what
    /// it cannot know. Changes no state, except to record that a reset was followed.
    pub async fn pull(self: &Arc<Self>, pull: Pull) -> Result<Pulled, Error> {
        self.pull_as(pull, Body::Decompressed, RESPONSE_BYTES).await
    }

    /// Reads at most `max_bytes` of messages, once decompressed, unless the first alone is larger.
    pub(super) async fn pull_as(
        self: &Arc<Self>,
        mut pull: Pull,
        body: Body,
        max_bytes: u64,
    ) -> Result<Pulled, Error> {
        let reading = self.reading()?;
        let config = match reading {
            ReadConsistency::Latest => {
                if let Some(client) = &pull.client {
                    self.clients().seen(client, Instant::now());
                }
                self.topic(&pull.topic, pull.deadline).await?
            }
            ReadConsistency::Applied => {
                self.view.topic(&pull.topic).ok_or_else(|| self.not_leader())?
            }
        };
        if !matches!(config.permission, Permission::Read | Permission::ReadWrite) {
            return Err(Error::NotReadable(pull.topic.clone()));
        }
        if reading == ReadConsistency::Latest {
            self.catch_up(pull.deadline).await?;
        }
        if !self.view.may_consume(&pull.group) {
            return Err(Error::Rejected(Rejection::GroupDisabled));
        }
        self.check_quotas(quota_targets(&pull.group, pull.client.as_ref()))?;
        let protocol =
            if matches!(body, Body::AsSent) { Protocol::Classic } else { Protocol::Grpc };
        if let Some(misplaced) = self.follow_reset(&pull, protocol, reading).await? {
            return Ok(Pulled::misplaced(misplaced));
        }
        if let Some(to) = self.resume_after_restore(&pull, protocol, reading)? {
            return Ok(Pulled::misplaced(InvalidPullOffset::Reset { to }));
        }
        let began = pull.offset;
        loop {
            let Ok(mut waiter) = self.readers.join(&pull.topic, pull.queue) else {
                return Err(Error::Overloaded(Bound::LongPolls));
            };
            // Earlier offsets were already scanned, and only retention removes entries.
            let scan = match self.scan_from(&pull, max_bytes)? {
                Ok(scan) => scan,
                // This replica may just be lagging.
                Err(InvalidPullOffset::BeyondEnd { .. }) if reading == ReadConsistency::Applied => {
                    return Err(self.not_leader());
                }
                Err(misplaced) => return Ok(Pulled::misplaced(misplaced)),
            };
            let found = self.read(&pull, scan, body, max_bytes).await?;
            if !found.messages.is_empty() {
                let mut all = Tally::default();
                found.messages.iter().for_each(|message| all.add(Tally::of(message.body)));
                self.metrics.delivered((&pull.group, &pull.topic), all, false);
                let bodies = found.messages.iter().map(|message| message.body);
                self.charge(quota_targets(&pull.group, pull.client.as_ref()), bodies);
                return Ok(found);
            }
            let moved = found.next > pull.offset;
            pull.offset = found.next;
            if self.is_stopping() || Instant::now() >= pull.wait_until {
                return Ok(Pulled::nothing(pull.offset));
            }
            if !moved {
                let until = pull.wait_until.into();
                if tokio::time::timeout_at(until, waiter.woken()).await.is_err() {
                    return Ok(Pulled::nothing(pull.offset));
                }
                if self.reading()? != reading {
                    return Err(self.not_leader());
                }
                let asked = Pull { offset: began, ..pull.clone() };
                if let Some(misplaced) = self.follow_reset(&asked, protocol, reading).await? {
                    return Ok(Pulled::misplaced(misplaced));
                }
            }
        }
    }

    /// Reports a pending reset on each pull until the group pulls from the reset offset, and then
    /// records that the reset was followed. A classic pull is told even then: its client may have
    /// prefetched up to that offset, and must drop those messages.
    async fn follow_reset(
        &self,
        pull: &Pull,
        protocol: Protocol,
        reading: ReadConsistency,
    ) -> Result<Option<InvalidPullOffset>, Error> {
        let Pull { group, topic, queue, .. } = pull;
        let Some((reset, committed)) = self.view.pending_reset(group, topic, *queue) else {
            return Ok(None);
        };
        if reading == ReadConsistency::Applied {
            // Following a reset is a write, and this replica may have missed later ones.
            return Err(self.not_leader());
        }
        if !(reset.to..=committed).contains(&pull.offset) {
            return Ok(Some(InvalidPullOffset::Reset { to: committed }));
        }
        let follow = Command::FollowReset(FollowReset {
            group: group.clone(),
            topic: topic.clone(),
            queue: *queue,
            reset: reset.id,
        });
        self.propose(&follow, pull.deadline).await?;
        Ok((protocol == Protocol::Classic).then_some(InvalidPullOffset::Reset { to: pull.offset }))
    }

    fn scan_from(
        &self,
        pull: &Pull,
        max_bytes: u64,
    ) -> Result<Result<ScanResult, InvalidPullOffset>, Error> {
        let (hashes, most) = match &pull.filter {
            Filter::Tags(tags) => (tags.hashes(), pull.batch),
            Filter::Sql(_) => (None, MAX_MESSAGES_READ),
        };
        let at = if hashes.is_none() { most } else { MAX_ENTRIES_SCANNED };
        let (range, mut entries) =
            self.view.queue_page(&pull.topic, pull.queue, pull.offset, at)?;
        let asked = pull.offset;
        if asked < range.start {
            return Ok(Err(InvalidPullOffset::BeforeBegin { asked, min: range.start }));
        }
        if asked > range.end {
            return Ok(Err(InvalidPullOffset::BeyondEnd { asked, max: range.end }));
        }
        let served = self.view.read(|state| state.topic(&pull.topic).map(TopicState::served));
        if !is_lite(pull.queue) && served.is_some_and(|served| pull.queue.0 >= served) {
            // Beyond the read count, a queue looks as if it had nothing new.
            entries.clear();
        }
        let next = entries.last().map_or(asked, |entry| entry.offset.next());
        self.view.read(|state| {
            entries
                .retain(|entry| state.is_for(&pull.group, &pull.topic, pull.queue, entry.offset));
        });
        let mut scan = ScanResult { entries: Vec::new(), next };
        let mut bytes = 0;
        for entry in entries {
            if hashes.as_ref().is_none_or(|hashes| hashes.contains(&entry.tag_hash)) {
                bytes += u64::from(entry.len);
                let full = scan.entries.len() == most || bytes > max_bytes;
                if full && !scan.entries.is_empty() {
                    scan.next = entry.offset;
                    break;
                }
                scan.entries.push(entry);
            }
        }
        Ok(Ok(scan))
    }

    async fn read(
        self: &Arc<Self>,
        pull: &Pull,
        scan: ScanResult,
        body: Body,
        max_bytes: u64,
    ) -> Result<Pulled, Error> {
        let ScanResult { entries, next } = scan;
        let bytes = entries.iter().map(|entry| u64::from(entry.len)).sum::<u64>();
        let extent = (entries.first().map(|entry| entry.position), bytes);
        let (broker, pull) = (Arc::clone(self), pull.clone());
        let read =
            move |size: &mut ResponseSize| broker.read_entries(&pull, &entries, next, body, size);
        let (pulled, lease) = self.read_response(extent, max_bytes, read).await?;
        Ok(Pulled { _lease: lease, ..pulled })
    }

    /// Reads the matching messages of `entries`, which end at `next`, up to the batch limits.
    fn read_entries(
        &self,
        pull: &Pull,
        entries: &[QueueEntry],
        next: QueueOffset,
        body: Body,
        size: &mut ResponseSize,
    ) -> Result<Pulled, Error> {
        let mut pulled = Pulled::nothing(next);
        let wanted = entries.iter().map(|entry| MessageRef::new(pull.queue, entry));
        let mut reader = MessageReader::new(&self.view, &pull.topic, wanted)?;
        for entry in entries {
            let is_full = pulled.messages.len() == pull.batch;
            let stored = if is_full { None } else { reader.read_next(size)? };
            // Tags with equal hashes may still differ.
            let queue = (&pull.topic, pull.queue);
            let pack = |stored| self.pack_stored(queue, entry, &stored, &pull.filter, body, size);
            let packed = stored.map_or(Ok(None), pack)?;
            if is_full || size.reached().is_some() {
                pulled.next = entry.offset;
                break;
            }
            if let Some(packed) = packed {
                pulled.messages.push(packed);
                pulled.offsets.push(entry.offset);
            }
        }
        Ok(pulled)
    }
}

impl Pulled {
    fn nothing(next: QueueOffset) -> Self {
        Pulled { messages: Vec::new(), next, misplaced: None, offsets: Vec::new(), _lease: None }
    }

    fn misplaced(misplaced: InvalidPullOffset) -> Self {
        let next = match misplaced {
            InvalidPullOffset::BeforeBegin { min, .. } => min,
            InvalidPullOffset::BeyondEnd { max, .. } => max,
            InvalidPullOffset::Reset { to } => to,
        };
        Pulled { misplaced: Some(misplaced), ..Pulled::nothing(next) }
    }
}

/// The polling time of a pull: the requested one, or else the time to the deadline less the
/// client's reserve; never beyond the deadline. Unlike a receive call, a pull may request no wait.
pub fn pulling_time(asked: Option<Duration>, left: Duration) -> Duration {
    asked
        .unwrap_or_else(|| left.saturating_sub(CLIENT_RESERVE))
        .min(limits::LONG_POLL_MAX)
        .min(left.saturating_sub(RESPONSE_RESERVE))
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: fn(u64) -> Duration = Duration::from_secs;

    #[test]
    fn a_pull_waits_as_long_as_it_asks_and_its_deadline_allows() {
        assert_eq!(pulling_time(Some(S(0)), S(3)), S(0));
        assert_eq!(pulling_time(Some(S(10)), S(13)), S(10));
        assert_eq!(pulling_time(Some(S(60)), S(90)), S(20));
        assert_eq!(pulling_time(Some(S(20)), S(20)), S(20) - RESPONSE_RESERVE);
        assert_eq!(pulling_time(None, S(3)), Duration::from_millis(1500));
        assert_eq!(pulling_time(None, S(1)), S(0));
    }
}

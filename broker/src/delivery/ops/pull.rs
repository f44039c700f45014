//! Pulls: reads a queue from an offset without consuming its messages.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{Filter, QueueId, QueueOffset, Topic, limits, lite::is_lite, v2::Permission};
use raft::ReadTicket;

use super::{
    assemble::Packed,
    pull_output::{Format, Output},
    request::Pull,
};
use crate::{
    Error,
    delivery::polls::pull_waiters::PullWaiter,
    engine::{
        Broker, Command, ReadConsistency, Rejection, State,
        broker::{CLIENT_RESERVE, RESPONSE_BYTES, RESPONSE_RESERVE},
        budget::Lease,
        error::Bound,
        response_size::ResponseSize,
    },
    node::metrics::rates::Tally,
    offsets::{commands::FollowReset, ops::restore_fence::Protocol},
    quotas::ops::buckets::quota_targets,
    topics::state::{entries::QueueEntry, topics::TopicState},
};

/// Maximum entries scanned per step with a tag filter.
const MAX_ENTRIES_SCANNED: usize = 1024;
/// Maximum messages read per step when the filter needs the message itself.
const MAX_MESSAGES_READ: usize = 256;
/// A pull that would have less time than this left after its wait confirms its read before.
const CONFIRM_RESERVE: Duration = Duration::from_secs(1);
/// Responses that wait for a quorum hold about one part in this many of `limits.receive_bytes`.
const UNCONFIRMED_SHARE: usize = 32;

/// The result of a pull. Its bytes count as in flight until it is dropped.
#[derive(Debug)]
pub struct Pulled {
    /// In queue order. Empty if the polling time has elapsed, or with `misplaced`.
    pub messages: Vec<Packed>,
    /// The offset of the next pull.
    pub next: QueueOffset,
    /// Set if the requested offset is illegal; `next` is then the nearest legal one.
    pub misplaced: Option<InvalidPullOffset>,
    /// The offset of each message, and the bytes of its body.
    pub(super) delivered: Vec<(QueueOffset, usize)>,
    /// The messages are far behind the end of the log.
    pub(super) is_cold: bool,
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

/// What this replica's state holds for a pull.
enum Found {
    /// At least one entry was scanned.
    Entries(ScanResult),
    Nothing,
    PendingReset,
    Misplaced(InvalidPullOffset),
}

/// A pull that has not responded yet.
#[derive(Debug)]
pub(super) struct OpenPull {
    /// Its offset moves past the entries that do not match.
    pub(super) pull: Pull,
    /// The offset that was requested.
    began: QueueOffset,
    /// Limits the messages, once decompressed, unless the first alone is larger.
    max_bytes: u64,
    reading: ReadConsistency,
    /// On the leader, until a quorum has confirmed that it still led when the pull arrived.
    unconfirmed: Option<ReadTicket>,
}

/// A pull's response, or its place among those that wait for the queue.
pub(crate) enum Step<T> {
    Done(T),
    Wait(PullWaiter),
}

impl Broker {
    /// Waits for messages at or after an offset, and reads them. Linearizable on the leader. A
    /// follower that may serve reads returns what it has applied, and defers to the leader for what
    /// it cannot know. Changes no state, except to record that a reset was followed.
    pub async fn pull(self: &Arc<Self>, pull: Pull) -> Result<Pulled, Error> {
        self.pull_as(pull, Format::Messages).await
    }

    pub(crate) async fn pull_as(
        self: &Arc<Self>,
        pull: Pull,
        format: Format,
    ) -> Result<Pulled, Error> {
        let reading = self.reading()?;
        if reading == ReadConsistency::Latest {
            self.topic(&pull.topic, pull.deadline).await?;
        }
        let mut open = self.open_pull(pull, RESPONSE_BYTES, reading)?;
        loop {
            // Boxed, so that a waiting pull is small.
            match Box::pin(self.advance_pull(&mut open, format)).await? {
                Step::Done(pulled) => return Ok(pulled),
                Step::Wait(waiter) => waiter.wait(open.pull.wait_until).await,
            }
        }
    }

    pub(super) fn open_pull(
        &self,
        pull: Pull,
        max_bytes: u64,
        reading: ReadConsistency,
    ) -> Result<OpenPull, Error> {
        let is_leader = reading == ReadConsistency::Latest;
        if let Some(client) = pull.client.as_ref().filter(|_| is_leader) {
            self.clients().seen(client, Instant::now());
            let queue = proto::Queue { topic: pull.topic.clone(), id: pull.queue };
            self.activity.note_pull(pull.group.clone(), queue, client.clone());
        }
        self.check_quotas(quota_targets(&pull.group, pull.client.as_ref()))?;
        let unconfirmed = is_leader.then(|| self.group.read_ticket());
        Ok(OpenPull { began: pull.offset, pull, max_bytes, reading, unconfirmed })
    }

    /// Runs a pull until it responds or must wait for messages. Only a response needs the read to be
    /// confirmed, and is always decided by the state after that.
    pub(super) async fn advance_pull(
        self: &Arc<Self>,
        open: &mut OpenPull,
        format: Format,
    ) -> Result<Step<Pulled>, Error> {
        let (protocol, mut waiter) = (format.protocol(), None);
        loop {
            if self.reading()? != open.reading {
                return Err(self.not_leader());
            }
            let Pull { wait_until, deadline, .. } = open.pull;
            let may_wait = !self.is_stopping() && Instant::now() < wait_until;
            let may_park = may_wait
                && (open.unconfirmed.is_none() || wait_until + CONFIRM_RESERVE <= deadline);
            let topics_version = self.view.read(State::topics_version);
            match self.find_entries(open, protocol) {
                Ok(Found::Entries(scan)) => {
                    let ticket = open.unconfirmed.take();
                    let pulled = self.read_confirmed(open, scan, format, ticket).await?;
                    // Entries never change, but their topic may, and the right to read them.
                    if ticket.is_some()
                        && (self.view.read(State::topics_version) != topics_version
                            || self.admit_pull(open, protocol)?.is_some())
                    {
                        continue;
                    }
                    if !pulled.messages.is_empty() || !may_wait {
                        self.count_pulled(&open.pull, &pulled);
                        return Ok(Step::Done(pulled));
                    }
                    open.pull.offset = pulled.next;
                    tokio::task::consume_budget().await;
                }
                Ok(Found::Nothing) if may_park => match waiter {
                    Some(waiter) => return Ok(Step::Wait(waiter)),
                    // It scans again, so that it misses no message that arrived meanwhile.
                    None => waiter = Some(self.join_waiters(&open.pull.topic, open.pull.queue)?),
                },
                _ if open.unconfirmed.is_some() => {
                    self.confirm_read(open.unconfirmed.take(), deadline).await?;
                }
                Ok(Found::Nothing) => return Ok(Step::Done(Pulled::nothing(open.pull.offset))),
                Ok(Found::PendingReset) => {
                    let asked = Pull { offset: open.began, ..open.pull.clone() };
                    if let Some(misplaced) =
                        Box::pin(self.follow_reset(&asked, protocol, open.reading)).await?
                    {
                        return Ok(Step::Done(Pulled::misplaced(misplaced)));
                    }
                }
                // This replica may just be lagging.
                Ok(Found::Misplaced(InvalidPullOffset::BeyondEnd { .. }))
                | Err(Error::TopicNotFound(_) | Error::Rejected(Rejection::QueueNotFound { .. }))
                    if open.reading == ReadConsistency::Applied =>
                {
                    return Err(self.not_leader());
                }
                Ok(Found::Misplaced(misplaced)) => {
                    return Ok(Step::Done(Pulled::misplaced(misplaced)));
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn join_waiters(&self, topic: &Topic, queue: QueueId) -> Result<PullWaiter, Error> {
        self.readers.join(topic, queue).map_err(|_| Error::Overloaded(Bound::LongPolls))
    }

    fn find_entries(&self, open: &OpenPull, protocol: Protocol) -> Result<Found, Error> {
        match self.admit_pull(open, protocol)? {
            Some(found) => Ok(found),
            None => self.scan_from(&open.pull, open.max_bytes),
        }
    }

    /// `None` if the group may read the queue from the pull's offset.
    fn admit_pull(&self, open: &OpenPull, protocol: Protocol) -> Result<Option<Found>, Error> {
        let Pull { group, topic, queue, .. } = &open.pull;
        self.view.read(|state| {
            let known = state.topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
            if !matches!(known.config().permission, Permission::Read | Permission::ReadWrite) {
                return Err(Error::NotReadable(topic.clone()));
            }
            state.may_consume(group).then_some(()).ok_or(Error::Rejected(Rejection::GroupDisabled))
        })?;
        if self.view.pending_reset(group, topic, *queue).is_some() {
            return Ok(Some(Found::PendingReset));
        }
        let resume_at = self.resume_after_restore(&open.pull, protocol, open.reading)?;
        Ok(resume_at.map(|to| Found::Misplaced(InvalidPullOffset::Reset { to })))
    }

    /// Counts the messages of a response in the metrics and against the quotas.
    fn count_pulled(&self, pull: &Pull, pulled: &Pulled) {
        let (mut all, bodies) = (Tally::default(), pulled.delivered.iter().map(|(_, body)| *body));
        bodies.clone().for_each(|body| all.add(Tally::of(body)));
        self.metrics.delivered((&pull.group, &pull.topic), all, false);
        self.charge(quota_targets(&pull.group, pull.client.as_ref()), bodies);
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
        // A commit from before the reset must be refused, which it is only until now.
        self.await_deferred_commit(group, topic, *queue, pull.deadline).await?;
        let follow = Command::FollowReset(FollowReset {
            group: group.clone(),
            topic: topic.clone(),
            queue: *queue,
            reset: reset.id,
        });
        self.propose(&follow, pull.deadline).await?;
        Ok((protocol == Protocol::Classic).then_some(InvalidPullOffset::Reset { to: pull.offset }))
    }

    fn scan_from(&self, pull: &Pull, max_bytes: u64) -> Result<Found, Error> {
        let (hashes, most) = match &pull.filter {
            Filter::Tags(tags) => (tags.hashes(), pull.batch),
            Filter::Sql(_) => (None, MAX_MESSAGES_READ),
        };
        let at = if hashes.is_none() { most } else { MAX_ENTRIES_SCANNED };
        let (range, mut entries) =
            self.view.queue_page(&pull.topic, pull.queue, pull.offset, at)?;
        let asked = pull.offset;
        if asked < range.start {
            return Ok(Found::Misplaced(InvalidPullOffset::BeforeBegin {
                asked,
                min: range.start,
            }));
        }
        if asked > range.end {
            return Ok(Found::Misplaced(InvalidPullOffset::BeyondEnd { asked, max: range.end }));
        }
        let served = self.view.read(|state| state.topic(&pull.topic).map(TopicState::served));
        if !is_lite(pull.queue) && served.is_some_and(|served| pull.queue.0 >= served) {
            // Beyond the read count, a queue looks as if it had nothing new.
            entries.clear();
        }
        let Some(next) = entries.last().map(|entry| entry.offset.next()) else {
            return Ok(Found::Nothing);
        };
        self.view.read(|state| {
            entries
                .retain(|entry| state.is_for(&pull.group, &pull.topic, pull.queue, entry.offset));
        });
        let mut scan = ScanResult { entries: Vec::with_capacity(entries.len().min(most)), next };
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
        Ok(Found::Entries(scan))
    }

    /// Reads while the ticket is being confirmed, unless other responses hold much memory already.
    async fn read_confirmed(
        self: &Arc<Self>,
        open: &OpenPull,
        scan: ScanResult,
        format: Format,
        ticket: Option<ReadTicket>,
    ) -> Result<Pulled, Error> {
        let confirm = self.confirm_read(ticket, open.pull.deadline);
        if self.receive_budget.used() > self.settings.receive_bytes / UNCONFIRMED_SHARE {
            confirm.await?;
            return self.read(open, scan, format).await;
        }
        Ok(futures::try_join!(confirm, self.read(open, scan, format))?.1)
    }

    async fn read(
        self: &Arc<Self>,
        open: &OpenPull,
        scan: ScanResult,
        format: Format,
    ) -> Result<Pulled, Error> {
        let ScanResult { entries, next } = scan;
        let Some(first) = entries.first().map(|entry| entry.position) else {
            return Ok(Pulled::nothing(next));
        };
        let bytes = entries.iter().map(|entry| u64::from(entry.len)).sum::<u64>();
        let (broker, pull) = (Arc::clone(self), open.pull.clone());
        let read =
            move |size: &mut ResponseSize| broker.write_output(&pull, &entries, format, size);
        let (Output { parts, messages, cut }, lease) =
            self.read_response((Some(first), bytes), open.max_bytes, read).await?;
        Ok(Pulled {
            messages: parts,
            next: cut.unwrap_or(next),
            misplaced: None,
            delivered: messages,
            is_cold: self.is_cold(first),
            _lease: lease,
        })
    }
}

impl Pulled {
    pub(super) fn nothing(next: QueueOffset) -> Self {
        Pulled {
            messages: Vec::new(),
            next,
            misplaced: None,
            delivered: Vec::new(),
            is_cold: false,
            _lease: None,
        }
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

//! Pulls: reads a queue from an offset without consuming its messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::capacity::Lease;
use proto::{Queue, QueueId, QueueOffset, Topic, hop_rpc::Reader, limits};

use super::PullOps;
use super::output::{Format, Output, Protocol};
use super::rollout::Puller;
use super::scan::{Found, InvalidPullOffset, ScanResult};
use super::source::{Source, Ticket};
use super::trace::is_of_tool;
use crate::machine::{Command, Count, FollowReset, Rejection, State};
use crate::monitoring::Tally;
use crate::operations::lanes::LaneRead;
use crate::operations::messages::{Interests, Packed, Pull};
use crate::operations::offsets::{Doubt, Fenced};
use crate::operations::quotas::Load;
use crate::replica::{
    Bound, CLIENT_RESERVE, Error, PullWaiter, RESPONSE_BYTES, RESPONSE_RESERVE, ReadSpan,
    ResponseSize,
};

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
    pub(crate) delivered: Vec<(QueueOffset, usize)>,
    /// The messages are far behind the end of the log.
    pub(crate) is_cold: bool,
    /// The offset can be judged only once the classic client has said who it is.
    pub(crate) needs_heartbeat: bool,
    _lease: Option<Lease>,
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
    pub(super) source: Source,
    /// A full batch needs no confirmation while the state is fresh.
    pub(super) trusts_backlog: bool,
    /// Until the state is known to hold everything that was committed when the pull arrived.
    unconfirmed: Option<Ticket>,
}

/// A pull's response, or its place among those that wait for the queue.
pub(crate) enum Step<T> {
    Done(T),
    Wait(PullWaiter),
}

impl PullOps {
    /// Waits for messages at or after an offset, and reads them. Linearizable on the leader. A
    /// follower that may serve reads returns what it has applied, and defers to the leader for what
    /// it cannot know. Changes no state, except to record that a reset or a fork was followed.
    pub(crate) async fn pull(
        self: &Arc<Self>,
        pull: Pull,
        reader: Reader,
        format: Format,
    ) -> Result<Pulled, Error> {
        let source = self.replica.reading()?.into();
        // A dead-letter topic is read before it exists, and never created on use.
        if source == Source::Leader && !pull.topic.is_dead_letters() {
            self.catalog.topic(&pull.topic, pull.deadline).await?;
        }
        self.quotas.await_quotas(pull.consumer(), pull.deadline).await;
        let mut open = self.open_pull(pull, RESPONSE_BYTES, source)?;
        if source == Source::Leader {
            self.note_read(&open.pull);
            self.enter_lane(&open.pull, true).await?;
        }
        loop {
            // Boxed, so that a waiting pull is small.
            match Box::pin(self.advance_pull(&mut open, &reader, format, Puller::GRPC)).await? {
                Step::Done(pulled) => return Ok(pulled),
                Step::Wait(waiter) => waiter.wait(open.pull.wait_until).await,
            }
        }
    }

    pub(super) async fn enter_lane(&self, pull: &Pull, has_own_filter: bool) -> Result<(), Error> {
        if is_of_tool(pull) {
            return Ok(());
        }

        let Pull { group, topic, filter, wait_until, deadline, .. } = pull;
        let read = LaneRead {
            group,
            topic,
            filter,
            has_own_filter,
            wait_until: *wait_until,
            deadline: *deadline,
        };
        self.lanes.enter(read).await
    }

    pub(super) fn open_pull(
        &self,
        pull: Pull,
        max_bytes: u64,
        source: Source,
    ) -> Result<OpenPull, Error> {
        if source == Source::Leader {
            if let Some(client) = &pull.client {
                self.clients.registry().seen(client, Instant::now());
            }
            let queue = Queue { topic: pull.topic.clone(), id: pull.queue };
            self.clients.activity.note_pull(&pull.group, &queue, pull.client.clone());
        }

        self.quotas.check_quotas(pull.consumer())?;
        let unconfirmed = self.pull_ticket(source);
        Ok(OpenPull {
            began: pull.offset,
            pull,
            max_bytes,
            source,
            trusts_backlog: false,
            unconfirmed,
        })
    }

    /// Runs a pull until it responds or must wait for messages. Only a response needs the read to be
    /// confirmed, and is decided by the state after that; see also [`OpenPull::trusts_backlog`].
    pub(super) async fn advance_pull(
        self: &Arc<Self>,
        open: &mut OpenPull,
        reader: &Reader,
        format: Format,
        puller: Puller,
    ) -> Result<Step<Pulled>, Error> {
        let protocol = format.protocol();
        let mut waiter = None;
        let source = open.source;
        // Keeps the last fetched block cached.
        let mut _block;
        loop {
            self.check_source(&open.pull, source)?;
            // An earlier confirmation does not last through a long wait.
            let is_fresh = protocol == Protocol::Classic && self.replica.replica_reads.is_fresh();
            if source == Source::Follower && !is_fresh {
                open.unconfirmed = open.unconfirmed.or_else(|| self.pull_ticket(source));
            }
            let Pull { wait_until, deadline, .. } = open.pull;
            let may_wait = !self.replica.is_stopping() && Instant::now() < wait_until;
            let may_park = may_wait
                && !self.must_report_skipped(open)
                && (open.unconfirmed.is_none() || wait_until + CONFIRM_RESERVE <= deadline);
            let topics_version = self.view.read(State::topics_version);
            let max_bytes = open.max_bytes.min(self.replica.response_allowance());
            let found = match self.find_entries(&open.pull, source, reader, max_bytes) {
                Ok(Found::Entries(scan)) if self.may_be_in_rollout(&open.pull) => {
                    let rescan =
                        self.rescan_in_rollout(&open.pull, source, puller, scan, max_bytes);
                    Box::pin(rescan).await
                }
                found => found,
            };
            match found {
                Ok(Found::Entries(scan)) => {
                    let is_trusted = scan.is_full && is_fresh && open.trusts_backlog;
                    let ticket = open.unconfirmed.take_if(|_| !is_trusted);
                    // The leader has every acknowledged message, so it reads during the round, unless
                    // other responses hold much memory already.
                    let budget = self.replica.capacity.responses();
                    let is_busy = budget.used() > budget.bound() / UNCONFIRMED_SHARE;
                    if ticket.is_some() && (source != Source::Leader || is_busy) {
                        self.confirm_pull(ticket, deadline).await?;
                        continue;
                    }
                    let read = self.read(&open.pull, scan, format, max_bytes);
                    let pulled = match futures::try_join!(self.confirm_pull(ticket, deadline), read)
                    {
                        // Offloaded, or evicted from the cache, since the scan.
                        Err(Error::NotCached(key)) => {
                            open.unconfirmed = open.unconfirmed.or(ticket);
                            _block = self.view.fetch(key, deadline).await?;
                            continue;
                        }
                        result => result?.1,
                    };
                    // Entries never change, but their topic may, and the right to read them.
                    if ticket.is_some()
                        && (self.view.read(State::topics_version) != topics_version
                            || self.admit_pull(&open.pull, source, reader)?.is_some())
                    {
                        continue;
                    }
                    if !pulled.messages.is_empty() || !may_wait {
                        self.count_pulled(open, protocol, &pulled);
                        self.trace_pull(&open.pull, open.began, &pulled);
                        return Ok(Step::Done(pulled));
                    }
                    open.pull.offset = pulled.next;
                    tokio::task::consume_budget().await;
                }
                Err(Error::NotCached(key)) => _block = self.view.fetch(key, deadline).await?,
                Ok(Found::Nothing) if may_park => match waiter {
                    Some(waiter) => return Ok(Step::Wait(waiter)),
                    // It scans again, so that it misses no message that arrived meanwhile.
                    None => waiter = Some(self.join_waiters(&open.pull.topic, open.pull.queue)?),
                },
                _ if open.unconfirmed.is_some() => {
                    self.confirm_pull(open.unconfirmed.take(), deadline).await?;
                }
                Ok(Found::Nothing | Found::PullAgain) => {
                    let nothing = Pulled::nothing(open.pull.offset);
                    self.trace_pull(&open.pull, open.began, &nothing);
                    return Ok(Step::Done(nothing));
                }
                Ok(Found::PendingReset) => {
                    let asked = Pull { offset: open.began, ..open.pull.clone() };
                    if let Some(misplaced) =
                        Box::pin(self.follow_reset(&asked, protocol, source)).await?
                    {
                        return Ok(Step::Done(Pulled::misplaced(misplaced)));
                    }
                }
                Ok(Found::Fenced(Fenced::NeedsAdmission(admission))) => {
                    Box::pin(self.offsets.admit(admission, deadline)).await?;
                }
                Ok(Found::Fenced(Fenced::Doubted(doubt))) => {
                    self.offsets.note_doubted_pull(&open.pull, reader, doubt);
                    return Ok(Step::Done(Pulled::doubted(doubt, open.began)));
                }
                // This replica may just be lagging.
                Ok(Found::Misplaced(InvalidPullOffset::BeyondEnd { .. }))
                | Err(Error::TopicNotFound(_) | Error::Rejected(Rejection::QueueNotFound { .. }))
                    if source != Source::Leader =>
                {
                    return Err(self.replica.not_leader());
                }
                Ok(Found::Misplaced(misplaced)) => {
                    return Ok(Step::Done(Pulled::misplaced(misplaced)));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// A consumer commits past the messages that its filter has rejected only after a response.
    fn must_report_skipped(&self, OpenPull { pull, began, .. }: &OpenPull) -> bool {
        let skipped = pull.offset.0.saturating_sub(began.0);
        skipped > 0 && skipped >= self.view.max_uncommitted_skips(&pull.topic)
    }

    pub(super) fn join_waiters(&self, topic: &Topic, queue: QueueId) -> Result<PullWaiter, Error> {
        self.replica.readers.join(topic, queue).map_err(|_| Error::Overloaded(Bound::LongPolls))
    }

    /// Counts the messages of a response in the metrics and against the quotas.
    fn count_pulled(
        &self,
        OpenPull { pull, source, .. }: &OpenPull,
        protocol: Protocol,
        pulled: &Pulled,
    ) {
        let mut all = Tally::default();
        let bodies = pulled.delivered.iter().map(|(_, body)| *body);
        bodies.clone().for_each(|body| all.add(Tally::of(body)));
        if *source == Source::Leader || protocol == Protocol::Grpc {
            self.replica.metrics.delivered((&pull.group, &pull.topic), all, false);
        } else if all.messages > 0 {
            self.replica.metrics.count_delivered(&pull.group, &pull.topic, all, false);
            let count = Count { messages: all.messages, bytes: all.bytes, calls: 1 };
            self.served.note(pull, |report| report.delivered = report.delivered.plus(count));
        }
        self.quotas.charge_delivery(pull.consumer(), Load::of(bodies));
    }

    /// Reports a pending reset on each pull until the group pulls from the reset offset, and then
    /// records that the reset was followed. A classic pull is told even then: its client may have
    /// prefetched up to that offset, and must drop those messages.
    async fn follow_reset(
        &self,
        pull: &Pull,
        protocol: Protocol,
        source: Source,
    ) -> Result<Option<InvalidPullOffset>, Error> {
        let Pull { group, topic, queue, .. } = pull;
        let Some((reset, committed)) = self.view.pending_reset(group, topic, *queue) else {
            return Ok(None);
        };
        if source != Source::Leader {
            // Following a reset is a write, and this replica may have missed later ones.
            return Err(self.replica.not_leader());
        }
        if !(reset.to..=committed).contains(&pull.offset) {
            return Ok(Some(InvalidPullOffset::Reset { to: committed }));
        }
        // A commit from before the reset must be refused, which it is only until now.
        self.offsets.await_deferred_commit(group, topic, *queue, pull.deadline).await?;
        let follow = Command::FollowReset(FollowReset {
            group: group.clone(),
            topic: topic.clone(),
            queue: *queue,
            reset: reset.id,
        });
        self.replica.propose(&follow, pull.deadline).await?;
        Ok((protocol == Protocol::Classic).then_some(InvalidPullOffset::Reset { to: pull.offset }))
    }

    pub(super) async fn read(
        self: &Arc<Self>,
        pull: &Pull,
        scan: ScanResult,
        format: Format,
        max_bytes: u64,
    ) -> Result<Pulled, Error> {
        let ScanResult { entries, next, share, .. } = scan;
        let Some(first) = entries.first().map(|entry| entry.position) else {
            return Ok(Pulled::nothing(next));
        };

        // An SQL filter reads more messages than the response can hold.
        let lengths = entries.iter().map(|entry| u64::from(entry.len));
        let largest = lengths.clone().max().unwrap_or_default();
        let examined = lengths.sum::<u64>();
        let mut stored = examined.min(largest * pull.batch as u64);
        if entries.len() > 1 {
            stored = stored.min(max_bytes);
        }
        let span = ReadSpan { first: Some(first), examined, stored };

        let ops = Arc::clone(self);
        let pull = pull.clone();
        let interests = share.is_some().then(|| Interests::of_share(share));
        let read = move |size: &mut ResponseSize| {
            ops.write_output(&pull, &entries, interests.as_ref(), format, size)
        };
        let (Output { parts, messages, cut }, lease) =
            self.replica.read_response(span, max_bytes, read).await?;
        Ok(Pulled {
            messages: parts,
            next: cut.unwrap_or(next),
            misplaced: None,
            delivered: messages,
            is_cold: self.replica.is_cold(first),
            needs_heartbeat: false,
            _lease: lease,
        })
    }
}

impl Pulled {
    pub(crate) fn nothing(next: QueueOffset) -> Self {
        Pulled {
            messages: Vec::new(),
            next,
            misplaced: None,
            delivered: Vec::new(),
            is_cold: false,
            needs_heartbeat: false,
            _lease: None,
        }
    }

    fn doubted(doubt: Doubt, asked: QueueOffset) -> Self {
        if let Doubt::OtherHistory { resume_at, .. } = doubt {
            Self::misplaced(InvalidPullOffset::Reset { to: resume_at })
        } else {
            Pulled { needs_heartbeat: true, ..Pulled::nothing(asked) }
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
pub(crate) fn pulling_time(asked: Option<Duration>, left: Duration) -> Duration {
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

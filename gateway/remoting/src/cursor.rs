//! The record that a connection keeps of a queue between requests. It gives a pull or a commit the
//! context that the protocol leaves out, such as the offset that the client was just sent to.

use std::time::{Duration, Instant};

use gateway_core::local::pull::ClassicPull;
use proto::{BrokerName, ConsumerGroup, Queue, classic::Response};

/// At most one piggybacked commit per queue is sent in this interval. Clients send their latest
/// offset every 5 s, and when they release the queue.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// Clients commit every 5 s, and repeat a failed pull after 3 s. Java must not get a reset both from
/// a pull and from a request: that can freeze its offset.
const COMMITS_UNTIL_STUCK: u8 = 2;
/// A client that has begun no pull for this long has gone to another address, or has a full buffer.
const IDLE_TIME: Duration = Duration::from_secs(5);

/// A queue of a broker group, as read by one consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct CursorKey {
    pub(super) group: ConsumerGroup,
    pub(super) broker: BrokerName,
    pub(super) queue: Queue,
}

impl CursorKey {
    pub(super) fn of_pull(broker: &BrokerName, pull: &ClassicPull) -> Self {
        Self { group: pull.group.clone(), broker: broker.clone(), queue: pull.queue.clone() }
    }
}

/// The pulls and commits of one connection in the queue of one [`CursorKey`].
#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// When a pull last had a result.
    last_result: Option<Instant>,
    /// The deadline of the last pull, until it has a result.
    open_until: Option<Instant>,
    /// The last result of a pull asked for a heartbeat.
    needs_heartbeat: bool,
    /// Set from a pull that was sent back, until the client has pulled that far again.
    replay: Option<Replay>,
    /// The connection's filter epoch at the last pull.
    filter_epoch: u32,
    /// The offset that the client was told to continue at since its last pull.
    told: Option<u64>,
    /// Commits of another history's offsets since the last pull.
    stale_commits: u8,
    /// The last commit that was piggybacked on a pull.
    last_commit: Option<(u64, Instant)>,
    /// The offset that was last committed or queried, unless a pull has carried another since.
    stored: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
struct Replay {
    /// The offset of the next pull.
    next: u64,
    /// The offset that the client was sent back from.
    end: u64,
}

/// The context that a new pull takes from the earlier requests for its queue.
pub(super) struct PullContext {
    /// See [`ClassicPull::is_repositioned`].
    pub(super) is_repositioned: bool,
    pub(super) last_filter_epoch: u32,
    /// No pull for the queue has come over the connection before.
    pub(super) is_first: bool,
}

/// How a connection's pulls for a queue fare. By default it has had none.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PullState {
    /// The client awaits a response.
    pub(super) is_open: bool,
    /// The client has stopped pulling here, so the fields below may tell of a time long past.
    pub(super) is_idle: bool,
    /// The last pull with a result was served.
    pub(super) is_served: bool,
    /// The last pull with a result was refused, because the client has sent no heartbeat.
    pub(super) needs_heartbeat: bool,
}

impl Cursor {
    /// Records a pull, which may carry a `commit`.
    pub(super) fn begin_pull(
        &mut self,
        pull: &ClassicPull,
        commit: Option<u64>,
        filter_epoch: u32,
    ) -> PullContext {
        self.stale_commits = 0;
        self.stored.take_if(|stored| commit.is_some_and(|commit| commit != *stored));
        let earlier_deadline = self.open_until.replace(pull.deadline);

        PullContext {
            is_first: earlier_deadline.is_none() && !self.has_pulled(),
            is_repositioned: self.told.take() == Some(pull.offset.0),
            last_filter_epoch: std::mem::replace(&mut self.filter_epoch, filter_epoch),
        }
    }

    /// Records the result of a pull from `offset`.
    pub(super) fn end_pull(&mut self, offset: u64, response: &Response) {
        self.last_result = Some(Instant::now());
        self.open_until = None;
        self.needs_heartbeat = response.no_subscription;
        let Some(next) = response.offset else { return };

        let mut end = self.replay.map_or(0, |replay| replay.end);
        if response.moved {
            self.told = Some(next);
            end = end.max(offset);
        }
        self.replay = (next < end).then_some(Replay { next, end });
    }

    /// Whether the client can have this offset only from before it was sent back. A lite pull
    /// consumer keeps committing such an offset until its application polls again.
    pub(super) fn is_unread(&self, offset: u64) -> bool {
        self.replay.is_some_and(|replay| replay.next < offset && offset <= replay.end)
    }

    pub(super) fn was_told(&self, offset: u64) -> bool {
        self.told == Some(offset)
    }

    pub(super) fn has_pulled(&self) -> bool {
        self.last_result.is_some()
    }

    pub(super) fn pull_state(&self) -> PullState {
        let is_open = self.open_until.is_some_and(|deadline| Instant::now() < deadline);
        PullState {
            is_open,
            is_idle: !is_open && self.last_result.is_some_and(|at| at.elapsed() >= IDLE_TIME),
            is_served: self.has_pulled() && !self.needs_heartbeat,
            needs_heartbeat: self.needs_heartbeat,
        }
    }

    /// Whether the commit that a pull carries is due to be sent. If so, it counts as sent.
    pub(super) fn admit_piggybacked_commit(&mut self, offset: u64) -> bool {
        let is_due = self
            .last_commit
            .is_none_or(|(last, at)| last != offset && at.elapsed() >= COMMIT_INTERVAL);
        if is_due {
            self.last_commit = Some((offset, Instant::now()));
        }
        is_due
    }

    /// Records the response to an offset query. The client will pull from there.
    pub(super) fn note_query(&mut self, offset: u64) {
        self.told = Some(offset);
        self.stored = Some(offset);
    }

    /// Forgets the stored offset, which is unknown until the commit has succeeded.
    pub(super) fn begin_commit(&mut self) {
        self.stored = None;
    }

    pub(super) fn end_commit(&mut self, offset: u64) {
        self.stored = Some(offset);
    }

    /// Whether a commit would repeat the offset that the leader last confirmed.
    pub(super) fn is_stored(&self, offset: u64) -> bool {
        self.stored == Some(offset)
    }

    /// Whether no pull has followed the commits that [`Self::note_stale_commit`] has reported.
    pub(super) fn is_stuck(&self) -> bool {
        self.stale_commits >= COMMITS_UNTIL_STUCK
    }

    /// Counts a commit of another history's offset. True if the client has stopped pulling, so that
    /// the caller must send it to `resume_at`.
    pub(super) fn note_stale_commit(&mut self, resume_at: u64) -> bool {
        self.stale_commits = self.stale_commits.saturating_add(1);
        let is_stuck = self.stale_commits == COMMITS_UNTIL_STUCK && self.told.is_none();
        if is_stuck {
            self.told = Some(resume_at);
        }
        is_stuck
    }
}

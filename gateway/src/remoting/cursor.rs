//! The record that a connection keeps of a queue between requests. It gives a pull or a commit the
//! context that the protocol leaves out, such as the topic that an offset belongs to.

use std::time::{Duration, Instant};

use proto::{BrokerName, ConsumerGroup, Queue};

use crate::local::pull::{ClassicPull, PulledRecords};

/// At most one piggybacked commit per queue is sent in this interval. Clients send their latest
/// offset every 5 s, and when they release the queue.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// Clients commit every 5 s, and repeat a failed pull after 3 s. Java must not get a reset both from
/// a pull and from a request: that can freeze its offset.
const COMMITS_UNTIL_STUCK: u8 = 2;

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
    has_pulled: bool,
    /// Where the next pull should start, if its topic is known.
    position: Option<Position>,
    /// The connection's filter epoch at the last pull.
    filter_epoch: u32,
    origin: Origin,
    /// Commits for a deleted topic since the last pull.
    stale_commits: u8,
    /// The last commit that was piggybacked on a pull.
    last_commit: Option<(u64, Instant)>,
    /// The offset that was last committed or queried, unless a pull has carried another since.
    stored: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
struct Position {
    offset: u64,
    topic_id: u32,
}

/// Where the client's offsets come from.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Origin {
    /// The topic that they belong to. A new topic of the same name replaces it only once the client
    /// has pulled from a valid offset there.
    pub(super) topic_id: Option<u32>,
    /// The version of the topic's route at which a leader last confirmed `topic_id`.
    pub(super) confirmed_route: Option<u64>,
    /// The offset that the client was told to continue at since its last pull.
    pub(super) told: Option<u64>,
}

/// The context that a new pull takes from the earlier requests for its queue.
pub(super) struct PullContext {
    /// See [`ClassicPull::is_repositioned`].
    pub(super) is_repositioned: bool,
    /// See [`ClassicPull::topic_id`].
    pub(super) topic_id: Option<u32>,
    pub(super) last_filter_epoch: u32,
}

impl Cursor {
    /// Records a pull from `offset`, which may carry a `commit`.
    pub(super) fn begin_pull(
        &mut self,
        offset: u64,
        commit: Option<u64>,
        filter_epoch: u32,
    ) -> PullContext {
        self.stale_commits = 0;
        self.stored.take_if(|stored| commit.is_some_and(|commit| commit != *stored));
        PullContext {
            is_repositioned: self.origin.told.take() == Some(offset),
            topic_id: self.position.filter(|at| at.offset == offset).map(|at| at.topic_id),
            last_filter_epoch: std::mem::replace(&mut self.filter_epoch, filter_epoch),
        }
    }

    /// Records that a pull waits at `offset` of this topic. It may never get a result.
    pub(super) fn note_wait(&mut self, offset: u64, topic_id: u32) {
        self.position = Some(Position { offset, topic_id });
        self.origin.topic_id.get_or_insert(topic_id);
    }

    /// Records the result of a pull's read.
    pub(super) fn end_pull(&mut self, pulled: &PulledRecords) {
        let next = pulled.response.offset;
        self.has_pulled = true;
        self.position =
            next.zip(pulled.topic_id).map(|(offset, topic_id)| Position { offset, topic_id });
        if pulled.response.moved {
            self.origin.told = next;
        } else if pulled.topic_id.is_some() && pulled.topic_id != self.origin.topic_id {
            self.origin.topic_id = pulled.topic_id;
            self.origin.confirmed_route = None;
        }
    }

    /// Records that the result of the last read was dropped, so the client stays at `offset`.
    pub(super) fn rewind(&mut self, offset: u64) {
        if let Some(position) = &mut self.position {
            position.offset = offset;
        }
    }

    pub(super) fn has_pulled(&self) -> bool {
        self.has_pulled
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
        self.origin.told = Some(offset);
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

    pub(super) fn origin(&self) -> Origin {
        self.origin
    }

    /// Records that a leader still had the origin's topic at this version of the route.
    pub(super) fn confirm_origin(&mut self, route_version: Option<u64>) {
        self.origin.confirmed_route = route_version;
    }

    /// Counts a commit for a deleted topic. True if the client has stopped pulling, so that the
    /// caller must send it to offset 0.
    pub(super) fn note_stale_commit(&mut self) -> bool {
        self.stale_commits = self.stale_commits.saturating_add(1);
        let is_stuck = self.stale_commits == COMMITS_UNTIL_STUCK && self.origin.told.is_none();
        if is_stuck {
            self.origin.told = Some(0);
        }
        is_stuck
    }
}

//! The goal of a command, and its state between polls.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use proto::admin::topic_move::Stage;

use super::{drain::Cache, hold::Barrier};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Announce,
    Switch,
    Finish,
    Rollback,
}

/// The state of a command for all of its topics.
pub(super) struct Plan {
    pub(super) goal: Goal,
    pub(super) ordered: Option<bool>,
    pub(super) force: bool,
    /// Within this time, every client has refreshed its routes.
    pub(super) refresh: Duration,
    pub(super) hold_timeout_seconds: u32,
    /// Why the brokers here cannot sign requests to RocketMQ.
    pub(super) missing_user: Option<String>,
    pub(super) cache: Cache,
    /// The number of queues on each broker group.
    pub(super) load: BTreeMap<String, u32>,
}

/// The state of a command for one topic.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) stage: Stage,
    /// The stage of an update whose outcome is unknown.
    pub(super) attempted: Stage,
    pub(super) is_imported: bool,
    /// Since when the routes are as the stage needs them, and the draining side has this many messages.
    pub(super) stable: Option<(Instant, u64)>,
    pub(super) barrier: Barrier,
    /// The last poll found nothing left to drain.
    pub(super) was_drained: bool,
}

impl Progress {
    pub(super) fn new(stage: Stage) -> Self {
        Self { stage, attempted: stage, ..Self::default() }
    }

    /// After a change or an error, clients may have missed a route.
    pub(super) fn restart_wait(&mut self) {
        self.stable = None;
        self.barrier = Barrier::default();
        self.was_drained = false;
    }

    /// The seconds until the topic has been stable for `time`; `None` if it has.
    pub(super) fn seconds_left(&mut self, messages: u64, time: Duration) -> Option<u64> {
        self.stable.take_if(|(_, before)| *before != messages);
        let (since, _) = self.stable.get_or_insert((Instant::now(), messages));
        time.checked_sub(since.elapsed()).map(|left| left.as_secs() + 1)
    }
}

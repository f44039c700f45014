//! Remembers the messages that classic consumers have skipped without a commit.
//!
//! A lite pull consumer commits only the messages that it got. Its offset stays before those that its
//! filter skips at the end of an old queue, and it has none if it started at that end. A hand-over
//! must not wait for these messages. The leader finds them in `pull/skipped.rs`, and a new leader
//! does so again at the next pull.

use std::collections::HashMap;

use parking_lot::MutexGuard;
use proto::admin::HandoverBacklog;
use proto::{ConsumerGroup, Filter, Queue, QueueId, QueueOffset, Topic};

use super::{HandoverOps, placement_version};
use crate::machine::State;

/// Runs that are remembered. Beyond it all are forgotten, and found again.
const MAX_SKIPPED_RUNS: usize = 65_536;

pub(super) type SkippedRuns = HashMap<(ConsumerGroup, Queue), SkippedRun>;

/// The messages of a queue from a consumer group's offset on that its members will never get.
#[derive(Debug, Clone)]
pub(crate) struct SkippedRun {
    basis: Basis,
    filter: Filter,
    /// The lowest offset that a member has pulled from.
    pub(crate) lowest_pull: QueueOffset,
    pub(crate) end: QueueOffset,
}

/// The state for which a run or a position was found. Any change of it voids them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Basis {
    placement_version: Option<u64>,
    group_born: u64,
    last_reset: u64,
    committed: Option<QueueOffset>,
}

impl Basis {
    pub(super) fn of(state: &State, group: &ConsumerGroup, queue: &Queue) -> Self {
        let mark = state.handover_mark(group, &queue.topic);
        Self {
            placement_version: placement_version(state, &queue.topic),
            group_born: mark.born,
            last_reset: mark.reset,
            committed: state.committed_offset(group, &queue.topic, queue.id),
        }
    }
}

impl SkippedRun {
    pub(crate) fn has_commit(&self) -> bool {
        self.basis.committed.is_some()
    }
}

impl HandoverOps {
    pub(super) fn skipped_runs(&self) -> MutexGuard<'_, SkippedRuns> {
        self.skipped.lock()
    }

    /// The run that a pull from `offset` continues, or else an empty one.
    pub(crate) fn skipped_run(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        filter: &Filter,
        offset: QueueOffset,
    ) -> SkippedRun {
        let (basis, next) = self.view.read(|state| {
            (Basis::of(state, group, queue), state.next_offset(group, &queue.topic, queue.id))
        });
        let known = self.skipped_runs().get(&(group.clone(), queue.clone())).cloned();

        match known {
            Some(run)
                if run.basis == basis && run.filter == *filter && run.lowest_pull <= offset =>
            {
                SkippedRun { end: run.end.max(next), ..run }
            }
            _ => SkippedRun { basis, filter: filter.clone(), lowest_pull: offset, end: next },
        }
    }

    pub(crate) fn put_skipped_run(&self, group: ConsumerGroup, queue: Queue, run: SkippedRun) {
        let mut runs = self.skipped_runs();
        if runs.len() >= MAX_SKIPPED_RUNS {
            runs.clear();
        }
        runs.insert((group, queue), run);
    }

    /// The consumer group's backlogs from earlier placements, without those that it has skipped or read.
    pub(super) fn backlogs(
        &self,
        state: &State,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Vec<HandoverBacklog> {
        let mut backlogs = state.handover_backlogs(group, topic);
        let Some(history) = state.catalog.placement_history(topic) else { return backlogs };

        let skipped_end = |queue: &Queue| {
            let runs = self.skipped_runs();
            let run = runs.get(&(group.clone(), queue.clone()))?;
            (run.basis == Basis::of(state, group, queue)).then_some(run.end)
        };
        let read_end = self.read_ends(state, group, topic);

        let is_passed = |backlog: &HandoverBacklog| {
            let queue = Queue { topic: topic.clone(), id: QueueId(backlog.queue_id) };
            let passed = skipped_end(&queue).max(read_end(&queue));
            let successor =
                history.epochs.iter().find(|epoch| epoch.version > backlog.placement_version);
            successor.is_some_and(|epoch| Some(epoch.first_offset(queue.id)) <= passed)
        };
        backlogs.retain(|backlog| backlog.unacknowledged > 0 || !is_passed(backlog));
        backlogs
    }
}

//! Orders the sends of all connections, and gathers them into rounds.
//!
//! A round takes a batch from each [`Lane`] of a broker group, and what arrives during one round forms
//! the next. When the replicas are far apart, rounds overlap. At the leader, a lane's next batch then
//! starts once the last one has its place in the log. A forwarded or retried batch is alone in its
//! lane, so that a retry at a new leader cannot reorder it.
//!
//! # Ownership
//!
//! [`Lanes`] owns all state, behind one lock. Each lane has a [`LaneState`], which holds its waiting
//! sends and its failed batches, and decides its next step. Each broker group has a [`Schedule`],
//! which queues the lanes for the tasks in `rounds` and `retries`. Such a task owns the batches that
//! it has taken, until it has responded to their sends or returned them to their lanes as failed.
//!
//! # States of a lane
//!
//! ```text
//!          a send arrives        a round takes a batch
//! (absent) ─────────────▶ Ready ──────────────────────▶ In a round
//!     ▲                   ▲   │                             │
//!     │    sends wait, and│   │ its batch could             │ the round ends, or
//!     │    none has failed│   │ overtake another            │ the lane's next batch
//!     │                   │   ▼                             │ may overlap it
//!     └──────────────── Unscheduled ◀───────────────────────┘
//!      nothing is left    │   ▲
//!     a batch has failed, │   │ its failed batches
//!   and none is in flight ▼   │ have their responses
//!                        Retrying
//! ```
//!
//! A lane stays unscheduled only while it has batches in flight, and the end of each advances it. A
//! retry waits for all of them, because their outcomes tell which failed batches were overtaken.
//!
//! # Tasks
//!
//! One task usually runs a broker group's rounds in turn: it takes a round, stores it, may linger,
//! and ends when no lane is ready. Another task starts when a round is full, or when
//! [`LARGE_ROUND_BYTES`] have arrived. If a forwarded round, or one between distant replicas, takes
//! long, its task completes only that round and leaves the next to a new task.

mod lane_state;
mod retries;
mod rounds;

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    sync::Arc,
};

use gateway_core::auth::Access;
use parking_lot::{Mutex, MutexGuard};
use proto::BrokerName;

use self::lane_state::{LaneState, Next};
use super::{
    batch::{Lane, PendingSend},
    linger::{Linger, Trial},
    placement,
    prepare::Prepared,
};
use crate::{call::Call, permit::Permit, server::Server};

/// So many bytes wait for no other round, and for no further sends. Half of a Raft entry.
const LARGE_ROUND_BYTES: usize = 256 << 10;

pub(crate) struct Lanes {
    server: Arc<Server>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// A lane exists while it is scheduled or has batches in flight.
    lanes: HashMap<Lane, LaneState>,
    /// A broker group's schedule exists while it has rounds or tasks.
    schedules: HashMap<BrokerName, Schedule>,
}

/// The rounds and retries for one broker group.
#[derive(Default)]
struct Schedule {
    /// The lanes that wait for a round.
    ready: VecDeque<Lane>,
    /// The tasks that will take the next round.
    tasks: usize,
    /// The rounds that others may overlap.
    overlapped: usize,
    /// While there are more, no further round starts.
    max_overlapped: usize,
    /// The sends that have arrived since the last round began.
    arrived: usize,
    arrived_bytes: usize,
    linger: Option<Linger>,
    trial: Trial,
    /// The lanes that wait for a retry, and the tasks that run those.
    failed: VecDeque<Lane>,
    retry_tasks: usize,
}

impl State {
    fn lane(&mut self, lane: &Lane) -> &mut LaneState {
        self.lanes.get_mut(lane).expect("a busy lane exists")
    }

    fn schedule(&mut self, group: &BrokerName) -> &mut Schedule {
        self.schedules.entry(group.clone()).or_default()
    }

    fn remove_if_idle(&mut self, group: &BrokerName) {
        let schedule = self.schedule(group);
        if schedule.tasks == 0 && schedule.overlapped == 0 && schedule.retry_tasks == 0 {
            debug_assert!(
                schedule.ready.is_empty(),
                "a ready lane has a task or a round before it"
            );
            self.schedules.remove(group);
        }
    }
}

impl Lanes {
    pub(crate) fn new(server: Arc<Server>) -> Arc<Self> {
        Arc::new(Self { server, state: Mutex::default() })
    }

    pub(crate) fn push(self: &Arc<Self>, call: Call, mut prepared: Prepared, permit: Permit) {
        if let Some(keys) = self.server.leaders.cached_keys(&prepared.queue.topic) {
            placement::place(&keys, &mut prepared);
        }
        let lane = Lane {
            connection: call.connection.id,
            group: prepared.group.clone(),
            queue: prepared.queue.clone(),
            user: call.caller.access.as_ref().map_or("", Access::user).to_owned(),
        };
        let group = prepared.group.clone();
        let bytes = prepared.content.bytes();
        let send = Box::new(PendingSend { call, prepared, _permit: permit });
        let state = &mut *self.lock();
        match state.lanes.entry(lane) {
            Entry::Occupied(busy) if busy.get().has_waiting() => {
                busy.into_mut().push(send);
            }
            entry => {
                let lane = entry.key().clone();
                entry.or_default().push(send);
                self.advance(state, lane);
            }
        }
        let Some(schedule) = state.schedules.get_mut(&group) else { return };
        schedule.arrived += 1;
        schedule.arrived_bytes += bytes;
        schedule.linger.take_if(Linger::arrived);
        if schedule.arrived_bytes >= LARGE_ROUND_BYTES {
            schedule.arrived_bytes = 0;
            self.spawn_rounds(schedule);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Schedules a lane's retry or its next batch if it may, or removes the lane if it is idle.
    fn advance(self: &Arc<Self>, state: &mut State, lane: Lane) {
        match state.lane(&lane).advance() {
            Next::Round => {
                let schedule = state.schedule(&lane.group);
                schedule.ready.push_back(lane);
                self.resume_rounds(schedule);
            }
            Next::Retry => self.schedule_retry(state.schedule(&lane.group), lane),
            Next::Wait => {}
            Next::Remove => {
                state.lanes.remove(&lane);
            }
        }
    }

    fn unschedule(self: &Arc<Self>, state: &mut State, lane: Lane) {
        state.lane(&lane).unschedule();
        self.advance(state, lane);
    }
}

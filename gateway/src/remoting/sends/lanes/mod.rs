//! Orders the sends of all connections, and gathers them into rounds.
//!
//! A round takes a batch from each [`Lane`] of a broker group, and what arrives during one round forms
//! the next. When the replicas are far apart, rounds overlap. At the leader, a lane's next batch then
//! starts once the last one has its place in the log. A forwarded or retried batch is alone in its
//! lane, so that a retry at a new leader cannot reorder it.

mod retries;
mod rounds;

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    sync::{Arc, Mutex, MutexGuard},
};

use proto::BrokerName;

use super::{
    batch::{Batch, Lane, PendingSend},
    in_flight::InFlight,
    linger::{Linger, Trial},
    placement,
    prepare::Prepared,
};
use crate::{
    auth::Access,
    remoting::{call::Call, permit::Permit, server::Server},
};

/// Limits of one batch: the number of sends, and the size at which no further send is added.
const BATCH_SENDS: usize = 512;
const BATCH_BYTES: usize = 4 << 20;
/// So many bytes wait for no other round, and for no further sends. Half of a Raft entry.
const LARGE_ROUND_BYTES: usize = 256 << 10;

pub(in crate::remoting) struct Lanes {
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

#[derive(Default)]
struct LaneState {
    waiting: VecDeque<Box<PendingSend>>,
    /// It is ready, in a round that its next batch may not overlap, or is being retried.
    is_scheduled: bool,
    in_flight: InFlight,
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

impl LaneState {
    /// Starts the next batch of a lane that is not empty.
    fn take(&mut self, lane: Lane) -> Batch {
        let mut sends = Vec::with_capacity(self.waiting.len().min(BATCH_SENDS));
        let mut bytes = 0;
        while sends.len() < BATCH_SENDS
            && bytes < BATCH_BYTES
            && let Some(next) = self.waiting.pop_front()
        {
            bytes += next.prepared.content.bytes();
            sends.push(next);
        }
        Batch { lane, sequence: self.in_flight.start(), sends, bytes, maybe_stored: false }
    }
}

impl Lanes {
    pub(in crate::remoting) fn new(server: Arc<Server>) -> Arc<Self> {
        Arc::new(Self { server, state: Mutex::default() })
    }

    pub(in crate::remoting) fn push(
        self: &Arc<Self>,
        call: Call,
        mut prepared: Prepared,
        permit: Permit,
    ) {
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
            Entry::Occupied(busy) if !busy.get().waiting.is_empty() => {
                busy.into_mut().waiting.push_back(send);
            }
            entry => {
                let lane = entry.key().clone();
                entry.or_default().waiting.push_back(send);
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
        self.state.lock().expect("no holder panics")
    }

    /// Schedules a lane's retry or its next batch if it may, or removes the lane if it is idle.
    fn advance(self: &Arc<Self>, state: &mut State, lane: Lane) {
        let LaneState { waiting, is_scheduled, in_flight } = state.lane(&lane);
        if *is_scheduled {
            return;
        }
        if !waiting.is_empty() && !in_flight.has_failed() {
            *is_scheduled = true;
            let schedule = state.schedule(&lane.group);
            schedule.ready.push_back(lane);
            self.resume_rounds(schedule);
        } else if !in_flight.is_pending() {
            if in_flight.has_failed() {
                *is_scheduled = true;
                self.schedule_retry(state.schedule(&lane.group), lane);
            } else {
                state.lanes.remove(&lane);
            }
        }
    }

    fn unschedule(self: &Arc<Self>, state: &mut State, lane: Lane) {
        state.lane(&lane).is_scheduled = false;
        self.advance(state, lane);
    }
}

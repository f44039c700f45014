//! Orders the sends of all connections, and gathers them into rounds.
//!
//! A round takes a batch from each [`Lane`] of a broker group, and what arrives during one round forms
//! the next. When the replicas are far apart, rounds overlap. At the leader, a lane's next batch then
//! starts once the last one has its place in the log. A forwarded or retried batch is alone in its
//! lane, so that a retry at a new leader cannot reorder it.

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use proto::{
    BrokerName,
    internal::linger::{LingerRule, MIN_SENDS},
};
use tokio::time::timeout;

use super::{
    batch::{Batch, Lane, PendingSend},
    in_flight::InFlight,
    linger::Linger,
    prepare::Prepared,
    retry,
    round::{self, Outcome},
};
use crate::{
    Local,
    auth::Access,
    remoting::{call::Call, permit::Permit, server::Server},
};

/// Limits of one batch: the number of sends, and the size at which no further send is added.
const BATCH_SENDS: usize = 512;
const BATCH_BYTES: usize = 4 << 20;
/// The size at which no further batch is added to a round. That of a Raft entry.
const ROUND_BYTES: usize = 512 << 10;
/// So many bytes wait for no other round, and for no further sends.
const LARGE_ROUND_BYTES: usize = ROUND_BYTES / 2;
/// The leader may be far from this node, though it is near its quorum. So a forwarded round may follow
/// this many others, each after this time.
const FORWARDED_PIPELINE: (usize, Duration) = (16, Duration::from_millis(10));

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

/// The rounds to one broker group.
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
    linger_rule: LingerRule,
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
        if schedule.tasks == 0 && schedule.overlapped == 0 {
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
        prepared: Prepared,
        permit: Permit,
    ) {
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
                tokio::spawn(Arc::clone(self).retry(lane));
            } else {
                state.lanes.remove(&lane);
            }
        }
    }

    fn unschedule(self: &Arc<Self>, state: &mut State, lane: Lane) {
        state.lane(&lane).is_scheduled = false;
        self.advance(state, lane);
    }

    async fn retry(self: Arc<Self>, lane: Lane) {
        let (overtaken, mut batches) = self.lock().lane(&lane).in_flight.take_failed();
        overtaken.iter().for_each(retry::refuse_overtaken);
        batches.dedup_by(|next, batch| merge(batch, next));
        for batch in batches {
            retry::store(&batch).await;
        }
        self.unschedule(&mut self.lock(), lane);
    }

    fn resume_rounds(self: &Arc<Self>, schedule: &mut Schedule) {
        if schedule.tasks == 0 && schedule.overlapped <= schedule.max_overlapped {
            self.spawn_rounds(schedule);
        }
    }

    fn spawn_rounds(self: &Arc<Self>, schedule: &mut Schedule) {
        if let Some(lane) = schedule.ready.front() {
            schedule.tasks += 1;
            tokio::spawn(Arc::clone(self).run_rounds(lane.group.clone()));
        }
    }

    async fn run_rounds(self: Arc<Self>, group: BrokerName) {
        let leaders = &self.server.leaders;
        let replica = leaders.replica_of(&group);
        loop {
            let local = replica.filter(|local| local.stores_rounds());
            let Some(mut batches) = self.next_round(&group, local.is_some()) else { return };
            let began = Instant::now();
            let far = replica.and_then(Local::append_pipeline);
            // A lane's next batch must not overtake one that the leader leaves out.
            let overlaps_lanes = local.filter(|_| far.is_some());
            let declined = batches.extract_if(.., |batch| {
                !round::may_join(batch, began)
                    || overlaps_lanes.is_some_and(|local| !local.stores_at_once(&batch.lane.queue))
            });
            self.finish(&[], declined.collect(), Self::unschedule);
            let lanes = batches.iter().map(|batch| batch.lane.clone());
            let lanes = overlaps_lanes.map(|_| Vec::from_iter(lanes));

            let mut storing = pin!(round::store(leaders, local, batches));
            let outcome = match far.or(local.is_none().then_some(FORWARDED_PIPELINE)) {
                None => storing.await,
                Some((depth, spacing)) => match timeout(spacing, &mut storing).await {
                    Ok(outcome) => outcome,
                    Err(_elapsed) => return self.overlap(&group, depth, lanes, storing).await,
                },
            };
            self.finish(&outcome.finished, outcome.unfinished, Self::unschedule);
            if far.is_none() {
                self.linger(&group, outcome.finished, began.elapsed(), outcome.has_many_sends)
                    .await;
            }
            // A round that stored nothing has not waited.
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn linger(
        &self,
        group: &BrokerName,
        finished: Vec<Batch>,
        took: Duration,
        has_many_sends: bool,
    ) {
        let sends = finished.iter().map(|batch| batch.sends.len()).sum();
        let bytes: usize = finished.into_iter().map(|batch| batch.bytes).sum();
        let wait = {
            let state = &mut *self.lock();
            let schedule = state.schedule(group);
            let is_worthwhile = has_many_sends || sends + schedule.arrived >= MIN_SENDS;
            if !is_worthwhile || schedule.tasks > 1 || bytes >= LARGE_ROUND_BYTES {
                return;
            }
            let linger = Linger::after(&mut schedule.linger_rule, sends, took, schedule.arrived);
            let Some((linger, wait)) = linger else { return };
            schedule.linger = Some(linger);
            wait
        };
        wait.await;
    }

    /// Completes a round that is under way, and leaves the next one to another task. That round may
    /// take the next batches of `lanes`.
    async fn overlap(
        self: &Arc<Self>,
        group: &BrokerName,
        depth: usize,
        lanes: Option<Vec<Lane>>,
        storing: impl Future<Output = Outcome>,
    ) {
        let next = if lanes.is_some() { Self::advance } else { Self::unschedule };
        {
            let state = &mut *self.lock();
            let schedule = state.schedule(group);
            schedule.tasks -= 1;
            schedule.overlapped += 1;
            schedule.max_overlapped = depth;
            for lane in lanes.into_iter().flatten() {
                self.unschedule(state, lane);
            }
            self.resume_rounds(state.schedule(group));
        }
        let Outcome { finished, unfinished, .. } = storing.await;
        self.finish(&finished, unfinished, next);
        let state = &mut *self.lock();
        let schedule = state.schedule(group);
        schedule.overlapped -= 1;
        self.resume_rounds(schedule);
        state.remove_if_idle(group);
    }

    /// Records the outcomes of a round's batches, and passes their lanes to `next`.
    fn finish(
        self: &Arc<Self>,
        finished: &[Batch],
        unfinished: Vec<Batch>,
        next: fn(&Arc<Self>, &mut State, Lane),
    ) {
        let state = &mut *self.lock();
        for Batch { lane, sequence, .. } in finished {
            state.lane(lane).in_flight.stored(*sequence);
            next(self, state, lane.clone());
        }
        for batch in unfinished {
            let lane = batch.lane.clone();
            state.lane(&lane).in_flight.failed(batch);
            next(self, state, lane);
        }
    }

    /// `None` ends the calling task.
    fn next_round(self: &Arc<Self>, group: &BrokerName, is_local: bool) -> Option<Vec<Batch>> {
        let state = &mut *self.lock();
        let mut round = Vec::new();
        let mut bytes = 0;
        while bytes < ROUND_BYTES
            && let Some(lane) = state.schedule(group).ready.pop_front()
        {
            let next = state.lane(&lane);
            if next.in_flight.has_failed() || !is_local && next.in_flight.is_pending() {
                // The end of its last batch in flight advances it.
                next.is_scheduled = false;
                if !next.in_flight.is_pending() {
                    self.advance(state, lane);
                }
                continue;
            }
            let batch = next.take(lane);
            bytes += batch.bytes;
            round.push(batch);
        }
        let schedule = state.schedule(group);
        schedule.arrived = 0;
        schedule.arrived_bytes = 0;
        schedule.linger = None;
        if round.is_empty() {
            schedule.tasks -= 1;
            state.remove_if_idle(group);
            return None;
        }
        self.spawn_rounds(schedule);
        Some(round)
    }
}

/// Moves the sends of `next` into `batch`, if they can be retried as one.
fn merge(batch: &mut Batch, next: &mut Batch) -> bool {
    let fits = batch.maybe_stored == next.maybe_stored
        && batch.sends.len() + next.sends.len() <= BATCH_SENDS
        && batch.bytes + next.bytes <= BATCH_BYTES;
    if fits {
        batch.sends.append(&mut next.sends);
        batch.bytes += next.bytes;
    }
    fits
}

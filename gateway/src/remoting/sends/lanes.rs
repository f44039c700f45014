//! Orders and batches the sends of all connections.
//!
//! The plain batches of all [`Lane`]s are stored together in rounds, and what arrives during one
//! round forms the next. When the replicas are far apart, rounds overlap, and a lane's next batch
//! starts once the last one has its place in the log. A forwarded or retried batch is alone in its
//! lane, so that a retry at a new leader cannot reorder it.

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use tokio::time::timeout;

use super::{
    batch::{Batch, Lane, PendingSend},
    direct, forward,
    in_flight::InFlight,
    linger::Linger,
    prepare::Prepared,
};
use crate::{
    Local,
    auth::Access,
    remoting::{call::Call, permit::Permit, server::Server},
};

/// Limits of one batch: the number of sends, and the size at which no further send is added.
const BATCH_SENDS: usize = 512;
const BATCH_BYTES: usize = 4 << 20;
/// The size at which a round is full, and another one starts beside it. That of a Raft entry.
const ROUND_BYTES: usize = 512 << 10;

pub(in crate::remoting) struct Lanes {
    server: Arc<Server>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// A lane exists while it is scheduled or has batches in flight.
    lanes: HashMap<Lane, LaneState>,
    /// The lanes that wait for a round.
    ready: VecDeque<Lane>,
    /// The tasks that will take the next round.
    round_tasks: usize,
    /// The rounds that others may overlap.
    overlapped: usize,
    /// While there are more, no further round starts.
    max_overlapped: usize,
    /// The sends that have arrived since the last round began.
    arrived: usize,
    linger: Option<Linger>,
}

#[derive(Default)]
struct LaneState {
    waiting: VecDeque<Box<PendingSend>>,
    /// It is in `ready`, in a round that others do not overlap yet, or is being forwarded.
    is_scheduled: bool,
    in_flight: InFlight,
}

impl State {
    fn lane(&mut self, lane: &Lane) -> &mut LaneState {
        self.lanes.get_mut(lane).expect("a busy lane exists")
    }
}

impl LaneState {
    /// The next sends of a lane that is not empty.
    fn take(&mut self, lane: Lane, only_plain: bool) -> Batch {
        let waiting = &mut self.waiting;
        let (mut sends, mut bytes) = (Vec::with_capacity(waiting.len().min(BATCH_SENDS)), 0);
        while sends.len() < BATCH_SENDS
            && bytes < BATCH_BYTES
            && let Some(next) =
                waiting.pop_front_if(|next| !only_plain || next.prepared.content.plain().is_some())
        {
            bytes += next.prepared.content.bytes();
            sends.push(next);
        }
        Batch { lane, sequence: 0, sends, bytes, maybe_stored: false }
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
        let send = Box::new(PendingSend { call, prepared, _permit: permit });
        let state = &mut *self.lock();
        state.arrived += 1;
        state.linger.take_if(Linger::arrived);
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
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder panics")
    }

    fn local(&self) -> &dyn Local {
        self.server.leaders.0.local()
    }

    /// Starts the next batch of a lane if it may, or removes the lane if it is idle. A batch of
    /// several kinds is forwarded as one.
    fn advance(self: &Arc<Self>, state: &mut State, lane: Lane) {
        let LaneState { waiting, is_scheduled, in_flight } = state.lane(&lane);
        if *is_scheduled {
            return;
        }
        let is_direct = !waiting.is_empty()
            && !in_flight.has_failed()
            && self.local().broker_name() == Some(&lane.group)
            && waiting.iter().take(BATCH_SENDS).all(|it| it.prepared.content.plain().is_some());
        if !is_direct && in_flight.is_pending() {
            return;
        }
        *is_scheduled = true;
        if is_direct {
            state.ready.push_back(lane);
            self.resume_rounds(state);
        } else if in_flight.has_failed() || !waiting.is_empty() {
            tokio::spawn(Arc::clone(self).forward(lane));
        } else {
            state.lanes.remove(&lane);
        }
    }

    fn unschedule(self: &Arc<Self>, state: &mut State, lane: Lane) {
        state.lane(&lane).is_scheduled = false;
        self.advance(state, lane);
    }

    /// Forwards the lane's failed batches, or else its next one. That is taken in this task, when
    /// the rest of the socket read has joined the lane.
    async fn forward(self: Arc<Self>, lane: Lane) {
        let (overtaken, mut batches) = match self.lock().lane(&lane) {
            state if state.in_flight.has_failed() => state.in_flight.take_failed(),
            state => (Vec::new(), vec![state.take(lane.clone(), false)]),
        };
        overtaken.iter().for_each(forward::refuse_overtaken);
        batches.dedup_by(|next, batch| merge(batch, next));
        for batch in batches {
            forward::store(&batch).await;
        }
        self.unschedule(&mut self.lock(), lane);
    }

    fn resume_rounds(self: &Arc<Self>, state: &mut State) {
        if state.round_tasks == 0 && state.overlapped <= state.max_overlapped {
            self.spawn_rounds(state);
        }
    }

    fn spawn_rounds(self: &Arc<Self>, state: &mut State) {
        if !state.ready.is_empty() {
            state.round_tasks += 1;
            tokio::spawn(Arc::clone(self).run_rounds());
        }
    }

    async fn run_rounds(self: Arc<Self>) {
        while let Some(mut round) = self.next_round() {
            let now = Instant::now();
            let declined = round.extract_if(.., |batch| !direct::accepts(self.local(), batch, now));
            self.finish(&[], declined.collect(), Self::unschedule);
            let lanes = || Vec::from_iter(round.iter().map(|batch| batch.lane.clone()));
            let pipeline = self.local().append_pipeline().map(|it| (it, lanes()));
            let is_near = pipeline.is_none();
            let mut storing = pin!(direct::store(self.local(), round));
            let (stored, failed) = match pipeline {
                None => storing.await,
                Some(((depth, spacing), lanes)) => match timeout(spacing, &mut storing).await {
                    Ok(outcome) => outcome,
                    Err(_elapsed) => return self.overlap(depth, lanes, storing).await,
                },
            };
            self.finish(&stored, failed, Self::unschedule);
            if is_near {
                self.linger(stored, now.elapsed()).await;
            }
            // A round that stored nothing has not waited.
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn linger(&self, stored: Vec<Batch>, took: Duration) {
        let (sends, bytes) = stored
            .into_iter()
            .fold((0, 0), |(sends, bytes), it| (sends + it.sends.len(), bytes + it.bytes));
        let wait = {
            let state = &mut *self.lock();
            if state.round_tasks > 1 || bytes >= ROUND_BYTES / 2 {
                return;
            }
            let Some((linger, wait)) = Linger::after(sends, took, state.arrived) else { return };
            state.linger = Some(linger);
            wait
        };
        wait.await;
    }

    /// Completes a round that is proposed, and leaves the next one to another task.
    async fn overlap(
        self: &Arc<Self>,
        depth: usize,
        lanes: Vec<Lane>,
        storing: impl Future<Output = (Vec<Batch>, Vec<Batch>)>,
    ) {
        {
            let state = &mut *self.lock();
            state.round_tasks -= 1;
            state.overlapped += 1;
            state.max_overlapped = depth;
            for lane in lanes {
                self.unschedule(state, lane);
            }
            self.resume_rounds(state);
        }
        let (stored, failed) = storing.await;
        self.finish(&stored, failed, Self::advance);
        let state = &mut *self.lock();
        state.overlapped -= 1;
        self.resume_rounds(state);
    }

    /// Records the outcomes of a round's batches, and passes their lanes to `next`.
    fn finish(
        self: &Arc<Self>,
        stored: &[Batch],
        failed: Vec<Batch>,
        next: fn(&Arc<Self>, &mut State, Lane),
    ) {
        let state = &mut *self.lock();
        for Batch { lane, sequence, .. } in stored {
            state.lane(lane).in_flight.stored(*sequence);
            next(self, state, lane.clone());
        }
        for batch in failed {
            let lane = batch.lane.clone();
            state.lane(&lane).in_flight.failed(batch);
            next(self, state, lane);
        }
    }

    /// `None` ends the calling task.
    fn next_round(self: &Arc<Self>) -> Option<Vec<Batch>> {
        let state = &mut *self.lock();
        (state.arrived, state.linger) = (0, None);
        let (mut round, mut bytes) = (Vec::new(), 0);
        while bytes < ROUND_BYTES
            && let Some(lane) = state.ready.pop_front()
        {
            let next = state.lane(&lane);
            if next.in_flight.has_failed() {
                self.unschedule(state, lane);
                continue;
            }
            let batch = Batch { sequence: next.in_flight.start(), ..next.take(lane, true) };
            bytes += batch.bytes;
            round.push(batch);
        }
        if round.is_empty() {
            state.round_tasks -= 1;
            return None;
        }
        self.spawn_rounds(state);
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

//! Orders and batches the sends of all connections.
//!
//! A [`Lane`] has one batch in flight, so that a retry at a new leader cannot reorder it. The plain
//! batches of all lanes are stored together in rounds, and what arrives during one round forms the
//! next.

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    sync::{Arc, Mutex, MutexGuard},
    time::Instant,
};

use tokio::sync::OwnedSemaphorePermit;

use super::{
    batch::{Batch, Lane, PendingSend},
    direct, forward,
    prepare::Prepared,
};
use crate::{
    Local,
    auth::Access,
    remoting::{call::Call, server::Server},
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
    /// A lane exists while it is in `ready`, in a round, or has a task that forwards it.
    lanes: HashMap<Lane, VecDeque<Box<PendingSend>>>,
    /// The lanes that wait for a round.
    ready: VecDeque<Lane>,
    round_tasks: usize,
}

impl State {
    /// The next sends of a lane that is not empty.
    fn take(&mut self, lane: Lane, only_plain: bool) -> Batch {
        let waiting = self.lanes.get_mut(&lane).expect("a scheduled lane exists");
        let (mut sends, mut bytes) = (Vec::with_capacity(waiting.len().min(BATCH_SENDS)), 0);
        while sends.len() < BATCH_SENDS
            && bytes < BATCH_BYTES
            && let Some(next) =
                waiting.pop_front_if(|next| !only_plain || next.prepared.content.plain().is_some())
        {
            bytes += next.prepared.content.bytes();
            sends.push(next);
        }
        Batch { lane, sends, bytes, maybe_stored: false }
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
        permit: OwnedSemaphorePermit,
    ) {
        let lane = Lane {
            connection: call.connection.id,
            group: prepared.group.clone(),
            queue: prepared.queue.clone(),
            user: call.caller.access.as_ref().map_or("", Access::user).to_owned(),
        };
        let is_plain = prepared.content.plain().is_some();
        let send = Box::new(PendingSend { call, prepared, _permit: permit });
        let state = &mut *self.lock();
        match state.lanes.entry(lane) {
            Entry::Occupied(busy) => busy.into_mut().push_back(send),
            Entry::Vacant(idle) => {
                let lane = idle.key().clone();
                idle.insert(VecDeque::new()).push_back(send);
                self.schedule(state, lane, is_plain);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder panics")
    }

    fn local(&self) -> &dyn Local {
        self.server.leaders.0.local()
    }

    /// Starts the next batch of a lane. A batch of several kinds is forwarded as one.
    fn schedule(self: &Arc<Self>, state: &mut State, lane: Lane, is_plain: bool) {
        if is_plain && self.local().broker_name() == Some(&lane.group) {
            state.ready.push_back(lane);
            if state.round_tasks == 0 {
                self.spawn_rounds(state);
            }
        } else {
            let lanes = Arc::clone(self);
            // Taken in the task, when the rest of the socket read has joined the lane.
            tokio::spawn(async move {
                let batch = lanes.lock().take(lane, false);
                lanes.forward(batch).await;
            });
        }
    }

    /// Continues or removes the lanes of batches that have their responses.
    fn finish(self: &Arc<Self>, batches: &[Batch]) {
        let state = &mut *self.lock();
        for Batch { lane, .. } in batches {
            let Entry::Occupied(waiting) = state.lanes.entry(lane.clone()) else { continue };
            if waiting.get().is_empty() {
                waiting.remove();
            } else {
                let mut next = waiting.get().iter().take(BATCH_SENDS);
                let is_plain = next.all(|send| send.prepared.content.plain().is_some());
                self.schedule(state, lane.clone(), is_plain);
            }
        }
    }

    async fn forward(self: Arc<Self>, batch: Batch) {
        forward::store(&batch).await;
        self.finish(&[batch]);
    }

    fn spawn_rounds(self: &Arc<Self>, state: &mut State) {
        state.round_tasks += 1;
        tokio::spawn(Arc::clone(self).run_rounds());
    }

    async fn run_rounds(self: Arc<Self>) {
        let forward = |batch| drop(tokio::spawn(Arc::clone(&self).forward(batch)));
        while let Some(mut round) = self.next_round() {
            let now = Instant::now();
            let declined = round.extract_if(.., |batch| !direct::accepts(self.local(), batch, now));
            declined.for_each(forward);
            let (stored, others) = direct::store(self.local(), round).await;
            others.into_iter().for_each(forward);
            self.finish(&stored);
            // A round that stored nothing has not waited.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// `None` ends the calling task.
    fn next_round(self: &Arc<Self>) -> Option<Vec<Batch>> {
        let state = &mut *self.lock();
        let (mut round, mut bytes) = (Vec::new(), 0);
        while bytes < ROUND_BYTES
            && let Some(lane) = state.ready.pop_front()
        {
            let batch = state.take(lane, true);
            bytes += batch.bytes;
            round.push(batch);
        }
        if round.is_empty() {
            state.round_tasks -= 1;
            return None;
        }
        if !state.ready.is_empty() {
            self.spawn_rounds(state);
        }
        Some(round)
    }
}

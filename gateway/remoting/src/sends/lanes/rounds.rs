//! The tasks that take rounds from the ready lanes, and decide when the next round may start.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use gateway_core::Local;
use proto::{BrokerName, linger::MIN_SENDS};
use tokio::time::timeout;

use super::{LARGE_ROUND_BYTES, Lanes, Schedule, State};
use crate::sends::{
    batch::{Batch, Lane},
    linger::Linger,
    round::{self, Outcome},
};

/// The size at which no further batch is added to a round. That of a Raft entry.
const ROUND_BYTES: usize = 512 << 10;
/// The leader may be far from this node, though it is near its quorum. So a forwarded round may follow
/// this many others, each after this time.
const FORWARDED_PIPELINE: (usize, Duration) = (16, Duration::from_millis(10));

impl Lanes {
    pub(super) fn resume_rounds(self: &Arc<Self>, schedule: &mut Schedule) {
        if schedule.tasks == 0 && schedule.overlapped <= schedule.max_overlapped {
            self.spawn_rounds(schedule);
        }
    }

    pub(super) fn spawn_rounds(self: &Arc<Self>, schedule: &mut Schedule) {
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
            if !schedule.trial.allows_linger(sends, schedule.arrived) {
                return;
            }
            let linger = Linger::after(sends, took, schedule.arrived);
            let Some((linger, wait)) = linger else { return };
            schedule.linger = Some(linger);
            wait
        };
        wait.await;
    }

    /// Completes a round that is in flight, and leaves the next one to another task. That round may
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
            state.lane(lane).stored(*sequence);
            next(self, state, lane.clone());
        }
        for batch in unfinished {
            let lane = batch.lane.clone();
            state.lane(&lane).failed(batch);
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
            if next.could_overtake(is_local) {
                // The end of its last batch in flight advances it.
                next.unschedule();
                if !next.has_batch_in_flight() {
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

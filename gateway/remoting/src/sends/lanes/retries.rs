//! The tasks that repeat the unfinished batches of lanes.

use std::sync::Arc;

use proto::BrokerName;

use super::{
    Lanes, Schedule,
    lane_state::{BATCH_BYTES, BATCH_SENDS},
};
use crate::sends::{
    batch::{Batch, Lane},
    retry,
};

/// Maximum retries at a time for one broker group. Each takes about 16 KiB while it waits for a leader,
/// which is more than the budget of requests counts for a send.
const MAX_RETRIES: usize = 512;

impl Lanes {
    pub(super) fn schedule_retry(self: &Arc<Self>, schedule: &mut Schedule, lane: Lane) {
        if schedule.retry_tasks < MAX_RETRIES {
            schedule.retry_tasks += 1;
            tokio::spawn(Arc::clone(self).run_retries(lane.group.clone()));
        }
        schedule.failed.push_back(lane);
    }

    async fn run_retries(self: Arc<Self>, group: BrokerName) {
        while let Some(lane) = self.next_retry(&group) {
            self.retry(lane).await;
            // A batch that was too late has not waited.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// `None` ends the calling task.
    fn next_retry(&self, group: &BrokerName) -> Option<Lane> {
        let state = &mut *self.lock();
        let schedule = state.schedule(group);
        let next = schedule.failed.pop_front();
        if next.is_none() {
            schedule.retry_tasks -= 1;
            state.remove_if_idle(group);
        }
        next
    }

    async fn retry(self: &Arc<Self>, lane: Lane) {
        let (overtaken, mut batches) = self.lock().lane(&lane).take_failed();
        for batch in overtaken {
            retry::end_overtaken(&batch).await;
        }
        batches.dedup_by(|next, batch| merge(batch, next));
        for batch in batches {
            retry::store(&batch).await;
        }
        self.unschedule(&mut self.lock(), lane);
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

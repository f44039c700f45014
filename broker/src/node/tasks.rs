//! Starts the tasks that run while this node leads.

use std::sync::Arc;

use futures::FutureExt;
use tokio::task::JoinSet;

use super::full_disk;
use crate::operations::broker::rollouts;
use crate::operations::clients::release;
use crate::operations::delivery::tasks::{auto_renew, confirm, in_flight_limits, lost_responses};
use crate::operations::tier;
use crate::operations::traffic::recorder;
use crate::operations::{
    Broker, dead_letters, handover, lite, offsets, retention, timers, transactions,
};
use crate::replica::level_task;

/// Starts all leader tasks. They end when `leader_tasks` is shut down.
pub fn start(broker: &Arc<Broker>, leader_tasks: &mut JoinSet<()>) {
    // Boxed, so that tokio's task code is compiled once and not for each future.
    leader_tasks.spawn(lost_responses::run(Arc::clone(&broker.delivery)).boxed());
    leader_tasks.spawn(auto_renew::run(Arc::clone(&broker.delivery)).boxed());
    leader_tasks.spawn(confirm::run(Arc::clone(&broker.delivery)).boxed());
    leader_tasks.spawn(release::expire(Arc::clone(&broker.clients)).boxed());
    leader_tasks.spawn(full_disk::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(dead_letters::task::run(Arc::clone(&broker.dead_letters)).boxed());
    leader_tasks.spawn(dead_letters::task::move_retries(Arc::clone(&broker.dead_letters)).boxed());
    leader_tasks.spawn(handover::confirm::run(Arc::clone(&broker.handover)).boxed());
    leader_tasks.spawn(handover::progress::run(Arc::clone(&broker.handover)).boxed());
    leader_tasks.spawn(handover::keys::expire(Arc::clone(&broker.handover)).boxed());
    leader_tasks.spawn(in_flight_limits::run(Arc::clone(&broker.delivery)).boxed());
    leader_tasks.spawn(level_task::run(Arc::clone(&broker.replica)).boxed());
    leader_tasks.spawn(lite::task::run(Arc::clone(&broker.lite)).boxed());
    leader_tasks.spawn(offsets::task::run(Arc::clone(&broker.offsets)).boxed());
    leader_tasks.spawn(transactions::task::run(Arc::clone(&broker.transactions)).boxed());
    leader_tasks.spawn(timers::orphans::run(Arc::clone(&broker.timers)).boxed());
    leader_tasks.spawn(timers::task::run(Arc::clone(&broker.timers)).boxed());
    leader_tasks.spawn(retention::agreement::run(Arc::clone(&broker.retention)).boxed());
    leader_tasks.spawn(retention::task::run(Arc::clone(&broker.retention)).boxed());
    leader_tasks.spawn(rollouts::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(recorder::run(Arc::clone(&broker.traffic)).boxed());
    if let Some(ops) = &broker.tier {
        tier::task::lead(ops, leader_tasks);
        leader_tasks
            .spawn(dead_letters::task::run_offloaded(Arc::clone(&broker.dead_letters)).boxed());
    }
    let waiting = Arc::clone(&broker.replica.waiting);
    let view = broker.view().clone();
    leader_tasks.spawn(async move { waiting.watch_due_times(|| view.now()).await }.boxed());
}

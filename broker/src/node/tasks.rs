//! Starts the tasks that run while this node leads.

use std::sync::Arc;

use futures::FutureExt;
use tokio::task::JoinSet;

use super::full_disk;
use crate::{
    clients, dead_letters,
    delivery::tasks::{auto_renew, confirm, in_flight_limits, lost_responses},
    engine::{Broker, level_task},
    offsets, retention, timers, traffic, transactions,
};

/// Starts all leader tasks. They end when `leader_tasks` is shut down.
pub fn start(broker: &Arc<Broker>, leader_tasks: &mut JoinSet<()>) {
    // Boxed, so that tokio's task code is compiled once and not for each future.
    leader_tasks.spawn(lost_responses::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(auto_renew::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(confirm::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(clients::task::expire(Arc::clone(broker)).boxed());
    leader_tasks.spawn(full_disk::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(dead_letters::task::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(dead_letters::task::move_retries(Arc::clone(broker)).boxed());
    leader_tasks.spawn(in_flight_limits::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(level_task::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(crate::lite::tasks::clients::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(offsets::task::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(transactions::task::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(timers::task::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(retention::task::run(Arc::clone(broker)).boxed());
    leader_tasks.spawn(traffic::task::run(Arc::clone(broker)).boxed());
    let (waiting, view) = (Arc::clone(&broker.waiting), broker.view().clone());
    leader_tasks.spawn(async move { waiting.watch_due_times(|| view.now()).await }.boxed());
}

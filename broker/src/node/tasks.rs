//! Starts the tasks that run while this node leads.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::full_disk;
use crate::operations::broker::{lanes, rollouts};
use crate::operations::clients::release;
use crate::operations::delivery::tasks::{
    auto_renew, confirm, departures, in_flight_limits, lost_responses,
};
use crate::operations::tier;
use crate::operations::traffic::recorder;
use crate::operations::{
    Broker, dead_letters, handover, lite, offsets, retention, timers, traces, transactions,
};
use crate::replica::{Task, level_task};

/// Starts all leader tasks. They end when `leader_tasks` is shut down.
pub(super) fn start(broker: &Arc<Broker>, leader_tasks: &mut JoinSet<()>) {
    let waiting = Arc::clone(&broker.replica.waiting);
    let view = broker.view().clone();
    let watch_due_times = async move { waiting.watch_due_times(|| view.now()).await };

    let tasks = [
        Task::new("departures", departures::run(broker.delivery.clone())),
        Task::new("lost responses", lost_responses::run(broker.delivery.clone())),
        Task::listing("renewals", auto_renew::run(broker.delivery.clone())),
        Task::listing("confirmed deliveries", confirm::run(broker.delivery.clone())),
        Task::listing("client timeouts", release::expire(broker.clients.clone())),
        Task::new("full disk", full_disk::run(broker.clone())),
        Task::listing("dead letters", dead_letters::task::run(broker.dead_letters.clone())),
        Task::listing("retries", dead_letters::task::move_retries(broker.dead_letters.clone())),
        Task::listing("placements", handover::confirm::run(broker.handover.clone())),
        Task::new("hand-overs", handover::progress::run(broker.handover.clone())),
        Task::listing("deduplication keys", handover::keys::expire(broker.handover.clone())),
        Task::listing("in-flight limits", in_flight_limits::run(broker.delivery.clone())),
        Task::new("feature level", level_task::run(broker.replica.clone())),
        Task::listing("lite subscribers", lite::task::run(broker.lite.clone())),
        Task::new("deferred commits", offsets::task::run(broker.offsets.clone())),
        Task::listing("transaction checks", transactions::task::run(broker.transactions.clone())),
        Task::listing("orphaned timers", timers::orphans::run(broker.timers.clone())),
        Task::new("timers", timers::task::run(broker.timers.clone())),
        Task::new("agreed limits", retention::agreement::run(broker.retention.clone())),
        Task::listing("retention", retention::task::run(broker.retention.clone())),
        Task::listing("idle consumer groups", retention::activity::run(broker.retention.clone())),
        Task::listing("rollouts", rollouts::run(broker.clone())),
        Task::listing("lanes", lanes::run(broker.clone())),
        Task::listing("passed lane periods", lanes::tidy(broker.clone())),
        Task::listing("traces", traces::task::run(broker.traces.clone())),
        Task::listing("lost traces", traces::task::watch_replicas(broker.traces.clone())),
        Task::listing("traffic records", recorder::run(broker.traffic.clone())),
        Task::new("due redeliveries", watch_due_times),
    ];
    for task in tasks {
        task.spawn(leader_tasks);
    }

    if let Some(ops) = &broker.tier {
        tier::task::lead(ops, leader_tasks);
        let offloaded = dead_letters::task::run_offloaded(broker.dead_letters.clone());
        Task::listing("offloaded dead letters", offloaded).spawn(leader_tasks);
    }
}

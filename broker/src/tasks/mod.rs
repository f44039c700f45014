//! Starts the leader's background tasks, each of which reads the state, proposes and sleeps.

mod answers;
mod auto_renew;
mod full_disk;
mod in_flight_limits;
mod level;

pub use crate::compat::tasks::*;

use std::sync::Arc;

use proto::Timestamp;
use tokio::task::JoinSet;

use crate::{clients, dead_letters, ops::Broker, retention, timers, transactions};

/// Starts all leader tasks. They end when `leader_tasks` is shut down.
pub fn start(broker: &Arc<Broker>, leader_tasks: &mut JoinSet<()>) {
    leader_tasks.spawn(answers::run(Arc::clone(broker)));
    leader_tasks.spawn(auto_renew::run(Arc::clone(broker)));
    leader_tasks.spawn(clients::task::expire(Arc::clone(broker)));
    leader_tasks.spawn(full_disk::run(Arc::clone(broker)));
    leader_tasks.spawn(dead_letters::task::run(Arc::clone(broker)));
    leader_tasks.spawn(in_flight_limits::run(Arc::clone(broker)));
    leader_tasks.spawn(level::run(Arc::clone(broker)));
    leader_tasks.spawn(crate::lite::tasks::clients::run(Arc::clone(broker)));
    leader_tasks.spawn(transactions::task::run(Arc::clone(broker)));
    leader_tasks.spawn(timers::task::run(Arc::clone(broker)));
    leader_tasks.spawn(retention::task::run(Arc::clone(broker)));
    let (waiting, view) = (Arc::clone(&broker.waiting), broker.view().clone());
    leader_tasks.spawn(async move { waiting.watch_due_times(|| view.now()).await });
}

/// Renews every delivery that expires by `until`, whether or not its client is alive.
pub async fn renew_until(broker: &Arc<Broker>, until: Timestamp) {
    auto_renew::renew_all(broker, until, |_| true).await;
}

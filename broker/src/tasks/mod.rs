//! Starts the leader's background tasks, each of which reads the state, proposes and sleeps.

mod answers;
mod auto_renew;
mod clients;
mod dead_letters;
mod full_disk;
mod in_flight_limits;
mod level;
mod lite_clients;
mod orphans;
mod retention;
pub(crate) mod subscriptions;
mod timers;

use std::sync::Arc;

use proto::Timestamp;
use tokio::task::JoinSet;

use crate::ops::Broker;

/// Starts all leader tasks. They end when `duties` is shut down.
pub fn start(broker: &Arc<Broker>, duties: &mut JoinSet<()>) {
    duties.spawn(answers::take_back(Arc::clone(broker)));
    duties.spawn(auto_renew::run(Arc::clone(broker)));
    duties.spawn(clients::expire(Arc::clone(broker)));
    duties.spawn(full_disk::run(Arc::clone(broker)));
    duties.spawn(dead_letters::run(Arc::clone(broker)));
    duties.spawn(in_flight_limits::run(Arc::clone(broker)));
    duties.spawn(level::run(Arc::clone(broker)));
    duties.spawn(lite_clients::run(Arc::clone(broker)));
    duties.spawn(orphans::run(Arc::clone(broker)));
    duties.spawn(timers::run(Arc::clone(broker)));
    duties.spawn(retention::run(Arc::clone(broker)));
    let (waiting, view) = (Arc::clone(&broker.waiting), broker.view().clone());
    duties.spawn(async move { waiting.watch_due_times(|| view.now()).await });
}

/// Renews every delivery that expires by `until`, whether or not its client is alive.
pub async fn renew_until(broker: &Arc<Broker>, until: Timestamp) {
    auto_renew::renew_all(broker, until, |_| true).await;
}

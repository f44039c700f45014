//! Starts and stops the leader's tasks and volatile state when this node's role changes.
//!
//! Requests are gated by the role that consensus publishes, which becomes `Leader` once all
//! previously committed entries are applied. This task only updates the volatile state.

use std::sync::Arc;

use futures::FutureExt;
use raft::Role;
use tokio::{sync::watch, task::JoinSet};
use tracing::info;

use crate::{node, operations::Broker};

/// Follows role changes until consensus stops.
pub async fn follow_leadership(broker: Arc<Broker>, mut role: watch::Receiver<Role>) {
    // A replica must know the replicated settings before it leads: a planned switch checks that.
    let settings = Arc::clone(&broker.replica).follow_live_settings();
    let _follows_settings = JoinSet::from_iter([settings.boxed()]);

    let mut leader_tasks = JoinSet::new();
    let mut leading_term = None;
    loop {
        let now = *role.borrow_and_update();
        let term = now.is_leader().then_some(now.term);
        if term != leading_term {
            stop(&broker, &mut leader_tasks).await;
            if let Some(term) = term {
                info!(%term, broker = %broker.name(), "leading");
                // The previous leader's last responses may have been lost with it.
                broker.delivery.mark_all_unconfirmed();
                broker.clients.start_announce_period(term);
                node::tasks::start(&broker, &mut leader_tasks);
            } else {
                info!(term = %now.term, leader = now.leader.map(|node| node.0), "following");
            }
            leading_term = term;
        }
        if role.changed().await.is_err() {
            break;
        }
    }
    stop(&broker, &mut leader_tasks).await;
}

async fn stop(broker: &Broker, leader_tasks: &mut JoinSet<()>) {
    leader_tasks.shutdown().await;
    broker.step_down();
}

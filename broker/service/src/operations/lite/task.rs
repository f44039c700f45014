//! Ends the lite subscriptions of clients that have timed out, also under an earlier leader.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::LiteOps;
use crate::operations::clients::CLIENT_TIMEOUT;

const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until dropped.
pub async fn run(ops: Arc<LiteOps>) {
    let elected = Instant::now();
    // A poll that raced with the last step-down may have left an entry, which a snapshot outdates.
    ops.view.subscribers().prune(|_| false);
    ops.view.subscribers().restart_wildcards();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let subscribers = ops.view.list(
            |state| state.catalog.lite.groups_by_id(),
            |state, id, group| {
                let name = state.catalog.groups.name(*id);
                Vec::from_iter(group.by_client.keys().map(|client| (name.clone(), client.clone())))
            },
        );
        let subscribers = HashSet::<_>::from_iter(subscribers);

        ops.view.subscribers().prune(|key| subscribers.contains(key));
        ops.view.subscribers().prune_wildcards();
        if elected.elapsed() < CLIENT_TIMEOUT {
            continue;
        }
        let mut gone = Vec::from_iter(subscribers);
        gone.retain(|(_, client)| !ops.clients.registry().is_alive(client, Instant::now()));
        gone.sort();
        for (group, client) in gone {
            ops.clients.clear_lite(group, client).await;
        }
    }
}

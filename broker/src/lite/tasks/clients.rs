//! Ends the lite subscriptions of clients that have timed out, also under an earlier leader.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::{clients::ops::registry::CLIENT_TIMEOUT, engine::Broker};

const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    let elected = Instant::now();
    // A poll that raced with the last step-down may have left an entry, which a snapshot outdates.
    broker.view().subscribers().prune(|_| false);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let subscribers: HashSet<_> = broker.view().read(|state| {
            state
                .lite_subscribers()
                .map(|(group, client)| (group.clone(), client.clone()))
                .collect()
        });
        broker.view().subscribers().prune(|key| subscribers.contains(key));
        if elected.elapsed() < CLIENT_TIMEOUT {
            continue;
        }
        let mut gone = Vec::from_iter(subscribers);
        gone.retain(|(_, client)| !broker.clients().is_alive(client, Instant::now()));
        gone.sort();
        for (group, client) in gone {
            broker.clear_lite(group, client).await;
        }
    }
}

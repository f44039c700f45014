//! Expires timed-out clients, and releases the deliveries of a client that is gone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::ErrorChain;
use proto::{ClientId, ConsumerGroup, clock::millis};
use tracing::{debug, info};

use super::ClientOps;
use crate::machine::{Command, LiteAction, LiteCommand, Outcome, Release, SyncLite};
use crate::replica::Error;

/// Delay until the deliveries of a departed client are visible again.
const RELEASE_DELAY: Duration = Duration::from_secs(1);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const CLEAR_LITE_TIMEOUT: Duration = Duration::from_secs(5);
const RELEASE_ATTEMPTS: u32 = 3;

impl ClientOps {
    /// Releases the auto-renewed deliveries of a departed client to other consumers.
    pub(crate) fn release(self: &Arc<Self>, client: ClientId, group: ConsumerGroup) {
        let ops = Arc::clone(self);
        tokio::spawn(async move {
            ops.clear_lite(group.clone(), client.clone()).await;
            let after_ms = millis(RELEASE_DELAY);
            let command = Command::Release(Release { client: client.clone(), group, after_ms });
            for _ in 0..RELEASE_ATTEMPTS {
                match ops.replica.propose(&command, Instant::now() + RELEASE_TIMEOUT).await {
                    // The command is idempotent.
                    Err(Error::Overloaded(_) | Error::Unknown) => {
                        tokio::time::sleep(RELEASE_DELAY).await;
                    }
                    Ok(Outcome::Released { count: 1.. }) => return ops.released.add(client),
                    // A new leader is notified of the same departure.
                    Ok(_) | Err(_) => return,
                }
            }
        });
    }

    /// Ends the lite subscriptions of a client that has left, if it has any.
    pub(crate) async fn clear_lite(&self, group: ConsumerGroup, client: ClientId) {
        let topic = self.view.read(|state| {
            state
                .lite_subscriptions(&group, &client)
                .and_then(|_| state.bound_topic(&group).cloned())
        });
        let Some(topic) = topic else { return };
        let sync =
            SyncLite { group, topic, client, action: LiteAction::Clear, lite_topics: Vec::new() };
        let command = Command::Lite(LiteCommand::Sync(sync));
        if let Err(error) =
            self.replica.propose(&command, Instant::now() + CLEAR_LITE_TIMEOUT).await
        {
            debug!(error = %ErrorChain(&error), "failed to end lite subscriptions; retrying when the client times out");
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(5);

/// Checks for timed-out clients until dropped.
pub async fn expire(ops: Arc<ClientOps>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        ops.classic.expire(Instant::now());
        let departed = ops.registry().expire(Instant::now());
        for gone in departed {
            info!(client = %gone.client, "client timed out");
            if let Some(group) = gone.group {
                ops.release(gone.client, group);
            }
        }
    }
}

//! Releases the deliveries of a client that is gone.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{ClientId, ConsumerGroup, clock::millis};

use crate::{
    Error,
    delivery::commands::in_flight::Release,
    engine::{Broker, Command},
};

/// Delay until the deliveries of a departed client are visible again.
const RELEASE_DELAY: Duration = Duration::from_secs(1);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_ATTEMPTS: u32 = 3;

impl Broker {
    /// Releases the auto-renewed deliveries of a departed client to other consumers.
    pub fn release(self: &Arc<Self>, client: ClientId, group: ConsumerGroup) {
        let broker = Arc::clone(self);
        tokio::spawn(async move {
            broker.clear_lite(group.clone(), client.clone()).await;
            let after_ms = millis(RELEASE_DELAY);
            let command = Command::Release(Release { client, group, after_ms });
            for _ in 0..RELEASE_ATTEMPTS {
                match broker.propose(&command, Instant::now() + RELEASE_TIMEOUT).await {
                    // The command is idempotent.
                    Err(Error::Overloaded(_) | Error::Unknown) => {
                        tokio::time::sleep(RELEASE_DELAY).await;
                    }
                    // A new leader is notified of the same departure.
                    Ok(_) | Err(_) => return,
                }
            }
        });
    }
}

//! Consumer group settings, and the release of a departed client's deliveries.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    ClientId, ConsumerGroup,
    clock::{millis, to_wire},
    session::GroupSettings,
    v2::{CustomizedBackoff, ExponentialBackoff, RetryPolicy, retry_policy::Strategy},
};
use tokio::sync::broadcast;

use super::Broker;
use crate::{
    Error,
    command::{Backoff, GroupConfig, Release},
    state::table::Command,
};

/// Delay until the deliveries of a departed client are visible again.
const RELEASE_DELAY: Duration = Duration::from_secs(1);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_ATTEMPTS: u32 = 3;

impl Broker {
    /// The settings sent to the group's members. A group that does not exist yet has the defaults;
    /// it is created by its first delivery.
    pub fn group_settings(&self, group: &ConsumerGroup) -> GroupSettings {
        let config = self.view.consumer_group(group);
        let GroupConfig { fifo, max_attempts, backoff } = config.unwrap_or_default();
        let policy = RetryPolicy {
            max_attempts: i32::try_from(max_attempts).unwrap_or(i32::MAX),
            strategy: Some(strategy(&backoff)),
        };
        GroupSettings { group: group.to_string(), fifo, backoff: Some(policy), exists: true }
    }

    /// Subscribes to the names of consumer groups whose settings change.
    pub fn group_changes(&self) -> broadcast::Receiver<ConsumerGroup> {
        self.view.group_changes()
    }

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

fn strategy(backoff: &Backoff) -> Strategy {
    let wire = |ms: &u64| to_wire(Duration::from_millis(*ms));
    match backoff {
        Backoff::Customized { steps_ms } => Strategy::CustomizedBackoff(CustomizedBackoff {
            next: steps_ms.iter().map(wire).collect(),
        }),
        Backoff::Exponential { initial_ms, max_ms, multiplier } => {
            // Inexact only above 16 million, which no policy uses and where rounding would be
            // harmless.
            #[expect(clippy::cast_precision_loss, reason = "small numbers are exact")]
            let multiplier = *multiplier as f32;
            Strategy::ExponentialBackoff(ExponentialBackoff {
                initial: Some(wire(initial_ms)),
                max: Some(wire(max_ms)),
                multiplier,
            })
        }
    }
}

//! Validates, lists and deletes consumer groups.

use std::time::{Duration, Instant};

use proto::ConsumerGroup;
use proto::clock::to_wire;
use proto::session::GroupSettings;
use proto::v2::retry_policy::Strategy;
use proto::v2::{CustomizedBackoff, ExponentialBackoff, RetryPolicy};
use tokio::sync::broadcast;

use super::CatalogOps;
use crate::machine::{Backoff, Command, DeleteGroup, GroupConfig};
use crate::replica::Error;

impl CatalogOps {
    /// The settings sent to the group's members. A group that does not exist yet has the defaults;
    /// it is created by its first delivery.
    pub(crate) fn group_settings(&self, group: &ConsumerGroup) -> GroupSettings {
        let config = self.view.consumer_group(group);
        let GroupConfig { fifo, max_attempts, backoff } = config.unwrap_or_default();
        let policy = RetryPolicy {
            max_attempts: i32::try_from(max_attempts).unwrap_or(i32::MAX),
            strategy: Some(strategy(&backoff)),
        };
        GroupSettings { group: group.to_string(), fifo, backoff: Some(policy), exists: true }
    }

    /// Subscribes to the names of consumer groups whose settings change.
    pub(crate) fn group_changes(&self) -> broadcast::Receiver<ConsumerGroup> {
        self.view.group_changes()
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

/// Upper limit of a consumer group's `max_attempts`.
const MAX_ATTEMPTS: u32 = 1000;
/// The log encodes the count in one byte.
const MAX_BACKOFF_STEPS: usize = 255;

/// The requested configuration of a consumer group.
#[derive(Debug, Clone)]
pub struct GroupSpec {
    /// Its name.
    pub group: ConsumerGroup,
    /// Deliver in order.
    pub fifo: bool,
    /// 0 for the default.
    pub max_attempts: u32,
    /// Delays before each retry; `None` for the default.
    pub backoff: Option<Backoff>,
    /// The same in all broker groups; 0 lets this group choose one.
    pub version: u64,
}

impl GroupSpec {
    /// Validates the settings, and fills in the defaults.
    pub(crate) fn config(&self) -> Result<GroupConfig, Error> {
        if self.max_attempts > MAX_ATTEMPTS {
            let why = "must be at most 1000";
            return Err(Error::BadSetting { field: "max_attempts", why });
        }
        self.backoff.as_ref().map_or(Ok(()), check_backoff)?;
        let default = GroupConfig::default();
        let is_default = self.max_attempts == 0;
        Ok(GroupConfig {
            fifo: self.fifo,
            max_attempts: if is_default { default.max_attempts } else { self.max_attempts },
            backoff: self.backoff.clone().unwrap_or(default.backoff),
        })
    }
}

impl CatalogOps {
    /// All consumer groups of this broker group.
    pub(crate) async fn list_groups(
        &self,
        deadline: Instant,
    ) -> Result<Vec<(ConsumerGroup, GroupConfig)>, Error> {
        self.replica.catch_up(deadline).await?;
        let mut groups = self.view.consumer_groups();
        groups.retain(|(group, _)| !self.view.read(|state| state.catalog.is_deleted_group(group)));
        Ok(groups)
    }

    /// One entry of [`Self::list_groups`].
    pub(crate) async fn find_group(
        &self,
        group: ConsumerGroup,
        deadline: Instant,
    ) -> Result<Option<(ConsumerGroup, GroupConfig)>, Error> {
        self.replica.catch_up(deadline).await?;
        let is_deleted = self.view.read(|state| state.catalog.is_deleted_group(&group));
        Ok(self.view.consumer_group(&group).filter(|_| !is_deleted).map(|config| (group, config)))
    }

    /// Removes the consumer group with its progress.
    pub(crate) async fn delete_group(
        &self,
        group: ConsumerGroup,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica
            .administer(&Command::DeleteGroup(DeleteGroup { group: group.clone() }), deadline)
            .await?;
        tracing::info!(%group, "consumer group deleted");
        Ok(())
    }
}

fn check_backoff(backoff: &Backoff) -> Result<(), Error> {
    let bad = |why| Err(Error::BadSetting { field: "backoff", why });
    match backoff {
        Backoff::Customized { steps_ms } if steps_ms.is_empty() => bad("must have a step"),
        Backoff::Customized { steps_ms } if steps_ms.len() > MAX_BACKOFF_STEPS => {
            bad("must have at most 255 steps")
        }
        Backoff::Customized { .. } => Ok(()),
        Backoff::Exponential { initial_ms, max_ms, multiplier } => {
            if *initial_ms == 0 || max_ms < initial_ms || *multiplier == 0 {
                return bad("needs an initial delay, a maximum not below it, and a multiplier");
            }
            Ok(())
        }
    }
}

//! Wire conversions of consumer groups for the admin service.

use proto::ConsumerGroup;
use proto::admin::{ExponentialBackoff, GroupConfig};

use crate::machine::{self, Backoff, SettingKind, State};
use crate::operations::catalog::GroupSpec;
use crate::replica::Error;

pub(super) fn spec_of(config: GroupConfig) -> Result<GroupSpec, Error> {
    let backoff = match config.exponential_backoff {
        Some(ExponentialBackoff { initial_ms, max_ms, multiplier }) => {
            Some(Backoff::Exponential { initial_ms, max_ms, multiplier })
        }
        None if config.backoff_ms.is_empty() => None,
        None => Some(Backoff::Customized { steps_ms: config.backoff_ms }),
    };
    Ok(GroupSpec {
        group: config.group.parse()?,
        fifo: config.fifo,
        max_attempts: config.max_attempts,
        backoff,
        version: config.version,
    })
}

pub(super) fn to_wire(
    state: &State,
    group: &ConsumerGroup,
    config: machine::GroupConfig,
) -> GroupConfig {
    let (backoff_ms, exponential_backoff) = match config.backoff {
        Backoff::Customized { steps_ms } => (steps_ms, None),
        Backoff::Exponential { initial_ms, max_ms, multiplier } => {
            (vec![], Some(ExponentialBackoff { initial_ms, max_ms, multiplier }))
        }
    };
    GroupConfig {
        disabled: !state.is_enabled(group),
        version: state.catalog.version_of(SettingKind::Group, group.as_str()),
        switch_version: state.catalog.version_of(SettingKind::Switch, group.as_str()),
        group: group.to_string(),
        fifo: config.fifo,
        max_attempts: config.max_attempts,
        backoff_ms,
        exponential_backoff,
    }
}

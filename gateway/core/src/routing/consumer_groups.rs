//! Caches the consumer group settings that leaders report.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proto::{ConsumerGroup, session::GroupSettings};
use tracing::warn;

use crate::{
    Caller,
    forward::{forwarder::Forwarder, operation::DescribeGroup},
    status::Refusal,
};

/// Lifetime of an entry. Changes are also announced, so this only covers lost announcements.
const CACHE_TTL: Duration = Duration::from_secs(20);

/// Maximum entries; at the limit the cache is cleared.
const GROUPS_MAX: usize = 16_384;

/// The last known settings of each consumer group.
#[derive(Debug, Default)]
pub(crate) struct GroupSettingsCache(Mutex<HashMap<ConsumerGroup, (Instant, GroupSettings)>>);

impl GroupSettingsCache {
    /// The cached settings, and whether they are still fresh.
    fn get(&self, group: &ConsumerGroup, now: Instant) -> Option<(GroupSettings, bool)> {
        let groups = self.0.lock();
        let (until, settings) = groups.get(group)?;
        Some((settings.clone(), now < *until))
    }

    /// Stores the settings that a leader reported.
    pub(crate) fn put(&self, group: ConsumerGroup, settings: GroupSettings) {
        let mut groups = self.0.lock();
        if groups.len() >= GROUPS_MAX {
            groups.clear();
        }
        groups.insert(group, (Instant::now() + CACHE_TTL, settings));
    }
}

impl Forwarder {
    /// Loads the group's settings within `within`. If no leader responds in time, returns the stale
    /// cached settings, or `None` if there are none.
    pub(crate) async fn group_settings(
        &self,
        known: &GroupSettingsCache,
        group: &ConsumerGroup,
        within: Duration,
    ) -> Option<GroupSettings> {
        let stale = match known.get(group, Instant::now()) {
            Some((settings, true)) => return Some(settings),
            Some((settings, false)) => Some(settings),
            None => None,
        };
        match self.fetch_group_settings(group, within).await {
            Ok(settings) => {
                known.put(group.clone(), settings.clone());
                Some(settings)
            }
            Err(refusal) => {
                warn!(%group, %refusal, "failed to load a consumer group's settings");
                stale
            }
        }
    }

    async fn fetch_group_settings(
        &self,
        group: &ConsumerGroup,
        within: Duration,
    ) -> Result<GroupSettings, Refusal> {
        let caller = Caller::this_node(Instant::now() + within);
        let mut names = self.await_groups(&caller, within).await?;
        // Every broker group has the same settings; this node's own is the nearest.
        names.sort_by_key(|name| self.local.broker_name() != Some(name));
        self.call_any::<DescribeGroup>(&caller, &names, group.clone(), within).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_grows_stale_but_is_kept() {
        let groups = GroupSettingsCache::default();
        let group: ConsumerGroup = "billing".parse().expect("valid");
        assert!(groups.get(&group, Instant::now()).is_none());
        groups.put(group.clone(), GroupSettings { fifo: true, ..GroupSettings::default() });
        let (settings, fresh) = groups.get(&group, Instant::now()).expect("kept");
        assert!(settings.fifo && fresh);
        let (_, fresh) = groups.get(&group, Instant::now() + CACHE_TTL).expect("kept");
        assert!(!fresh);
    }
}

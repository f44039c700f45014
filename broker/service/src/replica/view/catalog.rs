//! The users in this node's state.

use std::{collections::BTreeMap, sync::Arc};

use proto::{ConsumerGroup, Timestamp, users::Record};
use tokio::sync::{broadcast, watch};

use super::log::View;
use crate::machine::{GroupConfig, Quota, QuotaTarget, SettingKey, State};
use crate::replica::signals::dispatch::UsersHook;

fn records(state: &State) -> Vec<Arc<Record>> {
    state.users().values().cloned().collect()
}

impl View {
    /// Every record, deleted users included.
    pub fn users(&self) -> Vec<Arc<Record>> {
        records(&self.state.read())
    }

    /// 0 for a user that never existed.
    pub(crate) fn user_version(&self, name: &str) -> u64 {
        self.state.read().users().get(name).map_or(0, |record| record.version)
    }

    /// Changes when the users do.
    pub(crate) fn users_changed(&self) -> watch::Receiver<u64> {
        self.signals.users.subscribe()
    }

    /// Calls `take` with every record now and after each change, before that change is
    /// acknowledged. So a new leader never authorizes with older users than those in its state.
    ///
    /// # Panics
    /// If called twice.
    pub(crate) fn on_users(&self, take: impl Fn(Vec<Arc<Record>>) + Send + Sync + 'static) {
        let state = self.state.clone();
        let hook = move || {
            // Held throughout, so that older records cannot overtake newer ones.
            let state = state.read();
            take(records(&state));
        };
        self.signals.on_users.set(UsersHook(Box::new(hook))).expect("set once");
        self.signals.on_users.get().inspect(|hook| hook.run());
    }

    /// Whether a consumer group may consume. One that does not exist may.
    pub fn is_enabled(&self, group: &ConsumerGroup) -> bool {
        self.state.read().is_enabled(group)
    }

    /// The settings of a consumer group, if it exists.
    pub fn consumer_group(&self, group: &ConsumerGroup) -> Option<GroupConfig> {
        self.state.read().group(group).cloned()
    }

    /// All consumer groups, in creation order.
    pub fn consumer_groups(&self) -> Vec<(ConsumerGroup, GroupConfig)> {
        self.list(
            |state| state.catalog.groups.by_id(),
            |_, _, group| [(group.name.clone(), group.config.clone())],
        )
    }

    pub(crate) fn group_count(&self) -> usize {
        self.state.read().catalog.groups.len()
    }

    /// Subscribes to the names of consumer groups that change.
    pub fn group_changes(&self) -> broadcast::Receiver<ConsumerGroup> {
        self.signals.groups.subscribe()
    }

    /// Whether the group may consume, which it may unless an administrator has disabled it.
    pub fn may_consume(&self, group: &ConsumerGroup) -> bool {
        self.state.read().may_consume(group)
    }

    /// All quotas that set a limit.
    pub fn quotas(&self) -> Vec<(QuotaTarget, Quota)> {
        self.list(|state| &state.catalog.quotas.0, |_, of, quota| [(of.clone(), *quota)])
    }

    /// All quotas with their versions. The recently lifted ones are among them, without limits.
    pub(crate) fn versioned_quotas(&self) -> Vec<(QuotaTarget, Quota, u64)> {
        let mut quotas = self.list(
            |state| &state.catalog.quotas.0,
            |state, of, quota| {
                [(of.clone(), *quota, state.setting_version(&SettingKey::quota(of)))]
            },
        );

        quotas.extend(self.list(
            |state| state.catalog.tombstones.by_name(),
            |state, (kind, name), version| {
                let of = state.catalog.lifted_quota(*kind, name);
                of.map(|of| (of, Quota::default(), *version))
            },
        ));
        quotas
    }

    /// When each subscription began. That is 0 if a release without such times has stored it.
    pub(crate) fn subscription_times(&self) -> Vec<(ConsumerGroup, Timestamp)> {
        self.list(
            |state| state.subscriptions.by_key(),
            |state, (group, _), subscription| {
                let group = state.catalog.groups.name(*group).clone();
                [(group, subscription.since.unwrap_or_default())]
            },
        )
    }

    /// The quotas of those targets in `of` that have one.
    pub fn quotas_of(
        &self,
        of: impl IntoIterator<Item = QuotaTarget>,
    ) -> Vec<(QuotaTarget, Quota)> {
        let state = self.state.read();
        let found = of.into_iter().map(|of| (state.quota(&of), of));
        found.filter(|(quota, _)| *quota != Quota::default()).map(|(q, of)| (of, q)).collect()
    }

    /// The version of a setting; 0 if it was never set.
    pub fn setting_version(&self, of: &SettingKey) -> u64 {
        self.state.read().setting_version(of)
    }

    /// The live settings that are currently set.
    pub fn live_settings(&self) -> BTreeMap<String, String> {
        let state = self.state.read();
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        state.live_settings().map(owned).collect()
    }

    /// The version at which a live setting was last set or cleared; 0 if it never was.
    pub fn live_setting_version(&self, key: &str) -> u64 {
        self.state.read().live_setting_version(key)
    }

    /// Changes whenever a live setting does, except when it arrives in a snapshot.
    pub(crate) fn live_settings_changed(&self) -> watch::Receiver<u64> {
        self.signals.live_settings.subscribe()
    }
}

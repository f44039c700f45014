//! Live settings, which administrators change at run time. They are replicated, and override the
//! settings that each node was started with.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tracing::{info, warn};

use super::Replica;
use super::deletion_limits::{Decision, LimitsInForce};
use super::error::Error;
use super::propose::{next_version, unexpected};
use super::tunables::{Tunables, tunables};
use crate::machine::{Command, Outcome, PutLiveSetting};
use crate::settings::deletion::DeletionLimit;
use crate::settings::{Entry, name_servers};

/// Poll interval for settings that arrive in a snapshot, which sends no notification.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Replica {
    /// The settings currently in effect.
    pub fn tunables(&self) -> Arc<Tunables> {
        Arc::clone(&self.tunables.read())
    }

    /// Applies changes of the live settings and of the recorded limits. Runs until dropped.
    pub async fn follow_live_settings(self: Arc<Self>) {
        let mut changes = self.view.live_settings_changed();
        let mut seen_live = self.view.live_settings();
        let mut seen_limits = self.recorded_limits();
        self.apply_settings();
        loop {
            // The channel closes only with the state, and so does this task.
            let _ = tokio::time::timeout(POLL_INTERVAL, changes.changed()).await;
            let live = self.view.live_settings();
            let limits = self.recorded_limits();
            if live != seen_live || limits != seen_limits {
                self.apply_settings();
            }
            if live != seen_live {
                info!(settings = ?live, "settings changed at run time");
            }
            seen_live = live;
            seen_limits = limits;
        }
    }

    pub(super) fn apply_settings(&self) {
        self.limits.send_modify(|limits| *limits = self.put_in_force(limits.decision.clone()));
    }

    /// Puts the leader's decision in force, or with `None` returns to the recorded limits.
    pub(crate) fn decide_limits(&self, decision: Option<Decision>) {
        if self.limits().decision != decision {
            self.limits.send_modify(|limits| *limits = self.put_in_force(decision));
        }
    }

    /// Passes the current settings to their users. The caller has locked `self.limits`, so that
    /// older settings cannot overwrite newer ones.
    fn put_in_force(&self, decision: Option<Decision>) -> Arc<LimitsInForce> {
        let live = self.view.live_settings();
        let limits = self.limits_with(&live, decision);
        let mut effective = self.effective_config().overridden(&live);
        effective.config.tier.local_time = limits.duration(DeletionLimit::LocalTime);
        for (key, why) in &effective.refused {
            warn!(key, %why, "a replicated setting conflicts with this node's settings, and is ignored here");
        }

        self.name_servers.apply(&live);
        self.replica_reads.set_mode(effective.config.read.mode);
        if self.guards.set(&effective.config) {
            // Their messages may no longer be held.
            self.waiting.wake_all();
            self.readers.wake_all();
        }
        if let Some(tier) = &self.view.tier {
            tier.set_live_settings(&effective.config);
        }
        self.disk.set_eviction(
            limits.get(DeletionLimit::DiskHigh),
            limits.get(DeletionLimit::DiskReserve),
        );
        *self.tunables.write() = Arc::new(Tunables {
            retention: limits.retention(),
            transactions: limits.transactions(),
            ..tunables(&effective.config)
        });

        self.report_own_limits(&limits);
        Arc::new(limits)
    }

    /// Tells the other replicas and the metrics about the limits that this node was started with.
    fn report_own_limits(&self, in_force: &LimitsInForce) {
        let own = self.effective_config().config.deletion_limits();
        let shorter = in_force.shorter_among(&own);
        self.metrics.differences.set_shorter_limits(shorter.as_ref().map_or(0, Vec::len));

        let by_key = own.keys().map(|limit| (limit.key().to_owned(), own[limit]));
        self.regions().describe_limits(by_key.collect(), shorter);
    }

    /// Sets a key on all replicas, or with `None` reverts each to its own value.
    ///
    /// # Errors
    /// The key is unknown or cannot be changed at run time, or the value conflicts with other
    /// settings.
    pub async fn put_live_setting(
        &self,
        key: String,
        value: Option<String>,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.leading()?;
        self.catch_up(deadline).await?;
        let current = self.view.live_setting_version(&key);
        // A reset gives up an inherited limit, even one that is no live setting.
        let resets_limit = value.is_none() && DeletionLimit::with_key(&key).is_some();
        if !resets_limit {
            let checked =
                self.effective_config().check(&self.view.live_settings(), &key, value.as_deref());
            checked.map_err(|why| Error::LiveSetting { why: why.to_string() })?;
        }
        if key == name_servers::KEY {
            return self.put_name_servers(value, version, deadline).await;
        }

        let version = next_version(version, current);
        let put = PutLiveSetting { version, key: key.clone(), value: value.clone() };
        self.propose_live_setting(put, deadline).await?;
        info!(key, value, "setting changed by an administrator");
        Ok(())
    }

    pub(super) async fn propose_live_setting(
        &self,
        put: PutLiveSetting,
        deadline: Instant,
    ) -> Result<(), Error> {
        match self.propose(&Command::PutLiveSetting(put), deadline).await? {
            Outcome::Done => {}
            other => unexpected(&other),
        }
        self.apply_settings();
        Ok(())
    }

    /// Every setting of this node, and where its value comes from.
    pub(crate) fn config_entries(&self) -> Vec<Entry> {
        let own = self.effective_config().config.deletion_limits();
        let limits = self.limits();
        let live = self.view.live_settings();
        let mut entries = self.effective_config().entries(&live);
        for entry in &mut entries {
            limits.overrule(entry, &own);
            if entry.key == name_servers::KEY {
                self.name_servers.describe(entry, &live);
            }
        }
        entries
    }

    /// This node's values of the settings that should be equal on all replicas.
    pub(crate) fn shared_settings(&self) -> Vec<(&'static str, String)> {
        let config = self.effective_config().overridden(&self.view.live_settings()).config;
        let mut settings = config.shared_settings();
        // Setting it to its default lowers the limit of classic producers.
        if self.classic_max_delay() != config.max_delay {
            for (_, value) in settings.iter_mut().filter(|(key, _)| *key == "max_delay") {
                value.push_str(" by default");
            }
        }
        settings
    }
}

//! Live settings, which administrators change at run time. They are replicated, and override the
//! settings that each node was started with.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::units::{format_size, parse_size};
use tracing::{info, warn};

use super::Replica;
use super::error::Error;
use super::propose::{next_version, unexpected};
use super::tunables::{Tunables, tunables};
use crate::machine::{Command, Outcome, PutLiveSetting};
use crate::settings::Entry;

/// Poll interval for settings that arrive in a snapshot, which sends no notification.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

impl Replica {
    /// The settings currently in effect.
    pub(crate) fn tunables(&self) -> Arc<Tunables> {
        Arc::clone(&self.tunables.read().expect("no holder panics"))
    }

    /// Applies changes of the live settings. Runs until dropped.
    pub(crate) async fn follow_live_settings(self: Arc<Self>) {
        let mut changes = self.view.live_settings_changed();
        let mut seen = self.view.live_settings();
        loop {
            // The channel closes only with the state, and so does this task.
            let _ = tokio::time::timeout(POLL_INTERVAL, changes.changed()).await;
            let now = self.view.live_settings();
            if now != seen {
                self.apply_live_settings();
                info!(settings = ?now, "settings changed at run time");
                seen = now;
            }
        }
    }

    fn apply_live_settings(&self) {
        let effective = self.settings.book.overridden(&self.view.live_settings());
        self.replica_reads.set_mode(effective.config.read.mode);
        if let Some(tier) = &self.view.tier {
            tier.set_live_settings(&effective.config);
        }
        for (key, why) in &effective.refused {
            warn!(key, %why, "a replicated setting conflicts with this node's settings, and is ignored here");
        }
        let tunables = Arc::new(tunables(&effective.config));
        *self.tunables.write().expect("no holder panics") = tunables;
    }

    /// Sets a key on all replicas, or with `None` reverts each to its own value.
    ///
    /// # Errors
    /// The key is unknown or cannot be changed at run time, or the value conflicts with other
    /// settings.
    pub(crate) async fn put_live_setting(
        &self,
        key: String,
        value: Option<String>,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.leading()?;
        self.catch_up(deadline).await?;
        let current = self.view.live_setting_version(&key);
        let checked = self.settings.book.check(&self.view.live_settings(), &key, value.as_deref());
        checked.map_err(|why| Error::LiveSetting { why: why.to_string() })?;
        // Replicas of earlier releases read fewer spellings of a size.
        let size = value.as_deref().filter(|_| key == "log.retention_bytes");
        let value = size.and_then(|text| parse_size(text).ok()).map(format_size).or(value);
        let version = next_version(version, current);
        let put = PutLiveSetting { version, key: key.clone(), value: value.clone() };
        match self.propose(&Command::PutLiveSetting(put), deadline).await? {
            Outcome::Done => {}
            other => unexpected(&other),
        }
        self.apply_live_settings();
        info!(key, value, "setting changed by an administrator");
        Ok(())
    }

    /// Every setting of this node, and where its value comes from.
    pub(crate) fn config_entries(&self) -> Vec<Entry> {
        self.settings.book.entries(&self.view.live_settings())
    }

    /// The values in effect of the settings that should be equal on all replicas.
    pub(crate) fn shared_settings(&self) -> Vec<(&'static str, String)> {
        let config = self.settings.book.overridden(&self.view.live_settings()).config;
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

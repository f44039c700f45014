//! Live settings, which administrators change at run time. They are replicated, and override the
//! settings that each node was started with.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use proto::units::{format_size, parse_size};
use tokio::sync::watch;
use tracing::{info, warn};

use super::tunables::{Tunables, tunables};
use crate::{
    Error,
    engine::{Broker, Command, Outcome, View, unexpected},
    node::config::Entry,
    settings::commands::PutLiveSetting,
    settings::ops::put::next_version,
};

/// Poll interval for settings that arrive in a snapshot, which sends no notification.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

impl Broker {
    /// The settings currently in effect.
    pub fn tunables(&self) -> Arc<Tunables> {
        Arc::clone(&self.tunables.read().expect("no holder panics"))
    }

    /// Applies changes of the live settings. Runs until dropped.
    pub async fn follow_live_settings(self: Arc<Self>) {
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
    pub fn config_entries(&self) -> Vec<Entry> {
        self.settings.book.entries(&self.view.live_settings())
    }
}

impl View {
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
    pub fn live_settings_changed(&self) -> watch::Receiver<u64> {
        self.signals.live_settings.subscribe()
    }
}

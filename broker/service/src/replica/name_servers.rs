//! The NameServers that this node uses. A reload changes its own list, and `updateBrokerConfig`
//! overrides that on all replicas.
//!
//! The override also reaches a standby region, and a broker group that is restored for a drill.
//! They have NameServers of their own, which they must keep. So it is stored with the addresses
//! that it replaces, and applies only to a node whose own list has one of those or of the new ones.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::OnceLock;
use std::time::Instant;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::info;

use super::Replica;
use super::error::Error;
use super::propose::next_version;
use crate::machine::PutLiveSetting;
use crate::settings::name_servers::{KEY, NameServerList, REPLACED_KEY};
use crate::settings::{Addresses, EffectiveConfig, Entry};

type LiveSettings = BTreeMap<String, String>;

/// The checks of a new list that need the network. An error is the reason for the operator.
pub trait NameServerChecks: Debug + Send + Sync {
    /// Fails unless a NameServer responds at each address.
    fn check_addresses(&self, addresses: Vec<String>) -> BoxFuture<'_, Result<(), String>>;
}

#[derive(Debug)]
pub struct NameServers {
    own: Mutex<NameServerList>,
    in_force: watch::Sender<Vec<String>>,
    /// It is set before the node serves.
    pub checks: OnceLock<Box<dyn NameServerChecks>>,
}

impl NameServers {
    pub(super) fn new(effective: &EffectiveConfig) -> Self {
        let own = Mutex::new(effective.name_servers());
        Self { own, in_force: watch::Sender::default(), checks: OnceLock::new() }
    }

    /// The addresses in force.
    pub fn current(&self) -> Vec<String> {
        self.in_force.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Vec<String>> {
        self.in_force.subscribe()
    }

    /// The addresses of this node's own settings, as of its start or its last reload.
    pub fn own(&self) -> Vec<String> {
        self.own.lock().addresses.clone()
    }

    pub(super) fn apply(&self, live: &LiveSettings) {
        let own = self.own();
        let addresses = override_for(&own, live).unwrap_or(own);
        self.in_force.send_if_modified(|in_force| {
            let has_changed = *in_force != addresses;
            *in_force = addresses;
            has_changed
        });
    }

    /// Fills in the setting's value and origin for `getBrokerConfig`.
    pub(super) fn describe(&self, entry: &mut Entry, live: &LiveSettings) {
        let own = self.own.lock().clone();
        let list = override_for(&own.addresses, live).map_or(own, NameServerList::replicated);
        entry.value = list.addresses.join(",");
        entry.origin = list.origin;
    }

    /// Checks a list that is to replace the one in force. A NameServer that stays may be down.
    async fn check(&self, addresses: &[String]) -> Result<(), String> {
        let current = self.current();
        if addresses.is_empty() && !current.is_empty() {
            return Err("the list is empty, so no client would find this broker".to_owned());
        }

        let added = addresses.iter().filter(|address| !current.contains(address));
        let added = added.cloned().collect();
        match self.checks.get() {
            Some(checks) => checks.check_addresses(added).await,
            None => Ok(()),
        }
    }
}

impl Replica {
    /// Takes `reloaded` as this node's own list.
    ///
    /// # Errors
    /// The list is empty, has a new address without a NameServer, or would stay overridden.
    pub async fn reload_name_servers(&self, reloaded: NameServerList) -> Result<(), String> {
        if reloaded.addresses == self.name_servers.own() {
            return Ok(());
        }

        match override_for(&reloaded.addresses, &self.view.live_settings()) {
            Some(overriding) if !is_same_set(&overriding, &reloaded.addresses) => {
                return Err(format!(
                    "updateBrokerConfig has set it to {}; change it with that command, or give \
                     that value up with --own",
                    overriding.join(",")
                ));
            }
            Some(_) => {}
            None => self.name_servers.check(&reloaded.addresses).await?,
        }

        *self.name_servers.own.lock() = reloaded;
        self.apply_settings();
        Ok(())
    }

    /// Sets the override, or with `None` removes it. The caller has validated its notation.
    pub(super) async fn put_name_servers(
        &self,
        value: Option<String>,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        let own = self.name_servers.own();
        let wanted = value.as_deref().map(parse);
        let checked = match &wanted {
            Some(wanted) => self.check_override(wanted).await,
            None => self.name_servers.check(&own).await,
        };
        checked.map_err(|why| Error::LiveSetting { why: format!("{KEY} is unchanged: {why}") })?;

        let live = self.view.live_settings();
        let previous = override_for(&own, &live);
        let put = async |key: &str, value: Option<String>| {
            let version = next_version(version, self.view.live_setting_version(key));
            let setting = PutLiveSetting { version, key: key.to_owned(), value };
            self.propose_live_setting(setting, deadline).await
        };

        // Another region's override goes first, or it would apply here with the next step.
        if wanted.is_none() || previous.is_none() && live.contains_key(KEY) {
            put(KEY, None).await?;
        }
        if let Some(wanted) = wanted {
            // The other replicas' files may be at any of the earlier lists.
            let earlier = previous.map(|list| [list, stored(&live, REPLACED_KEY)].concat());
            put(REPLACED_KEY, Some(join_within_limit([own, earlier.unwrap_or_default()].concat())))
                .await?;
            put(KEY, Some(wanted.join(","))).await?;
        }

        info!(key = KEY, value, "setting changed by an administrator");
        Ok(())
    }

    async fn check_override(&self, wanted: &[String]) -> Result<(), String> {
        if self.name_servers.own().is_empty() {
            return Err("the leader has no NameServers of its own; set them in each replica's \
                        file, and reload it"
                .to_owned());
        }

        self.name_servers.check(wanted).await
    }
}

/// The replicated list, if it applies to a node whose own list is `own`.
fn override_for(own: &[String], live: &LiveSettings) -> Option<Vec<String>> {
    let addresses = stored(live, KEY);
    let replaced = stored(live, REPLACED_KEY);
    let applies = addresses.iter().chain(&replaced).any(|address| own.contains(address));

    (applies && !addresses.is_empty()).then_some(addresses)
}

fn stored(live: &LiveSettings, key: &str) -> Vec<String> {
    live.get(key).map(|text| parse(text)).unwrap_or_default()
}

fn parse(text: &str) -> Vec<String> {
    text.parse::<Addresses>().unwrap_or_default().0
}

fn is_same_set(one: &[String], other: &[String]) -> bool {
    one.len() == other.len() && one.iter().all(|address| other.contains(address))
}

/// Joins as many of the first distinct addresses as a live setting can hold.
fn join_within_limit(addresses: Vec<String>) -> String {
    let mut kept = Vec::new();
    let mut bytes = 0;
    for address in addresses {
        if !kept.contains(&address) && bytes + address.len() <= PutLiveSetting::MAX_BYTES {
            bytes += address.len() + 1;
            kept.push(address);
        }
    }
    kept.join(",")
}

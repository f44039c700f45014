//! The placement of a topic's message groups and deduplication keys. NameServers do not know it, so
//! an access point asks a leader: once for each version of the topic, and after a refused send.
//!
//! An outdated entry costs a round trip and no more, because leaders refuse what is not theirs.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::RwLock;
use proto::{
    BrokerName, Topic,
    admin::{QueueConfig, TopicKeys},
};

use super::queue_configs;
use crate::{Directory, TopicRoute, forward::forwarder::Forwarder};

/// Maximum entries; at the limit the cache is cleared.
const ENTRIES: usize = 65_536;
/// The pauses between the attempts of a send whose placement is changing. The first is skipped.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(160);
/// No attempt starts with less time than this.
const LAST_ATTEMPT: Duration = Duration::from_millis(400);

pub type Keys = Option<Arc<TopicKeys>>;

#[derive(Debug, Default)]
pub struct KeyCache {
    /// Avoids the lock while no topic is known to have keys.
    has_keys: AtomicBool,
    entries: RwLock<HashMap<Topic, Entry>>,
}

#[derive(Debug, Clone, Default)]
struct Entry {
    keys: Keys,
    /// The topic's version in the directory when a leader last responded, and at that leader.
    versions: Option<Versions>,
    /// Held during a fetch, so that waiting requests share its result. Has the end of the last one.
    fetching: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Debug, Clone, Copy)]
struct Versions {
    route: u64,
    leader: u64,
}

impl Entry {
    fn is_of(&self, route: &TopicRoute) -> bool {
        self.versions.is_some_and(|versions| versions.route == route.version)
    }
}

impl KeyCache {
    /// The keys as they were last fetched, of whatever version.
    fn last_known(&self, topic: &Topic) -> Keys {
        if !self.has_keys.load(Ordering::Relaxed) {
            return None;
        }
        self.entries.read().get(topic)?.keys.clone()
    }

    /// The keys of the topic's version in the directory, if they were fetched already.
    pub fn cached(&self, directory: &dyn Directory, topic: &Topic) -> Keys {
        self.last_known(topic)?;
        let route = directory.topic(topic)?;
        self.entry(topic).filter(|entry| entry.is_of(&route))?.keys
    }

    /// The keys of this version of the topic, if a leader responds.
    pub(crate) async fn current(&self, forwarder: &Forwarder, route: &TopicRoute) -> Keys {
        match self.entry(&route.topic).filter(|entry| entry.is_of(route)) {
            Some(entry) => entry.keys,
            // Boxed, so that the future of every send stays small.
            None => Box::pin(self.refresh(forwarder, route, None)).await,
        }
    }

    /// Like [`Self::current`] for a topic that is known to have keys. Does not ask about others.
    pub async fn current_if_known(&self, forwarder: &Forwarder, route: &TopicRoute) -> Keys {
        self.last_known(&route.topic)?;
        self.current(forwarder, route).await
    }

    /// Asks the broker group that has refused a send, which may be ahead of the route; or else all.
    pub async fn refresh(
        &self,
        forwarder: &Forwarder,
        route: &TopicRoute,
        refuser: Option<&BrokerName>,
    ) -> Keys {
        let began = Instant::now();
        let fetching = self.update(&route.topic, |_| ()).fetching;
        let mut last_fetch = fetching.lock().await;
        if last_fetch.is_some_and(|ended| ended > began) {
            return self.last_known(&route.topic);
        }
        let fetched = match refuser {
            Some(group) => queue_configs::fetch(forwarder, &route.topic, group).await,
            None => fetch_newest(forwarder, route).await,
        };
        *last_fetch = Some(Instant::now());
        let entry = self.update(&route.topic, |entry| {
            let Some(QueueConfig { version, keys, .. }) = fetched else { return };
            let known = entry.versions.filter(|_| entry.is_of(route));
            if known.is_none_or(|known| known.leader < version) {
                self.has_keys.fetch_or(keys.is_some(), Ordering::Relaxed);
                entry.keys = keys.map(Arc::new);
                entry.versions = Some(Versions { route: route.version, leader: version });
            }
        });
        entry.keys
    }

    fn entry(&self, topic: &Topic) -> Option<Entry> {
        self.entries.read().get(topic).cloned()
    }

    fn update(&self, topic: &Topic, change: impl FnOnce(&mut Entry)) -> Entry {
        let mut entries = self.entries.write();
        if entries.len() >= ENTRIES {
            entries.clear();
        }
        let entry = entries.entry(topic.clone()).or_default();
        change(entry);
        entry.clone()
    }
}

/// The first response that is as new as the route, or else the newest.
pub(crate) async fn fetch_newest(forwarder: &Forwarder, route: &TopicRoute) -> Option<QueueConfig> {
    let mut calls = FuturesUnordered::new();
    for (group, _) in &route.placement {
        calls.push(queue_configs::fetch(forwarder, &route.topic, group));
    }
    let mut older = Vec::new();
    while let Some(response) = calls.next().await {
        match response {
            Some(config) if config.version >= route.version => return Some(config),
            response => older.extend(response),
        }
    }
    older.into_iter().max_by_key(|config| config.version)
}

/// Spaces the attempts of a send that leaders refuse while its topic's placement changes.
#[derive(Debug)]
pub struct Pauses {
    next: Duration,
    until: Instant,
}

impl Pauses {
    /// For at most `hold`, and within the send's deadline.
    pub fn new(deadline: Instant, hold: Duration) -> Self {
        let now = Instant::now();
        let remaining = deadline.saturating_duration_since(now).saturating_sub(LAST_ATTEMPT);
        Self { next: Duration::ZERO, until: now + remaining.min(hold).max(FIRST_PAUSE) }
    }

    /// Returns whether there is time for another attempt.
    pub async fn wait(&mut self) -> bool {
        let pause = self.next;
        self.next = (pause * 2).clamp(FIRST_PAUSE, MAX_PAUSE);
        let has_time = Instant::now() + pause < self.until;
        if has_time && !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        has_time
    }
}

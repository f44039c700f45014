//! The registry with its clock, and the published view that requests are served from.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use gateway::{Directory, SharedDirectory, TopicRoute, directory::View};
use proto::{
    Topic,
    registry::{self, RegisterRequest, RegisterResponse, SnapshotResponse, UnregisterRequest},
};
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};
use tracing::info;

#[doc(hidden)]
pub use self::WatchCursor as Told;
use crate::registry::Registry;

/// Interval between checks for timed-out nodes.
const EXPIRE_INTERVAL: Duration = Duration::from_millis(500);

/// The version and topics that were last sent to a watcher.
#[derive(Debug)]
pub struct WatchCursor {
    version: u64,
    topics: Arc<HashMap<Topic, Arc<TopicRoute>>>,
}

fn is_wanted(cluster: &str, name: &str) -> bool {
    cluster.is_empty() || cluster == name
}

/// The in-memory state of a NameServer; nothing is persisted.
#[derive(Debug)]
pub struct State {
    registry: Mutex<Registry>,
    directory: Arc<SharedDirectory>,
    boot_id: u64,
    closing: watch::Sender<bool>,
}

impl State {
    /// Creates an empty state. `boot_id` identifies this start of the process.
    pub fn new(boot_id: u64) -> Self {
        Self {
            registry: Mutex::default(),
            directory: Arc::default(),
            boot_id,
            closing: watch::Sender::new(false),
        }
    }

    /// The view for the access point.
    pub fn directory(&self) -> &Arc<SharedDirectory> {
        &self.directory
    }

    /// See [`Registry::register`].
    pub fn register(&self, report: &RegisterRequest) -> RegisterResponse {
        let response = self.change(|registry| registry.register(Instant::now(), report));
        let view = self.directory.view();
        let leader = view.groups.get(report.broker_name.as_str()).and_then(|it| it.leader_id);
        if response.refused.is_empty() && leader == Some(report.node_id) {
            self.directory.set_remoting_address(&report.broker_name, &report.remoting_address);
        }
        response
    }

    /// See [`Registry::unregister`].
    pub fn unregister(&self, request: &UnregisterRequest) {
        let UnregisterRequest { broker_name, node_id, .. } = request;
        info!(%broker_name, node_id, "node deregistered");
        self.change(|registry| registry.unregister(request));
    }

    /// Publishes under the lock, so that views are published in the order of the changes.
    fn change<T>(&self, change: impl FnOnce(&mut Registry) -> T) -> T {
        let mut registry = self.registry.lock().expect("no holder panics");
        let result = change(&mut registry);
        self.directory.publish(registry.view());
        result
    }

    /// The groups and topics of `cluster`, or of all clusters if it is empty, with the addresses
    /// for the listener at index `listener`.
    pub fn snapshot(&self, cluster: &str, listener: usize) -> SnapshotResponse {
        // Read the version first: a concurrent change is then sent again instead of missed.
        let version = *self.directory.changed().borrow();
        let view = self.directory.view();
        let mut snapshot = self.groups(cluster, listener, version, &view);
        snapshot.topics = self.topics(cluster, &view);
        snapshot
    }

    /// The changes since `cursor`, and the next cursor. Without a cursor, a full snapshot.
    pub fn changes_since(
        &self,
        cluster: &str,
        listener: usize,
        cursor: Option<&WatchCursor>,
    ) -> (SnapshotResponse, WatchCursor) {
        let version = *self.directory.changed().borrow();
        let view = self.directory.view();
        let topics_same = cursor.is_some_and(|cursor| Arc::ptr_eq(&cursor.topics, &view.topics));
        let mut changes = if cursor.is_some_and(|cursor| cursor.version == version) {
            SnapshotResponse { version, boot_id: self.boot_id, ..SnapshotResponse::default() }
        } else {
            self.groups(cluster, listener, version, &view)
        };
        changes.topics_same = topics_same;
        if !topics_same {
            changes.topics = self.topics(cluster, &view);
        }
        (changes, WatchCursor { version, topics: Arc::clone(&view.topics) })
    }

    /// The topics of a cluster, or of all when the name is empty.
    fn topics(&self, cluster: &str, view: &View) -> Vec<registry::TopicRoute> {
        let routes = match cluster {
            "" => Arc::clone(&view.topics),
            _ => Arc::new(self.registry.lock().expect("no holder panics").routes_of(cluster)),
        };
        let mut topics: Vec<_> = routes.values().map(|topic| topic.to_wire()).collect();
        topics.sort_by(|a, b| a.topic.cmp(&b.topic));
        topics
    }

    fn groups(
        &self,
        cluster: &str,
        listener: usize,
        version: u64,
        view: &View,
    ) -> SnapshotResponse {
        let groups = view.groups.values().filter(|group| is_wanted(cluster, &group.cluster));
        let groups = groups.map(|group| {
            let remoting_address =
                self.directory.remoting_address(&group.broker_name).unwrap_or_default();
            registry::GroupRoute { remoting_address, ..group.to_wire(listener) }
        });
        SnapshotResponse {
            version,
            groups: groups.collect(),
            boot_id: self.boot_id,
            ..SnapshotResponse::default()
        }
    }

    /// The number of live nodes.
    pub fn nodes(&self) -> usize {
        self.registry.lock().expect("no holder panics").nodes()
    }

    /// Removes timed-out nodes periodically. Never returns.
    pub async fn expire(&self) {
        let mut ticks = interval(EXPIRE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let dead = self.change(|registry| registry.expire(Instant::now()));
            if dead > 0 {
                info!(dead, "nodes timed out");
            }
        }
    }

    /// Ends the streams that would otherwise keep the server from stopping.
    pub fn close(&self) {
        self.closing.send_replace(true);
    }

    /// Becomes true when the NameServer is about to stop.
    pub fn closing(&self) -> watch::Receiver<bool> {
        self.closing.subscribe()
    }
}

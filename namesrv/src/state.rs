//! The registry with its clock, and the published view that requests are served from.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use gateway_core::{
    Directory, SharedDirectory,
    directory::{TopicUpdate, View},
};
use parking_lot::Mutex;
use proto::registry::{
    self, RegisterRequest, RegisterResponse, SnapshotResponse, UnregisterRequest,
};
use proto::standby_rpc::{MissingGroup, RegisteredStandby};
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};
use tracing::info;

use crate::{
    change_log::ChangeLog,
    registry::{Registry, StandbyReport},
};

/// Interval between checks for timed-out nodes.
const EXPIRE_INTERVAL: Duration = Duration::from_millis(500);

/// The version and topics that were last sent to a watcher.
#[derive(Debug)]
pub(crate) struct WatchCursor {
    version: u64,
    /// The position in the change log.
    topics: u64,
}

fn is_wanted(cluster: &str, name: &str) -> bool {
    cluster.is_empty() || cluster == name
}

/// The in-memory state of a NameServer; nothing is persisted.
#[derive(Debug)]
pub struct State {
    registry: Mutex<Registry>,
    /// Locked only under `registry`.
    change_log: Mutex<ChangeLog>,
    directory: Arc<SharedDirectory>,
    boot_id: u64,
    closing: watch::Sender<bool>,
}

impl State {
    /// Creates an empty state. `boot_id` identifies this start of the process.
    pub fn new(boot_id: u64) -> Self {
        Self {
            registry: Mutex::default(),
            change_log: Mutex::default(),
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
    #[cfg(test)]
    pub(crate) fn register(&self, report: &RegisterRequest) -> RegisterResponse {
        self.register_since(report, None, None)
    }

    /// See [`Registry::register_since`].
    pub(crate) fn register_since(
        &self,
        report: &RegisterRequest,
        base: Option<u64>,
        standby: Option<StandbyReport>,
    ) -> RegisterResponse {
        // A standby passes on its leader's address.
        let speaks_for = if standby.is_some() { report.leader_id } else { report.node_id };
        let response =
            self.change(|registry| registry.register_since(Instant::now(), report, base, standby));
        if response.refused.is_empty() {
            self.note_remoting_address(report, speaks_for);
        }
        response
    }

    /// See [`Registry::record_fetched`].
    pub(crate) fn register_fetched(&self, report: &RegisterRequest) {
        if self.change(|registry| registry.record_fetched(Instant::now(), report)) {
            self.note_remoting_address(report, report.node_id);
        }
    }

    /// The leader decides the address. Until it has registered here, any replica's address will do:
    /// without one, clients would get the leader's own, and keep it for 30 s.
    fn note_remoting_address(&self, report: &RegisterRequest, speaks_for: u64) {
        let Ok(name) = report.broker_name.parse() else { return };
        let Some(group) = self.directory.group(&name) else { return };

        let is_leader = |node_id| group.leader_id == Some(node_id);
        let has_leader_registered =
            group.members.iter().any(|member| member.alive && is_leader(member.node_id));
        let is_unknown = !has_leader_registered && self.directory.remoting_address(&name).is_none();

        if is_leader(speaks_for) || is_unknown {
            self.directory.set_remoting_address(&report.broker_name, &report.remoting_address);
        }
    }

    /// See [`Registry::unregister`].
    pub(crate) fn unregister(&self, request: &UnregisterRequest) {
        let UnregisterRequest { broker_name, node_id, .. } = request;
        info!(%broker_name, node_id, "node deregistered");
        self.change(|registry| registry.unregister(request));
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Registry) -> T) -> T {
        let registry = self.registry.lock();
        read(&registry)
    }

    /// Publishes under the lock, so that views are published in the order of the changes.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Registry) -> T) -> T {
        let mut registry = self.registry.lock();
        let result = change(&mut registry);
        self.directory.set_standbys(registry.standby_addresses());
        let changed = registry.take_changed();
        match &changed {
            Some(topics) => self
                .directory
                .publish_changes(registry.group_views(), registry.routes("", Some(topics))),
            None => self.directory.publish(registry.view()),
        }
        self.change_log.lock().record(changed);
        result
    }

    /// The groups and topics of `cluster`, or of all clusters if it is empty, with the addresses
    /// for the listener at index `listener`.
    pub(crate) fn snapshot(&self, cluster: &str, listener: usize) -> SnapshotResponse {
        self.next_response(cluster, listener, None, false).0
    }

    /// The changes since `cursor`, and the next cursor. Without a cursor, a full snapshot. A
    /// watcher that `accepts_changes` gets only the changed topics.
    pub(crate) fn next_response(
        &self,
        cluster: &str,
        listener: usize,
        cursor: Option<&WatchCursor>,
        accepts_changes: bool,
    ) -> (SnapshotResponse, WatchCursor) {
        let registry = self.registry.lock();
        // Read the version first: a concurrent change is then sent again instead of missed.
        let version = *self.directory.changed().borrow();
        if let Some(cursor) = cursor.filter(|cursor| cursor.version == version) {
            let keepalive = SnapshotResponse {
                version,
                boot_id: self.boot_id,
                topics_same: true,
                ..SnapshotResponse::default()
            };
            return (keepalive, WatchCursor { version, topics: cursor.topics });
        }
        let view = self.directory.view();
        let mut response = self.groups(cluster, listener, version, &view);
        let log = self.change_log.lock();
        let changed = cursor.and_then(|cursor| log.since(cursor.topics));
        let changed = changed.filter(|topics| accepts_changes || topics.is_empty());
        let next = WatchCursor { version, topics: log.end() };
        drop(log);
        let routes = if changed.is_none() && cluster.is_empty() {
            // Many clients may ask for this at once, and registrations must not wait for them.
            drop(registry);
            view.topics
                .iter()
                .map(|(name, topic)| (name.clone(), Some(Arc::clone(topic))))
                .collect()
        } else {
            let routes = registry.routes(cluster, changed.as_ref());
            drop((view, registry));
            routes
        };
        response.topics_same = changed.is_some();
        response.topics = TopicUpdate::new(routes, changed.is_none()).to_wire();
        (response, next)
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

    /// The nodes that are not active, with their addresses for the listener at index `listener`.
    pub(crate) fn standbys(&self, listener: usize) -> Vec<RegisteredStandby> {
        self.registry.lock().standbys(listener)
    }

    /// The broker groups that have no replica in this region.
    pub(crate) fn missing_groups(&self) -> Vec<MissingGroup> {
        self.read(|registry| registry.missing_groups(Instant::now(), &self.directory.groups()))
    }

    /// The number of live nodes.
    pub(crate) fn nodes(&self) -> usize {
        self.registry.lock().nodes()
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
    pub(crate) fn close(&self) {
        self.closing.send_replace(true);
    }

    /// Becomes true when the NameServer is about to stop.
    pub(crate) fn closing(&self) -> watch::Receiver<bool> {
        self.closing.subscribe()
    }
}

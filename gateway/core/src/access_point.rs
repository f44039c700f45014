//! The state of an access point, without the type parameters of [`crate::Gateway`].

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, AtomicUsize},
};

use tokio::{sync::watch, task::JoinSet};

use crate::{
    Config, Directory, Hops, Local, Security,
    auth::Authorizer,
    capacity::Capacity,
    clients::{open_sessions::OpenSessions, registry::Registry, verifications::Verifications},
    forward::{channels::Channels, delivery_reports::DeliveryReports, forwarder::Forwarder},
    listener::diversion::Diversion,
    routing::{
        consumer_groups::GroupSettingsCache, queue_configs::QueueConfigCache, suspects::Suspects,
        topic_keys::KeyCache, topics::TopicCache,
    },
};

/// A handle to a running access point. `routing` and `grpc` implement its operations.
#[derive(Clone)]
pub struct AccessPoint {
    pub inner: Arc<State>,
    /// Aborted when the last handle is dropped. Kept outside [`State`], which the tasks hold.
    _tasks: Arc<JoinSet<()>>,
}

impl AccessPoint {
    pub(crate) fn new(inner: Arc<State>, tasks: JoinSet<()>) -> Self {
        Self { inner, _tasks: Arc::new(tasks) }
    }

    pub fn local(&self) -> &dyn Local {
        &*self.inner.forwarder.local
    }

    pub fn directory(&self) -> &dyn Directory {
        &*self.inner.forwarder.directory
    }
}

/// State shared by requests and background tasks.
pub struct State {
    pub config: Config,
    pub authorizer: Option<Arc<Authorizer>>,
    pub capacity: Arc<Capacity>,
    pub forwarder: Forwarder,
    pub(crate) registry: Registry,
    /// Registered connections of classic clients.
    pub classic_clients: Arc<AtomicUsize>,
    /// Each open remoting connection holds a receiver.
    pub classic_connections: watch::Sender<()>,
    pub(crate) reports: Arc<DeliveryReports>,
    pub(crate) topics: TopicCache,
    pub(crate) consumer_groups: GroupSettingsCache,
    pub queue_configs: QueueConfigCache,
    pub topic_keys: KeyCache,
    /// Round-robin counter over a topic's broker groups, for requests without a message id.
    pub(crate) turn: AtomicU64,
    /// Broker groups that recently failed to respond.
    pub(crate) suspects: Suspects,
    /// False on a standby, which serves only operators and other nodes.
    pub serves_clients: Arc<AtomicBool>,
    pub diversion: Arc<Diversion>,
    pub(crate) sessions: OpenSessions,
    pub(crate) verifications: Verifications,
    closing: watch::Sender<bool>,
    /// Changes whenever the clients that are connected now should go to another node.
    releases: watch::Sender<()>,
}

impl State {
    pub(crate) fn new(
        security: &Security,
        config: Config,
        capacity: Arc<Capacity>,
        local: Arc<dyn Local>,
        directory: Arc<dyn Directory>,
    ) -> Self {
        Self {
            authorizer: security.authorizer().cloned(),
            registry: Registry::new(
                config.clients_max,
                security.authorizer().is_some_and(|authorizer| authorizer.enforces()),
            ),
            classic_clients: Arc::default(),
            classic_connections: watch::Sender::new(()),
            reports: Arc::new(DeliveryReports::new(config.boot_id)),
            config,
            forwarder: Forwarder {
                local,
                directory,
                channels: Channels::new(security.transport().clone()),
                hops: Hops::default(),
                polls: Arc::clone(&capacity.forwarded_polls),
            },
            capacity,
            topics: TopicCache::default(),
            consumer_groups: GroupSettingsCache::default(),
            queue_configs: QueueConfigCache::default(),
            topic_keys: KeyCache::default(),
            turn: AtomicU64::new(0),
            suspects: Suspects::default(),
            serves_clients: Arc::new(AtomicBool::new(true)),
            diversion: Arc::clone(&security.diversion),
            sessions: OpenSessions::default(),
            verifications: Verifications::default(),
            closing: watch::Sender::new(false),
            releases: watch::Sender::new(()),
        }
    }

    /// Signals that this node is about to stop.
    pub(crate) fn close(&self) {
        self.closing.send_replace(true);
        self.release_clients();
    }

    /// Ends the connections of all clients in an orderly way. New connections are served.
    pub(crate) fn release_clients(&self) {
        self.releases.send_replace(());
    }

    /// Returns at the next release of clients after this call, and at once on a node that stops.
    pub fn released(&self) -> impl Future<Output = ()> + use<> {
        let mut releases = self.releases.subscribe();
        let is_closing = self.is_closing();
        async move {
            if !is_closing {
                // A dropped gateway counts as closed.
                let _ = releases.changed().await;
            }
        }
    }

    pub fn is_closing(&self) -> bool {
        *self.closing.borrow()
    }

    /// Returns when this node is about to stop, or the gateway is gone.
    pub fn closed(&self) -> impl Future<Output = ()> + use<> {
        let mut closing = self.closing.subscribe();
        async move { drop(closing.wait_for(|closing| *closing).await) }
    }
}

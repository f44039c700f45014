//! An access point, which serves any client request on any node.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use proto::BrokerName;
use tokio::{sync::watch, task::JoinSet};

use crate::{
    Config, Directory, Hops, Local, ReadIndexClient, Security, SuccessionClient,
    auth::Authorizer,
    capacity::Capacity,
    clients::{
        denials, open_sessions::OpenSessions, registry::Registry, session,
        verifications::Verifications,
    },
    directory::prefetch,
    forward::{channels::Channels, delivery_reports::DeliveryReports, forwarder::Forwarder},
    listener::diversion::Diversion,
    routing::{
        consumer_groups::GroupSettingsCache, queue_configs::QueueConfigCache, suspects::Suspects,
        topic_keys::KeyCache, topics::TopicCache,
    },
};

/// A running access point. `routing` and `grpc` implement its operations. Clones share its state;
/// its leader sessions end when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Gateway {
    pub inner: Arc<State>,
    /// Aborted when the last handle is dropped. Kept outside [`State`], which the tasks hold.
    _tasks: Arc<JoinSet<()>>,
}

impl Gateway {
    /// Starts the access point, which keeps a session with every leader in the directory, and syncs
    /// users from them. Serve it through [`crate::server::Services`]. Must be called within a tokio
    /// runtime.
    pub fn start(
        security: &Security,
        config: Config,
        capacity: Arc<Capacity>,
        local: Arc<dyn Local>,
        directory: Arc<dyn Directory>,
    ) -> Self {
        let state = Arc::new(State::new(security, config, capacity, local, directory));

        let mut tasks = JoinSet::new();
        tasks.spawn(session::run_all(Arc::clone(&state)));
        tasks.spawn(session::expire(Arc::clone(&state)));
        tasks.spawn(denials::report(Arc::clone(&state)));
        tasks.spawn(prefetch::run(Arc::clone(&state.forwarder.directory)));
        Self { inner: state, _tasks: Arc::new(tasks) }
    }

    /// This node's own broker.
    pub fn local(&self) -> &dyn Local {
        &*self.inner.forwarder.local
    }

    /// The directory that this access point routes by.
    pub fn directory(&self) -> &dyn Directory {
        &*self.inner.forwarder.directory
    }

    /// The number of clients currently known to this access point.
    pub fn clients(&self) -> usize {
        self.inner.registry.lock().len() + self.inner.classic_clients.load(Ordering::Relaxed)
    }

    /// The number of open remoting connections.
    pub fn classic_connections(&self) -> usize {
        self.inner.classic_connections.receiver_count()
    }

    /// Whether this access point is connected to a leader of the broker group.
    pub fn has_session(&self, group: &BrokerName) -> bool {
        self.inner.sessions.contains(group)
    }

    /// The counter of requests forwarded to other nodes.
    pub fn hops(&self) -> &Hops {
        &self.inner.forwarder.hops
    }

    /// The budgets of this node.
    pub fn capacity(&self) -> &Capacity {
        &self.inner.capacity
    }

    /// A client that finds leaders as this access point does.
    pub fn read_index_client(&self) -> ReadIndexClient {
        ReadIndexClient(self.clone())
    }

    /// A client that finds leaders as this access point does.
    pub fn succession_client(&self) -> SuccessionClient {
        SuccessionClient(self.clone())
    }

    /// Ends the connections of all clients in an orderly way, so that they dial again.
    pub fn release_clients(&self) {
        self.inner.releases.send_replace(());
    }

    /// Sets whether clients are served. If not, those that are connected are released.
    pub fn serve_clients(&self, serves: bool) {
        if self.inner.serves_clients.swap(serves, Ordering::Relaxed) && !serves {
            self.release_clients();
        }
    }

    /// Sets whether a NameServer sends its clients to their next address. It must be called several
    /// times a second, since it does so in cycles.
    pub fn divert_clients(&self, diverts: bool) {
        if self.inner.diversion.update(diverts) {
            self.release_clients();
        }
    }

    /// Signals that this node is about to stop. It ends all Telemetry streams, so that a graceful
    /// shutdown can complete. Clients reopen them on another node.
    pub fn close(&self) {
        self.inner.closing.send_replace(true);
        self.release_clients();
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
    fn new(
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

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State").field("config", &self.config).finish_non_exhaustive()
    }
}

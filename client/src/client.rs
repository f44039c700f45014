//! State that producers and consumers share: connections, routes, sessions and health.

use std::{
    collections::{BTreeSet, HashMap},
    future::Future,
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock},
    time::{Duration, Instant},
};

use proto::{ClientId, header, v2};
use tokio::{
    sync::{Notify, mpsc, watch},
    time::timeout,
};
use tonic::{Request, Response, Status, metadata::MetadataValue};
use tracing::{debug, warn};

use crate::{
    ClientConfig, Error, FilterExpression, Outcome,
    address::Address,
    error::check,
    health::Health,
    pool::{Messaging, Pool},
    route::{Route, RoutedQueue},
    settings::{Role, ServerSettings},
    topology::Topology,
};

/// Maximum number of cached routes. Beyond it, routes are fetched again on use.
const MAX_ROUTES: usize = 4096;
/// Maximum number of transaction checks queued for the checker.
const MAX_QUEUED_CHECKS: usize = 256;
/// How much longer than the server's deadline the client waits, for the response to arrive.
const RESPONSE_MARGIN: Duration = Duration::from_millis(500);
/// Minimum interval between warnings about denied background calls.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A broker's check of a transaction that its producer left open.
#[derive(Debug)]
pub(crate) struct TransactionCheck {
    pub(crate) message: v2::Message,
    pub(crate) transaction_id: String,
    /// The address that sent the check, and that gets the resolution.
    pub(crate) address: Address,
}

/// One client, as the cluster identifies it.
pub(crate) struct Client {
    pub(crate) config: ClientConfig,
    pub(crate) id: ClientId,
    pub(crate) pool: Pool,
    pub(crate) role: watch::Sender<Role>,
    /// The server's settings; `None` until they have arrived.
    pub(crate) server_settings: watch::Sender<Option<ServerSettings>>,
    /// The last error of a Telemetry stream.
    pub(crate) session_error: watch::Sender<Option<Error>>,
    pub(crate) checks: mpsc::Sender<TransactionCheck>,
    /// Triggers an immediate route refresh.
    pub(crate) refresh: Notify,
    pub(crate) topology: RwLock<Topology>,
    /// The subscriptions of a lite consumer.
    lite_topics: Mutex<BTreeSet<String>>,
    avoid_slow: bool,
    access: Mutex<Vec<Address>>,
    health: Mutex<Health>,
    /// Health of broker groups, regardless of the address used to reach them.
    groups: Mutex<Health>,
    routes: Mutex<HashMap<String, Arc<Route>>>,
    sessions: Mutex<HashMap<Address, watch::Sender<bool>>>,
    last_warning: Mutex<Option<Instant>>,
    stop: watch::Sender<bool>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No critical section leaves the data partly updated.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Client {
    /// Validates the settings and discovers the access points. Starts no task.
    pub(crate) async fn new(
        config: ClientConfig,
        role: Role,
        avoid_slow: bool,
    ) -> Result<(Arc<Self>, mpsc::Receiver<TransactionCheck>), Error> {
        let id = config.check()?;
        if let Some(group) = role.group() {
            group.parse::<proto::ConsumerGroup>()?;
        }
        let pool = Pool::new(&config)?;
        let access = config.discovery.find().await?;
        let (checks, check_receiver) = mpsc::channel(MAX_QUEUED_CHECKS);
        let client = Arc::new(Self {
            id,
            pool,
            role: watch::Sender::new(role),
            server_settings: watch::Sender::new(None),
            session_error: watch::Sender::new(None),
            last_warning: Mutex::default(),
            checks,
            refresh: Notify::new(),
            topology: RwLock::default(),
            lite_topics: Mutex::default(),
            avoid_slow,
            access: Mutex::new(access),
            health: Mutex::default(),
            groups: Mutex::default(),
            routes: Mutex::default(),
            sessions: Mutex::default(),
            stop: watch::Sender::new(false),
            config,
        });
        Ok((client, check_receiver))
    }

    /// Logs an access denial of a background call, whose error reaches no caller.
    pub(crate) fn warn_if_denied(&self, error: &Error) {
        if !error.is_access_denied() {
            return;
        }
        let mut last = lock(&self.last_warning);
        if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            warn!(%error, "access denied; retrying until it is granted");
        }
    }

    pub(crate) fn settings(&self) -> ServerSettings {
        self.server_settings.borrow().clone().unwrap_or_default()
    }

    /// Becomes true when the client is closed.
    pub(crate) fn stopped(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.stop.borrow()
    }

    /// Stops all background tasks. In-flight calls continue.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
        for session in lock(&self.sessions).values() {
            session.send_replace(true);
        }
    }

    /// Deregisters, so that the cluster need not wait for a timeout, and stops all background
    /// tasks.
    pub(crate) async fn close(&self) {
        if self.is_closed() {
            return;
        }
        let group = self.role.borrow().group().map(|group| self.config.resource(group));
        for address in self.sessions() {
            let request = v2::NotifyClientTerminationRequest { group: group.clone() };
            let wait = self.config.request_timeout;
            let result = self
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.notify_client_termination(request).await
                })
                .await;
            if let Err(error) = result {
                debug!(%address, %error, "failed to deregister");
            }
        }
        self.stop();
    }

    pub(crate) fn lite_topics(&self) -> MutexGuard<'_, BTreeSet<String>> {
        lock(&self.lite_topics)
    }

    // Calls.

    /// Builds a request with the headers that every server requires.
    pub(crate) fn request<T>(&self, message: T, deadline: Duration) -> Request<T> {
        let mut request = Request::new(message);
        let headers = request.metadata_mut();
        if let Ok(id) = self.id.as_str().parse() {
            headers.insert(header::CLIENT_ID, id);
        }
        headers.insert(header::LANGUAGE, MetadataValue::from_static("RUST"));
        headers.insert(
            header::CLIENT_VERSION,
            MetadataValue::from_static(concat!("5.9.", env!("CARGO_PKG_VERSION_PATCH"))),
        );
        headers.insert(header::PROTOCOL, MetadataValue::from_static("v2"));
        if !self.config.namespace.is_empty()
            && let Ok(namespace) = self.config.namespace.parse()
        {
            headers.insert(header::NAMESPACE, namespace);
        }
        if let Some(credentials) = &self.config.credentials {
            credentials.sign(headers);
        }
        request.set_timeout(deadline);
        request
    }

    /// Makes one call to one address. `wait` is the server's deadline.
    pub(crate) async fn unary<Q, A, F>(
        &self,
        address: &Address,
        message: Q,
        wait: Duration,
        rpc: impl FnOnce(Messaging, Request<Q>) -> F,
    ) -> Result<A, Error>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        proto::net::first_lookup(address.as_str()).await;
        let messaging = self.pool.messaging(address)?;
        let start = Instant::now();
        let response =
            timeout(wait + RESPONSE_MARGIN, rpc(messaging, self.request(message, wait))).await;
        let result = match response {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(Error::transport(address.as_str(), status)),
            Err(_) => Err(Error::Timeout { address: address.to_string(), waited: wait }),
        };
        match &result {
            Ok(_) => self.record_success(address, start.elapsed()),
            Err(_) => self.record_failure(address),
        }
        result
    }

    /// Tries the addresses in order of health until one responds. Only for idempotent calls. `rpc`
    /// must check the status in the response.
    pub(crate) async fn with_failover<A, F>(
        &self,
        mut addresses: Vec<Address>,
        rpc: impl Fn(Address) -> F,
    ) -> Result<A, Error>
    where
        F: Future<Output = Result<A, Error>>,
    {
        self.sort_by_health(&mut addresses);
        let mut end = Error::NoAccessPoint;
        for address in addresses {
            match rpc(address).await {
                Err(error) if error.is_address_fault() || error.outcome() == Outcome::NotDone => {
                    end = error;
                }
                response => return response,
            }
        }
        Err(end)
    }

    // Health.

    pub(crate) fn record_success(&self, address: &Address, latency: Duration) {
        lock(&self.health).record_success(
            address.as_str(),
            latency,
            self.avoid_slow,
            Instant::now(),
        );
    }

    pub(crate) fn record_failure(&self, address: &Address) {
        lock(&self.health).record_failure(address.as_str(), Instant::now());
        if let Ok(mut topology) = self.topology.write() {
            topology.forget_leader(address);
        }
        self.refresh.notify_one();
    }

    pub(crate) fn sort_by_health(&self, addresses: &mut [Address]) {
        lock(&self.health).order(addresses, Instant::now());
    }

    /// Records a successful send to a broker group.
    pub(crate) fn record_group_success(&self, queue: &RoutedQueue, latency: Duration) {
        let name = queue.queue.broker_name();
        lock(&self.groups).record_success(name, latency, self.avoid_slow, Instant::now());
    }

    /// Records that a broker group has no leader or is unreachable.
    pub(crate) fn record_group_failure(&self, queue: &RoutedQueue) {
        lock(&self.groups).record_failure(queue.queue.broker_name(), Instant::now());
    }

    /// The first queue from `picked` on whose broker group is healthy, or `picked` if there is
    /// none.
    pub(crate) fn first_healthy(&self, queues: &[RoutedQueue], picked: usize) -> usize {
        let groups = lock(&self.groups);
        let now = Instant::now();
        let mut round_robin = (0..queues.len()).map(|step| (picked + step) % queues.len());
        let is_healthy = |at: &usize| groups.is_healthy(queues[*at].queue.broker_name(), now);
        round_robin.find(is_healthy).unwrap_or(picked)
    }

    // Addresses.

    /// The access points, in the configured order.
    pub(crate) fn access_points(&self) -> Vec<Address> {
        lock(&self.access).clone()
    }

    /// Ignores an empty list, which would leave the client with no address.
    pub(crate) fn set_access_points(&self, found: Vec<Address>) {
        if !found.is_empty() {
            *lock(&self.access) = found;
        }
    }

    /// The addresses that reach a queue, best first: its leader, the address in its route and, if
    /// that is an access point, the other access points, which are interchangeable.
    pub(crate) fn addresses_for(&self, routed: &RoutedQueue) -> Vec<Address> {
        let access = lock(&self.access);
        let mut addresses = Vec::with_capacity(access.len() + 2);
        if let Ok(topology) = self.topology.read()
            && let Some(leader) = topology.leader(routed.queue.broker_name())
        {
            addresses.push(leader.clone());
        }
        let mut add = |address: &Address| {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        };
        add(&routed.address);
        if access.contains(&routed.address) {
            access.iter().for_each(add);
        }
        drop(access);
        self.sort_by_health(&mut addresses);
        addresses
    }

    // Routes.

    /// The route of a topic, fetched if it is not cached.
    pub(crate) async fn route(&self, topic: &str) -> Result<Arc<Route>, Error> {
        if let Some(known) = lock(&self.routes).get(topic) {
            return Ok(Arc::clone(known));
        }
        self.fetch(topic).await
    }

    /// Subscribes to an existing topic, or changes its filter. Returns whether anything changed.
    pub(crate) async fn subscribe(
        &self,
        topic: &str,
        filter: &FilterExpression,
    ) -> Result<bool, Error> {
        filter.check()?;
        self.route(topic).await?;
        Ok(self.role.send_if_modified(|role| role.subscribe(topic, filter)))
    }

    /// Fetches a route. On failure the cached one is kept.
    pub(crate) async fn fetch(&self, topic: &str) -> Result<Arc<Route>, Error> {
        let wait = self.config.request_timeout;
        let route = self
            .with_failover(self.access_points(), |address| async move {
                let request = v2::QueryRouteRequest {
                    topic: Some(self.config.resource(topic)),
                    endpoints: Some(address.to_wire()),
                };
                let response = self
                    .unary(&address, request, wait, |mut rpc, request| async move {
                        rpc.query_route(request).await
                    })
                    .await?;
                check(address.as_str(), response.status.as_ref())?;
                Ok(Arc::new(Route::from_wire(topic, &response.message_queues)))
            })
            .await?;
        let mut routes = lock(&self.routes);
        if routes.len() >= MAX_ROUTES && !routes.contains_key(topic) {
            routes.clear();
        }
        routes.insert(topic.to_owned(), Arc::clone(&route));
        Ok(route)
    }

    /// The addresses in all cached routes.
    pub(crate) fn route_addresses(&self) -> Vec<Address> {
        lock(&self.routes).values().flat_map(|route| route.addresses()).collect()
    }

    /// The topics whose routes are cached.
    pub(crate) fn known_topics(&self) -> Vec<String> {
        lock(&self.routes).keys().cloned().collect()
    }

    // Sessions.

    /// The stop signal of each session, by address.
    pub(crate) fn session_table(&self) -> MutexGuard<'_, HashMap<Address, watch::Sender<bool>>> {
        lock(&self.sessions)
    }

    /// The addresses that have a session.
    pub(crate) fn sessions(&self) -> Vec<Address> {
        lock(&self.sessions).keys().cloned().collect()
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("id", &self.id).finish_non_exhaustive()
    }
}

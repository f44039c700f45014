//! The composition root: builds, starts and stops all components in order.
//!
//! Start: lock the directory; bind the ports, so that a second process exits before it touches
//! data; open the state; start consensus, which replays the log from the applied index; then start
//! the gRPC services. A node serves as soon as it has started, and forwards the requests that it
//! cannot handle itself.
//! The stop is in [`stop`].

pub(crate) mod error;
mod listeners;
mod raft_config;
mod rejoin;
mod stop;

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Instant;

use futures::{FutureExt, future::BoxFuture};
use gateway::directory::RemoteDirectoryConfig;
use gateway::http_endpoints::{self, HttpEndpoints};
use gateway::internal::{HandoverClient, SilentPorts, SuccessionClient, measure_requests};
use gateway::remoting::Remoting;
use gateway::server::Services;
use gateway::{
    AdminFanout, AdminSwitch, Gateway, LogLevel, Protected, RemoteDirectory, Security,
    SecurityError, otlp,
};
use proto::backup_rpc::backup_server::BackupServer;
use proto::classic::operations_server::OperationsServer;
use proto::hop_rpc::replica_reads_server::ReplicaReadsServer;
use proto::hop_rpc::succession_server::SuccessionServer;
use proto::limits::GRPC_BYTES;
use proto::operator::OperatorSecret;
use proto::placement_rpc::handover_server::HandoverServer;
use proto::session::sessions_server::SessionsServer;
use proto::standby_rpc::standby_server::StandbyServer;
use proto::wire;
use raft::{Group, Runtimes, Startup};
use raftmq_console::Console;
use tokio::net::TcpListener;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tracing::{info, warn};

use super::backup::{history, startup};
use super::endpoints::NodeEndpoints;
use super::peer_security::SecuredPlatform;
use super::registration::{Registration, Reporters};
use super::startup_endpoints::StartupEndpoints;
use super::{
    balance, catch_up, differences, directory, flush, leadership, rocketmq, standby, time_shift,
    unready,
};
use crate::api::admin::backup::BackupService;
use crate::api::admin::guard::Guard;
use crate::api::admin::local::LocalAdmin;
use crate::api::admin::replicas::ReplicaService;
use crate::api::admin::standby::StandbyService;
use crate::api::grpc::adapter::GrpcAdapter;
use crate::api::grpc::sessions::SessionService;
use crate::api::grpc::user_records::UserRecordService;
use crate::machine::Machine;
use crate::machine::base::level;
use crate::monitoring::label::NodeLabels;
use crate::monitoring::{Metrics, rates};
use crate::node::tier;
use crate::operations::broker::cleanup;
use crate::operations::clients::succession;
use crate::operations::traffic::samples;
use crate::operations::users::{UserSync, publish};
use crate::operations::{Broker, catalog, pull};
use crate::replica::{PullWaiters, ReceiveWaiters, ReplicaDisk, Settings, Signals, Space, View};
use crate::settings::config::ShutdownConfig;
use crate::settings::{Config, EffectiveConfig, Flush, RouteMode};
use crate::store::data_dir::{self, DataDir};
use crate::store::{self};
use error::ServerError;
use listeners::{Listeners, bind, bind_console, local_addr};
use raft_config::{raft_config, warn_of_byte_order_mark};

/// Disk space set aside for a snapshot: the state's memtables, and the files that describe them.
const SNAPSHOT_RESERVE: u64 = 96 << 20;

/// A running broker.
#[derive(Debug)]
pub struct Server {
    broker: Arc<Broker>,
    gateway: Gateway<GrpcAdapter, Arc<RemoteDirectory>>,
    endpoints: Arc<NodeEndpoints>,
    registration: Registration,
    client_addr: std::net::SocketAddr,
    metrics_addr: Option<std::net::SocketAddr>,
    stop_serving: oneshot::Sender<()>,
    serving: JoinHandle<Result<(), tonic::transport::Error>>,
    leadership: JoinHandle<()>,
    store: Weak<store::Rocks>,
    damaged: watch::Receiver<bool>,
    _tasks: JoinSet<()>,
    reporters: Reporters,
    shutdown: ShutdownConfig,
    /// `None` if the process had no file descriptors for them.
    silent_ports: Option<SilentPorts>,
    /// When this node was last the leader, if routes then named it.
    last_led: watch::Receiver<Option<Instant>>,
    data_dir: Arc<DataDir>,
    rejoin: Arc<Notify>,
}

/// Starts a broker, with consensus on `runtimes`. When this returns it accepts clients.
///
/// # Errors
/// See [`ServerError`]. A failed start changes nothing that would prevent a start with corrected
/// settings.
pub fn start(
    runtimes: Runtimes,
    effective: EffectiveConfig,
    log: LogLevel,
) -> BoxFuture<'static, Result<Server, ServerError>> {
    // Boxed, so that it is compiled here and not again in each caller's crate.
    Box::pin(Server::build(runtimes, effective, log))
}

/// Waits until the broker fails. After [`ServerError::StateDamaged`] a restart can recover.
pub async fn wait_for_failure(server: &mut Server) -> ServerError {
    server.failure().await
}

impl Server {
    /// Checks `broker_name` against the reachable NameServers of `rocketmq.namesrv`. A broker that
    /// starts with a taken name does not register there.
    ///
    /// # Errors
    /// Another cluster has a broker of this name.
    pub async fn check_broker_name(effective: &EffectiveConfig) -> anyhow::Result<()> {
        Ok(rocketmq::check_broker_name(effective).await?)
    }

    async fn build(
        runtimes: Runtimes,
        effective: EffectiveConfig,
        log: LogLevel,
    ) -> Result<Server, ServerError> {
        let config = effective.config.clone();
        let started = Instant::now();
        if commitlog::FAULT_INJECTION
            && let Some(bug) = config.bug().expect("validated")
        {
            bug.inject();
        }
        if commitlog::FAULT_INJECTION && config.fault.level > 0 {
            level::override_supported_level(config.fault.level);
        }
        if commitlog::FAULT_INJECTION && config.fault.wire > 0 {
            wire::override_version(config.fault.wire);
        }
        let data_dir = Arc::new(DataDir::lock(&config.data_dir)?);
        let listeners = Listeners::bind(&config).await?;
        let client_addr = listeners.bound[0];
        let client_addresses = listeners.advertised.clone();
        let advertised = client_addresses[0].clone();
        let pages_listener = match config.metrics.as_str() {
            "" => None,
            address => Some(bind("metrics", address).await?),
        };
        let metrics_addr = match &pages_listener {
            Some(listener) => Some(local_addr("metrics", &config.metrics, listener)?),
            None => None,
        };
        let console = bind_console(&config).await?;
        let startup = Startup::default();
        let startup_endpoints =
            StartupEndpoints::new(&config.broker_name, config.node_id, startup.clone());
        let mut tasks = JoinSet::new();
        let security = Security::load(config.security(), client_addresses.clone())?;
        let transport = security.transport();
        transport.set_own_address(&advertised, client_addr);
        tasks.spawn(transport.reload_on_hangup().map_err(SecurityError::from)?.boxed());
        if let Some(listener) = pages_listener {
            let startup_endpoints = Arc::clone(&startup_endpoints) as Arc<dyn HttpEndpoints>;
            tasks.spawn(
                http_endpoints::serve_with_transport(
                    transport.clone(),
                    listener,
                    startup_endpoints,
                )
                .boxed(),
            );
        }
        let initial_user = publish::initial_user(&config).map_err(SecurityError::from)?;
        if security.authorizer().is_some() {
            data_dir::make_private(&config.data_dir)?;
        }
        let secret = operator_secret(&config.admin.secret_file)?;
        let guard = Guard::new(secret.clone());
        let mut raft_config = raft_config(&config, &data_dir, &client_addresses)?;
        raft_config.startup = startup;
        let system = raft_config.platform;
        let secured = security.clone();
        raft_config.platform = Arc::new(SecuredPlatform { system, security: secured });
        let is_standby = standby::join(&config, &data_dir, &mut raft_config).await?;
        let auto_replaces = effective.auto_replaces() || is_standby;
        let uploader = startup::prepare(&effective, &raft_config, &data_dir).await;
        let uploader = uploader
            .map_err(|source| ServerError::Backup { data_dir: config.data_dir.clone(), source })?;

        let waiting = Arc::new(ReceiveWaiters::new(config.limits.long_polls));
        let readers = PullWaiters::new(config.limits.long_polls);
        let signals = Signals::new(Arc::clone(&waiting), readers);
        let OpenedState { machine, store, damaged } =
            open_state(&data_dir, config.log.segment_size.0, &signals)?;
        let state = machine.state();
        let tier = tier::open(&config, &state, &mut tasks).await;
        let tier =
            tier.map_err(|source| ServerError::Tier { data_dir: config.data_dir.clone(), source })?;
        let replayed_from = state.read().applied().map_or(0, |log_id| log_id.index.0);
        let platform = Arc::clone(&raft_config.platform);
        if auto_replaces {
            rejoin::join_if_registered(&config, &mut raft_config).await?;
        }
        raft::resolve_node_id(&mut raft_config, auto_replaces).await?;
        let node_id = raft_config.node_id.0;
        startup_endpoints.set_node_id(node_id);
        if commitlog::FAULT_INJECTION && !config.fault.time_shift.is_empty() {
            tasks.spawn(time_shift::follow(config.fault.time_shift.clone().into()).boxed());
        }
        let group = Group::start_on(runtimes, raft_config, machine).await?;
        group.set_auto_replace(auto_replaces);
        if is_standby {
            raft::internal::Regions::of(&group).assume_standby();
        }
        let mut view = View::new(state, group.reader(), group.clock(), signals);
        view.tier = tier;
        let labels =
            NodeLabels { cluster: config.cluster.clone(), node_id: config.broker_name.clone() };
        let metrics = Arc::new(Metrics::with_detail(labels, config.metrics_detail));
        metrics.add_security(&security);
        publish::publish_users(&view, &security, &config);
        let settings = Settings::of(effective.clone(), advertised.clone());
        let broker = Broker::assemble(settings, group, view, waiting, metrics);
        broker.replica.metrics.add_capacity(&broker.replica.capacity);

        let start_directory = match config.dev {
            true => RemoteDirectory::start_for_dev,
            false => RemoteDirectory::start_with_transport,
        };
        let directory = Arc::new(start_directory(
            transport.clone(),
            RemoteDirectoryConfig {
                name_servers: config.namesrv.0.clone(),
                cluster: config.cluster.clone(),
            },
        ));
        broker
            .handover
            .peers
            .get_or_init(|| HandoverClient::new(transport.clone(), directory.clone()));
        let boot_id = rand::random();
        let gateway = Gateway::start_secured(
            &security,
            gateway_config(&config, advertised, boot_id),
            GrpcAdapter::new(Arc::clone(&broker)),
            Arc::clone(&directory),
        );
        tasks.spawn(pull::task::run(Arc::clone(&broker.pull), gateway.read_index_client()).boxed());
        let registration = Registration {
            broker: Arc::clone(&broker),
            cluster: config.cluster.clone(),
            node_id,
            boot_id,
            client_addresses,
            name_servers: config.namesrv.0.clone(),
            platform,
        };
        let reporters = registration.start_reporters(&directory.connections());
        let leadership = tokio::spawn(leadership::follow(Arc::clone(&broker), broker.role()));
        let endpoints = NodeEndpoints::new(Arc::clone(&broker), gateway.hops().clone());
        startup_endpoints.open(Arc::clone(&endpoints));
        if let Some(uploader) = uploader {
            tasks.spawn(uploader.start(&broker).boxed());
        }
        tier::start(&broker, &mut tasks);
        tasks.spawn(watch_disk(Arc::clone(&broker), &data_dir).boxed());
        tasks.spawn(Arc::clone(&broker.replica).follow_live_settings().boxed());
        tasks.spawn(samples::run(Arc::clone(&broker.traffic)).boxed());
        tasks.spawn(cleanup::run(Arc::clone(&broker)).boxed());
        tasks.spawn(sample_rates(Arc::clone(&broker)).boxed());
        tasks.spawn(flush::run(Arc::clone(&broker), replayed_from).boxed());
        if let Some(authorizer) = security.authorizer().cloned() {
            broker.clients.authorizer.get_or_init(|| Arc::clone(&authorizer));
            let ops = Arc::clone(&broker.users);
            let directory = Arc::clone(&directory);
            let cluster = config.cluster.clone();
            tasks.spawn(
                UserSync { ops, authorizer, directory, cluster, initial_user }.run().boxed(),
            );
        }
        if effective.balances_leaders() {
            let broker = Arc::clone(&broker);
            let directory = Arc::clone(&directory);
            tasks.spawn(balance::run(broker, directory, transport.clone()).boxed());
        }
        let admin = || AdminFanout::with_transport(transport.clone(), Arc::clone(&directory));
        tasks.spawn(differences::run(Arc::clone(&broker), admin()).boxed());
        tasks.spawn(tier::avoid_leading(Arc::clone(&broker), admin()).boxed());
        tasks.spawn(catch_up::run(Arc::clone(&broker), Arc::clone(&directory), admin()).boxed());
        let operator = history::Operator { admin: admin(), secret };
        tasks.spawn(history::run(Arc::clone(&broker), Arc::clone(&directory), operator).boxed());
        tasks.spawn(
            catalog::task::run(Arc::clone(&broker.catalog), Arc::clone(&directory), admin())
                .boxed(),
        );
        tasks.spawn(
            directory::publish_group(Arc::clone(&broker), config.cluster.clone(), directory)
                .boxed(),
        );
        if let Some(endpoint) = config.otlp_endpoint().expect("validated") {
            let node = otlp::Node {
                service: "raftmq-broker",
                cluster: config.cluster.clone(),
                instance: format!("{}-{node_id}", config.broker_name),
            };
            let endpoints = Arc::clone(&endpoints);
            let page = Arc::new(move || endpoints.metrics());
            tasks.spawn(otlp::run(endpoint, config.otlp.interval, node, page).boxed());
        }
        let successor = SuccessionClient::new(&gateway);
        tasks.spawn(succession::run(Arc::clone(&broker.clients), successor).boxed());
        let node = unready::ThisNode {
            group: broker.name().clone(),
            id: node_id,
            name_servers: config.namesrv.0.clone(),
        };
        tasks.spawn(unready::run(node, Arc::clone(&endpoints), gateway.clone()).boxed());
        let (led, last_led) = watch::channel(None);
        let is_shared = |listener| config.remoting.advertised_at(listener).is_some();
        if !(0..listeners.bound.len()).all(is_shared) {
            tasks.spawn(stop::record_last_led(broker.role(), led).boxed());
        }
        let silent_ports = SilentPorts::of(&listeners.ports).ok();
        let regions = standby::RegionTask {
            broker: Arc::clone(&broker),
            gateway: gateway.clone(),
            authorizer: security.authorizer().cloned(),
        };
        tasks.spawn(regions.start().boxed());
        let rejoin = Arc::new(Notify::new());
        let standbys = StandbyService {
            broker: Arc::clone(&broker),
            data_dir: Arc::clone(&data_dir),
            rejoin: Arc::clone(&rejoin),
        };
        let (stop_serving, stopped) = oneshot::channel();
        let serving = serve(
            &config,
            &gateway,
            (&broker, Arc::clone(&endpoints)),
            AdminParts { log, guard, standbys },
            (listeners.ports, &security),
            (console, &mut tasks),
            stopped,
        );
        rocketmq::register(&broker, &registration.client_addresses, &mut tasks);
        report_start(&broker, client_addr, replayed_from, started);
        Ok(Server {
            broker,
            gateway,
            endpoints,
            registration,
            client_addr,
            metrics_addr,
            stop_serving,
            serving,
            leadership,
            store,
            damaged,
            _tasks: tasks,
            reporters,
            shutdown: config.shutdown,
            silent_ports,
            last_led,
            data_dir,
            rejoin,
        })
    }

    /// The address of the first listener, to which clients and other nodes connect.
    pub fn client_addr(&self) -> std::net::SocketAddr {
        self.client_addr
    }

    /// The address of the HTTP endpoints, if they are enabled.
    pub fn metrics_addr(&self) -> Option<std::net::SocketAddr> {
        self.metrics_addr
    }

    /// The operations of this node.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    async fn failure(&mut self) -> ServerError {
        let error = tokio::select! {
            error = self.broker.replica.group.failed() => ServerError::Failed(error),
            () = self.rejoin.notified() => {
                let data_dir = self.broker.replica.settings.book.config.data_dir.clone();
                return ServerError::Rejoin { data_dir };
            }
            // The sender lives in the store, which outlives this call.
            _ = self.damaged.wait_for(|damaged| *damaged) => {
                ServerError::StateDamaged { path: self.data_dir.state() }
            }
            served = &mut self.serving => match served {
                Ok(Err(error)) => ServerError::Serve(error),
                Ok(Ok(())) | Err(_) => {
                    unreachable!("the server ends only when it is told to, and does not panic")
                }
            },
        };
        let found = matches!(&error, ServerError::Failed(why)
            if matches!(**why, raft::Error::StateDamaged { .. }));
        if !found && !*self.damaged.borrow() {
            return error;
        }
        let path = self.data_dir.state();
        match self.data_dir.mark_state_corrupt() {
            Ok(()) => ServerError::StateDamaged { path },
            Err(source) => ServerError::RemoveState { path, source },
        }
    }
}

/// The opened state machine and its store.
struct OpenedState {
    machine: Machine,
    store: Weak<store::Rocks>,
    damaged: watch::Receiver<bool>,
}

/// Opens the state, removing it if it is corrupt. It is rebuilt from the log and, where that was
/// purged, from a local snapshot or one of another replica.
fn open_state(
    data_dir: &DataDir,
    segment: u64,
    signals: &Arc<Signals>,
) -> Result<OpenedState, ServerError> {
    let path = data_dir.state();
    let removed = |source| ServerError::RemoveState { path: data_dir.state(), source };
    if data_dir.is_state_marked_corrupt() {
        warn!(path = %path.display(), "the state was found corrupt and is removed");
        data_dir.remove_state().map_err(removed)?;
    }
    let failed = |source| ServerError::State { path: path.clone(), source };
    match try_open_state(&path, segment, signals) {
        Err(error) if error.is_corruption() => {
            tracing::error!(%error, path = %path.display(), "the state is corrupt and is removed");
            data_dir.remove_state().map_err(removed)?;
            try_open_state(&path, segment, signals).map_err(failed)
        }
        opened => opened.map_err(failed),
    }
}

fn try_open_state(
    path: &Path,
    segment: u64,
    signals: &Arc<Signals>,
) -> Result<OpenedState, store::Error> {
    let rocks = Arc::new(store::Rocks::open(&store::RocksConfig::new(path))?);
    let store = Arc::downgrade(&rocks);
    let damaged = rocks.corruption_detected();
    let signals = Arc::clone(signals);
    let machine = Machine::open(rocks, segment, move |effects| signals.dispatch(effects))?;
    Ok(OpenedState { machine, store, damaged })
}

fn operator_secret(path: &Path) -> Result<Option<OperatorSecret>, ServerError> {
    if path.as_os_str().is_empty() {
        return Ok(None);
    }
    warn_of_byte_order_mark(path);
    let failed = |source| ServerError::OperatorSecret { path: path.to_owned(), source };
    OperatorSecret::read(path).map(Some).map_err(failed)
}

async fn sample_rates(broker: Arc<Broker>) {
    let mut ticks = tokio::time::interval(rates::TICK);
    loop {
        ticks.tick().await;
        broker.replica.metrics.rates().sample();
        broker.replica.metrics.latency.sample();
        if broker.replica.leading().is_err() {
            // Recorded in a later term, they would count for the wrong hour.
            broker.replica.metrics.rates().take_unrecorded();
        }
    }
}

/// The log and the state may be on separate file systems.
fn watch_disk(broker: Arc<Broker>, data_dir: &DataDir) -> impl Future<Output = ()> + use<> {
    let paths = vec![data_dir.log(), data_dir.state()];
    broker.replica.group.set_snapshot_reserve(SNAPSHOT_RESERVE);
    async move {
        let replicas = |own: Space| {
            broker.replica.group.set_disk(raft::DiskSpace { total: own.total, free: own.free });
            let is_unfit = broker.replica.disk().is_full_at(own) || tier::is_unfit(&broker);
            broker.replica.group.set_fit_to_lead(!is_unfit);
            let reported = broker.replica.group.disks().into_iter();
            reported
                .map(|(member, space)| ReplicaDisk {
                    node: member.node_id,
                    voter: member.voter,
                    space: space.map(|space| Space { total: space.total, free: space.free }),
                })
                .collect()
        };
        broker.replica.disk.watch(paths, replicas).await;
    }
}

fn gateway_config(config: &Config, advertised: String, boot_id: u64) -> gateway::Config {
    let mut gateway = gateway::Config::new(advertised, boot_id);
    gateway.route_mode = match config.route.mode {
        RouteMode::AccessPoint => gateway::RouteMode::AccessPoint,
        RouteMode::Split => gateway::RouteMode::Split,
        RouteMode::Direct => gateway::RouteMode::Direct,
    };
    gateway.clients_max = config.limits.clients;
    gateway
}

/// What the services for operators need besides the broker.
struct AdminParts {
    log: LogLevel,
    guard: Guard,
    standbys: StandbyService,
}

fn serve(
    config: &Config,
    gateway: &Gateway<GrpcAdapter, Arc<RemoteDirectory>>,
    (broker, endpoints): (&Arc<Broker>, Arc<NodeEndpoints>),
    AdminParts { log, guard, standbys }: AdminParts,
    (ports, security): (Vec<TcpListener>, &Security),
    (console, tasks): (Option<Console>, &mut JoinSet<()>),
    stopped: oneshot::Receiver<()>,
) -> JoinHandle<Result<(), tonic::transport::Error>> {
    let flush = match config.flush {
        Flush::Sync => "sync",
        Flush::Async => "async",
    };
    let directory = gateway.directory();
    let transport = security.transport();
    let admin = LocalAdmin::new(Arc::clone(broker), config.cluster.clone(), flush);
    let admin = Arc::new(Protected(AdminSwitch::with_transport(
        transport.clone(),
        admin,
        Arc::clone(directory),
    )));
    let users = Arc::new(AdminFanout::with_transport(transport.clone(), Arc::clone(directory)));
    if let Some(console) = console {
        tasks.spawn(console.serve(security, gateway, Arc::clone(&admin), users.clone()).boxed());
    }
    let remoting =
        Remoting::new(config.remoting.clone(), gateway, Arc::clone(&admin), Arc::clone(&users));
    measure_requests(&remoting, broker.replica.metrics.request_latencies());
    let succession = SuccessionServer::new(GrpcAdapter::new(Arc::clone(broker)))
        .max_decoding_message_size(GRPC_BYTES);
    let handover = HandoverServer::new(GrpcAdapter::new(Arc::clone(broker)))
        .max_decoding_message_size(GRPC_BYTES);
    let classic = OperationsServer::new(GrpcAdapter::new(Arc::clone(broker)))
        .max_decoding_message_size(GRPC_BYTES);
    let replica_reads = ReplicaReadsServer::new(GrpcAdapter::new(Arc::clone(broker)))
        .max_decoding_message_size(GRPC_BYTES);
    let backups = BackupService::new(Arc::clone(broker), config.cluster.clone());
    let classic_closed = remoting.connections_closed();
    let incoming = remoting.divert(security.incoming(ports, config.limits.connections));
    let services = Services::new(gateway, admin, &users, log)
        .add_service(SessionsServer::new(SessionService::new(Arc::clone(broker))))
        .add_service(ReplicaService::new(Arc::clone(broker)))
        .add_service(classic)
        .add_service(replica_reads)
        .add_service(succession)
        .add_service(handover)
        .add_service(UserRecordService::server(Arc::clone(broker)))
        .add_service(BackupServer::new(backups))
        .add_service(StandbyServer::new(standbys))
        .readiness(move || endpoints.not_ready().is_none())
        .layer(guard);
    let serving = services.serve(incoming, async {
        // A dropped sender also stops the server.
        let _ = stopped.await;
    });
    tokio::spawn(async {
        serving.await?;
        classic_closed.await;
        Ok(())
    })
}

fn report_start(
    broker: &Broker,
    client_addr: std::net::SocketAddr,
    replayed_from: u64,
    started: Instant,
) {
    let status = broker.replica.group.status();
    let last = status.last.map_or(0, |index| index.0);
    info!(
        broker = %broker.name(),
        node = %status.node_id,
        %client_addr,
        last_index = last,
        replay_from = replayed_from,
        took = ?started.elapsed(),
        "serving"
    );
    if !status.waiting_for.is_empty() {
        let nodes: Vec<u64> = status.waiting_for.iter().map(|node| node.0).collect();
        info!(?nodes, "waiting for peers");
    }
}

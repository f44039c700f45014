//! The composition root: builds, starts and stops all components in order.
//!
//! A start has these phases:
//!
//! 1. Lock the directory and bind the [`listeners`], so that a second process exits before it
//!    touches data.
//! 2. Prepare the [`environment`]: read the secrets, and begin to answer health checks.
//! 3. Start the [`replica`]: open the [`state`], and start consensus, which replays the log from the
//!    applied index. This is the last phase that can fail.
//! 4. Start the [`access_point`], and register with the NameServers.
//! 5. Start the [`background`] tasks.
//! 6. Start the [`services`]. A node serves at once, and forwards the requests that it cannot handle
//!    itself.
//!
//! The stop is in [`stop`].

mod access_point;
mod background;
mod environment;
pub(crate) mod error;
mod listeners;
mod raft_config;
mod rejoin;
mod replica;
mod services;
mod state;
mod stop;

use std::sync::{Arc, Weak};
use std::time::Instant;

use futures::{FutureExt, future::BoxFuture};
use gateway_core::LogLevel;
use gateway_core::listener::SilentPorts;
use proto::wire;
use raft::Runtimes;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tracing::info;

use super::registration::Reporters;
use super::{leadership, rocketmq};
use crate::machine::base::level;
use crate::operations::Broker;
use crate::settings::config::ShutdownConfig;
use crate::settings::{Config, EffectiveConfig};
use crate::store::{self, data_dir::DataDir};
use access_point::AccessPoint;
use environment::Environment;
use error::ServerError;
use listeners::Listeners;
use services::Serving;

/// A running broker.
#[derive(Debug)]
pub struct Server {
    pub(crate) node: AccessPoint,
    client_addr: std::net::SocketAddr,
    metrics_addr: Option<std::net::SocketAddr>,
    serving: Serving,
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
    log: LogLevel,
}

impl Server {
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
        let started = Instant::now();
        if commitlog::FAULT_INJECTION {
            inject_faults(&effective.config);
        }
        let data_dir = Arc::new(DataDir::lock(&effective.config.data_dir)?);
        let mut listeners = Listeners::bind(&effective.config).await?;
        let client_addr = listeners.bound[0];
        let metrics_addr = listeners.metrics_addr;

        let mut tasks = JoinSet::new();
        let environment =
            Environment::prepare(effective, Arc::clone(&data_dir), &mut listeners, &mut tasks)?;
        let config = &environment.effective.config;

        let mut replica = replica::start(&environment, runtimes, &mut tasks).await?;

        let node = AccessPoint::start(&environment, &replica);
        let broker = &node.broker;
        let name_servers = broker.replica.name_servers.subscribe();
        let connections = node.directory.connections();
        let reporters = node.registration.start_reporters(name_servers, connections);
        let leadership =
            tokio::spawn(leadership::follow_leadership(Arc::clone(broker), broker.role()));
        environment.startup_endpoints.open(Arc::clone(&node.endpoints));

        background::start_storage_tasks(&environment, &mut replica, &mut tasks);
        background::start_cluster_tasks(&environment, &node, &mut tasks);
        background::start_client_tasks(&environment, &node, &mut tasks);
        background::start_monitoring_tasks(&environment, &node, &mut tasks);
        let (led, last_led) = watch::channel(None);
        let is_shared = |listener| config.remoting.advertised_at(listener).is_some();
        if !(0..listeners.bound.len()).all(is_shared) {
            tasks.spawn(stop::record_last_led(broker.role(), led).boxed());
        }

        let silent_ports = SilentPorts::of(&listeners.ports).ok();
        let serving = services::serve(&environment, &node, listeners, log.clone(), &mut tasks);
        rocketmq::register(broker, &environment.client_addresses, &mut tasks);
        report_start(broker, client_addr, replica.replayed_from, started);
        Ok(Server {
            node,
            client_addr,
            metrics_addr,
            serving,
            leadership,
            store: replica.store,
            damaged: replica.damaged,
            _tasks: tasks,
            reporters,
            shutdown: config.shutdown.clone(),
            silent_ports,
            last_led,
            data_dir,
            log,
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
        &self.node.broker
    }

    /// Waits until the broker fails. After [`ServerError::StateDamaged`] a restart can recover.
    pub async fn failed(&mut self) -> ServerError {
        let error = tokio::select! {
            error = self.node.broker.replica.group.failed() => ServerError::Failed(error),
            () = self.serving.rejoin.notified() => {
                let data_dir = self.node.broker.replica.effective_config().config.data_dir.clone();
                return ServerError::Rejoin { data_dir };
            }
            // The sender lives in the store, which outlives this call.
            _ = self.damaged.wait_for(|damaged| *damaged) => {
                ServerError::StateDamaged { path: self.data_dir.state() }
            }
            served = &mut self.serving.task => match served {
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

/// Applies the `fault` settings, which only test builds accept.
fn inject_faults(config: &Config) {
    if let Some(bug) = config.bug().expect("validated") {
        bug.inject();
    }
    if config.fault.level > 0 {
        level::override_supported_level(config.fault.level);
    }
    if config.fault.wire > 0 {
        wire::override_version(config.fault.wire);
    }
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

//! Starts the tasks that run on every replica. Those of a leader are in [`crate::node::tasks`].

use std::sync::Arc;

use gateway_core::http_endpoints::HttpEndpoints;
use gateway_core::{AdminFanout, otlp};
use tokio::task::JoinSet;

use super::access_point::AccessPoint;
use super::environment::Environment;
use super::replica::StartedReplica;
use crate::monitoring::rates;
use crate::node::backup::history;
use crate::node::{
    balance, catch_up, differences, directory, flush, name_servers, standby, tier, unready,
};
use crate::operations::broker::cleanup;
use crate::operations::clients::succession;
use crate::operations::traffic::samples;
use crate::operations::users::UserSync;
use crate::operations::{Broker, catalog, pull};
use crate::replica::{ReplicaDisk, Space, Task};
use crate::store::data_dir::DataDir;

/// Disk space set aside for a snapshot: the state's memtables, and the files that describe them.
const SNAPSHOT_RESERVE: u64 = 96 << 20;

/// The tasks that maintain this replica's data and settings.
pub(super) fn start_storage_tasks(
    environment: &Environment,
    replica: &mut StartedReplica,
    tasks: &mut JoinSet<()>,
) {
    let broker = &replica.broker;
    if let Some(backup) = replica.backup.take() {
        Task::new("backup", backup.start(broker)).spawn(tasks);
    }
    tier::start(broker, tasks);
    Task::new("disk space", watch_disk(Arc::clone(broker), &environment.data_dir)).spawn(tasks);
    Task::listing("cleanup", cleanup::run(Arc::clone(broker))).spawn(tasks);
    // It writes the recent changes of all tenants.
    Task::listing("flush", flush::run(Arc::clone(broker), replica.replayed_from)).spawn(tasks);
}

/// The tasks that keep users, topics, routes and leaders in step with the rest of the cluster.
pub(super) fn start_cluster_tasks(
    environment: &Environment,
    node: &AccessPoint,
    tasks: &mut JoinSet<()>,
) {
    let broker = &node.broker;
    let cluster = &environment.effective.config.cluster;
    let transport = environment.security.transport();
    let directory = || Arc::clone(&node.directory);
    let admin = || AdminFanout::new(transport.clone(), directory());

    if let Some(authorizer) = environment.security.authorizer() {
        broker.clients.authorizer.get_or_init(|| Arc::clone(authorizer));
        let users = UserSync {
            ops: Arc::clone(&broker.users),
            authorizer: Arc::clone(authorizer),
            directory: directory(),
            cluster: cluster.clone(),
            initial_user: environment.initial_user.clone(),
        };
        Task::listing("users", users.run()).spawn(tasks);
    }
    if environment.effective.config.raft.balance_leaders {
        let balance = balance::run(Arc::clone(broker), directory(), transport.clone());
        Task::new("leader balance", balance).spawn(tasks);
    }

    let operator =
        history::Operator { admin: admin(), secret: environment.operator_secret.clone() };
    let subscriptions = catalog::task::run(broker.catalog.clone(), directory(), admin());
    let routes = directory::publish_group(broker.clone(), cluster.clone(), directory());
    let comparison = differences::run(broker.clone(), admin(), environment.listener);
    let cluster_tasks = [
        Task::new("NameServers", name_servers::follow(broker.clone(), directory())),
        Task::new("replica differences", comparison),
        Task::new("tier fitness", tier::avoid_leading(broker.clone(), admin())),
        Task::listing("newer specifications", catch_up::run(broker.clone(), directory(), admin())),
        Task::new("restored history", history::run(broker.clone(), directory(), operator)),
        Task::listing("shared subscriptions", subscriptions),
        Task::listing("routes", routes),
    ];
    for task in cluster_tasks {
        task.spawn(tasks);
    }
}

/// The tasks that serve this node's clients, or release them when it cannot.
pub(super) fn start_client_tasks(
    environment: &Environment,
    node: &AccessPoint,
    tasks: &mut JoinSet<()>,
) {
    let AccessPoint { broker, gateway, endpoints, registration, directory } = node;
    let rounds = pull::task::run(Arc::clone(&broker.pull), gateway.read_index_client());
    Task::new("read index", rounds).spawn(tasks);

    let succession = succession::run(Arc::clone(&broker.clients), gateway.succession_client());
    Task::new("inherited clients", succession).spawn(tasks);

    let this_node = unready::ThisNode {
        group: broker.name().clone(),
        id: registration.node_id,
        name_servers: broker.replica.name_servers.subscribe(),
    };
    let readiness =
        unready::run(this_node, Arc::clone(endpoints), gateway.clone(), Arc::clone(directory));
    Task::new("readiness", readiness).spawn(tasks);

    let regions = standby::RegionTask {
        broker: Arc::clone(broker),
        gateway: gateway.clone(),
        authorizer: environment.security.authorizer().cloned(),
    };
    Task::new("regions", regions.start()).spawn(tasks);
}

/// The tasks that sample and export metrics.
pub(super) fn start_monitoring_tasks(
    environment: &Environment,
    node: &AccessPoint,
    tasks: &mut JoinSet<()>,
) {
    let config = &environment.effective.config;
    Task::listing("charts", samples::run(Arc::clone(&node.broker.traffic))).spawn(tasks);
    Task::listing("rates", sample_rates(Arc::clone(&node.broker))).spawn(tasks);
    if let Some(endpoint) = config.otlp_endpoint().expect("validated") {
        let resource = otlp::Node {
            service: "raftmq-broker",
            cluster: config.cluster.clone(),
            instance: format!("{}-{}", config.broker_name, node.registration.node_id),
        };
        let endpoints = Arc::clone(&node.endpoints);
        let page = Arc::new(move || endpoints.metrics());
        let export = otlp::run(endpoint, config.otlp.interval, resource, page);
        Task::listing("OTLP", export).spawn(tasks);
    }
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
    let paths = [data_dir.log(), data_dir.state()];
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
        broker.replica.disk.watch(paths, || broker.replica.log_bytes(), replicas).await;
    }
}

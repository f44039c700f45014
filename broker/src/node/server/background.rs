//! Starts the tasks that run on every replica. Those of a leader are in [`crate::node::tasks`].
//!
//! Each future is boxed, so that tokio's task code is compiled once.

use std::sync::Arc;

use futures::FutureExt;
use gateway::http_endpoints::HttpEndpoints;
use gateway::internal::SuccessionClient;
use gateway::{AdminFanout, otlp};
use tokio::task::JoinSet;

use super::access_point::AccessPoint;
use super::environment::Environment;
use super::replica::StartedReplica;
use crate::monitoring::rates;
use crate::node::backup::history;
use crate::node::{balance, catch_up, differences, directory, flush, standby, tier, unready};
use crate::operations::broker::cleanup;
use crate::operations::clients::succession;
use crate::operations::traffic::samples;
use crate::operations::users::UserSync;
use crate::operations::{Broker, catalog, pull};
use crate::replica::{ReplicaDisk, Space};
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
        tasks.spawn(backup.start(broker).boxed());
    }
    tier::start(broker, tasks);
    tasks.spawn(watch_disk(Arc::clone(broker), &environment.data_dir).boxed());
    tasks.spawn(cleanup::run(Arc::clone(broker)).boxed());
    tasks.spawn(flush::run(Arc::clone(broker), replica.replayed_from).boxed());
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
    let directory = || Arc::clone(node.gateway.directory());
    let admin = || AdminFanout::with_transport(transport.clone(), directory());

    if let Some(authorizer) = environment.security.authorizer() {
        broker.clients.authorizer.get_or_init(|| Arc::clone(authorizer));
        let users = UserSync {
            ops: Arc::clone(&broker.users),
            authorizer: Arc::clone(authorizer),
            directory: directory(),
            cluster: cluster.clone(),
            initial_user: environment.initial_user.clone(),
        };
        tasks.spawn(users.run().boxed());
    }
    if environment.effective.balances_leaders() {
        tasks.spawn(balance::run(Arc::clone(broker), directory(), transport.clone()).boxed());
    }
    tasks.spawn(differences::run(Arc::clone(broker), admin()).boxed());
    tasks.spawn(tier::avoid_leading(Arc::clone(broker), admin()).boxed());
    tasks.spawn(catch_up::run(Arc::clone(broker), directory(), admin()).boxed());
    let operator =
        history::Operator { admin: admin(), secret: environment.operator_secret.clone() };
    tasks.spawn(history::run(Arc::clone(broker), directory(), operator).boxed());
    tasks.spawn(catalog::task::run(Arc::clone(&broker.catalog), directory(), admin()).boxed());
    tasks.spawn(directory::publish_group(Arc::clone(broker), cluster.clone(), directory()).boxed());
}

/// The tasks that serve this node's clients, or release them when it cannot.
pub(super) fn start_client_tasks(
    environment: &Environment,
    node: &AccessPoint,
    tasks: &mut JoinSet<()>,
) {
    let AccessPoint { broker, gateway, endpoints, registration } = node;
    tasks.spawn(pull::task::run(Arc::clone(&broker.pull), gateway.read_index_client()).boxed());
    let successor = SuccessionClient::new(gateway);
    tasks.spawn(succession::run(Arc::clone(&broker.clients), successor).boxed());
    let this_node = unready::ThisNode {
        group: broker.name().clone(),
        id: registration.node_id,
        name_servers: registration.name_servers.clone(),
    };
    tasks.spawn(unready::run(this_node, Arc::clone(endpoints), gateway.clone()).boxed());
    let regions = standby::RegionTask {
        broker: Arc::clone(broker),
        gateway: gateway.clone(),
        authorizer: environment.security.authorizer().cloned(),
    };
    tasks.spawn(regions.start().boxed());
}

/// The tasks that sample and export metrics.
pub(super) fn start_monitoring_tasks(
    environment: &Environment,
    node: &AccessPoint,
    tasks: &mut JoinSet<()>,
) {
    let config = &environment.effective.config;
    tasks.spawn(samples::run(Arc::clone(&node.broker.traffic)).boxed());
    tasks.spawn(sample_rates(Arc::clone(&node.broker)).boxed());
    if let Some(endpoint) = config.otlp_endpoint().expect("validated") {
        let resource = otlp::Node {
            service: "raftmq-broker",
            cluster: config.cluster.clone(),
            instance: format!("{}-{}", config.broker_name, node.registration.node_id),
        };
        let endpoints = Arc::clone(&node.endpoints);
        let page = Arc::new(move || endpoints.metrics());
        tasks.spawn(otlp::run(endpoint, config.otlp.interval, resource, page).boxed());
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

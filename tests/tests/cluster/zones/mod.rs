//! Replication over real networks and disks: distance, slow links, firewalls and DNS.

mod classic;
mod dns;
mod leaders;
mod links;

use std::ffi::OsString;
use std::sync::Arc;

use jepsen::db::arguments;
use tests::cluster::{CATCH_UP, ClusterBuilder, ELECTION};
use tests::node::Node;
use tests::port_mapping::PortMapping;
use tests::{Cluster, Producer, eventually, mqadmin};

const TOPIC: &str = "orders";

/// A cluster that is not started yet, and the relay in front of each node's Raft port.
pub(crate) async fn behind_relays(plan: ClusterBuilder) -> (Cluster, Vec<PortMapping>) {
    let cluster = plan.lay_out().await;
    let mut relays = Vec::new();
    for node in &cluster.nodes {
        relays.push(PortMapping::new(cluster.host.free_port(), node.addresses.raft).await);
    }
    let peers = arguments::peers((1..).zip(relays.iter().map(|relay| relay.address)));
    for node in &cluster.nodes {
        let listen = arguments::settings(&[("raft_listen", node.addresses.raft)]);
        node.set_arguments([cluster.arguments("broker-a", &peers), listen].concat());
    }
    (cluster, relays)
}

/// Like [`Node::set_arguments`], with another client address than the one that it listens on.
fn advertise(node: &Node, address: &str, more: Vec<OsString>) {
    let at = node.addresses;
    let mut all = arguments::replica(node.id, at.client, at.metrics, node.directory());
    let flag = all.iter().position(|it| it == "--advertise").expect("it is always given");
    all[flag + 1] = address.into();
    node.process().set_arguments([all, more].concat());
}

/// Starts the stopped processes, and waits until every node is ready.
async fn start(cluster: &Cluster) {
    cluster.heal();
    for node in &cluster.nodes {
        eventually("every node is ready", CATCH_UP, async || {
            node.is_ready().await.then_some(()).ok_or_else(|| format!("{node:?}"))
        })
        .await;
    }
}

async fn admin(cluster: &Cluster, command: &str) -> String {
    let endpoint = cluster.nameservers[0].address.to_string();
    eventually(command, ELECTION, async || {
        let (code, output) = mqadmin::run(cluster, &endpoint, command, mqadmin::SOON).await;
        if code == 0 { Ok(output) } else { Err(output) }
    })
    .await
}

/// Starts the cluster with node 1 as its leader; returns that, and a producer connected to it.
pub(crate) async fn start_with_topic(cluster: &Cluster) -> (Arc<Node>, Producer) {
    start(cluster).await;
    cluster.topic(TOPIC, 4).await;
    admin(cluster, "transferLeader -b broker-a -i 1").await;
    let (leader, _) = cluster.leader().await;
    let producer = Producer::new(&[leader.addresses.client], TOPIC, &cluster.ledger);
    assert_eq!(producer.send(3, 1).await, 3);
    (leader, producer)
}

//! The number of replicas changes as in a StatefulSet: nodes come or go, and all get a new peer list.

use jepsen::db::arguments::peers;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::replacement::{lose_volume, omit_node_id, ready_id, self_healing, until_not_ready};
use super::run;

const TOPIC: &str = "orders";

/// Stops all nodes, and lists the first `replicas` as peers.
fn rescale(cluster: &Cluster, replicas: usize) {
    let peers = peers(cluster.nodes[..replicas].iter().map(|node| (node.id, node.addresses.raft)));
    for node in &cluster.nodes {
        if node.is_running() {
            node.kill();
        }
        omit_node_id(node, cluster.arguments(&cluster.broker_name, &peers));
    }
}

/// A broker group of `replicas` that holds messages, with room for `most` nodes.
async fn start(replicas: usize, most: u64) -> Cluster {
    let cluster = self_healing(most).lay_out().await;
    rescale(&cluster, replicas);
    cluster.nameservers[0].start();
    for node in &cluster.nodes[..replicas] {
        node.start();
    }
    cluster.topic(TOPIC, 1).await;
    assert_eq!(cluster.producer(TOPIC).send(20, 4).await, 20);
    cluster.replicas_agree().await;
    cluster
}

async fn change(cluster: &Cluster, command: &str, id: u64) {
    let line = format!("{command} -b broker-a -i {id}");
    eventually(&line, CATCH_UP, async || match run(cluster, &line).await {
        (0, _) => Ok(()),
        (_, output) => Err(output),
    })
    .await;
}

async fn grow(from: usize, to: usize) {
    let cluster = start(from, to as u64).await;
    let (old, new) = cluster.nodes.split_at(from);
    rescale(&cluster, to);
    // The new nodes are a majority of the list.
    for node in new {
        node.start();
        until_not_ready(node, "waiting for node 1").await;
    }
    for node in new {
        node.kill();
        assert!(!node.directory().join("raft/identity").exists());
    }
    for node in old {
        node.start();
    }
    cluster.leader().await;
    // In this order, each gets an id that the list gives to another.
    for node in new.iter().rev() {
        node.start();
        until_not_ready(node, "waiting to be added").await;
        node.restart();
        until_not_ready(node, "waiting to be added").await;
        let id = node.status().await.expect("a status").node_id;
        assert_ne!(id, node.id);
        change(&cluster, "addLearner", id).await;
        change(&cluster, "promote", id).await;
        node.restart();
        assert_eq!(ready_id(node).await, id);
    }
    assert_eq!(cluster.leader().await.1.members.len(), to);
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_replica_grows_to_three() {
    grow(1, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_replicas_grow_to_seven() {
    grow(3, 7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_replicas_never_leads_alone_with_or_without_its_data() {
    let cluster = start(3, 3).await;
    let first = &cluster.nodes[0];
    first.stop().await;
    rescale(&cluster, 1);
    first.start();
    until_not_ready(first, "no leader with a quorum").await;
    lose_volume(first);
    first.start();
    until_not_ready(first, "no leader admits this node").await;
    first.says(0, "members that raft_peers does not list").await;

    for node in &cluster.nodes[1..] {
        omit_node_id(node, cluster.arguments(&cluster.broker_name, cluster.peers()));
        node.start();
    }
    assert!(ready_id(first).await > 3);
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_replica_runs_alone_after_the_others_were_removed() {
    let cluster = start(3, 3).await;
    let first = &cluster.nodes[0];
    lose_volume(first);
    first.start();
    let id = ready_id(first).await;
    for other in [3, 2] {
        change(&cluster, "removePeer --yes", other).await;
    }
    rescale(&cluster, 1);
    first.start();
    assert_eq!(ready_id(first).await, id);
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

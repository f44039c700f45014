//! Replicas that lose their data directory, and come back at the same address.

use std::ffi::OsString;
use std::fs;
use std::sync::Arc;

use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::node::Node;
use tests::official_load::Load;
use tests::{Cluster, eventually, http};

use crate::delivery::admin;

const TOPIC: &str = "orders";

pub(super) fn self_healing(replicas: u64) -> ClusterBuilder {
    Cluster::of(replicas).set("raft.auto_replace", "true")
}

/// Sets a command line without `--node-id`.
pub(super) fn omit_node_id(node: &Node, mut arguments: Vec<OsString>) {
    let own = [
        format!("--listen={}", node.addresses.client),
        format!("--metrics={}", node.addresses.metrics),
        format!("--raft-listen={}", node.addresses.raft),
        format!("--data-dir={}", node.directory().display()),
    ];
    arguments.extend(own.map(Into::into));
    node.process().set_arguments(arguments);
}

pub(super) fn lose_volume(node: &Node) {
    node.kill();
    node.wipe();
}

/// Waits until the node is ready, and returns its id. By then it must be its address's only member.
pub(super) async fn ready_id(node: &Node) -> u64 {
    eventually("the node is ready", CATCH_UP, async || {
        node.is_ready().await.then_some(()).ok_or_else(|| node.process().tail())
    })
    .await;
    let mut status = node.status().await.expect("a status");
    status.members.retain(|member| member["raft_address"] == node.addresses.raft.to_string());
    let votes = matches!(&status.members[..], [only] if only["voter"] == true);
    assert!(votes, "{:?}", status.members);
    status.node_id
}

pub(super) async fn until_not_ready(node: &Node, reason: &str) {
    eventually(reason, CATCH_UP, async || {
        let response = format!("{:?}", http::get_async(node.addresses.metrics, "/ready").await);
        if response.contains(reason) { Ok(()) } else { Err(response) }
    })
    .await;
}

/// Thirty MiB of log whose start is purged, so that a new replica needs a slow snapshot.
async fn with_slow_catch_up() -> Cluster {
    let plan = self_healing(3).set("log.segment_size", "9MiB").set("log.retention_bytes", "27MiB");
    let cluster =
        plan.set("log.expire_unread", "true").set("raft.snapshot_rate", "4MiB").start().await;
    cluster.topic("noise", 1).await;
    assert_eq!(cluster.producer("noise").with_bodies_of(64 << 10).send(800, 8).await, 800);
    cluster.groups[0].logs_shrink_to(36 << 20).await;
    cluster
}

async fn until_id(node: &Node, id: u64) {
    eventually("the node has its new id", CATCH_UP, async || match node.status().await {
        Ok(status) if status.node_id == id => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_loses_its_volume_in_turn_under_load() {
    let cluster = self_healing(3).lay_out().await;
    // One keeps its `--node-id`.
    for node in &cluster.nodes[1..] {
        omit_node_id(node, cluster.arguments(&cluster.broker_name, cluster.peers()));
    }
    cluster.heal();
    cluster.topic(TOPIC, 4).await;
    for node in &cluster.nodes {
        assert_eq!(ready_id(node).await, node.id);
    }
    let mut load = Load::on(&cluster, TOPIC).await;
    let mut victims = cluster.followers().await;
    victims.insert(1, cluster.leader().await.0);
    let mut ids = vec![3];
    for node in &victims {
        lose_volume(node);
        node.start();
        ids.push(ready_id(node).await);
        load.goes_on(30).await;
    }
    assert!(ids.is_sorted_by(|earlier, later| earlier < later), "{ids:?}");
    for (node, id) in victims.iter().zip(&ids[1..]) {
        node.restart();
        assert_eq!(ready_id(node).await, *id);
    }
    load.ends_without_the_leader(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_survives_a_second_loss_and_a_leader_change() {
    let cluster = with_slow_catch_up().await;
    let node = cluster.followers().await.remove(0);
    for id in [4, 5] {
        lose_volume(&node);
        node.start();
        until_id(&node, id).await;
    }
    cluster.leader().await.0.restart();
    assert_eq!(ready_id(&node).await, 5);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_lost_volumes_wait_for_a_quorum_and_a_replaced_volume_is_refused() {
    let cluster = self_healing(3).start().await;
    cluster.topic(TOPIC, 1).await;
    cluster.producer(TOPIC).send(20, 4).await;
    cluster.replicas_agree().await;
    let [first, second, survivor] = [0, 1, 2].map(|at| Arc::clone(&cluster.nodes[at]));
    let aside = |node: &Node| node.directory().with_extension("old");
    cluster.groups[0].kill();
    for node in [&first, &second] {
        fs::rename(node.directory(), aside(node)).expect("moved");
        node.start();
        until_not_ready(node, "waiting for node").await;
    }
    survivor.start();
    for node in [&first, &second] {
        until_not_ready(node, "no leader admits this node").await;
        assert!(!node.directory().join("raft/identity").exists());
    }

    let start_on_old_volume = |node: &Node| {
        lose_volume(node);
        fs::rename(aside(node), node.directory()).expect("moved");
        node.start();
    };
    start_on_old_volume(&second);
    assert!(ready_id(&first).await > 3);

    start_on_old_volume(&first);
    assert!(!first.exit(CATCH_UP).await.expect("it exits").success());
    first.says(0, "node 1 was permanently removed").await;
    assert!(first.directory().join("raft/log/00000000000000000000.seg").exists());
    first.wipe();
    first.start();
    assert!(ready_id(&first).await > 4);
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_replicas_replace_two_at_once() {
    let cluster = self_healing(5).start().await;
    cluster.topic(TOPIC, 1).await;
    cluster.replicas_agree().await;
    let lost = &cluster.nodes[..2];
    for node in lost {
        lose_volume(node);
    }
    cluster.heal();
    let ids = [ready_id(&lost[0]).await, ready_id(&lost[1]).await];
    assert!(ids[0] != ids[1] && ids.iter().all(|id| *id > 5), "{ids:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replace_peer_works_at_the_same_address() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    cluster.producer(TOPIC).send(20, 4).await;
    let leader = cluster.leader().await.0;
    let node = cluster.followers().await.remove(0);
    lose_volume(&node);
    let mut arguments = cluster.arguments(&cluster.broker_name, &leader.addresses.raft.to_string());
    *arguments.iter_mut().find(|flag| *flag == "--raft-peers").expect("a flag") = "--join".into();
    omit_node_id(&node, arguments);
    node.start();
    node.says(0, "mqadmin addLearner -b broker-a -i 4").await;
    let replace = format!("replacePeer -b broker-a -i {} --with 4 --yes --timeout 60", node.id);
    admin(&cluster, &replace).await;
    assert_eq!(ready_id(&node).await, 4);
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

//! Replicas that have acknowledged messages which the majority lacks.

use std::fs;
use std::process::Command;

use tests::node::Node;
use tests::scratch::Scratch;
use tests::{Cluster, eventually, mqadmin};

use super::site::{Site, TIMEOUT, assert_has, failed_start};
use super::{id_of, set, start};
use crate::operations::prometheus::{assert_fire, scrape};

/// Makes a new broker group of one replica's data, as the manual says, and reads every message.
async fn continue_from(site: Site, survivor: &Node, store: &Scratch) {
    let last = store.path().join("last");
    let endpoint = survivor.addresses.client.to_string();
    let copy = format!("backup -b broker-a --to {} --without-leader", last.display());
    mqadmin::json(&site.cluster, &endpoint, &copy).await;
    site.cluster.groups[0].kill();
    for node in site.nodes() {
        if node.directory().join("raft/identity").exists() {
            node.wipe();
        }
        set(node, &format!("restore.from=file://{}", last.display()));
        node.start();
    }
    site.cluster.leader().await;
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_nodes_do_not_restore_without_a_survivor_that_starts_last() {
    let store = Scratch::new();
    let (site, backup) = start(Cluster::of(3), &store).await;
    let aside = store.path().join("aside");
    let (survivor, _) = site.cluster.leader().await;
    site.nodes().iter().for_each(|node| node.pause());
    assert!(Command::new("cp").arg("-a").args([&backup, &aside]).status().unwrap().success());
    site.nodes().iter().for_each(|node| node.resume());
    assert_eq!(site.cluster.producer("orders").send(100, 4).await, 100);
    site.cluster.replicas_agree().await;
    site.cluster.groups[0].kill();
    fs::remove_dir_all(&backup).unwrap();
    fs::rename(aside, backup).unwrap();

    let lost: Vec<_> = site.nodes().iter().filter(|node| node.id != survivor.id).collect();
    for node in &lost {
        node.wipe();
        set(node, &format!("restore.from={} raft.auto_replace=true", site.url));
        node.start();
        node.says(0, "may have newer data than the backup").await;
    }
    survivor.start();
    for node in lost {
        node.says(0, "waiting for a leader with a quorum").await;
        assert!(!node.directory().join("raft/identity").exists());
    }
    continue_from(site, &survivor, &store).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_declared_lost_is_not_waited_for() {
    let store = Scratch::new();
    let (mut site, _) = start(Cluster::of(3), &store).await;
    assert_eq!(site.cluster.producer("orders").send(20, 4).await, 20);
    site.backed_up().await;
    site.lose_all_disks();
    site.cluster.forget(3);
    for (node, wrong) in site.nodes().iter().zip(["9", "1,3"]) {
        set(node, &format!("restore.from={} restore.lost_nodes={wrong}", site.url));
        assert_has(&failed_start(node).await, "a minority of the ids in raft_peers");
        set(node, &format!("restore.from={} restore.lost_nodes=3", site.url));
        node.start();
    }
    eventually("the pair serves", TIMEOUT, async || {
        site.nodes()[0].is_ready().await.then_some(()).ok_or_else(String::new)
    })
    .await;
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// A leader that stops gracefully also has entries of the term that the others then use again.
async fn an_old_disk_returns(is_graceful: bool) {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(3), &store).await;
    let cluster = &site.cluster;
    let copy = store.path().join("volume");
    let (leader, _) = cluster.leader().await;
    let [lagging, reverted] = cluster.followers().await.try_into().unwrap();
    let healthy = scrape(cluster).await;
    reverted.stop().await;
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([reverted.directory(), &copy])
            .status()
            .unwrap()
            .success()
    );
    reverted.start();
    cluster.replicas_agree().await;
    lagging.kill();
    assert_eq!(cluster.producer("orders").send(100, 1).await, 100);
    let kept = site.backed_up().await;
    if is_graceful {
        leader.stop().await;
        reverted.kill();
    } else {
        reverted.kill();
        leader.stop().await;
    }
    reverted.wipe();
    fs::rename(copy, reverted.directory()).unwrap();
    reverted.start();
    lagging.start();

    let way_back = format!("broker restore --backup-id {}", id_of(&kept));
    cluster.topic("another", 1).await;
    eventually("the leader reports the loss", TIMEOUT, async || {
        let endpoint = cluster.nameservers[0].address.to_string();
        let (_, status) =
            mqadmin::run(cluster, &endpoint, "brokerStatus -b broker-a", TIMEOUT).await;
        status.contains(&way_back).then_some(()).ok_or(status)
    })
    .await;
    assert_has(&site.try_restore("").await.unwrap_err(), "different histories");
    leader.start();
    for node in site.nodes() {
        node.says(0, "the logs have diverged").await;
    }
    assert!(!leader.is_ready().await);
    // A peer has its series only after the first round trip was measured.
    let diverged = eventually("a metric shows the divergence", TIMEOUT, async || {
        let mut series = scrape(cluster).await;
        series.retain(|name, value| name.contains("peer_diverged") && *value > 0.0);
        (!series.is_empty()).then_some(series).ok_or_else(String::new)
    })
    .await;
    let after = healthy.clone().into_iter().chain(diverged).collect();
    assert_fire(&healthy, &after, &[], 5, &["ReplicasDiverged"]);
    continue_from(site, &leader, &store).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_entries_are_kept_from_a_leader_of_a_later_term() {
    an_old_disk_returns(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_entries_are_kept_from_a_second_leader_of_their_term() {
    an_old_disk_returns(true).await;
}

//! A sequence of operational events while official clients send and receive: no send fails, no
//! message is lost, and the replicas stay equal.
//!
//! `membership.rs` adds and removes replicas under the same load.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use tests::binaries::LEVEL;
use tests::cluster::{CATCH_UP, DRAIN, ELECTION};
use tests::damage::flip;
use tests::node::Node;
use tests::official_load::Load;
use tests::{Cluster, Ledger, Producer, eventually, mqadmin};

use crate::delivery::admin;

const TOPIC: &str = "orders";
const SEGMENT: u64 = 9 << 20;
const BODY: usize = 64 << 10;
/// Enough messages to purge the oldest segments.
const OVER_RETENTION: usize = 800;
/// Few enough messages that all are retained.
const WITHIN_RETENTION: usize = 200;
/// Sends that each client must complete after a step.
const SENDS_PER_STEP: usize = 20;

async fn metric(node: &Node, name: &str) -> f64 {
    node.metric(name).await.unwrap_or_else(|error| panic!("{node:?}: {name}: {error:#}"))
}

/// Stops a follower until the entries that it needs are purged.
async fn recover_follower_by_snapshot(cluster: &Cluster, filler: &Producer, load: &Load) {
    let follower = cluster.followers().await.remove(0);
    let last = follower.status().await.expect("it runs").last;
    follower.kill();
    for _ in 0..OVER_RETENTION / WITHIN_RETENTION {
        assert_eq!(filler.send(WITHIN_RETENTION, 8).await, WITHIN_RETENTION);
        load.catches_up().await;
    }
    eventually("the entries that it needs are purged", CATCH_UP, async || {
        let (_, status) = cluster.leader().await;
        if status.purged > last { Ok(()) } else { Err(format!("{status}, needed {last:?}")) }
    })
    .await;
    follower.start();
    cluster.replicas_agree().await;
    assert!(metric(&follower, "raftmq_snapshots_installed_total").await >= 1.0);
}

async fn repair_bit_flip(cluster: &Cluster) {
    let (leader, _) = cluster.leader().await;
    let files = fs::read_dir(leader.directory().join("raft/log")).expect("a log");
    let paths = files.map(|entry| entry.expect("an entry").path());
    let mut segments: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|ending| ending == "seg")).collect();
    segments.sort();
    // The newest sealed segment, which is not about to be purged.
    flip(&segments[segments.len() - 2], SEGMENT / 2);
    eventually("it is repaired", CATCH_UP, async || {
        match metric(&leader, "raftmq_damage_repaired_total").await {
            repaired if repaired >= 1.0 => Ok(()),
            repaired => Err(format!("{repaired} repaired")),
        }
    })
    .await;
}

async fn drain_backlog(cluster: &Cluster) {
    cluster.topic("backlog", 4).await;
    let producer = cluster.producer("backlog").with_bodies_of(BODY);
    assert_eq!(producer.send(WITHIN_RETENTION, 8).await, WITHIN_RETENTION);
    cluster.consumer("late", "backlog").receives_everything(DRAIN).await;
}

async fn take_backup(cluster: &Cluster) {
    let backup_dir = cluster.scratch.path().join("kept");
    let backup = admin(cluster, &format!("backup -b broker-a --to {}", backup_dir.display())).await;
    assert!(backup["received_bytes"].as_u64() > Some(SEGMENT), "{backup}");
}

/// Restarts each node as a newer release, and waits for the new feature level.
async fn rolling_upgrade(cluster: &Cluster) {
    for node in &cluster.nodes {
        let mut newer = cluster.arguments("broker-a", cluster.peers());
        newer.extend(["--set".into(), format!("fault.level={}", LEVEL + 1).into()]);
        assert!(node.stop().await.success());
        node.set_arguments(newer);
        node.start();
        cluster.replicas_agree().await;
    }
    eventually("the group is at the new level", CATCH_UP, async || {
        let (leader, _) = cluster.leader().await;
        let level = metric(&leader, "raftmq_feature_level").await;
        if level > f64::from(LEVEL) { Ok(()) } else { Err(level.to_string()) }
    })
    .await;
}

async fn add_broker_group(cluster: &mut Cluster) {
    cluster.add_group(3).await;
    eventually("the topic is spread", ELECTION, async || {
        let endpoint = cluster.nameservers[0].address.to_string();
        let update = format!("updateTopic -c DefaultCluster -t {TOPIC} -w 4");
        let (code, output) = mqadmin::run(cluster, &endpoint, &update, mqadmin::SOON).await;
        let (leader, _) = cluster.groups[1].leader().await;
        let route = leader.rpc().query_route(TOPIC).await.map_err(|error| format!("{error:?}"))?;
        let brokers = route.into_iter().filter_map(|queue| queue.broker);
        let there = brokers.into_iter().any(|broker| broker.name == "broker-b");
        if code == 0 && there { Ok(()) } else { Err(output) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn official_clients_are_unaffected_by_operational_events() {
    let mut cluster = Cluster::of(3)
        .set("log.segment_size", "9MiB")
        .set("log.retention_bytes", "27MiB")
        .set("log.expire_unread", "true")
        .set("raft.scrub_rate", "64MiB")
        .set("raft.scrub_interval", "1s")
        .alone()
        .start()
        .await;
    cluster.topic(TOPIC, 4).await;
    cluster.topic("noise", 4).await;
    // Most of these messages are evicted unread.
    let unread = Arc::new(Ledger::new());
    let filler = Producer::new(&cluster.access_points(), "noise", &unread).with_bodies_of(BODY);
    let mut load = Load::on(&cluster, TOPIC).await;
    recover_follower_by_snapshot(&cluster, &filler, &load).await;
    load.goes_on(SENDS_PER_STEP).await;
    repair_bit_flip(&cluster).await;
    load.goes_on(SENDS_PER_STEP).await;
    load.catches_up().await;
    drain_backlog(&cluster).await;
    load.goes_on(SENDS_PER_STEP).await;
    take_backup(&cluster).await;
    load.goes_on(SENDS_PER_STEP).await;
    rolling_upgrade(&cluster).await;
    load.goes_on(SENDS_PER_STEP).await;
    add_broker_group(&mut cluster).await;
    load.goes_on(SENDS_PER_STEP).await;
    let failed = load.failed();
    assert!(failed.is_empty(), "{failed:#?}");
    load.ends(cluster).await;
}

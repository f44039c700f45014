//! Years of operational events in a few minutes, one after the other, while official clients send
//! and receive: no send fails, nothing is lost, and the replicas stay equal.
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

const TOPIC: &str = "orders";
const SEGMENT: u64 = 9 << 20;
const BODY: usize = 64 << 10;
/// Messages that make the log drop its oldest files.
const MUCH: usize = 800;
/// Messages that are all still there when they have been sent.
const SOME: usize = 200;
/// Further sends of each client that show that it goes on.
const FURTHER: usize = 20;

async fn admin(cluster: &Cluster, command: &str) -> serde_json::Value {
    mqadmin::json(cluster, &cluster.nameservers[0].address.to_string(), command).await
}

async fn metric(node: &Node, name: &str) -> f64 {
    node.metric(name).await.unwrap_or_else(|error| panic!("{node:?}: {name}: {error:#}"))
}

/// A follower is away for longer than the log reaches back, and comes back by a snapshot.
async fn is_away_for_long(cluster: &Cluster, noise: &Producer, load: &Load) {
    let away = cluster.followers().await.remove(0);
    let last = away.status().await.expect("it runs").last;
    away.kill();
    for _ in 0..MUCH / SOME {
        assert_eq!(noise.send(SOME, 8).await, SOME);
        load.catches_up().await;
    }
    eventually("the log has dropped what it needs", CATCH_UP, async || {
        let (_, status) = cluster.leader().await;
        if status.purged > last { Ok(()) } else { Err(format!("{status}, needed {last:?}")) }
    })
    .await;
    away.start();
    cluster.replicas_agree().await;
    assert!(metric(&away, "raftmq_snapshots_installed_total").await >= 1.0);
}

/// A bit flips in a file of the log, on the leader.
async fn has_a_bad_disk(cluster: &Cluster) {
    let (leader, _) = cluster.leader().await;
    let files = fs::read_dir(leader.directory().join("raft/log")).expect("a log");
    let paths = files.map(|entry| entry.expect("an entry").path());
    let mut segments: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|ending| ending == "seg")).collect();
    segments.sort();
    // The one before the last: it is whole, and not about to go.
    flip(&segments[segments.len() - 2], SEGMENT / 2);
    eventually("it is repaired", CATCH_UP, async || {
        match metric(&leader, "raftmq_damage_repaired_total").await {
            repaired if repaired >= 1.0 => Ok(()),
            repaired => Err(format!("{repaired} repaired")),
        }
    })
    .await;
}

/// Consumers that were offline get their backlog.
async fn has_a_backlog(cluster: &Cluster) {
    cluster.topic("backlog", 4).await;
    let producer = cluster.producer("backlog").with_bodies_of(BODY);
    assert_eq!(producer.send(SOME, 8).await, SOME);
    cluster.consumer("late", "backlog").receives_everything(DRAIN).await;
}

async fn is_backed_up(cluster: &Cluster) {
    let kept = cluster.scratch.path().join("kept");
    let backup = admin(cluster, &format!("backup -b broker-a --to {}", kept.display())).await;
    assert!(backup["received_bytes"].as_u64() > Some(SEGMENT), "{backup}");
}

/// Each node comes back in a newer release, and the group uses what is new in it.
async fn is_upgraded(cluster: &Cluster) {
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

/// A second broker group takes a part of the topic.
async fn grows(cluster: &mut Cluster) {
    cluster.add_group(3).await;
    eventually("the topic is spread", ELECTION, async || {
        let through = cluster.nameservers[0].address.to_string();
        let update = format!("updateTopic -c DefaultCluster -t {TOPIC} -w 4");
        let (code, output) = mqadmin::run(cluster, &through, &update, mqadmin::SOON).await;
        let (leader, _) = cluster.groups[1].leader().await;
        let route = leader.rpc().query_route(TOPIC).await.map_err(|error| format!("{error:?}"))?;
        let brokers = route.into_iter().filter_map(|queue| queue.broker);
        let there = brokers.into_iter().any(|broker| broker.name == "broker-b");
        if code == 0 && there { Ok(()) } else { Err(output) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn official_clients_notice_nothing_of_a_long_life() {
    let mut cluster = Cluster::of(3)
        .set("log.segment_size", "9MiB")
        .set("log.retention_bytes", "27MiB")
        .set("raft.scrub_rate", "64MiB")
        .set("raft.scrub_interval", "1s")
        .alone()
        .start()
        .await;
    cluster.topic(TOPIC, 4).await;
    cluster.topic("noise", 4).await;
    // Most of it ends unread.
    let unread = Arc::new(Ledger::new());
    let noise = Producer::new(&cluster.access_points(), "noise", &unread).with_bodies_of(BODY);
    let mut load = Load::on(&cluster, TOPIC).await;
    is_away_for_long(&cluster, &noise, &load).await;
    load.goes_on(FURTHER).await;
    has_a_bad_disk(&cluster).await;
    load.goes_on(FURTHER).await;
    load.catches_up().await;
    has_a_backlog(&cluster).await;
    load.goes_on(FURTHER).await;
    is_backed_up(&cluster).await;
    load.goes_on(FURTHER).await;
    is_upgraded(&cluster).await;
    load.goes_on(FURTHER).await;
    grows(&mut cluster).await;
    load.goes_on(FURTHER).await;
    let failed = load.failed();
    assert!(failed.is_empty(), "{failed:#?}");
    load.ends(cluster).await;
}

//! Full disks: sends are refused without being applied, stored messages stay readable, and service
//! resumes automatically when space is freed.
//!
//! Each log directory gets its own file system, which needs root.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jepsen::Outcome;
use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::file_system::Mount;
use tests::node::Node;
use tests::{Cluster, Failure, Producer, eventually, mqadmin, throughout};

use crate::delivery::{admin, receive, stored};

const MIB: u64 = 1 << 20;
/// A preferred node takes over leadership after it has been eligible for five seconds.
const PREFERENCE_SECONDS: u64 = 10;
/// Longer than the interval between retention rounds.
const RETENTION_ROUND: Duration = Duration::from_secs(6);
const BODY: usize = 256 << 10;
/// RocketMQ's code for a request that was not applied and can be retried.
const TOO_MANY_REQUESTS: i32 = 42900;

/// Sends until a message fails, and returns the failure.
async fn fill(producer: &Producer) -> Failure {
    let mut sent = 0;
    while sent < 1024 * MIB {
        let (number, message) = producer.next_message();
        if let Err(failure) = producer.attempt(number, &message).await {
            return failure;
        }
        sent += message.body.len() as u64;
    }
    panic!("a gigabyte fits into the small file systems");
}

/// Fills the disk, and asserts that the failed send is retryable and names the disk.
async fn assert_fills_up(producer: &Producer) {
    match fill(producer).await {
        Failure::NotDone { code, message } => {
            assert_eq!(code, TOO_MANY_REQUESTS, "{message}");
            assert!(message.contains("disk"), "{message}");
        }
        other => panic!("{other:?}"),
    }
}

async fn wait_for_sends(producer: &Producer) {
    eventually("sends succeed again", CATCH_UP, async || match producer.send_one().await {
        Outcome::Done => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

fn log_of(node: &Node) -> PathBuf {
    node.directory().join("raft").join("log")
}

/// Segments of 32 MiB, with the disk watermarks disabled.
fn without_watermarks() -> ClusterBuilder {
    let plan = Cluster::of(3).set("log.segment_size", "32MiB");
    plan.set("log.disk_high", "100").set("log.disk_full", "100")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn full_disks_refuse_sends_and_serve_reads_until_there_is_space_again() {
    let cluster = without_watermarks().lay_out().await;
    let mounts: Vec<Mount> = cluster.nodes.iter().map(|_| Mount::new(100 * MIB)).collect();
    for (mount, node) in mounts.iter().zip(&cluster.nodes) {
        mount.serve(&log_of(node));
    }
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::start);
    cluster.nodes.iter().for_each(|node| node.start());
    cluster.topic("orders", 1).await;
    let (_, before) = cluster.leader().await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_fills_up(&producer).await;
    let (_, after) = cluster.leader().await;
    assert_eq!(before.term, after.term, "the term changed");
    assert!(cluster.ledger.acknowledged() > 100, "{} messages fit", cluster.ledger.acknowledged());

    for mount in &mounts {
        mount.resize(1024 * MIB);
    }
    wait_for_sends(&producer).await;
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mounts);
}

/// Sends are refused above `log.disk_full`, so neither log nor state runs out of space, and
/// consumers keep working.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn sends_are_refused_before_the_disk_is_full() {
    // Disk usage is sampled every second, in which this sender fills a fraction of the free half.
    let plan = Cluster::of(1).set("log.segment_size", "32MiB").set("log.disk_high", "100");
    // The state is on the machine's disk, which must not count as full.
    let cluster = plan.set("log.disk_full", "50").set("log.disk_reserve", "1GiB").lay_out().await;
    let mount = Mount::new(400 * MIB);
    mount.serve(&log_of(&cluster.nodes[0]));
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::start);
    cluster.nodes[0].start();
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY / 4);
    assert_fills_up(&producer).await;
    assert!(
        cluster.ledger.acknowledged() > 1_000,
        "{} messages fit",
        cluster.ledger.acknowledged()
    );
    let used = cluster.nodes[0].metric("raftmq_disk_used_percent").await.expect("a metric");
    assert!((50.0..90.0).contains(&used), "{used}");
    // Acks need space too, and still succeed.
    cluster.consumer("billing", "orders").receives_everything(CATCH_UP).await;
    mount.resize(1024 * MIB);
    wait_for_sends(&producer).await;
    cluster.finish_with_everything_received("orders", &["audit"]).await;
    drop(mount);
}

/// Another writer completely fills the disk that log and state share. The broker refuses sends,
/// keeps running under consumer load, and resumes when space is freed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn broker_survives_a_disk_filled_by_another_writer() {
    /// Large enough that consuming it flushes the state more than once.
    const BACKLOG: usize = 100_000;
    let plan = Cluster::of(1).set("log.segment_size", "64MiB").set("log.disk_high", "100");
    let cluster = plan.set("log.disk_full", "95").alone().lay_out().await;
    let mount = Mount::new(600 * MIB);
    let node = &cluster.nodes[0];
    mount.serve(node.directory());
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::start);
    node.start();
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders");
    producer.send_batches(BACKLOG, 64, 8).await;
    mount.fill();
    assert_fills_up(&producer).await;
    let mut consumers = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let mut consumer = cluster.consumer("billing", "orders");
        consumers.spawn(async move { consumer.drain_for(Duration::from_secs(20)).await });
    }
    consumers.join_all().await;
    assert!(cluster.ledger.received("billing") > 1_000, "stored messages are not delivered");
    // Query the process before asserting, so that a panic does not poison its lock.
    let runs = node.is_running();
    let tail = node.process().tail();
    assert!(runs, "{tail}");
    mount.empty();
    wait_for_sends(&producer).await;
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mount);
}

/// The follower must keep running and must not block the group.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_full_follower_stays_behind_and_catches_up() {
    let cluster = without_watermarks().start().await;
    cluster.topic("orders", 1).await;
    let follower = Arc::clone(&cluster.followers().await[0]);
    follower.stop().await;
    let mount = small_log(&follower, 100 * MIB);
    follower.start();
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    // 200 MiB: a follower with 100 MiB cannot keep up.
    for _ in 0..800 {
        assert_eq!(producer.send_one().await, Outcome::Done);
    }
    let (_, leader) = cluster.leader().await;
    let behind = follower.status().await.expect("a status");
    assert!(behind.last < leader.last, "{} of {}", behind.last, leader.last);
    mount.resize(1024 * MIB);
    eventually("the follower catches up", CATCH_UP, async || {
        let status = follower.status().await.map_err(|error| format!("{error:#}"))?;
        if status.applied >= leader.last { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mount);
}

/// A follower's disk is full of entries that the other replicas have purged. It must delete them
/// and recover from a snapshot on the same disk.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn full_follower_behind_the_purged_log_recovers_by_snapshot() {
    let plan = Cluster::of(3).set("log.segment_size", "9MiB");
    let cluster = plan.set("log.expire_unread", "true").start().await;
    cluster.topic("orders", 1).await;
    let follower = Arc::clone(&cluster.followers().await[0]);
    follower.stop().await;
    let mount = small_disk(&follower, 100 * MIB);
    follower.start();
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    for _ in 0..800 {
        assert_eq!(producer.send_one().await, Outcome::Done);
    }
    let full = follower.status().await.expect("a status");
    let endpoint = cluster.nameservers[0].address.to_string();
    mqadmin::json(&cluster, &endpoint, "updateBrokerConfig -k log.retention_grace -v 0s").await;
    let keep_less = "updateBrokerConfig -b broker-a -k log.retention_bytes -v 27MiB";
    mqadmin::json(&cluster, &endpoint, keep_less).await;
    let (_, leader) =
        eventually("the leader purges entries that the follower lacks", CATCH_UP, async || {
            let (node, status) = cluster.leader().await;
            if status.purged > full.last {
                Ok((node, status))
            } else {
                Err(format!("{status}, {full}"))
            }
        })
        .await;
    eventually("the follower catches up", CATCH_UP, async || {
        let status = follower.status().await.map_err(|error| format!("{error:#}"))?;
        if status.applied >= leader.last { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    let installed = follower.metric("raftmq_snapshots_installed_total").await.expect("a metric");
    assert!(installed >= 1.0, "the follower caught up without a snapshot");
    cluster.finish().await;
    drop(mount);
}

/// Moves `count` followers to file systems of `mib` MiB, of which the watermarks count half. The
/// other disks are far from any watermark.
async fn with_small_followers(
    plan: ClusterBuilder,
    count: usize,
    mib: u64,
) -> (Cluster, Vec<Mount>) {
    let plan = plan.set("log.segment_size", "9MiB").set("log.disk_reserve", "1GiB");
    let cluster = plan.start().await;
    let mut mounts = Vec::new();
    for follower in cluster.followers().await.into_iter().take(count) {
        follower.stop().await;
        mounts.push(small_disk(&follower, mib * MIB));
        follower.start();
        eventually("the follower is ready", CATCH_UP, async || {
            if follower.is_ready().await { Ok(()) } else { Err("not ready".to_owned()) }
        })
        .await;
    }
    (cluster, mounts)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn messages_are_evicted_only_when_a_majority_is_short_of_disk() {
    const SENT: u64 = 120;
    let plan = Cluster::of(3).set("log.disk_high", "85").set("log.disk_full", "90");
    let plan = plan.set("log.expire_unread", "true");
    let (cluster, mounts) = with_small_followers(plan, 2, 200).await;
    cluster.topic("orders", 1).await;
    let leader = cluster.leader().await.0;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(1, 1).await, 1);
    let consumed = receive(&cluster, "billing", "orders", CATCH_UP).await;
    cluster.consumer("billing", "orders").ack(&consumed).await.expect("acknowledged");
    assert_eq!(producer.send(119, 8).await, 119);

    mounts[0].fill();
    leader.says(0, "the disk of a replica is full").await;
    throughout("every message is kept", RETENTION_ROUND, async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let kept = stored(&cluster, "orders").await;
        if kept == [SENT] { Ok(()) } else { Err(format!("{kept:?}")) }
    })
    .await;
    assert_eq!(leader.metric("raftmq_replicas_short_of_disk").await.ok(), Some(1.0));
    assert_eq!(producer.send(1, 1).await, 1, "one full replica does not block sends");

    mounts[1].fill();
    leader.says(0, "unread messages were evicted").await;
    eventually("the evictions are counted", CATCH_UP, async || {
        let gone = (SENT + 1 - stored(&cluster, "orders").await[0]) as f64;
        let all = leader.metric("raftmq_evicted_messages_total").await.ok();
        let unread = leader.metric("raftmq_evicted_unread_messages_total").await.ok();
        let exact = (all, unread) == (Some(gone), Some(gone - 1.0));
        if exact { Ok(()) } else { Err(format!("{gone} are gone: {all:?}, {unread:?}")) }
    })
    .await;
    mounts.iter().for_each(Mount::empty);
    cluster.finish().await;
    drop(mounts);
}

async fn wait_for_disk_usage(cluster: &Cluster, goal: &str, used: fn(f64) -> bool) {
    for node in &cluster.nodes {
        eventually(goal, CATCH_UP, async || match node.metric("raftmq_disk_used_percent").await {
            Ok(percent) if used(percent) => Ok(()),
            other => Err(format!("{node:?}: {other:?}")),
        })
        .await;
    }
}

/// Purging needs a snapshot, and the snapshot needs space.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn deleting_a_topic_frees_disks_that_are_full_to_the_last_byte() {
    let plan = Cluster::of(3).set("log.segment_size", "9MiB").set("log.disk_full", "95");
    let cluster = plan.lay_out().await;
    let mounts: Vec<Mount> = cluster.nodes.iter().map(|_| Mount::new(300 * MIB)).collect();
    for (mount, node) in mounts.iter().zip(&cluster.nodes) {
        mount.serve(node.directory());
    }
    cluster.heal();
    cluster.topic("orders", 1).await;
    let orders = cluster.producer("orders");
    // The second round needs the reserve again, and relocates a message of `orders`.
    for topic in ["first", "second"] {
        cluster.topic(topic, 1).await;
        assert_eq!(cluster.producer(topic).with_bodies_of(BODY).send(180, 8).await, 180);
        mounts.iter().for_each(Mount::fill);
        wait_for_disk_usage(&cluster, "the disks are reported full", |used| used >= 95.0).await;
        assert_fills_up(&orders).await;
        admin(&cluster, &format!("deleteTopic -t {topic} --yes")).await;
        wait_for_disk_usage(&cluster, "the logs are purged", |used| used < 95.0).await;
        wait_for_sends(&orders).await;
        mounts.iter().for_each(Mount::empty);
    }
    cluster.finish().await;
    drop(mounts);
}

/// Only the leader's disk is full, so another node must take over and accept sends. The full node
/// is the preferred leader, which must have no effect until it has space.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn full_leader_transfers_leadership_to_a_node_with_space() {
    let plan = Cluster::of(3).set("log.disk_high", "100").set("log.disk_full", "90");
    let (cluster, mounts) = with_small_followers(plan, 1, 300).await;
    cluster.topic("orders", 1).await;
    let small = |node: &Arc<Node>| node.directory().join("raft").is_symlink();
    let preferred = cluster.nodes.iter().find(|node| small(node)).expect("there is one");
    preferred.stop().await;
    let mut arguments = cluster.arguments(&cluster.broker_name, cluster.peers());
    arguments.extend(["--set".into(), "raft.preferred_leader=true".into()]);
    preferred.set_arguments(arguments);
    preferred.start();
    eventually("the node with the small disk leads", CATCH_UP, async || {
        let (leader, status) = cluster.leader().await;
        if small(&leader) { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(10, 2).await, 10);
    mounts[0].fill();
    eventually("another node leads", CATCH_UP, async || {
        let (leader, status) = cluster.leader().await;
        if small(&leader) { Err(status.to_string()) } else { Ok(()) }
    })
    .await;
    let (_, before) = cluster.leader().await;
    let mut pace = tokio::time::interval(Duration::from_secs(1));
    for _ in 0..PREFERENCE_SECONDS {
        pace.tick().await;
        assert_eq!(producer.send(10, 2).await, 10);
    }
    let (_, after) = cluster.leader().await;
    assert_eq!(before.term, after.term, "leadership flaps");
    mounts[0].empty();
    eventually("the preferred node leads again", CATCH_UP, async || {
        let (leader, status) = cluster.leader().await;
        if small(&leader) { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mounts);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn sends_are_refused_before_the_disks_of_a_majority_are_full() {
    let plan = Cluster::of(3).set("log.disk_high", "100").set("log.disk_full", "50");
    let (cluster, mounts) = with_small_followers(plan, 2, 300).await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY / 4);
    assert_fills_up(&producer).await;
    for follower in cluster.followers().await {
        let used = follower.metric("raftmq_disk_used_percent").await.expect("a metric");
        assert!(used < 100.0, "{follower:?} has {used} percent in use");
    }
    // Space on one follower restores the quorum.
    mounts[0].resize(2048 * MIB);
    wait_for_sends(&producer).await;
    mounts[1].resize(2048 * MIB);
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mounts);
}

/// Moves the log and snapshots of a stopped node to their own file system.
fn small_disk(node: &Node, bytes: u64) -> Mount {
    Mount::instead_of(&node.directory().join("raft"), bytes)
}

/// Moves the log of a stopped node onto a file system that is nearly full.
fn small_log(node: &Node, bytes: u64) -> Mount {
    Mount::instead_of(&log_of(node), bytes)
}

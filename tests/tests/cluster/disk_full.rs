//! Disks that fill up: sends are refused without being applied, stored messages stay readable, and
//! service resumes by itself when there is space again.
//!
//! Each log directory gets its own file system, which needs root.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jepsen::Fate;
use tests::cluster::{CATCH_UP, Plan};
use tests::file_system::Mount;
use tests::node::Node;
use tests::{Cluster, Failure, Producer, eventually, mqadmin, throughout};

use crate::delivery::{admin, receive, stored};

const MIB: u64 = 1 << 20;
/// Who is preferred and fit for five seconds is given leadership.
const PREFERENCE_SECONDS: u64 = 10;
/// Longer than the pause between two rounds of retention.
const RETENTION_ROUND: Duration = Duration::from_secs(6);
const BODY: usize = 256 << 10;
/// RocketMQ's code for what was not done and may be tried again later.
const TOO_MANY_REQUESTS: i32 = 42900;

/// Sends until the first message that is not taken, and returns why.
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

/// The sender is told that the disk is full, and that nothing was done.
async fn fills_up(producer: &Producer) {
    match fill(producer).await {
        Failure::NotDone { code, message } => {
            assert_eq!(code, TOO_MANY_REQUESTS, "{message}");
            assert!(message.contains("disk"), "{message}");
        }
        other => panic!("{other:?}"),
    }
}

async fn goes_on(producer: &Producer) {
    eventually("sends go through again", CATCH_UP, async || match producer.send_one().await {
        Fate::Done => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

fn log_of(node: &Node) -> PathBuf {
    node.directory().join("raft").join("log")
}

/// Files of 32 MiB, and no bound on the disk but its end.
fn to_the_brim() -> Plan {
    let plan = Cluster::of(3).set("log.segment_size", "32MiB");
    plan.set("log.disk_high", "100").set("log.disk_full", "100")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn full_disks_refuse_sends_and_serve_reads_until_there_is_space_again() {
    let cluster = to_the_brim().lay_out().await;
    let mounts: Vec<Mount> = cluster.nodes.iter().map(|_| Mount::new(100 * MIB)).collect();
    for (mount, node) in mounts.iter().zip(&cluster.nodes) {
        mount.serve(&log_of(node));
    }
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::start);
    cluster.nodes.iter().for_each(|node| node.start());
    cluster.topic("orders", 1).await;
    let (_, before) = cluster.leader().await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    fills_up(&producer).await;
    let (_, after) = cluster.leader().await;
    assert_eq!(before.term, after.term, "nobody was elected");
    assert!(cluster.ledger.acknowledged() > 100, "{} messages fit", cluster.ledger.acknowledged());

    for mount in &mounts {
        mount.resize(1024 * MIB);
    }
    goes_on(&producer).await;
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mounts);
}

/// From the broker's own bound on sends are refused: neither log nor state ever meets a full disk,
/// and what a consumer does goes on.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn sends_are_refused_before_the_disk_is_full() {
    // The disk is looked at each second, in which this sender fills a fraction of the other half.
    let plan = Cluster::of(1).set("log.segment_size", "32MiB").set("log.disk_high", "100");
    let cluster = plan.set("log.disk_full", "50").lay_out().await;
    let mount = Mount::new(400 * MIB);
    mount.serve(&log_of(&cluster.nodes[0]));
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::start);
    cluster.nodes[0].start();
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY / 4);
    fills_up(&producer).await;
    assert!(
        cluster.ledger.acknowledged() > 1_000,
        "{} messages fit",
        cluster.ledger.acknowledged()
    );
    let used = cluster.nodes[0].metric("raftmq_disk_used_percent").await.expect("a metric");
    assert!((50.0..90.0).contains(&used), "{used}");
    // Acknowledging needs space too, and gets it.
    cluster.consumer("billing", "orders").receives_everything(CATCH_UP).await;
    mount.resize(1024 * MIB);
    goes_on(&producer).await;
    cluster.finish_with_everything_received("orders", &["audit"]).await;
    drop(mount);
}

/// Somebody else fills the disk that log and state share to its last byte. The broker refuses sends,
/// stays alive whatever consumers do meanwhile, and goes on by itself when there is space again.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_broker_outlives_a_disk_that_somebody_else_fills() {
    /// Enough work for the state to be written out more than once while they are consumed.
    const BACKLOG: usize = 100_000;
    let plan = Cluster::of(1).set("log.segment_size", "64MiB").set("log.disk_high", "100");
    let cluster = plan.set("log.disk_full", "95").alone().lay_out().await;
    let (mount, node) = (Mount::new(600 * MIB), &cluster.nodes[0]);
    mount.serve(node.directory());
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::start);
    node.start();
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders");
    producer.send_batches(BACKLOG, 64, 8).await;
    mount.fill();
    fills_up(&producer).await;
    let mut consumers = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let mut consumer = cluster.consumer("billing", "orders");
        consumers.spawn(async move { consumer.drain_for(Duration::from_secs(20)).await });
    }
    consumers.join_all().await;
    assert!(cluster.ledger.received("billing") > 1_000, "what was stored is not served");
    // The process is held while it is asked, and a panic must not hold it.
    let (runs, tail) = (node.is_running(), node.process().tail());
    assert!(runs, "{tail}");
    mount.empty();
    goes_on(&producer).await;
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mount);
}

/// One full follower holds nobody up, stays alive, and catches up when it has space.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_full_follower_stays_behind_and_catches_up() {
    let cluster = to_the_brim().start().await;
    cluster.topic("orders", 1).await;
    let follower = Arc::clone(&cluster.followers().await[0]);
    follower.stop().await;
    let mount = small_log(&follower, 100 * MIB);
    follower.start();
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    // 200 MiB: a follower with 100 MiB cannot keep up.
    for _ in 0..800 {
        assert_eq!(producer.send_one().await, Fate::Done);
    }
    let (_, leader) = cluster.leader().await;
    let behind = follower.status().await.expect("it lives");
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

/// The log has gone on without a follower whose disk is full of what the others have removed since.
/// It lets go of that, and comes back by a snapshot on the disk that it has.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_full_follower_that_the_log_has_left_behind_comes_back_by_itself() {
    let cluster = Cluster::of(3).set("log.segment_size", "9MiB").start().await;
    cluster.topic("orders", 1).await;
    let follower = Arc::clone(&cluster.followers().await[0]);
    follower.stop().await;
    let mount = small_disk(&follower, 100 * MIB);
    follower.start();
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    for _ in 0..800 {
        assert_eq!(producer.send_one().await, Fate::Done);
    }
    let full = follower.status().await.expect("it lives");
    let through = cluster.nameservers[0].address.to_string();
    mqadmin::json(&cluster, &through, "updateBrokerConfig -k log.retention_grace -v 0s").await;
    let keep_less = "updateBrokerConfig -b broker-a -k log.retention_bytes -v 27MiB";
    mqadmin::json(&cluster, &through, keep_less).await;
    let (_, leader) = eventually("the log has left it behind", CATCH_UP, async || {
        let (node, status) = cluster.leader().await;
        if status.purged > full.last {
            Ok((node, status))
        } else {
            Err(format!("{status}, {full}"))
        }
    })
    .await;
    eventually("the follower is back", CATCH_UP, async || {
        let status = follower.status().await.map_err(|error| format!("{error:#}"))?;
        if status.applied >= leader.last { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    let installed = follower.metric("raftmq_snapshots_installed_total").await.expect("a metric");
    assert!(installed >= 1.0, "it has come back by the log, which proves nothing");
    cluster.finish().await;
    drop(mount);
}

/// Followers with file systems of this size, of which the bounds count half; the others' disks are
/// far from any bound.
async fn with_small_followers(plan: Plan, count: usize, mib: u64) -> (Cluster, Vec<Mount>) {
    let plan = plan.set("log.segment_size", "9MiB").set("log.disk_reserve", "1GiB");
    let cluster = plan.start().await;
    let mut mounts = Vec::new();
    for follower in cluster.followers().await.into_iter().take(count) {
        follower.stop().await;
        mounts.push(small_disk(&follower, mib * MIB));
        follower.start();
        eventually("the follower is back", CATCH_UP, async || match follower.is_ready().await {
            true => Ok(()),
            false => Err("not ready".to_owned()),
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
    let (cluster, mounts) = with_small_followers(plan, 2, 200).await;
    cluster.topic("orders", 1).await;
    let (leader, producer) =
        (cluster.leader().await.0, cluster.producer("orders").with_bodies_of(BODY));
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
    assert_eq!(producer.send(1, 1).await, 1, "nobody is held up");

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

async fn all_disks(cluster: &Cluster, what: &str, used: fn(f64) -> bool) {
    for node in &cluster.nodes {
        eventually(what, CATCH_UP, async || match node.metric("raftmq_disk_used_percent").await {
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
    // The second time needs the reserve again, and the relocation of a message of `orders`.
    for topic in ["first", "second"] {
        cluster.topic(topic, 1).await;
        assert_eq!(cluster.producer(topic).with_bodies_of(BODY).send(180, 8).await, 180);
        mounts.iter().for_each(Mount::fill);
        all_disks(&cluster, "the disks are seen to be full", |used| used >= 95.0).await;
        fills_up(&orders).await;
        admin(&cluster, &format!("deleteTopic -t {topic} --yes")).await;
        all_disks(&cluster, "the logs are purged", |used| used < 95.0).await;
        goes_on(&orders).await;
        mounts.iter().for_each(Mount::empty);
    }
    cluster.finish().await;
    drop(mounts);
}

/// The disk of the leader alone is full: one of the others leads, and takes messages. That the full
/// one is preferred changes nothing for as long as it could take none.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_leader_without_space_hands_over_to_one_that_has_some() {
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
    eventually("the one with the small disk leads", CATCH_UP, async || {
        let (leader, status) = cluster.leader().await;
        if small(&leader) { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(10, 2).await, 10);
    mounts[0].fill();
    eventually("another one leads", CATCH_UP, async || {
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
    assert_eq!(before.term, after.term, "leadership goes to and fro");
    mounts[0].empty();
    eventually("the preferred one leads again", CATCH_UP, async || {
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
    fills_up(&producer).await;
    for follower in cluster.followers().await {
        let used = follower.metric("raftmq_disk_used_percent").await.expect("a metric");
        assert!(used < 100.0, "{follower:?} has {used} percent in use");
    }
    // One of them is enough.
    mounts[0].resize(2048 * MIB);
    goes_on(&producer).await;
    mounts[1].resize(2048 * MIB);
    cluster.finish_with_everything_received("orders", &["billing"]).await;
    drop(mounts);
}

/// Moves log and snapshots of a stopped node onto a file system of their own.
fn small_disk(node: &Node, bytes: u64) -> Mount {
    Mount::instead_of(&node.directory().join("raft"), bytes)
}

/// Moves the log of a stopped node onto a file system that is nearly full.
fn small_log(node: &Node, bytes: u64) -> Mount {
    Mount::instead_of(&log_of(node), bytes)
}

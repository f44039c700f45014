//! Alerts on traffic and disks. Those on lost nodes and corruption are tested with their faults.

use std::time::Duration;

use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::file_system::Mount;
use tests::wall_clock::WallClock;
use tests::{Cluster, eventually};

use super::prometheus::{Scrape, assert_fire, scrape};
use super::{admin, group, receive, send};

/// The first scrape in which a series of `metric` is above `threshold`.
async fn exceeding(cluster: &Cluster, metric: &str, threshold: f64) -> Scrape {
    eventually(metric, CATCH_UP, async || {
        let series = scrape(cluster).await;
        let exceeds =
            series.iter().any(|(name, value)| name.starts_with(metric) && *value > threshold);
        exceeds.then_some(series).ok_or_else(|| format!("not above {threshold}"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_messages_raise_alerts() {
    let plan = Cluster::of(1).set("limits.timers_per_second", "1").set("transaction.max_age", "1h");
    let cluster = plan.set("transaction.timeout", "30m").lay_out().await;
    let clock = WallClock::of(&cluster.nodes[0]);
    cluster.heal();
    cluster.topic("orders", 1).await;
    cluster.topic_of("later", 1, MessageType::Delay).await;
    cluster.topic_of("payments", 1, MessageType::Transaction).await;
    group(&cluster, "audit", false, 1).await;
    let healthy = scrape(&cluster).await;

    send(&cluster, &cluster.producer("orders"), 100, |_| {}).await;
    receive(&cluster, "audit", "orders", Duration::from_mins(10)).await;
    let due = std::time::UNIX_EPOCH + Duration::from_millis(proto::clock::wall_now().0 + 600_000);
    let delayed = cluster.producer("later");
    let transactional = cluster.producer("payments");
    for _ in 0..100 {
        send(&cluster, &delayed, 30, |message| {
            message.set_message_type(MessageType::Delay);
            message.delivery_timestamp = Some(due.into());
        })
        .await;
        send(&cluster, &transactional, 1, |message| {
            message.set_message_type(MessageType::Transaction);
        })
        .await;
    }
    assert_fire(
        &healthy,
        &scrape(&cluster).await,
        &["raftmq_transactions_pending"],
        30,
        &["TransactionsPileUp", "NobodyConsumes"],
    );

    cluster.nodes[0].stop().await;
    clock.set_offset(2 * 3600);
    cluster.heal();
    exceeding(&cluster, "raftmq_transactions_parked", 0.0).await;
    let broken = exceeding(&cluster, "rocketmq_send_to_dlq_messages_total", 0.0).await;
    assert_fire(
        &healthy,
        &broken,
        &[],
        6,
        &["DeadLetters", "ConsumerLate", "DelayedMessagesLate", "TransactionsParked"],
    );
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_and_refused_sends_and_elections_raise_alerts() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    let healthy = scrape(&cluster).await;
    let producer = cluster.producer("orders");
    let followers = cluster.followers().await;
    followers.iter().for_each(|node| node.pause());
    tokio::join!(producer.send_one(), async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        followers.iter().for_each(|node| node.resume());
    });
    admin(&cluster, "updateQuota -t orders --messages 1").await;
    let rpc = cluster.nameservers[0].rpc();
    eventually("the quota refuses a send", CATCH_UP, async || {
        // A smaller burst would only be delayed.
        let burst = Vec::from_iter((0..20).map(|_| producer.next_message().1));
        rpc.send(&burst, CATCH_UP).await.err().ok_or_else(|| "accepted".to_owned())
    })
    .await;
    admin(&cluster, &format!("transferLeader -b {}", cluster.broker_name)).await;
    assert_fire(
        &healthy,
        &scrape(&cluster).await,
        &["raftmq_call", "raftmq_raft_term"],
        10,
        &["SlowSends", "SendsRefused", "LeaderChangesOften"],
    );
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_full_disk_raises_alerts() {
    let cluster = Cluster::of(1).set("log.segment_size", "9MiB").lay_out().await;
    let disk = Mount::new(100 << 20);
    disk.serve(&cluster.nodes[0].directory().join("raft/log"));
    cluster.heal();
    cluster.topic("orders", 1).await;
    let mut healthy = scrape(&cluster).await;
    // The state is on the machine's own disk, which may be nearly full already.
    healthy.retain(|name, value| !name.starts_with("raftmq_disk_used_percent") || *value <= 75.0);
    disk.fill();
    let broken = exceeding(&cluster, "raftmq_disk_used_percent", 85.0).await;
    assert_fire(&healthy, &broken, &[], 6, &["DiskFillsUp", "DiskFull"]);
    disk.empty();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn evicted_unread_messages_raise_an_alert() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    cluster.topic("orders", 1).await;
    send(&cluster, &cluster.producer("orders"), 100, |_| {}).await;
    receive(&cluster, "audit", "orders", Duration::from_mins(10)).await;
    let healthy = scrape(&cluster).await;
    admin(&cluster, "updateTopic -t orders --retentionBytes 1000 --expireUnread true").await;
    let broken = exceeding(&cluster, "raftmq_evicted_unread_messages_total", 0.0).await;
    assert_fire(&healthy, &broken, &[], 1, &["UnreadMessagesEvicted"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_syncs_raise_an_alert() {
    let cluster = Cluster::of(1).lay_out().await;
    // With -D the broker stays the child process. The delay is in microseconds.
    let strace = "strace -D -f -qq --seccomp-bpf -o /dev/null -e trace=fdatasync \
        -e inject=fdatasync:delay_exit=80000";
    cluster.nodes[0].process().set_prefix(strace.split(' ').map(str::to_owned).collect());
    cluster.heal();
    cluster.topic("orders", 1).await;
    let before = scrape(&cluster).await;
    let producer = cluster.producer("orders");
    for _ in 0..5 {
        send(&cluster, &producer, 1, |_| {}).await;
    }
    assert_fire(&before, &scrape(&cluster).await, &["raftmq_log_sync"], 10, &["SlowDisk"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_far_behind_raises_an_alert() {
    let cluster = Cluster::of(3).alone().start().await;
    cluster.topic("orders", 1).await;
    let healthy = scrape(&cluster).await;
    let behind = cluster.followers().await.remove(0);
    behind.stop().await;
    let producer = cluster.producer("orders").with_bodies_of(1 << 20);
    for _ in 0..65 {
        send(&cluster, &producer, 4, |_| {}).await;
    }
    let mut broken = scrape(&cluster).await;
    // Paused peers keep it from catching up before it is scraped.
    cluster.nodes.iter().filter(|node| node.id != behind.id).for_each(|node| node.pause());
    behind.start();
    broken.extend(exceeding(&cluster, "raftmq_log_end_offset", 0.0).await);
    assert_fire(&healthy, &broken, &[], 2, &["ReplicaBehind"]);
    cluster.heal();
    cluster.finish().await;
}

//! Wall clocks that jump.

use std::time::Duration;

use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::wall_clock::WallClock;
use tests::{Cluster, eventually, throughout};

use super::{HOUR, admin, receive, send, stored};

const DAY: i64 = 24 * 3600;
/// Longer than the interval of the retention task.
const RETENTION_ROUND: Duration = Duration::from_secs(7);

/// A group with 100 messages in `orders`, and one in `later` that is due in an hour. Only
/// its clock keeps them from expiring.
async fn start(brokers: u64) -> (Cluster, Vec<WallClock>) {
    let cluster = Cluster::of(brokers).set("log.expire_unread", "true").lay_out().await;
    let clocks = cluster.nodes.iter().map(|node| WallClock::of(node)).collect();
    cluster.heal();
    cluster.topic("orders", 1).await;
    cluster.topic_of("later", 1, MessageType::Delay).await;
    send(&cluster, &cluster.producer("orders"), 100, |_| {}).await;
    admin(&cluster, "sendMessage -t later -p x --delayMs 3600000").await;
    (cluster, clocks)
}

async fn holds(cluster: &Cluster, topic: &str, count: u64) -> Result<(), String> {
    let found = stored(cluster, topic).await;
    if found == [count] { Ok(()) } else { Err(format!("{topic} holds {found:?}")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_wrong_clock_steps_down_and_loses_nothing() {
    let (cluster, clocks) = start(3).await;
    let held = receive(&cluster, "audit", "orders", HOUR).await;
    for offset in [4 * DAY, -400 * DAY] {
        let (leader, status) = cluster.leader().await;
        let clock = &clocks[usize::try_from(leader.id - 1).expect("a small id")];
        clock.set_offset(offset);
        admin(&cluster, "sendMessage -t later -p x --delayMs 3600000").await;
        throughout("nothing expires or fires", RETENTION_ROUND, async || {
            holds(&cluster, "orders", 100).await?;
            holds(&cluster, "later", 0).await
        })
        .await;
        assert_ne!(cluster.leader_after(status.term).await.0.id, leader.id);
        leader.says(0, "wall clock disagrees with the quorum").await;
        assert!(leader.metric("raftmq_clock_skew_ms").await.expect("a metric") > 3e8);
        clock.set_offset(0);
        leader.says(0, "wall clock agrees with the quorum again").await;
    }
    let codes = cluster.consumer("audit", "orders").ack(&held).await.expect("an ack");
    assert_eq!(codes, [i32::from(proto::v2::Code::Ok); 32], "the deliveries have not timed out");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_was_down_for_a_week_catches_up() {
    let (cluster, clocks) = start(3).await;
    cluster.groups[0].kill();
    clocks.iter().for_each(|clock| clock.set_offset(7 * DAY));
    cluster.heal();
    assert_eq!(receive(&cluster, "audit", "later", HOUR).await.len(), 1);
    eventually("old messages expire", CATCH_UP, async || holds(&cluster, "orders", 0).await).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_one_follows_its_clock_but_deletes_nothing_after_a_jump() {
    let (cluster, clocks) = start(1).await;
    clocks[0].set_offset(4 * DAY);
    assert_eq!(receive(&cluster, "audit", "later", HOUR).await.len(), 1);
    throughout("nothing expires", RETENTION_ROUND, async || holds(&cluster, "orders", 100).await)
        .await;
    cluster.finish().await;
}

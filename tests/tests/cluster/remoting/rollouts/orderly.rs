//! Rollouts of orderly classic consumers.

use serde_json::{Value, json};
use tests::Cluster;
use tests::classic::Connection;

use super::member::Member;
use super::{progress, send_all, until_progress};
use crate::delivery::admin;
use crate::operations::prometheus::{assert_fire, scrape, scrape_when_aged};
use crate::remoting::messages::connect;
use crate::remoting::obstacles::until_obstacle;
use crate::remoting::{GROUP, TOPIC, locks, open_served};

const LOCK: i32 = 41;
const UNLOCK: i32 = 42;

/// Starts a rollout in which the old version has locked the queue. Also returns a producer.
async fn begin(cluster: &Cluster, old_tags: &str, new_tags: &str) -> (Connection, Member, Member) {
    let producer = connect(cluster, 1).await;
    let mut old = Member::join(cluster, "old", old_tags).await;
    old.connection.ok(locks(LOCK, "old")).await;
    let new = Member::join(cluster, "new", new_tags).await;
    (producer, old, new)
}

async fn rollout(cluster: &Cluster) -> Value {
    progress(cluster).await["rollouts"][0].take()
}

async fn release(cluster: &Cluster) -> Value {
    admin(cluster, &format!("releaseRollout -t {TOPIC} -g {GROUP} --yes")).await["released"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_orderly_classic_consumer_waits_at_a_message_of_another_member() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let mut old = Member::join(&cluster, "old", "a").await;
    let mut new = Member::join(&cluster, "new", "a || b").await;
    old.connection.ok(locks(LOCK, "old")).await;
    send_all(&mut producer, "a1 c1 b1 a2").await;
    assert_eq!(old.pull().await, "a1");
    assert_eq!(old.pull().await, "");
    assert_eq!(progress(&cluster).await["rollouts"][0]["waiting"], 2);

    // Java raises its version in a rebalance, and reports that with its next heartbeat.
    new.version += 1;
    new.offset = old.offset;
    assert_eq!(new.pull().await, "b1 a2");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_tag_holds_the_queue_only_while_the_old_version_runs() {
    let cluster = Cluster::of(1).start().await;
    let (mut producer, old, mut new) = begin(&cluster, "a || b", "a").await;
    send_all(&mut producer, "a1 b1 a2").await;
    assert_eq!(new.pull().await, "a1");
    assert_eq!(new.pull().await, "");

    old.leave().await;
    assert_eq!(new.next_batch().await, "a2");
    let old_filter = rollout(&cluster).await["filters"][0].take();
    assert!(old_filter["retired_in_ms"].is_u64(), "it went on before that: {old_filter}");

    // The next leader knows that the old version has left.
    cluster.nodes[0].restart();
    let mut restarted = Member::join(&cluster, "new", "a").await;
    restarted.offset = new.offset;
    send_all(&mut open_served(cluster.nodes[0].addresses.client).await, "b2 a3").await;
    assert_eq!(restarted.pull().await, "a3");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_change_their_tag_eleven_times_go_on() {
    let cluster = Cluster::of(1).start().await;
    let (mut producer, mut first, mut second) = begin(&cluster, "a", "a").await;
    for tag in "b c d e f g h i j k l".split(' ') {
        first.resubscribe("old", tag).await;
        second.resubscribe("new", tag).await;
    }

    send_all(&mut producer, "z1 k1 l1").await;
    assert_eq!(first.next_batch().await, "l1");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_order_is_kept_while_the_consumer_group_has_no_locks() {
    let cluster = Cluster::of(1).start().await;
    let (mut producer, mut old, mut new) = begin(&cluster, "a", "a || b").await;
    old.connection.ok(locks(UNLOCK, "old")).await;

    send_all(&mut producer, "a1 b1 a2").await;
    assert_eq!(old.pull().await, "a1");
    new.offset = old.offset;
    assert_eq!(new.pull().await, "b1 a2");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wait_after_a_rollback_is_reported_and_can_be_ended() {
    let cluster = Cluster::of(1).start().await;
    let (mut producer, mut old, new) = begin(&cluster, "a", "a || b").await;
    let healthy = scrape(&cluster).await;
    new.leave().await;
    send_all(&mut producer, "b1 a1").await;
    assert_eq!(old.pull().await, "");

    let filters = rollout(&cluster).await["filters"].take();
    assert_eq!([&filters[0]["blocking"], &filters[1]["blocking"]], [false, true], "{filters}");
    let remedy = until_obstacle(&cluster, GROUP, "rollout").await["remedy"].to_string();
    assert!(remedy.contains("releaseRollout"), "{remedy}");
    cluster.nodes[0].says(0, "the order waits at offset 0 of queue 0").await;

    let age = "raftmq_rollout_blocked_seconds";
    let blocked = scrape_when_aged(&cluster, &healthy, age).await;
    assert_fire(&healthy, &blocked, &[age], 125, &["RolloutBlocksOrder"]);

    assert_eq!(release(&cluster).await, json!(["broker-a"]));
    assert_eq!(old.pull().await, "a1");
    until_progress(&cluster, "/rollouts", json!([])).await;
    assert_eq!(release(&cluster).await, json!([]));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_always_disagree_can_be_released_until_a_further_filter_joins() {
    let cluster = Cluster::of(1).start().await;
    let (mut producer, mut first, _second) = begin(&cluster, "a", "b").await;
    send_all(&mut producer, "b1 a1").await;
    assert_eq!(first.pull().await, "");

    assert_eq!(release(&cluster).await, json!(["broker-a"]));
    assert_eq!(first.pull().await, "a1");
    assert_eq!(rollout(&cluster).await["blocked_ms"], Value::Null);

    let _third = Member::join(&cluster, "third", "c").await;
    send_all(&mut producer, "b2 a2 c1 a3").await;
    assert_eq!(first.pull().await, "a2");
    assert_eq!(first.pull().await, "");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_guard_a_member_skips_the_messages_of_others() {
    let cluster = Cluster::of(1).start().await;
    let (mut producer, mut old, _new) = begin(&cluster, "a", "a || b").await;
    send_all(&mut producer, "b1 a1").await;
    assert_eq!(old.pull().await, "");

    admin(&cluster, "updateBrokerConfig -k guards.rollouts -v false").await;
    assert_eq!(old.next_batch().await, "a1");
    until_progress(&cluster, "/rollouts", json!([])).await;
    cluster.finish().await;
}

//! A consumer whose pull was lost with its connection is made to pull again. `make test-deploy` has
//! the same with real clients and the shipped files.

mod consumer;

use std::time::Duration;

use proto::remoting::Frame;
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::node::Node;
use tests::{Cluster, eventually};
use tokio::time::timeout;

use self::consumer::{Consumer, ID, QueueState, heartbeat, waiting_pull};
use super::{GROUP, TOPIC, body, of_queue, open_served, pull, send};
use crate::delivery::admin;

const CRASH_NOTICED: &str = "checking its consumers for lost pulls";
/// Several times the longest that a replica waits before it forces a rebalance on Java.
const QUIET_TIME: Duration = Duration::from_secs(4);
/// A client that gives no sign of a rebalance is omitted from this many member lists.
const BLIND_LISTS: u32 = 12;

/// The tests dial the replicas themselves, as a balancer at that address would.
async fn behind_a_shared_address() -> Cluster {
    let cluster = Cluster::of(3).set("remoting.advertise", "127.0.0.1:1").start().await;
    cluster.topic(TOPIC, 1).await;
    cluster
}

async fn register(node: &Node, client: &str, language: &str) -> Connection {
    let mut connection = open_served(node.addresses.client).await;
    connection.ok(heartbeat(client, language)).await;
    connection
}

async fn pull_at(node: &Node, language: &str) -> Connection {
    let mut connection = register(node, ID, language).await;
    connection.send(waiting_pull()).await;
    connection.ok(of_queue(30)).await;
    connection
}

async fn crash(node: &Node, survivor: &Node) {
    let _consumer = pull_at(node, "JAVA").await;
    let log_length = survivor.process().log().len();
    node.kill();
    survivor.says(log_length, CRASH_NOTICED).await;
}

async fn assert_resumes(consumer: &mut Consumer, node: &Node) {
    open_served(node.addresses.client).await.ok(send(TOPIC, "after")).await;
    consumer.run_until("the message arrives", |consumer| consumer.has_message).await;
    assert!(consumer.omissions > 0);
}

async fn assert_left_alone(consumer: &mut Consumer) {
    consumer.run_until("it is checked", |consumer| consumer.reports > 0).await;
    let running = async {
        loop {
            consumer.step().await;
        }
    };
    timeout(QUIET_TIME, running).await.expect_err("it runs until the timeout");
    assert_eq!(consumer.omissions, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_crash_a_consumer_is_woken_and_only_it_sees_a_list_without_itself() {
    let cluster = behind_a_shared_address().await;
    let (leader, _) = cluster.leader().await;
    let survivor = cluster.followers().await.remove(0);
    let mut heartbeats = register(&survivor, ID, "JAVA").await;
    let mut bystander = register(&survivor, "another", "JAVA").await;
    crash(&leader, &survivor).await;

    // An election causes only a few notifications.
    for _ in 0..10 {
        let frame = timeout(ELECTION, heartbeats.next()).await.expect("a notification");
        assert_eq!(frame.expect("an open connection").code, 40);
    }

    let mut consumer = Consumer::reconnect(survivor.addresses.client, "JAVA").await;
    consumer.rebalance().await;
    consumer.run_until("it is omitted", |consumer| consumer.omissions > 0).await;
    let members = bystander.ok(Frame::new(38).with("consumerGroup", GROUP)).await;
    assert_eq!(body(&members)["consumerIdList"], json!([ID, "another"]));

    assert_resumes(&mut consumer, &survivor).await;
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_at_another_replica_is_lost_only_when_its_connection_ends() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let _heartbeats = register(&leader, ID, "GO").await;
    let _other_member = register(&leader, "0-sorts-first", "GO").await;
    let earlier = pull_at(&follower, "GO").await;

    let mut consumer = Consumer::reconnect(leader.addresses.client, "GO").await;
    consumer.commit().await;
    assert_left_alone(&mut consumer).await;

    drop(earlier);
    assert_resumes(&mut consumer, &leader).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_with_a_full_buffer_is_left_alone() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let (node, _) = cluster.leader().await;
    let _heartbeats = register(&node, ID, "JAVA").await;

    let mut consumer = Consumer::reconnect(node.addresses.client, "JAVA").await;
    consumer.is_throttled = true;
    consumer.commit().await;
    assert_left_alone(&mut consumer).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_without_an_offset_to_resume_at_is_left_alone() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let (node, _) = cluster.leader().await;
    let _heartbeats = register(&node, ID, "JAVA").await;

    let mut consumer = Consumer::reconnect(node.addresses.client, "JAVA").await;
    consumer.offset = -1;
    consumer.commit().await;
    assert_left_alone(&mut consumer).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_a_busy_orderly_listener_kept_is_dropped_again() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let (node, _) = cluster.leader().await;
    let _heartbeats = register(&node, ID, "JAVA").await;

    let mut consumer = Consumer::reconnect(node.addresses.client, "JAVA").await;
    consumer.busy_reports = Some(5);
    consumer.rebalance().await;
    consumer.run_until("its queue stops", |consumer| consumer.queue == QueueState::Stopped).await;

    assert_resumes(&mut consumer, &node).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_go_consumer_that_no_replica_knows_is_made_to_register() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let (node, _) = cluster.leader().await;
    open_served(node.addresses.client).await;

    let mut consumer = Consumer::reconnect(node.addresses.client, "GO").await;
    consumer.commit().await;
    assert_resumes(&mut consumer, &node).await;

    // With several broker groups, each list after its heartbeat could repeat messages.
    assert!(consumer.omissions < BLIND_LISTS, "{} lists omitted it", consumer.omissions);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_has_lost_its_last_registration_is_made_to_register() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let (node, _) = cluster.leader().await;
    let mut heartbeats = register(&node, ID, "JAVA").await;
    heartbeats.ok(send(TOPIC, "before")).await;

    let mut consumer = Consumer::reconnect(node.addresses.client, "JAVA").await;
    consumer.send(waiting_pull()).await;
    consumer.run_until("its pull is served", |consumer| consumer.has_message).await;
    consumer.has_message = false;

    heartbeats.ok(Frame::new(35).with("consumerGroup", GROUP)).await;
    eventually("the consumer group has no members", ELECTION, async || {
        let members = heartbeats.call(Frame::new(38).with("consumerGroup", GROUP)).await;
        (members.code != 0).then_some(()).ok_or_else(String::new)
    })
    .await;
    consumer.rebalance().await;
    assert_resumes(&mut consumer, &node).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_crash_a_go_consumer_needs_no_report() {
    let cluster = behind_a_shared_address().await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let _heartbeats = register(&leader, ID, "GO").await;
    crash(&follower, &leader).await;

    let mut consumer = Consumer::reconnect(leader.addresses.client, "GO").await;
    consumer.fails_to_report = true;
    consumer.rebalance().await;
    assert_resumes(&mut consumer, &leader).await;
    follower.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_go_consumer_whose_heartbeat_crosses_its_check_is_asked_again() {
    let cluster = behind_a_shared_address().await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    crash(&follower, &leader).await;

    let mut consumer = Consumer::reconnect(leader.addresses.client, "GO").await;
    consumer.fails_to_report = true;
    consumer.registers_late = true;
    consumer.rebalance().await;

    assert_resumes(&mut consumer, &leader).await;
    follower.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_go_consumer_that_has_taken_its_topic_again_is_not_omitted_again() {
    let cluster = behind_a_shared_address().await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    open_served(leader.addresses.client).await.ok(super::commit(0)).await;
    crash(&follower, &leader).await;

    let mut consumer = Consumer::reconnect(leader.addresses.client, "GO").await;
    consumer.fails_to_report = true;
    consumer.send(heartbeat(ID, "GO")).await;
    consumer.rebalance().await;
    consumer.run_until("it is omitted", |consumer| consumer.omissions > 0).await;

    // Another broker group has listed it, so it asks where to go on.
    consumer.send(of_queue(14)).await;
    assert_resumes(&mut consumer, &leader).await;
    assert!(consumer.omissions < BLIND_LISTS, "{} lists omitted it", consumer.omissions);
    follower.start();
    cluster.finish().await;
}

/// A cluster of one replica, and a registered consumer that has lost its pull.
async fn with_lost_pull() -> (Cluster, Connection, Consumer) {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let (node, _) = cluster.leader().await;

    let heartbeats = register(&node, ID, "JAVA").await;
    let consumer = Consumer::reconnect(node.addresses.client, "JAVA").await;
    (cluster, heartbeats, consumer)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_is_left_alone_until_it_has_run_out_of_work_in_all_its_queues() {
    let (cluster, _heartbeats, mut consumer) = with_lost_pull().await;
    let node = &cluster.nodes[0];
    consumer.has_work = true;
    consumer.commit().await;
    assert_left_alone(&mut consumer).await;

    consumer.has_work = false;
    assert_resumes(&mut consumer, node).await;
    node.says(0, "forcing a rebalance guard=\"lost_pulls\" group=billing").await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_pull_of_the_retry_queue_forces_no_rebalance() {
    let (cluster, _heartbeats, mut consumer) = with_lost_pull().await;
    consumer.topic = "%RETRY%billing";
    consumer.commit().await;
    assert_left_alone(&mut consumer).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_guard_no_rebalance_is_forced() {
    let (cluster, _heartbeats, mut consumer) = with_lost_pull().await;
    admin(&cluster, "updateBrokerConfig -k guards.lost_pulls -v false").await;
    consumer.commit().await;

    let rebalanced = consumer.run_until("it is omitted", |consumer| consumer.omissions > 0);
    timeout(QUIET_TIME, rebalanced).await.expect_err("it is left alone");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_returns_to_an_earlier_connection_after_a_crash_is_rebalanced() {
    let cluster = behind_a_shared_address().await;
    let (leader, _) = cluster.leader().await;
    let predecessor = cluster.followers().await.remove(0);

    let mut consumer = Consumer::reconnect(predecessor.addresses.client, "JAVA").await;
    open_served(predecessor.addresses.client).await;
    consumer.send(heartbeat(ID, "JAVA")).await;
    consumer.send(pull(0)).await;

    // The connection counts as left after 5 s without a pull.
    let idle = consumer.run_until("it is omitted", |consumer| consumer.omissions > 0);
    timeout(Duration::from_secs(6), idle).await.expect_err("it is left alone");
    crash(&leader, &predecessor).await;

    consumer.rebalance().await;
    assert_resumes(&mut consumer, &predecessor).await;
    leader.start();
    cluster.finish().await;
}

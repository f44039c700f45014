//! A rolling deploy changes the filter of a consumer group, and no message is lost.

use std::time::Duration;

use proto::remoting::Frame;
use raftmq_client::{FilterExpression, SimpleConsumer};
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};

use super::messages::{Record, connect, records, send_with};
use super::subscriptions::{push_pull, subscribe};
use super::{GROUP, TOPIC, commit, locks, open_served, send_back, until_served};
use crate::calls::client_config;
use crate::delivery::admin;

const RETRY_TOPIC: &str = "%RETRY%billing";
const LOCK: i32 = 41;
const INVISIBLE: Duration = Duration::from_secs(120);

/// The first letter of a body is its tag.
async fn send_all(producer: &mut Connection, bodies: &str) {
    for body in bodies.split(' ') {
        producer.ok(send_with(&format!("TAGS={}", &body[..1])).with_body(body.to_owned())).await;
    }
}

async fn progress(cluster: &Cluster) -> Value {
    admin(cluster, &format!("consumerProgress -g {GROUP}")).await
}

async fn until_progress(cluster: &Cluster, pointer: &str, expected: Value) {
    eventually(pointer, DRAIN, async || {
        let progress = progress(cluster).await;
        if progress.pointer(pointer) == Some(&expected) {
            Ok(())
        } else {
            Err(progress.to_string())
        }
    })
    .await;
}

/// A classic push consumer.
struct Member {
    connection: Connection,
    topic: &'static str,
    offset: u64,
    version: u64,
}

impl Member {
    async fn join(cluster: &Cluster, name: &str, tags: &str) -> Self {
        let followers = cluster.followers().await;
        let node = followers.first().unwrap_or(&cluster.nodes[0]);
        let mut connection = open_served(node.addresses.client).await;
        connection.ok(subscribe(name, tags, 1)).await;
        Self { connection, topic: TOPIC, offset: 0, version: 1 }
    }

    async fn pull_records(&mut self) -> Vec<Record> {
        let mut pull =
            push_pull(self.offset, self.version).with("topic", self.topic).with("sysFlag", 0);
        if self.topic == RETRY_TOPIC {
            pull = pull.with("sysFlag", 4).with("subscription", "*");
        }

        let response = self.connection.call(pull).await;
        self.offset = response.fields["nextBeginOffset"].parse().expect("an offset");
        self.connection.ok(commit(self.offset).with("topic", self.topic)).await;
        records(response.body)
    }

    async fn pull(&mut self) -> String {
        let records = self.pull_records().await;
        let bodies: Vec<_> =
            records.iter().map(|record| String::from_utf8_lossy(&record.body)).collect();
        bodies.join(" ")
    }

    async fn next_batch(&mut self) -> String {
        eventually("messages arrive", DRAIN, async || {
            Some(self.pull().await).filter(|bodies| !bodies.is_empty()).ok_or_else(String::new)
        })
        .await
    }

    async fn leave(mut self) {
        self.connection.ok(Frame::new(35).with("consumerGroup", GROUP)).await;
    }
}

async fn receiver(cluster: &Cluster, filter: FilterExpression) -> SimpleConsumer {
    let builder = SimpleConsumer::builder(client_config(cluster), GROUP).subscribe(TOPIC, filter);
    let consumer = builder.await_duration(Duration::ZERO).build().await.expect("a consumer");
    assert_eq!(receive(&consumer, 0).await, "");
    consumer
}

/// Receives at least once, and until it has acknowledged `count` messages.
async fn receive(consumer: &SimpleConsumer, count: usize) -> String {
    let mut bodies = Vec::new();
    eventually("messages arrive", DRAIN, async || {
        for message in consumer.receive(32, INVISIBLE).await.expect("no receive fails") {
            consumer.ack(&message).await.expect("acknowledged");
            bodies.push(String::from_utf8_lossy(message.body()).into_owned());
        }
        if bodies.len() >= count { Ok(()) } else { Err(bodies.join(" ")) }
    })
    .await;
    bodies.join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wider_classic_filter_gets_its_messages_through_a_leader_change() {
    let cluster = Cluster::of(3).start().await;
    let mut producer = connect(&cluster, 1).await;
    let mut old = Member::join(&cluster, "old", "a").await;
    let mut new = Member::join(&cluster, "new", "a || b").await;
    send_all(&mut producer, "a1 b1 c1 a2").await;
    assert_eq!(old.pull().await, "a1 a2");

    let (leader, status) = cluster.leader().await;
    leader.restart();
    let (leader, _) = cluster.leader_after(status.term).await;
    until_served(&mut producer).await;
    until_served(&mut old.connection).await;
    old.connection.ok(subscribe("old", "a", 1)).await;
    send_all(&mut producer, "b2 a3").await;
    assert_eq!(old.pull().await, "a3");

    let progress = progress(&cluster).await;
    assert_eq!(progress["lag"], 2);
    assert_eq!(progress["rollouts"][0]["waiting"], 2);
    assert_eq!(leader.metric("raftmq_rollout_waiting_messages").await.ok(), Some(2.0));

    // The queue's next owner starts before the last commit, and still gets b2 only once.
    new.offset = 4;
    assert_eq!(new.pull().await, "a3");
    old.leave().await;
    assert_eq!(new.next_batch().await, "b1 b2");
    until_progress(&cluster, "/lag", json!(0)).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_of_the_new_version_loses_nothing_and_a_rollback_leaves_nothing() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let canary = Member::join(&cluster, "new", "a || b").await;
    let mut old = Member::join(&cluster, "old", "a").await;
    canary.leave().await;
    send_all(&mut producer, "b1 a1").await;
    assert_eq!(old.pull().await, "a1");
    let wider = &progress(&cluster).await["rollouts"][0]["filters"][0];
    assert!(wider["retired_in_ms"].as_u64() > Some(40_000), "{wider}");

    let mut new = Member::join(&cluster, "new", "a || b").await;
    new.offset = old.offset;
    old.leave().await;
    assert_eq!(new.next_batch().await, "b1");

    Member::join(&cluster, "faulty", "*").await.leave().await;
    send_all(&mut producer, "c1 a2").await;
    assert_eq!(new.pull().await, "a2");
    admin(&cluster, "updateBrokerConfig -b broker-a -k limits.rollout_grace -v 1s").await;
    until_progress(&cluster, "/rollouts", json!([])).await;
    assert_eq!(progress(&cluster).await["lag"], 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_classic_retry_waits_for_a_member_that_wants_it() {
    let cluster = Cluster::of(1).set("remoting.delay_levels", "0s").start().await;
    let mut producer = connect(&cluster, 1).await;
    let mut old = Member::join(&cluster, "old", "a").await;
    let mut new = Member::join(&cluster, "new", "a || b").await;
    send_all(&mut producer, "b1 a1").await;
    for failed in new.pull_records().await {
        new.connection.ok(send_back(failed.ticket).with("delayLevel", 1)).await;
    }

    old.topic = RETRY_TOPIC;
    assert_eq!(old.next_batch().await, "a1");

    new.topic = RETRY_TOPIC;
    new.offset = old.offset;
    old.leave().await;
    let arrives = async || new.pull_records().await.pop().ok_or_else(String::new);
    let retry = eventually("the retry arrives", DRAIN, arrives).await;
    assert_eq!(retry.body, "b1");
    assert_eq!(retry.reconsume_times, 1);
    cluster.finish().await;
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

async fn roll_out_over_grpc(is_ordered: bool, wider: FilterExpression) {
    let cluster = Cluster::of(1).set("limits.invisible_min", "1s").start().await;
    let mut producer = connect(&cluster, 1).await;
    admin(&cluster, &format!("updateSubGroup -g {GROUP} -o {is_ordered}")).await;
    let (old, new) =
        tokio::join!(receiver(&cluster, FilterExpression::tag("a")), receiver(&cluster, wider));

    // The new version fails b1, which is then due for any member.
    send_all(&mut producer, "b1").await;
    assert_eq!(new.receive(1, Duration::from_secs(1)).await.expect("a response").len(), 1);
    until_progress(&cluster, "/queues/0/ready", json!(1)).await;
    send_all(&mut producer, "a1 c1 b2 a2").await;

    if is_ordered {
        assert_eq!(receive(&old, 0).await, "");
        assert_eq!(receive(&new, 4).await, "b1 a1 b2 a2");
        send_all(&mut producer, "a3 b3 a4").await;
        assert_eq!(receive(&old, 1).await, "a3");
        assert_eq!(receive(&new, 2).await, "b3 a4");
    } else {
        assert_eq!(receive(&old, 2).await, "a1 a2");
        until_progress(&cluster, "/rollouts/0/waiting", json!(2)).await;
        old.close().await;
        assert_eq!(receive(&new, 2).await, "b1 b2");
    }
    assert_eq!(progress(&cluster).await["lag"], 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wider_grpc_tags_get_their_messages() {
    roll_out_over_grpc(false, FilterExpression::tag("a || b")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wider_grpc_expression_gets_its_messages() {
    roll_out_over_grpc(false, FilterExpression::sql("TAGS <> 'c'")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wider_grpc_tags_keep_the_order() {
    roll_out_over_grpc(true, FilterExpression::tag("a || b")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wider_grpc_expression_keeps_the_order() {
    roll_out_over_grpc(true, FilterExpression::sql("TAGS <> 'c'")).await;
}

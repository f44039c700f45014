//! Rollouts of gRPC consumers.

use std::time::Duration;

use proto::v2;
use raftmq_client::{FilterExpression, SimpleConsumer};
use serde_json::json;
use tests::cluster::DRAIN;
use tests::rpc::{Rpc, Telemetry, resource};
use tests::{Cluster, eventually, mqadmin};

use super::{progress, send_all, until_progress};
use crate::calls::client_config;
use crate::delivery::admin;
use crate::remoting::messages::{connect, send_with};
use crate::remoting::{GROUP, TOPIC, open_served};

const INVISIBLE: Duration = Duration::from_secs(120);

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

/// The body of the next message, which it receives alone and does not acknowledge.
async fn receive_one(consumer: &SimpleConsumer, invisible: Duration) -> String {
    eventually("a message arrives", DRAIN, async || {
        let message = consumer.receive(1, invisible).await.expect("no receive fails").pop();
        let body = message.map(|message| String::from_utf8_lossy(message.body()).into_owned());
        body.ok_or_else(String::new)
    })
    .await
}

/// A client that sends only its settings. Dropping it breaks its stream, as a kill does.
async fn announce_wider_filter(cluster: &Cluster) -> Telemetry {
    let wider =
        v2::FilterExpression { r#type: v2::FilterType::Tag.into(), expression: "a || b".into() };
    let entry = v2::SubscriptionEntry { topic: Some(resource(TOPIC)), expression: Some(wider) };
    let subscription = v2::Subscription {
        group: Some(resource(GROUP)),
        subscriptions: vec![entry],
        ..Default::default()
    };
    let settings = v2::Settings {
        client_type: Some(v2::ClientType::PushConsumer.into()),
        pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
        ..Default::default()
    };

    let rpc = Rpc::new(cluster.nameservers[0].address);
    rpc.telemetry(settings).await.expect("a settings response").1
}

async fn log_entries(cluster: &Cluster) -> u64 {
    cluster.nodes[0].digest().await.expect("a running broker").0
}

async fn roll_out_over_grpc(is_ordered: bool, wider: FilterExpression) {
    let cluster = Cluster::of(1).set("limits.invisible_min", "1s").start().await;
    let mut producer = connect(&cluster, 1).await;
    admin(&cluster, &format!("updateSubGroup -g {GROUP} -o {is_ordered}")).await;
    let old = receiver(&cluster, FilterExpression::tag("a")).await;
    let new = receiver(&cluster, wider).await;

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

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_instance_holds_no_message_group() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    admin(&cluster, &format!("updateSubGroup -g {GROUP} -o true")).await;

    let old = announce_wider_filter(&cluster).await;
    eventually("the leader knows the old version", DRAIN, async || {
        let endpoint = cluster.nameservers[0].address.to_string();
        let line = format!("consumerConnection -g {GROUP}");
        let (_, output) = mqadmin::run(&cluster, &endpoint, &line, DRAIN).await;
        if output.contains("a || b") { Ok(()) } else { Err(output) }
    })
    .await;

    let new = receiver(&cluster, FilterExpression::tag("a")).await;
    send_all(&mut producer, "b1 a1").await;
    assert_eq!(receive(&new, 0).await, "");

    drop(old);
    assert_eq!(receive(&new, 1).await, "a1");
    let old_filter = &progress(&cluster).await["rollouts"][0]["filters"][0];
    assert!(old_filter["retired_in_ms"].is_u64(), "it went on before that: {old_filter}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_version_that_crashes_at_its_start_gets_its_messages_later() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let old = receiver(&cluster, FilterExpression::tag("a")).await;

    drop(announce_wider_filter(&cluster).await);
    until_progress(&cluster, "/rollouts/0/filters/1/expression", json!("a || b")).await;
    send_all(&mut producer, "b1 a1").await;
    assert_eq!(receive(&old, 1).await, "a1");

    let new = receiver(&cluster, FilterExpression::tag("a || b")).await;
    old.close().await;
    assert_eq!(receive(&new, 1).await, "b1");
    cluster.finish().await;
}

async fn pass_rejected_backlog(is_ordered: bool, narrower: FilterExpression) {
    const REJECTED: u64 = 600;

    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    admin(&cluster, &format!("updateSubGroup -g {GROUP} -o {is_ordered}")).await;
    let old = receiver(&cluster, FilterExpression::tag("a || b")).await;
    let new = receiver(&cluster, narrower).await;
    for _ in 0..REJECTED {
        send_all(&mut producer, "b").await;
    }
    send_all(&mut producer, "a1").await;

    let before = log_entries(&cluster).await;
    if is_ordered {
        assert_eq!(receive(&new, 0).await, "");
        old.close().await;
    }
    assert_eq!(receive_one(&new, INVISIBLE).await, "a1");
    let written = log_entries(&cluster).await - before;
    assert!(written < REJECTED / 6, "{written} log entries");

    if !is_ordered {
        assert_eq!(progress(&cluster).await["rollouts"][0]["waiting"], REJECTED);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn narrower_tags_pass_a_rejected_backlog_in_few_commands() {
    pass_rejected_backlog(false, FilterExpression::tag("a")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_narrower_expression_passes_a_rejected_backlog_in_few_commands() {
    pass_rejected_backlog(false, FilterExpression::sql("TAGS = 'a'")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_consumer_passes_a_rejected_backlog_in_few_commands() {
    pass_rejected_backlog(true, FilterExpression::tag("a")).await;
}

async fn retry_beside_waiting_message_groups(older: FilterExpression) {
    // More than one window of the search for redeliveries.
    const WAITING: usize = 600;

    let cluster = Cluster::of(1).set("limits.invisible_min", "1s").start().await;
    cluster.topic_of(TOPIC, 1, v2::MessageType::Fifo).await;
    let mut producer = open_served(cluster.nameservers[0].address).await;
    admin(&cluster, &format!("updateSubGroup -g {GROUP} -o true")).await;
    let old = receiver(&cluster, older).await;
    receiver(&cluster, FilterExpression::tag("a || b")).await.close().await;

    for number in 0..WAITING {
        producer.ok(send_with(&format!("TAGS=b;__SHARDINGKEY={number}"))).await;
    }
    producer.ok(send_with("TAGS=a;__SHARDINGKEY=free").with_body("a1")).await;

    assert_eq!(receive_one(&old, Duration::from_secs(1)).await, "a1");
    assert_eq!(receive_one(&old, INVISIBLE).await, "a1");
    until_progress(&cluster, "/rollouts/0/filters/1/blocking", json!(true)).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_groups_that_wait_for_a_tag_hold_up_no_other_retry() {
    retry_beside_waiting_message_groups(FilterExpression::tag("a")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_groups_that_wait_for_an_expression_hold_up_no_other_retry() {
    retry_beside_waiting_message_groups(FilterExpression::sql("TAGS = 'a'")).await;
}

//! `expireUnread` lets unread messages expire after a grace period, and counts them.

use proto::v2::MessageType;
use serde_json::{Value, json};
use tests::Cluster;

use super::steps::{configure, until_empty, until_held, until_parked, until_stored};
use super::traffic::{Traffic, commit};
use crate::delivery::admin;

async fn lost_by(cluster: &Cluster, group: &str) -> Value {
    admin(cluster, &format!("consumerProgress -g {group}")).await["expired_unread"].take()
}

fn loss(topic: &str, messages: u64) -> Value {
    json!({ "topic": topic, "messages": messages })
}

/// Shows that a later round of retention has still kept everything.
async fn assert_still_held(cluster: &Cluster, traffic: &Traffic<'_>, group: &str) {
    traffic.send(1).await;
    until_held(cluster, traffic.topic, &[(group, traffic.count())]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_a_consumer_group_and_the_broker_can_give_up_unread_messages() {
    let cluster = Cluster::of(1)
        .set("log.retention_time", "1ms")
        .set("log.retention_grace", "1h")
        .set("transaction.timeout", "1s")
        .set("transaction.max_age", "1s")
        .start()
        .await;
    let by_topic = Traffic::new(&cluster, "by-topic", 64).await;
    let by_group = Traffic::new(&cluster, "by-group", 64).await;
    let shared = Traffic::new(&cluster, "shared", 64).await;
    let by_broker = Traffic::new(&cluster, "by-broker", 64).await;
    shared.register("careless").await;
    for (traffic, group) in [
        (&by_topic, "careful"),
        (&by_group, "careless"),
        (&shared, "careful"),
        (&by_broker, "careful"),
    ] {
        traffic.register(group).await;
        traffic.send(20).await;
    }
    cluster.topic_of("payments", 1, MessageType::Transaction).await;
    Traffic::of_existing(&cluster, "payments", 64).send_halves(3).await;
    until_parked(&cluster, 3).await;

    admin(&cluster, "updateTopic -t by-topic --expireUnread true").await;
    admin(&cluster, "updateSubGroup -g careless --expireUnread true").await;
    tokio::join!(
        assert_still_held(&cluster, &by_topic, "careful"),
        assert_still_held(&cluster, &by_group, "careless"),
    );

    // A shared topic loses only the messages that its other consumer group has consumed.
    shared.connect().await.ok(commit("careful", "shared", 5)).await;
    configure(&cluster, "log.retention_grace", "0s").await;
    until_empty(&cluster, "by-topic").await;
    until_empty(&cluster, "by-group").await;
    until_stored(&cluster, "shared", |count| count == 15).await;
    assert_eq!(lost_by(&cluster, "careful").await, json!([loss("by-topic", 21)]));
    assert_eq!(
        lost_by(&cluster, "careless").await,
        json!([loss("by-group", 21), loss("shared", 5)])
    );

    configure(&cluster, "log.retention_grace", "1h").await;
    configure(&cluster, "log.expire_unread", "true").await;
    assert_still_held(&cluster, &by_broker, "careful").await;
    until_parked(&cluster, 3).await;

    configure(&cluster, "log.retention_grace", "0s").await;
    until_empty(&cluster, "by-broker").await;
    until_empty(&cluster, "shared").await;
    until_parked(&cluster, 0).await;

    let node = &cluster.nodes[0];
    let of_careful = json!([loss("by-broker", 21), loss("by-topic", 21), loss("shared", 15)]);
    let of_careless = json!([loss("by-group", 21), loss("shared", 20)]);
    node.says(0, "unread messages were evicted").await;
    assert_eq!(node.metric("raftmq_evicted_unread_messages_total").await.ok(), Some(98.0));

    // The counts are replicated state, and the protection returns at once.
    configure(&cluster, "log.expire_unread", "false").await;
    node.restart();
    by_broker.send(4).await;
    until_held(&cluster, "by-broker", &[("careful", 4)]).await;
    assert_eq!(lost_by(&cluster, "careful").await, of_careful);
    assert_eq!(lost_by(&cluster, "careless").await, of_careless);
    cluster.finish().await;
}

//! A stuck or idle consumer group affects neither other message groups nor other consumer groups.

use std::time::Duration;

use futures::future::join_all;
use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually, scaled};

use super::{HOUR, POLL, admin, group, receive, send};

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_message_group_hides_nothing_behind_it() {
    let cluster = Cluster::of(1).alone().start().await;
    cluster.topic_of("steps", 1, MessageType::Fifo).await;
    group(&cluster, "warehouse", true, 16).await;
    let producer = cluster.producer("steps");
    let ordered = async |name: &str, count| {
        send(&cluster, &producer, count, |system| {
            system.message_type = MessageType::Fifo.into();
            system.message_group = Some(name.into());
        })
        .await;
    };
    ordered("stuck", 1).await;
    let held = receive(&cluster, "warehouse", "steps", HOUR).await;
    let blocked = scaled(70_000, 1_000_000);
    ordered("stuck", blocked).await;
    ordered("healthy", 1).await;
    let next = async || -> Vec<u64> {
        receive(&cluster, "warehouse", "steps", HOUR)
            .await
            .iter()
            .map(|one| one.place.offset)
            .collect()
    };
    assert_eq!(next().await, [blocked as u64 + 1]);
    cluster.consumer("warehouse", "steps").ack(&held).await.expect("an ack");
    cluster.nodes[0].restart();
    assert_eq!(next().await, (1..=32).collect::<Vec<_>>());
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_at_its_limit_shows_in_log_metric_and_progress() {
    const LIMIT: usize = 65_536;
    let cluster = Cluster::of(1).alone().start().await;
    cluster.topic("orders", 1).await;
    send(&cluster, &cluster.producer("orders"), LIMIT + 1, |_| {}).await;
    let mut hoarder = cluster.consumer("hoarder", "orders");
    let mut held = 0;
    for _ in 0..LIMIT / 32 {
        held += hoarder.receive(32, HOUR, POLL).await.expect("a receive").len();
    }
    assert_eq!(held, LIMIT);
    assert_eq!(admin(&cluster, "consumerProgress -g hoarder").await["queues"][0]["at_limit"], true);
    let node = &cluster.nodes[0];
    assert_eq!(node.metric("rocketmq_consumer_queues_at_limit").await.expect("a metric"), 1.0);
    node.says(0, "reached an in-flight limit").await;
    assert_eq!(receive(&cluster, "healthy", "orders", HOUR).await.len(), 32);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_that_wait_for_other_tags_add_little_to_the_log() {
    const GROUPS: u32 = 200;
    const SENDS: usize = 200;
    let cluster = Cluster::of(1).alone().start().await;
    cluster.topic("orders", 1).await;
    let node = &cluster.nodes[0];
    let producer = cluster.producer("orders");
    let log_end = async || {
        let status =
            tests::http::get_async(node.addresses.metrics, "/status").await.expect("a status");
        serde_json::from_str::<serde_json::Value>(&status).expect("JSON")["log_end"]
            .as_u64()
            .expect("a position")
    };
    let start = log_end().await;
    producer.send(SENDS, 1).await;
    let middle = log_end().await;
    let polls = (0..GROUPS).map(async |number| {
        let mut consumer =
            cluster.consumer(&format!("idle-{number}"), "orders").with_filter("never");
        assert!(
            consumer.receive(32, HOUR, Duration::from_secs(15)).await.expect("a poll").is_empty()
        );
    });
    let sends = async {
        eventually("all groups wait", CATCH_UP, async || {
            match node.metric("raftmq_long_polls").await {
                Ok(waiting) if waiting >= GROUPS.into() => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        producer.send(SENDS, 1).await;
    };
    tokio::join!(join_all(polls), sends);
    let alone = middle - start;
    let beside = log_end().await - middle;
    eprintln!("{SENDS} sends: {alone} log bytes alone, {beside} beside {GROUPS} waiting groups");
    assert!(beside <= 3 * alone, "{alone} became {beside}");
    let progress = admin(&cluster, "consumerProgress -g idle-7").await;
    assert!(progress["queues"][0]["committed_offset"].as_u64() > Some(SENDS as u64), "{progress}");
    cluster.finish().await;
}

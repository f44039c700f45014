//! Traces give way to messages, and say so.

use raftmq_client::{Message, Producer};
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::{TOPIC, Timeline, producer, traced_topic};
use crate::delivery::admin;

/// Returns the selector of the message.
async fn send(producer: &Producer) -> String {
    let sent = eventually("a send succeeds", CATCH_UP, async || {
        producer.send(Message::new(TOPIC, "x")).await.map_err(|error| error.to_string())
    });
    format!("-i {}", sent.await.message_id())
}

#[track_caller]
fn assert_gap(timeline: &Timeline, cause: &str) {
    let has_cause = |gap: &&serde_json::Value| gap["detail"].to_string().contains(cause);
    assert!(timeline.all("GAP").iter().any(has_cause), "{timeline:?}");
    assert!(timeline.may_have_gaps());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_change_is_a_gap_for_earlier_messages_only() {
    let cluster = Cluster::of(3).start().await;
    traced_topic(&cluster, "").await;
    let producer = producer(&cluster).await;
    let earlier = send(&producer).await;
    assert!(!Timeline::of(&cluster, &earlier).await.may_have_gaps());

    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    let timeline = Timeline::with(&cluster, &earlier, "GAP").await;
    assert_gap(&timeline, "the leader changed");
    assert_eq!(timeline.all("SENT").len(), 1);

    let later = Timeline::of(&cluster, &send(&producer).await).await;
    assert_eq!(later.steps(""), ["SENT"]);

    leader.start();
    cluster.replicas_agree().await;
    let third = cluster.followers().await.remove(0);
    third.kill();
    eventually("the lost replica is a gap", CATCH_UP, async || {
        let gaps = Timeline::of(&cluster, &earlier).await.all("GAP").len();
        if gaps == 2 { Ok(()) } else { Err(gaps.to_string()) }
    })
    .await;

    third.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn times_without_tracing_or_without_a_trace_topic_are_gaps() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let producer = producer(&cluster).await;
    let before = send(&producer).await;

    traced_topic(&cluster, "").await;
    let timeline = Timeline::of(&cluster, &before).await;
    assert_eq!(timeline.steps(""), ["STORED"]);
    assert!(timeline.may_have_gaps());

    let paused = send(&producer).await;
    admin(&cluster, "updateTopic -t orders --trace false").await;
    traced_topic(&cluster, "").await;
    assert_gap(&Timeline::of(&cluster, &paused).await, "turned off");

    admin(&cluster, "updateTopicPerm -t RMQ_TRACE_TOPIC -p 4").await;
    let unwritten = send(&producer).await;
    assert_gap(&Timeline::of(&cluster, &unwritten).await, "not writable");

    admin(&cluster, "updateTopicPerm -t RMQ_TRACE_TOPIC -p 6").await;
    assert_eq!(Timeline::of(&cluster, &send(&producer).await).await.steps(""), ["SENT"]);
    assert_gap(&Timeline::of(&cluster, &unwritten).await, "not writable");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_group_that_is_down_is_a_gap() {
    let cluster = Cluster::of(1).groups(2).start().await;
    traced_topic(&cluster, "").await;
    admin(&cluster, "updateTopic -t orders -b broker-b -w 0").await;
    let sent = send(&producer(&cluster).await).await;

    let down = &cluster.groups[1];
    down.kill();
    let timeline = Timeline::of(&cluster, &sent).await;
    assert_eq!(timeline.all("SENT").len(), 1, "{timeline:?}");
    assert_gap(&timeline, "could not be read");

    down.start();
    cluster.finish().await;
}

/// The messages alone fit into the log. With all their traces they would not.
#[tokio::test(flavor = "multi_thread")]
async fn traces_evict_no_message() {
    const BATCHES: usize = 110;
    let plan = Cluster::of(1).set("log.segment_size", "9MiB").set("log.retention_bytes", "36MiB");
    let cluster =
        plan.set("log.expire_unread", "true").set("log.retention_grace", "0s").start().await;
    cluster.topic("bystander", 1).await;
    assert_eq!(cluster.producer("bystander").send(5, 1).await, 5);

    traced_topic(&cluster, "").await;
    let producer = producer(&cluster).await;
    let mut last = String::new();
    for _ in 0..BATCHES {
        let batch = (0..1000).map(|_| Message::new(TOPIC, "x")).collect();
        let receipts = producer.send_batch(batch).await.expect("they are stored");
        last = format!("-i {}", receipts[0].message_id());
    }

    // The batches can overflow the trace buffer, which is a gap with another cause. A query empties it.
    assert!(Timeline::of(&cluster, &last).await.may_have_gaps());
    let after_batches = send(&producer).await;
    assert_gap(&Timeline::of(&cluster, &after_batches).await, "log.retention_bytes");

    // A round of retention has run once this topic's message has expired.
    admin(&cluster, "updateTopic -t marker -w 1 -r 1 --retentionMs 1").await;
    admin(&cluster, "sendMessage -t marker -p x").await;
    let first_offset = async |topic: &str| {
        admin(&cluster, &format!("topicStatus -t {topic}")).await["queues"][0]["min_offset"].clone()
    };
    eventually("retention runs", CATCH_UP, async || {
        if first_offset("marker").await == 1 { Ok(()) } else { Err("not yet".to_owned()) }
    })
    .await;

    assert_eq!(first_offset("bystander").await, 0);
    cluster.finish().await;
}

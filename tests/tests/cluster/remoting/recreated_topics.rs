//! Consumers that keep running while their topic is deleted and created again.

use proto::remoting::Frame;
use tests::Cluster;

use super::{GROUP, TOPIC, commit, committed, consumers::next_reset, open_served, pull, send};
use crate::delivery::admin;

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_for_the_old_topic_does_not_land_in_the_new_one() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let leader = cluster.leader().await.0.addresses.client;
    let follower = cluster.followers().await[0].addresses.client;
    let mut producer = open_served(leader).await;
    for _ in 0..10 {
        producer.ok(send(TOPIC, "old")).await;
    }
    let mut consumers = Vec::new();
    for (number, address) in [leader, follower, cluster.nameservers[0].address].iter().enumerate() {
        let in_group =
            move |request: Frame| request.with("consumerGroup", format!("{GROUP}-{number}"));
        let mut consumer = open_served(*address).await;
        consumer.ok(in_group(pull(0))).await;
        consumer.ok(in_group(commit(5))).await;
        consumers.push((consumer, in_group));
    }

    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    cluster.topic(TOPIC, 1).await;
    for _ in 0..30 {
        producer.ok(send(TOPIC, "new")).await;
    }
    cluster.replicas_agree().await;
    for (consumer, in_group) in &mut consumers {
        let refused = consumer.call(in_group(commit(5))).await;
        assert!(refused.remark.contains("deleted topic"), "{refused:?}");
        let with_commit = pull(10).with("sysFlag", 5).with("commitOffset", 5);
        let moved = consumer.call(in_group(with_commit)).await;
        assert_eq!((moved.code, moved.field("nextBeginOffset")), (21, Some("0")));
        assert_ne!(consumer.call(in_group(commit(5))).await.code, 0);
        assert_eq!(consumer.ok(in_group(super::of_queue(14))).await.fields["offset"], "0");

        assert_eq!(consumer.ok(in_group(pull(0))).await.fields["nextBeginOffset"], "30");
        consumer.ok(in_group(commit(5))).await;
    }
    // A tool has pulled nothing, and commits what it likes.
    producer.ok(commit(7)).await;
    assert_eq!(committed(&mut producer).await, "7");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_does_not_pull_is_sent_to_the_new_start() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let broker = cluster.leader().await.0.addresses.client;
    let mut producer = open_served(broker).await;
    for _ in 0..10 {
        producer.ok(send(TOPIC, "old")).await;
    }
    let mut consumers = Vec::new();
    // Stuck at the first message, within the new queue, and beyond its end.
    for offset in [0, 2, 9] {
        for address in [broker, cluster.nameservers[0].address] {
            let mut consumer = open_served(address).await;
            consumer.ok(pull(0)).await;
            consumers.push((consumer, offset));
        }
    }

    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    cluster.topic(TOPIC, 1).await;
    for _ in 0..5 {
        producer.ok(send(TOPIC, "new")).await;
    }
    for (consumer, offset) in &mut consumers {
        assert!(consumer.call(commit(*offset)).await.remark.contains("deleted topic"));
        consumer.send(commit(*offset).one_way()).await;
        let reset = next_reset(consumer).await;
        assert_eq!((reset.field("group"), reset.field("topic")), (Some(GROUP), Some(TOPIC)));
        let table = String::from_utf8_lossy(&reset.body);
        assert!(table.ends_with("}:0}}"), "{table}");
    }
    for (consumer, _) in &mut consumers {
        consumer.ok(commit(0)).await;
    }
    cluster.finish().await;
}

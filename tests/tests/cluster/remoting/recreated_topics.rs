//! Consumers that keep running while their topic is deleted and created again.

use std::time::Duration;

use proto::remoting::Frame;
use raftmq_client::{ClientConfig, FilterExpression, PullConsumer};
use tests::{Cluster, cluster::DRAIN};

use super::{
    GROUP, TOPIC, commit, committed, consumers::next_reset, heartbeat, of_queue, open_served, pull,
    push_heartbeat, send,
};
use crate::delivery::admin;
use crate::remoting::obstacles::until_obstacle;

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
        assert_eq!(consumer.ok(in_group(of_queue(14))).await.fields["offset"], "0");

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

#[tokio::test(flavor = "multi_thread")]
async fn the_stuck_queues_of_a_topic_share_a_reset() {
    const QUEUES: u32 = 16;
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, QUEUES).await;
    let mut consumer = open_served(cluster.leader().await.0.addresses.client).await;
    for queue in 0..QUEUES {
        consumer.ok(send(TOPIC, "old").with("e", queue)).await;
        consumer.ok(pull(0).with("queueId", queue)).await;
    }

    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    cluster.topic(TOPIC, QUEUES).await;
    for queue in 0..QUEUES {
        assert_ne!(consumer.call(commit(1).with("queueId", queue)).await.code, 0);
    }
    for queue in 0..QUEUES {
        consumer.send(commit(1).with("queueId", queue).one_way()).await;
    }

    let mut resets = 0;
    let mut reset_queues = 0;
    while reset_queues < QUEUES as usize {
        let reset = next_reset(&mut consumer).await;
        resets += 1;
        reset_queues += String::from_utf8_lossy(&reset.body).matches("queueId").count();
    }
    assert!(resets < QUEUES / 2, "{resets} resets");
    cluster.finish().await;
}

/// A topic that had 40 messages, and has 30 others now. The old one was read by these clients of
/// `billing`.
pub(super) async fn recreated(cluster: Cluster, former_clients: &[&str]) -> Cluster {
    let address = cluster.leader().await.0.addresses.client;
    for count in [40, 30] {
        cluster.topic(TOPIC, 1).await;
        let mut producer = open_served(address).await;
        for _ in 0..count {
            producer.ok(send(TOPIC, "body")).await;
        }
        if count == 30 {
            break;
        }

        let mut readers = Vec::new();
        for client in former_clients {
            let mut reader = open_served(address).await;
            reader.ok(heartbeat(client)).await;
            readers.push(reader);
        }
        admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    }

    cluster.replicas_agree().await;
    cluster
}

#[track_caller]
pub(super) fn assert_sent_to(response: &Frame, offset: &str) {
    assert_eq!((response.code, response.field("nextBeginOffset")), (21, Some(offset)));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_member_is_sent_back_once_whichever_replica_leads() {
    let cluster = recreated(Cluster::of(3).start().await, &["early", "late", "cache"]).await;
    let (leader, status) = cluster.leader().await;
    let followers = cluster.followers().await;

    let mut early = open_served(followers[0].addresses.client).await;
    early.ok(heartbeat("early")).await;
    assert_sent_to(&early.call(pull(20)).await, "0");
    early.ok(pull(0).with("maxMsgNums", 10)).await;
    assert_ne!(early.call(commit(20)).await.code, 0, "a lite pull consumer repeats its old offset");
    early.ok(commit(4)).await;

    leader.kill();
    cluster.leader_after(status.term).await;
    let addresses = [
        followers[0].addresses.client,
        followers[1].addresses.client,
        cluster.nameservers[0].address,
    ];
    for (stale, address) in (20..).zip(addresses) {
        // Go pulls and commits before its next heartbeat. That neither clears it nor moves the offset.
        let mut late = open_served(address).await;
        late.send(commit(stale).one_way()).await;
        let with_commit = pull(stale).with("sysFlag", 5).with("commitOffset", stale);
        late.ok(with_commit.clone()).await;
        assert_ne!(late.call(commit(stale)).await.code, 0);
        late.ok(heartbeat("late")).await;
        assert_sent_to(&late.call(with_commit).await, "4");
        assert_eq!(committed(&mut late).await, "4");

        let mut early = open_served(address).await;
        early.ok(pull(10)).await;
        early.ok(heartbeat("early")).await;
        early.ok(pull(10)).await;
    }

    // A broadcasting consumer of Java 4 follows only an empty response, and ignores the group's offset.
    let mut cache = open_served(followers[0].addresses.client).await;
    cache.ok(Frame { version: 401, ..push_heartbeat("cache", GROUP, "BROADCASTING") }).await;
    // A monitor in its process asks for the start, which is no seek.
    cache.ok(of_queue(31)).await;
    // A push consumer may send its filter with a pull.
    for flags in [0, 4] {
        let empty = cache.call(pull(20).with("sysFlag", flags)).await;
        assert_eq!((empty.code, empty.field("nextBeginOffset")), (19, Some("0")));
    }

    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_that_was_looked_up_is_accepted_in_both_protocols() {
    let cluster = recreated(Cluster::of(1).start().await, &["former"]).await;
    let nameserver = &cluster.nameservers[0];

    let stale = nameserver.rpc();
    let queue = stale.query_route(TOPIC).await.unwrap().remove(0);
    stale.pull(GROUP, &queue, 12, Duration::ZERO).await.unwrap_err();
    stale.update_offset(GROUP, &queue, 12).await.unwrap_err();

    // The lookup comes over another connection, as with the VIP channel.
    let mut seeking = open_served(nameserver.address).await;
    seeking.ok(heartbeat("former")).await;
    assert_sent_to(&seeking.call(pull(12)).await, "0");
    open_served(nameserver.address).await.ok(of_queue(31)).await;
    seeking.ok(pull(12)).await;

    let config = ClientConfig::new(&nameserver.address.to_string()).unwrap();
    let consumer = PullConsumer::builder(config, GROUP).build().await.unwrap();
    let queues = consumer.message_queues(TOPIC).await.unwrap();
    consumer.assign(TOPIC, &queues, FilterExpression::all()).await.unwrap();
    consumer.seek(&queues[0], 25).unwrap();
    assert_eq!(consumer.poll(DRAIN).await.unwrap().len(), 5);
    consumer.close().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewind_is_reported_and_can_be_turned_off() {
    let cluster = recreated(Cluster::of(1).start().await, &["first", "second"]).await;
    let node = &cluster.nodes[0];
    let mut first = open_served(node.addresses.client).await;
    first.ok(heartbeat("first")).await;
    for _ in 0..3 {
        assert_sent_to(&first.call(pull(20)).await, "0");
    }

    node.says(0, "the client read a deleted topic").await;
    let log = node.process().log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("reused_offsets")));
    assert!(
        matches!(lines[..], [line] if line.contains(GROUP) && line.contains("first")),
        "{lines:?}"
    );
    assert!(node.metric("raftmq_guard_actions_total").await.unwrap() >= 3.0);
    assert_eq!(until_obstacle(&cluster, GROUP, "sent_back").await["client"], "first");

    // A reader that has gone on meanwhile is not sent back later.
    admin(&cluster, "updateBrokerConfig -k guards.reused_offsets -v false").await;
    first.ok(pull(20)).await;
    admin(&cluster, "updateBrokerConfig -k guards.reused_offsets -v true").await;
    first.ok(pull(25)).await;

    let mut second = open_served(node.addresses.client).await;
    second.ok(heartbeat("second")).await;
    assert_sent_to(&second.call(pull(20)).await, "0");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcasting_consumer_that_was_stopped_for_the_deletion_is_sent_back() {
    let cluster = recreated(Cluster::of(1).start().await, &[]).await;
    let mut cache = open_served(cluster.nodes[0].addresses.client).await;
    cache.ok(Frame { version: 477, ..push_heartbeat("cache", GROUP, "BROADCASTING") }).await;

    assert_sent_to(&cache.call(pull(20)).await, "0");
    cluster.finish().await;
}

/// Creates the topic, and stores this many messages in it.
async fn fill(cluster: &Cluster, count: usize) {
    cluster.topic(TOPIC, 1).await;
    let mut producer = open_served(cluster.nodes[0].addresses.client).await;
    for _ in 0..count {
        producer.ok(send(TOPIC, "body")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_passes_the_old_end_before_its_heartbeat_is_sent_back_all_the_same() {
    let cluster = recreated(Cluster::of(1).start().await, &["early", "late"]).await;
    let address = cluster.nodes[0].addresses.client;
    let mut early = open_served(address).await;
    early.ok(heartbeat("early")).await;
    early.ok(pull(0).with("maxMsgNums", 4)).await;
    early.ok(commit(4)).await;
    for _ in 0..30 {
        early.ok(send(TOPIC, "body")).await;
    }

    let mut late = open_served(address).await;
    late.ok(pull(40).with("maxMsgNums", 10)).await;
    late.ok(pull(50).with("maxMsgNums", 5).with("sysFlag", 5).with("commitOffset", 50)).await;
    assert_ne!(late.call(commit(55)).await.code, 0);

    late.ok(heartbeat("late")).await;
    assert_sent_to(&late.call(pull(55)).await, "4");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stopped_before_the_deletion_is_sent_back_after_another_has_read() {
    let cluster = Cluster::of(1).start().await;
    let address = cluster.nodes[0].addresses.client;
    let join = async |client| {
        let mut member = open_served(address).await;
        member.ok(Frame { version: 477, ..push_heartbeat(client, GROUP, "BROADCASTING") }).await;
        member
    };

    fill(&cluster, 20).await;
    let mut stopped = join("stopped").await;
    stopped.ok(pull(0)).await;
    stopped.ok(Frame::new(35).with("consumerGroup", GROUP)).await;
    let mut running = join("running").await;
    running.ok(pull(0)).await;

    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    fill(&cluster, 30).await;
    running.ok(pull(0)).await;
    assert_sent_to(&join("stopped").await.call(pull(20)).await, "0");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_has_just_started_does_not_claim_to_know_the_readers() {
    let cluster = Cluster::of(1).start().await;
    let node = &cluster.nodes[0];
    fill(&cluster, 20).await;
    node.restart();
    cluster.leader().await;

    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    fill(&cluster, 30).await;
    let mut returning = open_served(node.addresses.client).await;
    returning.ok(heartbeat("returning")).await;
    assert_sent_to(&returning.call(pull(20)).await, "0");

    // If it were served, it could pass the old end before its heartbeat.
    returning.ok(pull(0)).await;
    let mut unknown = open_served(node.addresses.client).await;
    assert_eq!(unknown.call(pull(20).with("sysFlag", 20)).await.code, 24);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_commit_before_the_first_pull_of_a_connection_is_refused() {
    let cluster = recreated(Cluster::of(1).start().await, &["early", "late"]).await;
    let address = cluster.nodes[0].addresses.client;
    let mut early = open_served(address).await;
    early.ok(heartbeat("early")).await;
    early.ok(commit(0)).await;
    early.ok(pull(0)).await;

    let mut late = open_served(address).await;
    late.send(commit(20).one_way()).await;
    assert_eq!(committed(&mut late).await, "0");
    cluster.finish().await;
}

//! Classic pulls and commits at a follower, with the default `read.mode`.

use std::sync::Arc;
use std::time::Duration;

use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::node::Node;
use tests::{Cluster, eventually};
use tokio::time::sleep;

use super::messages::{records, send_with};
use super::pulls::{
    NOT_FOUND, OFFSET_MOVED, committing, connect, long_poll, next_response, started, until_waiting,
};
use super::subscriptions::{assert_no_progress, push_pull, subscribe};
use super::{GROUP, TOPIC, commit, committed, pull, send};
use crate::delivery::admin;
use crate::follower_reads::pulls;
use crate::zones::{behind_relays, start_with_topic};

const MAX_STALENESS: Duration = Duration::from_secs(2);

async fn delivered(node: &Node) -> f64 {
    node.metric("raftmq_delivered_messages_total").await.expect("a counter")
}

/// Pulls until the node does, or does not, deliver the messages itself.
async fn until_local(node: &Node, client: &mut Connection, is_local: bool) {
    eventually("the right replica delivers", CATCH_UP, async || {
        let before = delivered(node).await;
        client.ok(pull(0)).await;
        ((delivered(node).await > before) == is_local).then_some(()).ok_or("the other".to_owned())
    })
    .await;
}

/// A follower that serves pulls, and a connection to it.
async fn serving_follower(cluster: &Cluster) -> (Arc<Node>, Connection) {
    let follower = cluster.followers().await.remove(0);
    let mut client = connect(&follower).await;
    until_local(&follower, &mut client, true).await;
    (follower, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_at_a_follower_sees_every_acknowledged_message_and_reset() {
    let cluster = Cluster::of(3).start().await;
    let mut producer = started(&cluster, 1).await;
    let (follower, mut client) = serving_follower(&cluster).await;
    for offset in 1..=100 {
        producer.ok(send(TOPIC, "x")).await;
        let from = offset - offset % 2;
        assert_eq!(client.ok(pull(from)).await.fields["nextBeginOffset"], (offset + 1).to_string());
    }
    assert!(delivered(&follower).await > 100.0);
    assert_eq!(client.call(pull(101)).await.code, NOT_FOUND);
    assert_eq!(client.call(pull(102)).await.code, OFFSET_MOVED);

    let minute = Frame::new(315)
        .with("statsName", "GROUP_GET_NUMS")
        .with("statsKey", format!("{TOPIC}@{GROUP}"));
    client.ok(minute.clone()).await;
    // A scrape drops the rates of consumer groups that are neither stored nor in use.
    delivered(&cluster.leader().await.0).await;
    assert!(super::body(&producer.ok(minute).await)["statsMinute"]["sum"].as_u64() > Some(0));

    client.ok(commit(0)).await;
    client.ok(committing(100)).await;
    assert_eq!(committed(&mut client).await, "100");
    eventually("the leader knows the position", CATCH_UP, async || {
        client.ok(pull(100)).await;
        let stats = producer.ok(Frame::new(208).with("consumerGroup", GROUP)).await.body;
        let stats = String::from_utf8_lossy(&stats).into_owned();
        let has_rate = !stats.contains(r#""consumeTps":0.0,"#);
        if stats.contains(r#""pullOffset":101"#) && has_rate { Ok(()) } else { Err(stats) }
    })
    .await;

    producer
        .ok(Frame::new(222).with("group", GROUP).with("topic", TOPIC).with("timestamp", 1))
        .await;
    assert_eq!(client.call(committing(101)).await.code, OFFSET_MOVED);
    assert_eq!(committed(&mut client).await, "0");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_its_peers_serves_only_full_batches_and_not_for_long() {
    let cluster = Cluster::of(3).set("remoting.max_pull_messages", "32").start().await;
    started(&cluster, 40).await;
    for node in [cluster.leader().await.0, cluster.followers().await.remove(0)] {
        let others = || cluster.nodes.iter().filter(|it| it.id != node.id);
        // A node releases its clients 7 s after it last found itself ready, which it checks twice a
        // second. Its pause in the previous round must not count towards that.
        let is_ready = async || node.is_ready().await.then_some(()).ok_or_else(String::new);
        eventually("it is ready", CATCH_UP, is_ready).await;
        sleep(Duration::from_secs(1)).await;
        let mut client = connect(&node).await;
        eventually("a full batch needs no round", CATCH_UP, async || {
            others().for_each(|it| it.resume());
            super::until_served(&mut client).await;
            until_local(&node, &mut client, true).await;
            others().for_each(|it| it.pause());
            let response = client.call(pull(0)).await;
            if records(response.body).len() == 32 { Ok(()) } else { Err(response.remark) }
        })
        .await;
        let (short, ()) = tokio::join!(client.call(pull(32)), sleep(MAX_STALENESS));
        for response in [short, client.call(pull(0)).await] {
            assert!(matches!(response.code, 1 | 14), "{response:?}");
        }
        others().for_each(|it| it.resume());
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_falls_behind_passes_its_pulls_to_the_leader() {
    let (cluster, relays) = behind_relays(Cluster::of(3)).await;
    let mut producer = connect(&start_with_topic(&cluster).await.0).await;
    let last: u64 = producer.ok(send(TOPIC, "x")).await.fields["queueOffset"].parse().unwrap();
    let (follower, mut client) = serving_follower(&cluster).await;
    let relay = &relays[usize::try_from(follower.id).unwrap() - 1];
    client.send(long_poll(last + 1)).await;
    until_waiting(&follower, 1).await;
    relay.set_round_trip(Duration::from_secs(20));
    producer.ok(send(TOPIC, "new")).await;
    assert_eq!(records(next_response(&mut client).await.body)[0].body, "new");
    until_local(&follower, &mut client, false).await;
    relay.set_round_trip(Duration::ZERO);
    until_local(&follower, &mut client, true).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pulls_wait_at_a_follower_as_records_and_outlast_the_leader() {
    const ROUNDS: u32 = 18;
    let cluster = Cluster::of(3).alone().start().await;
    started(&cluster, 1).await;
    let (follower, mut client) = serving_follower(&cluster).await;
    let before = follower.anonymous_memory().expect("it runs");
    for round in 1..=ROUNDS {
        for _ in 0..1000 {
            client.send(long_poll(1)).await;
        }
        until_waiting(&follower, round * 1000).await;
    }
    let growth = follower.anonymous_memory().expect("it runs").saturating_sub(before);
    assert!(growth < u64::from(ROUNDS) * 3_000_000, "{growth} bytes");
    let mut other = connect(&follower).await;
    other.ok(pull(0)).await;
    other.send(long_poll(0).with("topic", format!("%RETRY%{GROUP}"))).await;
    until_waiting(&follower, ROUNDS * 1000 + 1).await;

    let (leader, status) = cluster.leader().await;
    leader.kill();
    connect(&cluster.leader_after(status.term).await.0).await.ok(send(TOPIC, "new")).await;
    for _ in 0..ROUNDS * 1000 {
        assert_eq!(records(next_response(&mut client).await.body).len(), 1);
    }
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_leaves_a_group_with_different_filters_to_the_leader() {
    let cluster = Cluster::of(3).start().await;
    let mut other = started(&cluster, 1).await;
    let (follower, mut client) = serving_follower(&cluster).await;
    client.ok(subscribe("c", "A", 1)).await;
    client.send(push_pull(1, 1)).await;
    until_waiting(&follower, 1).await;
    other.ok(subscribe("d", "A || B", 2)).await;
    other.ok(send_with("TAGS=B")).await;
    assert_no_progress(&next_response(&mut client).await, 1);

    let passed = client.call(push_pull(1, 1).with("sysFlag", 0)).await;
    assert_eq!((passed.field("nextBeginOffset"), passed.body.len()), (Some("2"), 0));
    let leader = cluster.leader().await.0;
    assert_eq!(leader.metric("raftmq_rollout_waiting_messages").await.ok(), Some(1.0));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_from_a_deleted_topic_skips_nothing_in_its_successor() {
    let cluster = Cluster::of(3).start().await;
    let mut at_leader = started(&cluster, 3).await;
    let (_, mut at_follower) = serving_follower(&cluster).await;
    at_leader.ok(pull(0)).await;
    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    started(&cluster, 5).await;
    for client in [&mut at_follower, &mut at_leader] {
        let moved = client.call(pull(3)).await;
        assert_eq!((moved.code, moved.field("nextBeginOffset")), (OFFSET_MOVED, Some("0")));
        assert_eq!(records(client.ok(pull(0)).await.body).len(), 5);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_connection_skips_nothing_in_a_topic_that_was_created_again() {
    let cluster = Cluster::of(3).start().await;
    started(&cluster, 3).await.ok(commit(3)).await;
    let (follower, _) = serving_follower(&cluster).await;
    let mut clients = Vec::new();
    for node in [follower, cluster.leader().await.0] {
        let mut client = connect(&node).await;
        assert_eq!(committed(&mut client).await, "3");
        client.send(long_poll(3)).await;
        until_waiting(&node, 1).await;
        clients.push(client);
    }
    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    for client in &mut clients {
        assert!(next_response(client).await.body.is_empty());
    }
    started(&cluster, 5).await;
    for client in &mut clients {
        let moved = client.call(pull(3)).await;
        assert_eq!((moved.code, moved.field("nextBeginOffset")), (OFFSET_MOVED, Some("0")));
        assert_eq!(records(client.ok(pull(0)).await.body).len(), 5);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_pull_skips_nothing_in_a_topic_that_was_created_again() {
    let cluster = Cluster::of(3).start().await;
    let mut at_leader = started(&cluster, 3).await;
    let (_, mut at_follower) = serving_follower(&cluster).await;
    for client in [&mut at_follower, &mut at_leader] {
        client.ok(subscribe("c", "*", 1)).await;
        assert_eq!(records(client.ok(pull(0)).await.body).len(), 3);
    }
    at_leader.ok(send(TOPIC, "x")).await;
    for client in [&mut at_follower, &mut at_leader] {
        // A heartbeat overtakes the pull, so the message that the pull has read is dropped.
        client.ok(subscribe("c", "A", 2)).await;
        assert_no_progress(&client.call(pull(3).with("subscription", "*")).await, 3);
    }
    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    started(&cluster, 5).await;
    for client in [&mut at_follower, &mut at_leader] {
        let moved = client.call(pull(3).with("subscription", "A")).await;
        assert_eq!((moved.code, moved.field("nextBeginOffset")), (OFFSET_MOVED, Some("0")));
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_pull_skips_nothing_in_a_topic_that_was_created_again() {
    let cluster = Cluster::of(3).set("read.mode", "leader").start().await;
    started(&cluster, 3).await;
    let mut client = connect(&cluster.followers().await[0]).await;
    client.ok(pull(0)).await;
    assert_eq!(client.call(pull(3)).await.code, NOT_FOUND);
    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    started(&cluster, 5).await;
    let moved = client.call(pull(3)).await;
    assert_eq!((moved.code, moved.field("nextBeginOffset")), (OFFSET_MOVED, Some("0")));
    assert_eq!(records(client.ok(pull(0)).await.body).len(), 5);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_and_read_mode_leader_send_pulls_to_the_leader() {
    let cluster = Cluster::of(3).set("read.mode", "leader").start().await;
    started(&cluster, 40).await;
    cluster.replicas_agree().await;
    let follower = cluster.followers().await.remove(0);
    let mut client = connect(&follower).await;
    client.ok(pull(0)).await;
    assert!(delivered(&follower).await == 0.0 && pulls(&cluster.leader().await.0).await == 1);
    for mode in ["replica", "leader", "replica"] {
        admin(&cluster, &format!("updateBrokerConfig -c DefaultCluster -k read.mode -v {mode}"))
            .await;
        until_local(&follower, &mut client, mode == "replica").await;
    }
    admin(&cluster, &format!("updateQuota -g {GROUP} --messages 100000")).await;
    until_local(&follower, &mut client, false).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_commit_reaches_the_leader_only_if_it_changes_the_offset() {
    let cluster = Cluster::of(3).start().await;
    let mut other = started(&cluster, 10).await;
    let (follower, mut client) = serving_follower(&cluster).await;
    let forwarded = async || follower.metric("raftmq_forwarded_calls_total").await.unwrap();
    eventually("repetitions stay at the follower", CATCH_UP, async || {
        let before = forwarded().await;
        for _ in 0..100 {
            client.send(commit(5).one_way()).await;
        }
        assert_eq!(committed(&mut client).await, "5");
        let calls = forwarded().await - before;
        if calls < 10.0 { Ok(()) } else { Err(calls.to_string()) }
    })
    .await;
    client.ok(committing(9)).await;
    client.send(commit(5).one_way()).await;
    assert_eq!(committed(&mut client).await, "5");
    other.ok(commit(7)).await;
    cluster.replicas_agree().await;
    client.send(commit(5).one_way()).await;
    assert_eq!(committed(&mut client).await, "5");
    cluster.finish().await;
}

//! Classic pulls that a broker serves for its own clients: records, waits, commits, follower reads.

use std::collections::BTreeSet;
use std::io::Read as _;

use proto::remoting::Frame;
use proto::v2;
use raftmq_client::{ClientConfig, PullConsumer};
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::node::Node;
use tests::{Cluster, eventually};

use super::compression::{ZLIB, zlib};
use super::messages::{grpc_message, records, send_with};
use super::{GROUP, TOPIC, commit, committed, heartbeat, open_served, pull, send};
use crate::follower_reads::pulls;

pub(super) const NOT_FOUND: i32 = 19;
pub(super) const OFFSET_MOVED: i32 = 21;

pub(super) async fn connect(node: &Node) -> Connection {
    open_served(node.addresses.client).await
}

/// A connection to the leader, whose only queue has this many messages.
pub(super) async fn started(cluster: &Cluster, messages: usize) -> Connection {
    cluster.topic(TOPIC, 1).await;
    let mut connection = connect(&cluster.leader().await.0).await;
    for _ in 0..messages {
        connection.ok(send(TOPIC, "x")).await;
    }
    connection
}

pub(super) fn long_poll(offset: u64) -> Frame {
    pull(offset).with("sysFlag", 6).with("suspendTimeoutMillis", 20_000)
}

pub(super) fn committing(offset: u64) -> Frame {
    pull(offset).with("sysFlag", 5).with("commitOffset", offset)
}

pub(super) async fn until_waiting(node: &Node, count: u32) {
    eventually("the pulls wait", CATCH_UP, async || match node.metric("raftmq_long_polls").await {
        Ok(waiting) if waiting == f64::from(count) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

pub(super) async fn next_response(connection: &mut Connection) -> Frame {
    let response = async {
        loop {
            let frame = connection.next().await.expect("an open connection");
            if frame.is_response() {
                return frame;
            }
        }
    };
    tokio::time::timeout(ELECTION, response).await.expect("a response")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_an_access_point_and_the_sdk_return_the_same_messages() {
    let cluster = Cluster::of(1).start().await;
    let mut direct = started(&cluster, 0).await;
    let large = "y".repeat(40_000);
    let mut gzip = Vec::new();
    flate2::read::GzEncoder::new(&b"gzip"[..], Default::default())
        .read_to_end(&mut gzip)
        .expect("GZIP");
    let system =
        v2::SystemProperties { body_encoding: v2::Encoding::Gzip.into(), ..Default::default() };
    direct.ok(send_with("TAGS=a;KEYS=k l;color=red;WAIT=true")).await;
    cluster.nodes[0]
        .rpc()
        .send(&[grpc_message("G", gzip.into(), system)], ELECTION)
        .await
        .expect("stored");
    direct.ok(send_with("TAGS=b").with("f", ZLIB).with_body(zlib(b"zlib"))).await;
    for _ in 0..3 {
        direct.ok(send(TOPIC, &large)).await;
    }

    let mut forwarded = open_served(cluster.nameservers[0].address).await;
    for (request, count) in [
        (pull(0), 6),
        (pull(0).with("maxMsgBytes", 50_000), 4),
        (pull(0).with("subscription", "a || b"), 2),
        (pull(0).with("expressionType", "SQL92").with("subscription", "color = 'red'"), 1),
    ] {
        let one = direct.ok(request.clone()).await;
        let other = forwarded.ok(request).await;
        assert_eq!(records(one.body.clone()).len(), count);
        assert_eq!((one.fields, records(one.body)), (other.fields, records(other.body)));
    }

    let config = ClientConfig::new(&cluster.nameservers[0].address.to_string()).expect("valid");
    let consumer = PullConsumer::builder(config, "sdk").build().await.expect("it starts");
    let queues = consumer.message_queues(TOPIC).await.expect("a route");
    consumer.assign(TOPIC, &queues, "*").await.expect("it exists");
    let all = consumer.poll(CATCH_UP).await.expect("messages");
    let bodies = ["x", "gzip", "zlib", &large, &large, &large].map(str::as_bytes);
    assert!(all.iter().map(|it| (it.offset(), &it.body()[..])).eq((0..).zip(bodies)), "{all:?}");
    assert_eq!(
        (all[0].tag(), all[0].property("color"), all[0].keys().len()),
        (Some("a"), Some("red"), 2)
    );
    consumer.close().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_pulls_are_small_limited_and_all_woken() {
    const PULLS: u32 = 9000;
    const ROUND: u32 = 500;
    let cluster = Cluster::of(1).set("limits.long_polls", &PULLS.to_string()).start().await;
    let mut client = started(&cluster, 1).await;
    let node = &cluster.nodes[0];
    assert_eq!(client.call(long_poll(1).with("suspendTimeoutMillis", 50)).await.code, NOT_FOUND);
    let mut waiting = BTreeSet::new();
    let mut memory = Vec::new();
    for round in 1..=PULLS / ROUND {
        for _ in 0..ROUND {
            waiting.insert(client.send(long_poll(1)).await);
        }
        until_waiting(node, round * ROUND).await;
        memory.push(node.anonymous_memory().expect("it runs"));
    }
    let each = memory[memory.len() - 1].saturating_sub(memory[0]) / u64::from(PULLS - ROUND);
    assert!(each < 3 << 10, "{each} bytes for each pull");
    assert!(client.call(long_poll(1)).await.remark.contains("limits.long_polls"));
    client.ok(long_poll(0)).await;

    connect(node).await.ok(send(TOPIC, "new")).await;
    while !waiting.is_empty() {
        let response = next_response(&mut client).await;
        assert!(waiting.remove(&response.opaque));
        assert_eq!(records(response.body)[0].body, "new");
    }
    client.send(long_poll(2)).await;
    until_waiting(node, 1).await;
    drop(client);
    until_waiting(node, 0).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_pull_follows_the_leader() {
    let cluster = Cluster::of(3).start().await;
    let mut client = started(&cluster, 0).await;
    let (old, status) = cluster.leader().await;
    client.send(long_poll(0)).await;
    until_waiting(&old, 1).await;
    old.pause();
    let (new, _) = cluster.leader_after(status.term).await;
    connect(&new).await.ok(send(TOPIC, "new")).await;
    // The deposed leader must not report an empty queue.
    client.send(pull(0)).await;
    old.resume();
    for _ in 0..2 {
        let response = next_response(&mut client).await;
        assert_eq!((response.code, records(response.body).len()), (0, 1), "{}", response.remark);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commit_of_a_pull_precedes_later_commits_queries_and_resets() {
    let cluster = Cluster::of(1).start().await;
    let mut member = started(&cluster, 10).await;
    let mut other = connect(&cluster.nodes[0]).await;
    let rpc = cluster.nodes[0].rpc();
    member.ok(commit(0)).await;
    member.ok(committing(2)).await;
    assert_eq!(committed(&mut other).await, "2");

    member.ok(committing(9)).await;
    other.ok(commit(3)).await;
    assert_eq!(committed(&mut member).await, "3");

    member.ok(committing(8)).await;
    other.ok(Frame::new(222).with("group", GROUP).with("topic", TOPIC).with("timestamp", 1)).await;
    assert_eq!(other.call(pull(0)).await.code, OFFSET_MOVED);
    assert_eq!(committed(&mut member).await, "0");

    member.ok(committing(5)).await;
    let queue = rpc.query_route(TOPIC).await.expect("a route").remove(0);
    eventually("it is stored without a further request", CATCH_UP, async || {
        match rpc.get_offset(GROUP, &queue).await {
            Ok(5) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_serve_classic_pulls_and_take_over_old_backlogs() {
    let cluster = Cluster::of(3).set("read.mode", "follower").start().await;
    let mut producer = started(&cluster, 2).await;
    cluster.replicas_agree().await;
    let (leader, _) = cluster.leader().await;
    let followers = cluster.followers().await;
    let mut client = connect(&followers[0]).await;
    client.ok(heartbeat("one")).await;
    let subscribed = pull(0).with("sysFlag", 0).with("subVersion", 5);
    assert_eq!(records(client.ok(subscribed.clone()).await.body).len(), 2);
    client.send(long_poll(2).with("sysFlag", 7).with("commitOffset", 2)).await;
    until_waiting(&followers[0], 1).await;
    producer.ok(send(TOPIC, "new")).await;
    assert_eq!(records(next_response(&mut client).await.body)[0].body, "new");
    assert_eq!(committed(&mut client).await, "2");
    assert_eq!(pulls(&leader).await, 0);

    // Only the leader knows the end of a queue, and the subscriptions of other members.
    assert_eq!(client.call(pull(9)).await.code, OFFSET_MOVED);
    connect(&followers[0]).await.ok(subscribed).await;
    assert!(pulls(&leader).await >= 2);

    let suggested = async |node: &Node, offset| -> u64 {
        let response = connect(node).await.ok(pull(offset)).await;
        response.fields["suggestWhichBrokerId"].parse().expect("an id")
    };
    assert_eq!(suggested(&leader, 0).await, 0);
    for _ in 0..66 {
        producer.ok(send(TOPIC, &"x".repeat(1 << 20))).await;
    }
    cluster.replicas_agree().await;
    followers[0].kill();
    eventually("the live follower is suggested", ELECTION, async || {
        let id = suggested(&leader, 0).await;
        if id == followers[1].id { Ok(()) } else { Err(id.to_string()) }
    })
    .await;
    assert_eq!(suggested(&followers[1], 0).await, followers[1].id);
    assert_eq!(suggested(&followers[1], 68).await, 0);
    followers[0].start();
    cluster.finish().await;
}

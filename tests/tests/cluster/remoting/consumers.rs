//! Heartbeats, commits and resets of classic consumers.

use std::net::SocketAddr;

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::Cluster;
use tests::classic::Connection;
use tests::cluster::ELECTION;

use super::{
    GROUP, TOPIC, body, commit, committed, heartbeat, locks, of_queue, open_served, pull, send,
    until_served,
};

const OFFSET_MOVED: i32 = 21;
const INVALID: i32 = 29;
const RESET_CLIENT: i32 = 220;

/// A connection to a cluster whose only queue has this many messages.
async fn started(cluster: &Cluster, messages: usize) -> (SocketAddr, Connection) {
    cluster.topic(TOPIC, 1).await;
    let address = cluster.nameservers[0].address;
    let mut connection = open_served(address).await;
    for _ in 0..messages {
        connection.ok(send(TOPIC, "x")).await;
    }
    (address, connection)
}

/// To the start with a time of 1, and to the end with -1.
fn reset(timestamp: i64) -> Frame {
    Frame::new(222).with("group", GROUP).with("topic", TOPIC).with("timestamp", timestamp)
}

async fn pulled(connection: &mut Connection, offset: u64) -> (i32, u64) {
    let response = connection.call(pull(offset)).await;
    (response.code, response.fields["nextBeginOffset"].parse().expect("an offset"))
}

/// A heartbeat as the C++ client writes it.
fn cpp_heartbeat(message_model: u8) -> Frame {
    let subscription = json!({ "topic": TOPIC, "subString": "*", "subVersion": "5" });
    let consumer = json!({
        "groupName": GROUP, "consumeType": 1, "messageModel": message_model, "consumeFromWhere": 0,
        "subscriptionDataSet": [subscription],
    });
    let body = json!({ "clientID": "cpp", "consumerDataSet": [consumer], "producerDataSet": null });
    Frame { language: "CPP".into(), ..Frame::new(34) }.with_body(body.to_string())
}

pub(super) async fn next_reset(connection: &mut Connection) -> Frame {
    let request = async {
        loop {
            let frame = connection.next().await.expect("an open connection");
            if frame.code == RESET_CLIENT && !frame.is_response() {
                return frame;
            }
        }
    };
    tokio::time::timeout(ELECTION, request).await.expect("a reset")
}

#[tokio::test(flavor = "multi_thread")]
async fn lenient_heartbeats_register_and_refused_ones_are_logged() {
    let cluster = Cluster::of(1).start().await;
    let (_, mut member) = started(&cluster, 1).await;
    member.ok(cpp_heartbeat(1)).await;
    let group = body(&member.ok(of_queue(203)).await);
    assert_eq!(
        [&group["consumeType"], &group["messageModel"], &group["consumeFromWhere"]],
        ["CONSUME_PASSIVELY", "CLUSTERING", "CONSUME_FROM_LAST_OFFSET"]
    );

    let short = json!({
        "clientID": "cpp", "heartbeatFingerprint": 7, "withoutSub": true,
        "consumerDataSet": [{ "groupName": GROUP, "subscriptionDataSet": [] }],
    });
    let response = member.ok(Frame::new(34).with_body(short.to_string())).await;
    assert_eq!(response.fields["IS_SUB_CHANGE"], "true");
    member.ok(pull(0).with("sysFlag", 0).with("subVersion", 5)).await;

    for _ in 0..20 {
        assert_eq!(member.call(Frame::new(34).with_body("{")).await.code, INVALID);
    }
    tests::eventually("the refusals are logged, but not each", ELECTION, async || {
        let log = cluster.nameservers[0].process().log();
        let is_warning =
            |line: &&str| line.contains("WARN") && line.contains("request=\"heart_beat\"");
        if (1..20).contains(&log.lines().filter(is_warning).count()) { Ok(()) } else { Err(log) }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_without_an_equivalent_are_refused_by_name() {
    let cluster = Cluster::of(1).start().await;
    let (_, mut member) = started(&cluster, 1).await;
    let check = json!({ "subscriptionData": { "subString": "a", "expressionType": "REGEX" } });

    for (request, name) in [
        (pull(0).with("liteTopic", "a"), "liteTopic"),
        (pull(0).with("sysFlag", 12), "class filter"),
        (pull(0).with("expressionType", "REGEX"), "REGEX"),
        (pull(0).with("requestSource", 1), "requestSource"),
        (of_queue(29).with("timestamp", 1).with("liteTopic", "a"), "liteTopic"),
        (of_queue(15).with("commitOffset", -1), "commitOffset"),
        (reset(1).with("queueId", 0).with("offset", -2), "offset"),
        (reset(1).with("queueId", u64::MAX / 2), "queueId"),
        (Frame::new(46).with_body(check.to_string()), "REGEX"),
    ] {
        let response = member.call(request).await;
        assert!(response.code != 0 && response.remark.contains(name), "{name}: {response:?}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_returns_at_most_the_configured_count() {
    let cluster = Cluster::of(1).set("remoting.max_pull_messages", "3").start().await;
    let (_, mut member) = started(&cluster, 5).await;
    assert_eq!(pulled(&mut member, 1).await, (0, 4));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_commit_sent_is_the_one_stored() {
    let cluster = Cluster::of(1).start().await;
    let (address, mut member) = started(&cluster, 10).await;
    member.ok(heartbeat("one")).await;
    for offsets in [[10, 2, 9, 3], [1, 10, 4, 8], [7, 6, 5, 0]] {
        for offset in offsets {
            member.send(commit(offset).one_way()).await;
        }
        assert_eq!(committed(&mut member).await, offsets[3].to_string());
    }
    member.ok(commit(9)).await;
    Connection::open(address).await.ok(commit(5)).await;
    assert_eq!(committed(&mut member).await, "5");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_reset_commits_are_refused_until_a_pull_follows_and_then_all_count() {
    let cluster = Cluster::of(1).start().await;
    let (address, mut member) = started(&cluster, 10).await;
    let mut tool = Connection::open(address).await;
    member.ok(heartbeat("one")).await;
    member.ok(commit(10)).await;
    tool.ok(reset(1)).await;
    assert_eq!(member.call(commit(10)).await.code, INVALID);
    assert_eq!(pulled(&mut member, 10).await, (OFFSET_MOVED, 0));
    assert_eq!(pulled(&mut member, 0).await, (0, 10));
    // The timer of a lite pull consumer sends the old offset until the application commits.
    for offset in [10, 1, 2] {
        member.ok(commit(offset)).await;
    }
    assert_eq!(committed(&mut tool).await, "2");

    // A tool's commit replaces a reset.
    tool.ok(reset(1)).await;
    tool.ok(commit(4)).await;
    assert_eq!(pulled(&mut member, 10).await, (OFFSET_MOVED, 4));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_reaches_a_consumer_that_has_prefetched_to_its_target() {
    let cluster = Cluster::of(3).start().await;
    let (address, mut member) = started(&cluster, 3).await;
    let mut tool = Connection::open(address).await;
    member.ok(commit(0)).await;
    assert_eq!(pulled(&mut member, 0).await, (0, 3));
    tool.ok(reset(-1)).await;
    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    until_served(&mut member).await;
    tool.ok(send(TOPIC, "new")).await;
    assert_eq!(pulled(&mut member, 3).await, (OFFSET_MOVED, 3));
    assert_eq!(pulled(&mut member, 3).await, (0, 4));

    // One that starts after the reset has nothing to drop.
    tool.ok(reset(1)).await;
    assert_eq!(committed(&mut member).await, "0");
    assert_eq!(pulled(&mut member, 0).await, (0, 4));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_is_sent_to_clients_that_a_pull_does_not_reset() {
    let cluster = Cluster::of(1).start().await;
    let (address, mut tool) = started(&cluster, 3).await;
    tool.ok(commit(0)).await;
    let mut java = Connection::open(address).await;
    java.ok(heartbeat("java")).await;
    java.ok(locks(41, "java")).await;
    tool.ok(reset(-1)).await;
    assert!(next_reset(&mut java).await.body.ends_with(b"}:3}}"));
    java.ok(locks(42, "java")).await;
    java.ok(Frame::new(35).with("consumerGroup", GROUP)).await;

    let table = |offset: u64| -> Value {
        let entry =
            json!({ "topic": TOPIC, "brokerName": "broker-a", "queueId": 0, "offset": offset });
        json!({ "offsetTable": [entry] })
    };
    let mut cpp = Connection::open(address).await;
    cpp.ok(cpp_heartbeat(0)).await;
    tool.ok(reset(1)).await;
    assert_eq!(body(&next_reset(&mut cpp).await), table(0));
    cpp.ok(cpp_heartbeat(1)).await;
    cpp.ok(locks(41, "cpp")).await;
    tool.ok(reset(-1)).await;
    assert_eq!(body(&next_reset(&mut cpp).await), table(3));
    cluster.finish().await;
}

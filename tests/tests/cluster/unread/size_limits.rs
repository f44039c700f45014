//! A size limit evicts consumed messages, and then refuses the topic whose backlog fills it.

use std::time::Duration;

use futures::future::join_all;
use proto::remoting::Frame;
use serde_json::json;
use tests::cluster::CATCH_UP;
use tests::consumer::INVISIBLE;
use tests::{Cluster, eventually};

use super::steps::{
    assert_names, commands_in, run_confirmed, stored, until_refusal_is, until_stored,
};
use super::traffic::{LARGE, LARGE_PER_MIB, Traffic};
use crate::delivery::admin;
use crate::remoting::{self, push_heartbeat};

/// Nine of these fit into [`TOPIC_LIMIT`].
const BODY: usize = 10 << 10;
const TOPIC_LIMIT: &str = "100KiB";
const SYSTEM_BUSY: i32 = 2;

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_at_its_limit_loses_its_consumed_messages_and_is_then_refused() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    let bystander = Traffic::new(&cluster, "bystander", BODY).await;
    let orders = Traffic::new(&cluster, "orders", BODY).await;
    admin(&cluster, &format!("updateTopic -t orders --retentionBytes {TOPIC_LIMIT}")).await;
    orders.send(8).await;
    orders.consume("billing").await;

    orders.send(8).await;
    until_stored(&cluster, "orders", |count| count == 9).await;
    assert_eq!(orders.refusal().await, None, "its backlog fits");

    // A lowered limit has no more right to the backlog.
    admin(&cluster, "updateTopic -t orders --retentionBytes 50KiB").await;
    until_refusal_is(&cluster, "orders", true).await;
    until_stored(&cluster, "orders", |count| count == 9).await;
    let expected = ["topic orders", "consumer group billing", "9 messages", "--retentionBytes"];
    assert_names(&orders.refusal().await.expect("a refusal"), &expected);

    let classic = orders.connect().await.call(remoting::send("orders", "refused")).await;
    assert_eq!(classic.code, SYSTEM_BUSY, "{}", classic.remark);
    assert_names(&classic.remark, &expected);
    bystander.send(20).await;

    orders.consume("billing").await;
    orders.send(1).await;
    orders.consume("billing").await;
    bystander.assert_all_stored().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_of_a_topic_with_a_limit_reports_the_messages_that_it_has_skipped() {
    let cluster = Cluster::of(1).start().await;
    let unlimited = Traffic::new(&cluster, "unlimited", BODY).await;
    let orders = Traffic::new(&cluster, "orders", BODY).await;
    admin(&cluster, &format!("updateTopic -t orders --retentionBytes {TOPIC_LIMIT}")).await;

    // The first pull would be the first to time out.
    let mut connection = orders.connect().await;
    let mut waiting = Vec::new();
    for (topic, wait_ms) in [("unlimited", 15_000), ("orders", 20_000)] {
        let pull = remoting::pull(0).with("topic", topic).with("subscription", "other");
        let pull = pull.with("sysFlag", 6).with("suspendTimeoutMillis", wait_ms);
        waiting.push(connection.send(pull).await);
    }
    unlimited.send(1).await;
    orders.send(1).await;

    let response = connection.next().await.expect("a response");
    assert_eq!(response.opaque, waiting[1]);
    assert_eq!(response.fields["nextBeginOffset"], "1");
    assert!(response.body.is_empty());
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_receive_call_holds_no_message_that_its_filter_rejects() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    let orders = Traffic::new(&cluster, "orders", BODY).await;
    admin(&cluster, &format!("updateTopic -t orders --retentionBytes {TOPIC_LIMIT}")).await;
    orders.register("billing").await;

    let mut consumer = orders.consumer("billing").with_filter("other");
    let is_evicted = async {
        orders.send(12).await;
        until_stored(&cluster, "orders", |count| count <= 9).await;
    };
    tokio::select! {
        received = consumer.receive(1, INVISIBLE, Duration::from_secs(20)) => {
            panic!("the call has ended first: {:?}", received.map(|all| all.len()));
        }
        () = is_evicted => {}
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscribed_pull_consumer_holds_only_from_its_first_match_on() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    let orders = Traffic::new(&cluster, "orders", BODY).await;
    admin(&cluster, &format!("updateTopic -t orders --retentionBytes {TOPIC_LIMIT}")).await;
    orders.register("lite").await;
    orders.send(12).await;

    // A reader that only looks into the consumer group proves nothing about its application.
    let mut connection = orders.connect().await;
    let look = remoting::pull(0).with("consumerGroup", "lite").with("subscription", "rare");
    connection.call(look).await;
    until_refusal_is(&cluster, "orders", true).await;
    orders.assert_all_stored().await;

    let member = json!({
        "groupName": "lite",
        "consumeType": "CONSUME_ACTIVELY",
        "messageModel": "CLUSTERING",
        "subscriptionDataSet": [{ "topic": "orders", "subString": "rare", "subVersion": 5 }],
    });
    let heartbeat = json!({ "clientID": "lite-1", "consumerDataSet": [member] });
    connection.ok(Frame::new(34).with_body(heartbeat.to_string())).await;
    until_refusal_is(&cluster, "orders", false).await;
    until_stored(&cluster, "orders", |count| count == 9).await;

    // The match stays, and with it all that follow.
    connection.ok(remoting::send("orders", "wanted").with("i", "TAGS\u{1}rare")).await;
    let mut following = 0;
    eventually("the topic is refused", CATCH_UP, async || {
        let refusal = orders.refusal().await;
        following += u64::from(refusal.is_none());
        refusal.ok_or_else(|| "it is stored".to_owned())
    })
    .await;
    until_stored(&cluster, "orders", |count| count == 1 + following).await;
    let progress = admin(&cluster, "consumerProgress -g lite").await;
    assert_eq!(progress["expired_unread"], json!([]));
    cluster.finish().await;
}

/// The reader of a topic that is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reader {
    None,
    Away,
    Running,
}

/// Fills a topic, and runs one of the commands that its refusal offers.
async fn try_remedy(cluster: &Cluster, reader: Reader, commands: [&str; 2], chosen: usize) {
    let name = format!("{reader:?}-{chosen}");
    let traffic = Traffic::new(cluster, &name, BODY).await;
    let mut connection = traffic.connect().await;
    if reader != Reader::None {
        traffic.register(&name).await;
    }
    if reader == Reader::Running {
        connection.ok(push_heartbeat(&name, &name, "CLUSTERING")).await;
    }
    traffic.send(12).await;
    admin(cluster, &format!("updateTopic -t {name} --retentionBytes {TOPIC_LIMIT}")).await;

    until_refusal_is(cluster, &name, true).await;
    traffic.assert_all_stored().await;
    let refusal = traffic.refusal().await.expect("a refusal");
    let lines = commands_in(&refusal);
    let offered: Vec<_> = lines.iter().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(offered, commands, "{refusal}");

    run_confirmed(cluster, lines[chosen]).await;
    until_refusal_is(cluster, &name, false).await;
    until_stored(cluster, &name, |count| count <= 9).await;
    assert_eq!(traffic.refusal().await, None, "{}", lines[chosen]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_command_of_a_refusal_lets_the_sends_resume() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    cluster.topic("orders", 1).await;

    let mut attempts = Vec::new();
    for (reader, commands) in [
        (Reader::None, ["purgeMessages", "updateTopic"]),
        (Reader::Away, ["forgetTopic", "updateSubGroup"]),
        (Reader::Running, ["skipAccumulatedMessage", "updateSubGroup"]),
    ] {
        attempts.extend([0, 1].map(|chosen| try_remedy(&cluster, reader, commands, chosen)));
    }
    join_all(attempts).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_is_refused_at_the_limit_of_the_log_and_evicts_only_consumed_messages() {
    let plan = Cluster::of(3).set("log.segment_size", "9MiB").set("log.retention_bytes", "27MiB");
    let cluster = plan.start().await;
    let awaited = Traffic::new(&cluster, "awaited", 64).await;
    let unclaimed = Traffic::new(&cluster, "unclaimed", 64).await;
    let history = Traffic::new(&cluster, "history", LARGE).await;
    let flood = Traffic::new(&cluster, "flood", LARGE).await;
    awaited.register("billing").await;
    flood.register("abandoned").await;
    awaited.send(100).await;
    unclaimed.send(100).await;
    history.send(4 * LARGE_PER_MIB).await;
    history.consume("audit").await;

    flood.flood().await;
    assert_eq!(stored(&cluster, "history").await, Ok(0));
    assert!(flood.count() > 18 * LARGE_PER_MIB as u64, "only {} messages fit", flood.count());

    // The next leader comes to the same decision.
    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    leader.start();
    until_refusal_is(&cluster, "flood", true).await;
    for bystander in [&awaited, &unclaimed] {
        bystander.send(10).await;
    }
    flood.assert_all_stored().await;

    let refusal = flood.refusal().await.expect("a refusal");
    assert_names(&refusal, &["log.retention_bytes", "topic flood", "consumer group abandoned"]);
    run_confirmed(&cluster, commands_in(&refusal)[0]).await;
    flood.send(1).await;
    until_stored(&cluster, "flood", |count| count <= 27 * LARGE_PER_MIB as u64).await;

    awaited.consume("billing").await;
    unclaimed.consume("late").await;
    cluster.finish().await;
}

//! A subscription that changes under a waiting pull, pop or receive; and request modes.

use std::time::Duration;

use proto::remoting::Frame;
use proto::v2;
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::messages::{connect, records, send_with};
use super::pop::pop;
use super::{GROUP, TOPIC, body, heartbeat, pull};
use crate::delivery::{admin, push_request};

pub(super) fn subscribe(client: &str, tags: &str, version: u64) -> Frame {
    let subscriptions = json!([{ "topic": TOPIC, "subString": tags, "subVersion": version }]);
    let consumers = json!([{ "groupName": GROUP, "subscriptionDataSet": subscriptions }]);
    Frame::new(34)
        .with_body(json!({ "clientID": client, "consumerDataSet": consumers }).to_string())
}

pub(super) fn push_pull(offset: u64, version: u64) -> Frame {
    let pull = pull(offset).with("sysFlag", 2).with("suspendTimeoutMillis", 15_000);
    pull.with("expressionType", "TAG").with("subVersion", version)
}

async fn next_response(connection: &mut Connection) -> Frame {
    loop {
        let frame = connection.next().await.expect("an open connection");
        if frame.is_response() {
            return frame;
        }
    }
}

/// Sends a heartbeat and a message with tag B. Returns the response to the waiting request.
async fn change_under(
    waiting: i32,
    heartbeat: Frame,
    consumer: &mut Connection,
    producer: &mut Connection,
) -> Frame {
    consumer.send(heartbeat).await;
    let first = next_response(consumer).await;
    producer.ok(send_with("TAGS=B")).await;
    let second = next_response(consumer).await;
    if first.opaque == waiting { first } else { second }
}

async fn until_waiting(cluster: &Cluster) {
    eventually("a request waits", CATCH_UP, async || {
        for node in &cluster.nodes {
            if node.metric("raftmq_long_polls").await.is_ok_and(|count| count > 0.0) {
                return Ok(());
            }
        }
        Err("none does".to_owned())
    })
    .await;
}

/// Java checks a response against the tags that it had when it pulled.
pub(super) fn assert_no_progress(response: &Frame, offset: u64) {
    assert_eq!(
        (&response.fields["nextBeginOffset"], response.body.len()),
        (&offset.to_string(), 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_skips_nothing_with_a_replaced_filter() {
    replace_filters(Cluster::of(3).start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unconfirmed_pull_skips_nothing_with_a_replaced_filter() {
    replace_filters(Cluster::of(3).set("read.mode", "follower").start().await).await;
}

async fn replace_filters(cluster: Cluster) {
    let mut producer = connect(&cluster, 1).await;
    let leader = cluster.leader().await.0;
    let follower = cluster.followers().await.remove(0);
    let points =
        [leader.addresses.client, follower.addresses.client, cluster.nameservers[0].address];
    let cases = points.into_iter().flat_map(|point| [(point, false), (point, true)]);
    for (offset, (point, inline)) in (0..).zip(cases) {
        let mut consumer = Connection::open(point).await;
        let version = 10 * (offset + 1);
        let request = |tags, version| {
            if inline {
                push_pull(offset, 0).with("sysFlag", 6).with("subscription", tags)
            } else {
                push_pull(offset, version)
            }
        };
        consumer.ok(subscribe("c", "A", version)).await;
        let waiting = consumer.send(request("A", version)).await;
        until_waiting(&cluster).await;
        let change = subscribe("c", "A || B", version + 1);
        assert_no_progress(
            &change_under(waiting, change, &mut consumer, &mut producer).await,
            offset,
        );
        assert_eq!(records(consumer.ok(request("A || B", version + 1)).await.body).len(), 1);

        // A heartbeat overtakes a pull.
        consumer.ok(subscribe("c", "*", version + 2)).await;
        assert_no_progress(&consumer.call(request("A || B", version + 1)).await, offset);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_pull_ends_when_another_member_has_a_newer_filter() {
    let cluster = Cluster::of(1).start().await;
    let mut other = connect(&cluster, 1).await;
    let mut consumer = Connection::open(cluster.nodes[0].addresses.client).await;
    consumer.ok(subscribe("c", "A", 1)).await;
    consumer.send(push_pull(0, 1)).await;
    until_waiting(&cluster).await;
    other.ok(subscribe("d", "A || B", 2)).await;
    other.ok(send_with("TAGS=B")).await;
    assert_no_progress(&next_response(&mut consumer).await, 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_skips_nothing_with_a_replaced_filter() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let mut consumer = Connection::open(cluster.nameservers[0].address).await;
    consumer.ok(subscribe("c", "A", 1)).await;
    let waiting = consumer.send(pop().with("exp", "A").with("pollTime", 15_000)).await;
    until_waiting(&cluster).await;
    let response =
        change_under(waiting, subscribe("c", "A || B", 2), &mut consumer, &mut producer).await;
    assert_eq!(records(response.body), []);
    assert_eq!(records(consumer.ok(pop().with("exp", "A || B")).await.body).len(), 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receive_skips_nothing_with_a_replaced_filter() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    let rpc = cluster.nameservers[0].rpc();
    let receive = async |tags: &str, seconds| {
        let mut request = push_request(GROUP, TOPIC);
        request.filter_expression = Some(v2::FilterExpression {
            r#type: v2::FilterType::Tag.into(),
            expression: tags.into(),
        });
        rpc.receive(request, Duration::from_secs(seconds)).await.expect("a response").len()
    };
    let (old, ()) = tokio::join!(receive("A", 15), async {
        until_waiting(&cluster).await;
        assert_eq!(receive("A || B", 0).await, 0);
        producer.ok(send_with("TAGS=B")).await;
    });
    assert_eq!((old, receive("A || B", 5).await), (0, 1));
    cluster.finish().await;
}

async fn assignment(connection: &mut Connection, client: &str) -> Vec<String> {
    let request = json!({ "topic": TOPIC, "consumerGroup": GROUP, "clientId": client, "strategyName": "AVG" });
    let response = body(&connection.ok(Frame::new(400).with_body(request.to_string())).await);
    let all = response["messageQueueAssignments"].as_array().expect("a list").iter();
    all.map(|it| {
        format!("{} {}", it["mode"].as_str().expect("a mode"), it["messageQueue"]["queueId"])
    })
    .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_pulls_until_it_is_set_to_pop() {
    let cluster = Cluster::of(1).start().await;
    let mut first = connect(&cluster, 3).await;
    let mut second = Connection::open(cluster.nodes[0].addresses.client).await;
    first.ok(heartbeat("a")).await;
    second.ok(heartbeat("b")).await;
    assert_eq!(assignment(&mut first, "a").await, ["PULL 0", "PULL 1"]);
    assert_eq!(assignment(&mut second, "b").await, ["PULL 2"]);

    let broadcasting = json!({ "topic": TOPIC, "consumerGroup": GROUP, "messageModel": 0 });
    let all = body(&first.ok(Frame::new(400).with_body(broadcasting.to_string())).await);
    assert_eq!(all["messageQueueAssignments"].as_array().map(Vec::len), Some(3));

    let set = |mode| {
        let request = json!({ "topic": TOPIC, "consumerGroup": GROUP, "mode": mode });
        Frame::new(401).with_body(request.to_string())
    };
    first.ok(set("POP")).await;
    first.ok(Frame::new(200).with_body(json!({ "groupName": GROUP }).to_string())).await;
    assert_eq!(assignment(&mut second, "b").await, ["POP -1"]);
    assert_eq!(admin(&cluster, "getConsumerConfig -g billing").await["pop_topics"], json!([TOPIC]));
    assert_ne!(first.call(set("PUSH")).await.code, 0);
    first.ok(set("PULL")).await;
    assert_eq!(assignment(&mut second, "b").await, ["PULL 2"]);
    cluster.finish().await;
}

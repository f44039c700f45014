//! Consumers that start before their topic or their queue, and the first surprises of a new user.

use std::io::Read as _;

use bytes::Buf;
use proto::remoting::Frame;
use serde_json::Value;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::messages::{connect, records};
use super::{GROUP, TOPIC, body, of_queue, open_served, pull, push_heartbeat, send};
use crate::delivery::{admin, stored};

const TOPIC_NOT_EXIST: i32 = 17;

fn route(topic: &str) -> Frame {
    Frame::new(105).with("topic", topic)
}

async fn with_auto_creation() -> (Cluster, Connection) {
    let cluster = Cluster::of(1).groups(2).set("auto_create_topics", "true").start().await;
    let mut broker = Connection::open(cluster.nodes[0].addresses.client).await;
    eventually("a missing topic has a route", ELECTION, async || {
        let response = broker.call(route("typo")).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    (cluster, broker)
}

async fn topics(cluster: &Cluster) -> String {
    admin(cluster, "topicList").await.to_string()
}

async fn end(consumer: &mut Connection, queue: u32) -> String {
    consumer.ok(of_queue(30).with("queueId", queue)).await.fields["offset"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_creates_its_topic_and_a_lookup_does_not() {
    let (cluster, mut consumer) = with_auto_creation().await;
    let queues = |response: &Frame| -> Value { body(response)["queueDatas"].clone() };
    let promised = queues(&consumer.ok(route(TOPIC)).await);
    assert!(!topics(&cluster).await.contains(TOPIC));

    consumer.ok(push_heartbeat("member", GROUP, "CLUSTERING")).await;
    assert_eq!(consumer.ok(of_queue(14)).await.fields["offset"], "0");
    assert_eq!(queues(&consumer.ok(route(TOPIC)).await), promised);

    let listed = topics(&cluster).await;
    assert!(listed.contains(TOPIC) && !listed.contains("typo"), "{listed}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_does_not_bring_a_deleted_topic_back() {
    let (cluster, mut consumer) = with_auto_creation().await;
    consumer.ok(push_heartbeat("member", GROUP, "CLUSTERING")).await;

    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    eventually("the route is gone", ELECTION, async || {
        let response = consumer.call(route(TOPIC)).await;
        if response.code == TOPIC_NOT_EXIST { Ok(()) } else { Err(format!("{response:?}")) }
    })
    .await;

    consumer.ok(push_heartbeat("member", GROUP, "CLUSTERING")).await;
    assert!(!topics(&cluster).await.contains(TOPIC));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_send_of_a_default_producer_leaves_the_route_as_it_was() {
    let (cluster, mut producer) = with_auto_creation().await;
    let promised = body(&producer.ok(route(TOPIC)).await);

    producer.ok(send(TOPIC, "x").with("c", "TBW102").with("d", 4)).await;
    assert_eq!(body(&producer.ok(route(TOPIC)).await)["queueDatas"], promised["queueDatas"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_asks_for_fewer_queues_than_the_route_has_can_use_them_all() {
    let (cluster, mut producer) = with_auto_creation().await;

    for queue in 0..4 {
        let sent =
            producer.ok(send(TOPIC, "x").with("c", "TBW102").with("d", 2).with("e", queue)).await;
        assert_eq!(sent.fields["queueId"], (queue % 2).to_string());
    }
    assert_eq!(stored(&cluster, TOPIC).await, [2; 2]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcasting_consumer_starts_an_added_queue_at_its_first_message() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut producer = open_served(cluster.nodes[0].addresses.client).await;
    producer.ok(send(TOPIC, "before its start")).await;

    let mut consumer = open_served(cluster.nodes[0].addresses.client).await;
    consumer.ok(push_heartbeat("member", GROUP, "BROADCASTING")).await;
    assert_eq!(end(&mut consumer, 0).await, "1");

    admin(&cluster, &format!("updateTopic -t {TOPIC} -w 2")).await;
    producer.ok(send(TOPIC, "added").with("e", 1)).await;
    consumer.ok(push_heartbeat("member", GROUP, "BROADCASTING")).await;
    assert_eq!(end(&mut consumer, 1).await, "0");
    assert_eq!(end(&mut producer, 1).await, "1");

    assert_eq!(records(consumer.ok(pull(0).with("queueId", 1)).await.body).len(), 1);
    assert_eq!(end(&mut consumer, 1).await, "1");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_gets_the_batch_that_it_asks_for_until_an_operator_limits_it() {
    let cluster = Cluster::of(1).start().await;
    let mut consumer = connect(&cluster, 1).await;
    crate::delivery::send(&cluster, &cluster.producer(TOPIC), 600, |_| {}).await;
    let mut size = async || records(consumer.ok(pull(0).with("maxMsgNums", 500)).await.body).len();
    assert_eq!(size().await, 500);

    admin(&cluster, "updateBrokerConfig -k maxTransferCountOnMessageInMemory -v 64").await;
    assert_eq!(size().await, 64);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_body_has_a_form_that_java_does_not_take_for_null() {
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, 1).await;
    client.ok(send(TOPIC, "")).await;

    let pulled = client.ok(pull(0)).await.body;
    let sys_flag = pulled.slice(36..).get_u32();
    assert_eq!(sys_flag & 0x701, 1, "compressed with zlib");

    let mut plain = Vec::new();
    let record = records(pulled).remove(0);
    flate2::read::ZlibDecoder::new(&record.body[..]).read_to_end(&mut plain).expect("zlib");
    assert!(!record.body.is_empty() && plain.is_empty());
    cluster.finish().await;
}

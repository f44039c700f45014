//! Client and `mqadmin` calls that tests of several areas make, and the messages they return.

use std::time::Duration;

use proto::{admin, v2};
use raftmq_client::{ClientConfig, MessageView};
use serde_json::Value;
use tests::cluster::{DRAIN, ELECTION};
use tests::mqadmin::{self, SOON};
use tests::rpc::{Rpc, Telemetry, duration, resource};
use tests::{Cluster, Producer, eventually};

pub(crate) fn client_config(cluster: &Cluster) -> ClientConfig {
    ClientConfig::new(&cluster.nameservers[0].address.to_string()).expect("an address")
}

pub(crate) fn text(message: &MessageView) -> String {
    String::from_utf8_lossy(message.body()).into_owned()
}

pub(crate) fn id_of(message: &v2::Message) -> String {
    message.system_properties.as_ref().expect("system properties").message_id.clone()
}

/// The message group and the number in the body of an ordered message.
pub(crate) fn key_of(body: &[u8]) -> (u32, u32) {
    let text = str::from_utf8(body).expect("bodies are text");
    let (group, number) = text.split_once('-').expect("bodies are <group>-<number>");
    (group.parse().expect("a number"), number.parse().expect("a number"))
}

/// Creates the FIFO topic `orders` with one request to the leader.
pub(crate) async fn put_fifo_topic(cluster: &Cluster, queues: u32) {
    let (leader, _) = cluster.leader().await;
    let config = admin::TopicConfig {
        topic: "orders".into(),
        queues,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Fifo.into()],
    };
    let put = admin::PutTopicRequest { config: Some(config), ..Default::default() };
    let response = leader.rpc().admin().put_topic(put).await.expect("a response").into_inner();
    assert_eq!(response.error, None);
}

/// Stands for all queues of the topic in one broker group.
pub(crate) fn any_queue(topic: &str, broker: &str) -> v2::MessageQueue {
    v2::MessageQueue {
        topic: Some(resource(topic)),
        id: -1,
        broker: Some(v2::Broker { name: broker.into(), ..Default::default() }),
        ..Default::default()
    }
}

/// A receive that can be retried under the same attempt id.
pub(crate) fn attempt_request(
    group: &str,
    queue: v2::MessageQueue,
    invisible: Duration,
    attempt: &str,
) -> v2::ReceiveMessageRequest {
    v2::ReceiveMessageRequest {
        group: Some(resource(group)),
        message_queue: Some(queue),
        batch_size: 8,
        invisible_duration: Some(duration(invisible)),
        attempt_id: Some(attempt.to_owned()),
        ..Default::default()
    }
}

/// Connects a producer of the topic to the NameServer, which is never killed.
pub(crate) async fn connect_producer(cluster: &Cluster, topic: &str) -> Telemetry {
    let publishing = v2::Publishing { topics: vec![resource(topic)], ..Default::default() };
    let settings = v2::Settings {
        client_type: Some(v2::ClientType::Producer.into()),
        pub_sub: Some(v2::settings::PubSub::Publishing(publishing)),
        ..Default::default()
    };
    let rpc = Rpc::new(cluster.nameservers[0].address);
    rpc.telemetry(settings).await.expect("a settings response").1
}

/// Sends in chunks, and consumes each chunk before retention can evict it.
pub(crate) async fn send_and_receive(
    cluster: &Cluster,
    producer: &Producer,
    count: usize,
    chunk: usize,
) {
    let mut consumer = cluster.consumer("audit", "orders");
    let mut left = count;
    while left > 0 {
        let now = left.min(chunk);
        assert_eq!(producer.send(now, 16).await, now);
        consumer.catches_up(DRAIN).await;
        left -= now;
    }
    consumer.receives_everything(DRAIN).await;
}

/// Waits until the leader lists the node as waiting to join.
pub(crate) async fn wait_until_pending(cluster: &Cluster, id: u64) {
    let endpoint = cluster.nameservers[0].address.to_string();
    eventually("the new node is waiting to join", ELECTION, async || {
        let (_, output) =
            mqadmin::run(cluster, &endpoint, "raftStatus -b broker-a --json", SOON).await;
        let status: Value = serde_json::from_str(&output).map_err(|_| output.clone())?;
        let waiting = status["waiting"].as_array().cloned().unwrap_or_default();
        if waiting.iter().any(|one| one["node_id"] == id) { Ok(()) } else { Err(output) }
    })
    .await;
}

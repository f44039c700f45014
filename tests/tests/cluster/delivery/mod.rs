//! Delivery under wrong clocks, stuck consumers, large messages and several broker groups.

mod clocks;
mod dead_letters;
mod discarded;
mod fifo_topics;
mod isolation;
mod pace;
mod poison;
mod priorities;
mod receive;
mod renewal;
mod survivors;

use std::time::Duration;

use proto::{admin, v2};
use serde_json::Value;
use tests::cluster::DRAIN;
use tests::consumer::Delivery;
use tests::rpc::resource;
use tests::{Cluster, Producer, eventually, mqadmin};

const HOUR: Duration = Duration::from_hours(1);
const POLL: Duration = Duration::from_secs(5);

pub(crate) async fn admin(cluster: &Cluster, line: &str) -> Value {
    mqadmin::json(cluster, &cluster.nameservers[0].address.to_string(), line).await
}

pub(crate) async fn group(cluster: &Cluster, name: &str, fifo: bool, max_attempts: u32) {
    let config =
        admin::GroupConfig { group: name.into(), fifo, max_attempts, ..Default::default() };
    cluster.consumer_group(config).await;
}

/// Sends `count` messages with these properties, in batches.
pub(crate) async fn send(
    cluster: &Cluster,
    producer: &Producer,
    count: usize,
    edit: impl Fn(&mut v2::SystemProperties),
) {
    let rpc = cluster.nameservers[0].rpc();
    for first in (0..count).step_by(500) {
        let mut batch: Vec<_> =
            (first..count.min(first + 500)).map(|_| producer.next_message().1).collect();
        for message in &mut batch {
            edit(message.system_properties.as_mut().expect("system properties"));
        }
        rpc.send(&batch, DRAIN).await.expect("a send");
    }
}

/// A push consumer's receive call, which gets up to 32 messages.
pub(crate) fn push_request(group: &str, topic: &str) -> v2::ReceiveMessageRequest {
    let queue = v2::MessageQueue { topic: Some(resource(topic)), id: -1, ..Default::default() };
    v2::ReceiveMessageRequest {
        group: Some(resource(group)),
        message_queue: Some(queue),
        batch_size: 64,
        auto_renew: true,
        ..Default::default()
    }
}

/// The settings with which a push consumer registers.
fn push_settings(group: &str, topic: &str) -> v2::Settings {
    let entry = v2::SubscriptionEntry { topic: Some(resource(topic)), expression: None };
    let subscription = v2::Subscription {
        group: Some(resource(group)),
        subscriptions: vec![entry],
        ..Default::default()
    };
    v2::Settings {
        client_type: Some(v2::ClientType::PushConsumer.into()),
        pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
        ..Default::default()
    }
}

/// The entry that acknowledges a received message.
pub(crate) fn entry(message: &v2::Message) -> v2::AckMessageEntry {
    let system = message.system_properties.as_ref().expect("system properties");
    let message_id = system.message_id.clone();
    let receipt_handle = system.receipt_handle().into();
    v2::AckMessageEntry { message_id, receipt_handle, ..Default::default() }
}

/// The next response that has messages.
pub(crate) async fn receive(
    cluster: &Cluster,
    group: &str,
    topic: &str,
    invisible: Duration,
) -> Vec<Delivery> {
    eventually(&format!("{group} receives from {topic}"), DRAIN / 2, async || {
        match cluster.consumer(group, topic).receive(32, invisible, POLL).await {
            Ok(deliveries) if !deliveries.is_empty() => Ok(deliveries),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

/// The number of messages in each queue.
pub(crate) async fn stored(cluster: &Cluster, topic: &str) -> Vec<u64> {
    let status = admin(cluster, &format!("topicStatus -t {topic}")).await;
    let offset = |queue: &Value, end: &str| queue[end].as_u64().expect("an offset");
    let queues = status["queues"].as_array().expect("queues").iter();
    queues.map(|queue| offset(queue, "max_offset") - offset(queue, "min_offset")).collect()
}

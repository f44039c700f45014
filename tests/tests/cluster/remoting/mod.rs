//! The classic remoting protocol: Apache's Java client, and raw frames for the other cases.

mod access;
mod both_protocols;
mod checks;
mod compression;
mod consumers;
mod dialects;
mod direct_consumption;
mod failover;
mod filters;
mod first_run;
mod frames;
mod java;
mod lanes;
mod later_readers;
mod lookups;
mod lost_pulls;
mod many_groups;
pub(crate) mod messages;
mod metadata;
mod monitoring;
pub(crate) mod obstacles;
mod operating;
pub(crate) mod pop;
mod pulls;
mod quotas;
mod recreated_topics;
mod refusals;
mod releases;
mod replica_reads;
mod retries;
mod rollouts;
mod rounds;
mod routes;
mod sends;
mod slow_clients;
mod subscription_listings;
mod subscriptions;
mod tenants;
mod tools;
mod transaction_limit;

use std::net::SocketAddr;

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::eventually;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";

pub(crate) fn send(topic: &str, body: &str) -> Frame {
    Frame::new(310)
        .with("b", topic)
        .with("e", 0)
        .with("i", "UNIQ_KEY\u{1}ID")
        .with_body(body.to_owned())
}

pub(crate) fn of_queue(code: i32) -> Frame {
    Frame::new(code).with("consumerGroup", GROUP).with("topic", TOPIC).with("queueId", 0)
}

/// With its subscription, and without waiting.
pub(crate) fn pull(offset: u64) -> Frame {
    let pull = of_queue(11).with("queueOffset", offset).with("sysFlag", 4);
    pull.with("maxMsgNums", 1000).with("maxMsgBytes", i32::MAX)
}

pub(crate) fn commit(offset: u64) -> Frame {
    of_queue(15).with("commitOffset", offset)
}

pub(crate) fn heartbeat(client: &str) -> Frame {
    subscriptions::subscribe(client, "*", 5)
}

/// The heartbeat of a push consumer. `model` is CLUSTERING or BROADCASTING.
pub(crate) fn push_heartbeat(client: &str, group: &str, model: &str) -> Frame {
    let consumer = json!({
        "groupName": group,
        "consumeType": "CONSUME_PASSIVELY",
        "messageModel": model,
        "subscriptionDataSet": [{ "topic": TOPIC, "subString": "*", "subVersion": 5 }],
    });
    Frame::new(34)
        .with_body(json!({ "clientID": client, "consumerDataSet": [consumer] }).to_string())
}

fn locks(code: i32, client: &str) -> Frame {
    let queues = json!([{ "topic": TOPIC, "brokerName": "broker-a", "queueId": 0 }]);
    let body = json!({ "consumerGroup": GROUP, "clientId": client, "mqSet": queues });
    Frame::new(code).with_body(body.to_string())
}

pub(crate) fn send_back(ticket: u64) -> Frame {
    Frame::new(36)
        .with("group", GROUP)
        .with("offset", ticket)
        .with("originMsgId", "ID")
        .with("delayLevel", -1)
}

fn put_topic(name: &str) -> Frame {
    Frame::new(17).with("topic", name).with("writeQueueNums", 1).with("perm", 6)
}

fn body(response: &Frame) -> Value {
    serde_json::from_slice(&response.body).expect("JSON")
}

pub(crate) fn ticket(sent: &Frame) -> u64 {
    proto::remoting::Ticket::bits_in(&sent.fields["msgId"]).expect("an offset message id")
}

async fn committed(connection: &mut Connection) -> String {
    connection.ok(of_queue(14)).await.fields["offset"].clone()
}

/// Waits until the group serves classic clients and has the topic.
pub(crate) async fn until_served(connection: &mut Connection) {
    eventually("classic clients are served", ELECTION, async || {
        let response = connection.call(of_queue(30)).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
}

/// Opens a connection, and waits as [`until_served`] does.
pub(crate) async fn open_served(address: SocketAddr) -> Connection {
    let mut connection = Connection::open(address).await;
    until_served(&mut connection).await;
    connection
}

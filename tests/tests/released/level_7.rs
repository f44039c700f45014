//! Has the released broker write the state that feature level 7 added.

use std::fs;
use std::path::Path;

use proto::remoting::{Frame, Ticket};
use proto::v2::{self, MessageType};
use serde_json::json;
use tests::cluster::CATCH_UP;
use tests::damage::flip;
use tests::process::run_to_end;
use tests::rpc::resource;
use tests::{Cluster, eventually};

use crate::check::level_5::{auth_arguments, classic_send, connect};
use crate::check::level_7::{Expected, KEYS, RENEWED, SWITCHED, due};
use crate::check::{CLIENT_ID, ack, receive};
use crate::steps::{LATEST, admin, classic_commit, files_in, message, released, send, wait_for};

pub(crate) const LISTINGS: [&str; 3] =
    ["getConsumerConfig -g poppers", "consumerProgress -g switchers", "topicStatus -t salvaged"];

/// Sends a classic message, and returns the number in its offset message id.
async fn ticket_of(cluster: &Cluster, topic: &str, body: &str) -> u64 {
    let sent = connect(cluster).await.ok(classic_send(topic, 0, body)).await;
    Ticket::bits_in(&sent.fields["msgId"]).expect("an offset message id")
}

/// Starts a new history from the continuous backup in `bucket`, after corrupting two messages in
/// it. The broker must take a snapshot every second. `bucket` is empty afterwards.
pub(crate) async fn partial_restore(cluster: &Cluster, bucket: &Path, expected: &mut Expected) {
    const LOST: [&str; 2] = ["lost-message", "lost-timer"];
    let node = &cluster.nodes[0];
    let mut keep = async |body: &str| {
        expected.tickets.insert(body.into(), ticket_of(cluster, "salvaged", body).await);
    };
    cluster.topic("salvaged", 1).await;
    keep("before-restore").await;
    let mut connection = connect(cluster).await;
    connection.ok(classic_send("salvaged", 0, LOST[0])).await;
    let delayed = classic_send("salvaged", 0, LOST[1]).with("i", "TIMER_DELAY_SEC\u{1}3600");
    connection.ok(delayed).await;
    // Corruption after the last snapshot would end the restore. The first may have begun earlier.
    for topic in ["first-snapshot", "second-snapshot"] {
        let before = node.process().log().len();
        cluster.topic(topic, 1).await;
        node.says(before, "snapshot backed up").await;
    }
    node.kill();
    node.wipe();

    let damaged = bucket.with_extension("damaged");
    fs::rename(bucket, &damaged).expect("the bucket is moved");
    for path in files_in(&damaged).iter().filter(|it| it.iter().any(|part| part == "log")) {
        let bytes = fs::read(path).expect("an object");
        for body in LOST {
            if let Some(at) = bytes.windows(body.len()).position(|it| it == body.as_bytes()) {
                flip(path, at as u64);
            }
        }
    }
    let from = format!("--from=file://{}", damaged.display());
    let to = format!("--data-dir={}", node.directory().display());
    let peers = format!("--raft-peers={}", cluster.peers());
    let arguments =
        ["restore", "--broker-name=broker-a", "--node-id=1", "--allow-partial", &from, &to, &peers];
    let broker = released(LATEST, "bin/broker");
    let (status, output) = run_to_end(&broker, &arguments, cluster.scratch.path(), CATCH_UP).await;
    assert!(status.success() && output.matches("lost: ").count() == LOST.len(), "{output}");
    node.process().set_extra(auth_arguments(cluster, "audit"));
    node.start();
    cluster.leader().await;
    wait_for(cluster, "topicStatus -t salvaged", "\"max_offset\":2").await;
    keep("after-restore").await;
}

pub(crate) async fn write(cluster: &Cluster) {
    cluster.topic("keyed", 1).await;
    let mut keyed = message("keyed", MessageType::Normal, "keyed");
    keyed.system_properties.as_mut().expect("system properties").keys =
        (0..KEYS).map(|key| format!("key-{key}")).collect();
    send(cluster, keyed).await;

    admin(cluster, "updateSubGroup -g poppers").await;
    let mode = json!({ "topic": "keyed", "consumerGroup": "poppers", "mode": "POP" });
    connect(cluster).await.ok(Frame::new(401).with_body(mode.to_string())).await;
    moved_retries(cluster).await;
}

/// Both retries move to the topic at the first receive call, which takes only one of them.
async fn moved_retries(cluster: &Cluster) {
    let (group, topic) = SWITCHED;
    cluster.topic(topic, 1).await;
    let mut connection = connect(cluster).await;
    for body in ["moved-0", "moved-1"] {
        let ticket = ticket_of(cluster, topic, body).await;
        let back = Frame::new(36).with("group", group).with("offset", ticket);
        connection.ok(back.with("originMsgId", body).with("delayLevel", 1)).await;
    }
    classic_commit(cluster, group, topic, 2).await;
    wait_for(cluster, &format!("topicStatus -t %RETRY%{group}"), "\"max_offset\":2").await;
    ack(cluster, SWITCHED, &receive(cluster, SWITCHED, 1, &["moved-0"]).await[0].handle).await;
}

/// Returns the receipt handle. The delivery expires a minute after the broker has stopped.
pub(crate) async fn confirmed_delivery(cluster: &Cluster) -> String {
    let (group, topic) = RENEWED;
    cluster.topic(topic, 1).await;
    send(cluster, message(topic, MessageType::Normal, "renewed")).await;
    let rpc = cluster.nodes[0].rpc().beside(CLIENT_ID);
    let request = v2::ReceiveMessageRequest {
        group: Some(resource(group)),
        message_queue: rpc.query_route(topic).await.expect("a route").pop(),
        batch_size: 1,
        auto_renew: true,
        ..Default::default()
    };
    let received = rpc.receive(request, CATCH_UP / 3).await.expect("a receive").remove(0);
    let in_flight = async || admin(cluster, &format!("popInflight -g {group}")).await;
    let first_due = due(&in_flight().await);
    eventually("the delivery is confirmed", CATCH_UP, async || {
        rpc.heartbeat(Some(group), v2::ClientType::PushConsumer).await.expect("a heartbeat");
        let in_flight = in_flight().await;
        if due(&in_flight) > first_due { Ok(()) } else { Err(in_flight.to_string()) }
    })
    .await;
    received.system_properties.and_then(|it| it.receipt_handle).expect("a receipt handle")
}

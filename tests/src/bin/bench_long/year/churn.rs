//! A topic, two consumer groups and two clients that come, use every feature, and are deleted.

use anyhow::{Context as _, Result};
use proto::admin::change_request::Change;
use proto::remoting::{Frame, Ticket};
use proto::v2::MessageType;
use serde_json::json;
use tests::classic::Connection;

use super::calls::{Calls, ack_entry};

const LITE_PARENT: &str = "sessions";

pub(super) async fn create_lite_parent(calls: &Calls) -> Result<()> {
    calls.create_topic(LITE_PARENT, &[MessageType::Lite]).await
}

pub(super) async fn cycle(calls: &Calls, name: &str) -> Result<()> {
    let topic = format!("churn-{name}");
    let [grpc_group, classic_group] = ["grpc", "classic"].map(|kind| format!("{kind}-{name}"));
    let accepts = [MessageType::Normal, MessageType::Delay, MessageType::Transaction];
    calls.create_topic(&topic, &accepts).await?;
    grpc_client(&calls.apart(&grpc_group), &topic, &grpc_group).await?;
    classic_client(calls, &topic, &classic_group).await?;
    for group in [grpc_group, classic_group] {
        calls.change(Change::DeleteGroup(group)).await?;
    }
    calls.change(Change::DeleteTopic(topic)).await
}

/// Leaves a dead letter, a lite topic, a pending timer and an open transaction.
async fn grpc_client(calls: &Calls, topic: &str, group: &str) -> Result<()> {
    let settings = jepsen::client::puller(group, &[topic.to_owned()]);
    let _session = calls.rpc.telemetry(settings).await?;
    calls.send(LITE_PARENT, MessageType::Lite).await?;
    calls.send(topic, MessageType::Delay).await?;
    let recalled = calls.send(topic, MessageType::Delay).await?;
    calls.rpc.recall(topic, &recalled.recall_handle).await?;
    calls.send(topic, MessageType::Transaction).await?;
    calls.send_committed(topic).await?;
    let received = calls.receive(group, topic).await?;
    calls.rpc.give_up(group, topic, ack_entry(&received)).await?;
    Ok(calls.rpc.notify_client_termination(Some(group)).await?)
}

/// Leaves a retry and a dead letter.
async fn classic_client(calls: &Calls, topic: &str, group: &str) -> Result<()> {
    let mut connection = Connection::open(calls.rpc.address()).await;
    let subscription = json!({ "topic": topic, "subString": "*", "subVersion": 1 });
    let consumer = json!({ "groupName": group, "subscriptionDataSet": [subscription] });
    let heartbeat = json!({ "clientID": group, "consumerDataSet": [consumer] });
    connection.ok(Frame::new(34).with_body(heartbeat.to_string())).await;

    let send =
        Frame::new(310).with("b", topic).with("e", 0).with("i", format!("UNIQ_KEY\u{1}{group}"));
    let sent = connection.ok(send.with_body("classic")).await;
    let ticket = sent.field("msgId").and_then(Ticket::bits_in).context("no offset id")?;
    let of_queue = |code| {
        Frame::new(code).with("consumerGroup", group).with("topic", topic).with("queueId", 0)
    };
    let pull = of_queue(11).with("queueOffset", 0).with("sysFlag", 4).with("maxMsgNums", 32);
    connection.ok(pull).await;
    for delay_level in [1, -1] {
        let back = Frame::new(36).with("group", group).with("offset", ticket);
        connection.ok(back.with("delayLevel", delay_level)).await;
    }
    connection.ok(of_queue(15).with("commitOffset", 1)).await;
    Ok(())
}

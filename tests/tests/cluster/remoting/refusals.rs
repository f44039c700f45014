//! An operator sees the refusals that a client hides, with their causes.

use std::time::Duration;

use proto::remoting::Frame;
use tests::Cluster;
use tests::classic::Connection;
use tests::security::Secured;

use super::messages::send_with;
use super::{TOPIC, open_served, send};
use crate::delivery::push_request;

#[tokio::test(flavor = "multi_thread")]
async fn the_log_names_each_refusal_once() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let node = &cluster.nodes[0];
    let mut client = open_served(node.addresses.client).await;

    let long_name = "g".repeat(130);
    for _ in 0..3 {
        client.call(Frame::new(38).with("consumerGroup", &long_name)).await;
    }
    client.send(send("missing", "x").one_way()).await;
    let receive = node.rpc().receive(push_request("bad name", TOPIC), Duration::from_secs(1)).await;
    receive.expect_err("refused");

    for request in ["get_consumer_list_by_group", "send_message_v2", "ReceiveMessage"] {
        node.says(0, &format!("may not tell its application request=\"{request}\"")).await;
    }
    let log = node.process().log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains(&long_name)));
    assert!(matches!(lines[..], [only] if only.contains("120")), "{lines:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signature_that_fails_beside_garbled_text_names_the_encoding() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let address = secured.cluster.nodes[0].addresses.client;
    let mut client = Connection::open(address).await.signing("ann", "wrong");

    let plain = client.call(send_with("city=Beijing")).await.remark;
    assert!(plain.ends_with("wrong secret key"), "{plain}");
    let garbled = client.call(send_with("city=\u{fffd}\u{fffd}")).await.remark;
    assert!(garbled.contains("GBK"), "{garbled}");
    secured.cluster.finish().await;
}

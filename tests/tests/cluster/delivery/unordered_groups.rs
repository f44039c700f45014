//! A FIFO topic that is read by a consumer group without order.

use proto::v2::MessageType;
use serde_json::json;
use tests::Cluster;

use super::{HOUR, admin, group, receive, send};

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_group_that_reads_a_fifo_topic_without_order_is_named() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("clicks", 1).await;
    cluster.topic_of("orders", 1, MessageType::Fifo).await;
    send(&cluster, &cluster.producer("clicks"), 1, |_| {}).await;
    send(&cluster, &cluster.producer("orders"), 1, |system| {
        system.message_group = Some("k".into());
    })
    .await;
    group(&cluster, "ledger", true, 9).await;
    for (group, topic) in [("billing", "clicks"), ("billing", "orders"), ("ledger", "orders")] {
        receive(&cluster, group, topic, HOUR).await;
    }

    let named = async |group: &str| {
        admin(&cluster, &format!("consumerProgress -g {group}")).await["unordered_fifo_topics"]
            .take()
    };
    assert_eq!(named("billing").await, json!(["orders"]));
    assert_eq!(named("ledger").await, json!([]));

    let remedy = "updateSubGroup -g billing -o true";
    let log = cluster.nodes[0].process().log();
    assert_eq!(log.matches("reads a FIFO topic").count(), 1, "{log}");
    assert!(log.contains(remedy), "{log}");

    admin(&cluster, remedy).await;
    assert_eq!(named("billing").await, json!([]));
    cluster.finish().await;
}

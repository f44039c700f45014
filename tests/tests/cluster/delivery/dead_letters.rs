//! Dead letters: when they appear, how they are found, and which groups get them after a redrive.

use std::time::Duration;

use proto::v2;
use tests::Cluster;
use tests::rpc::resource;

use super::{HOUR, POLL, admin, group, receive, send};

#[tokio::test(flavor = "multi_thread")]
async fn the_last_failure_of_a_push_consumer_has_no_backoff() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    group(&cluster, "billing", false, 2).await;
    send(&cluster, &cluster.producer("orders"), 1, |_| {}).await;
    let rpc = cluster.nodes[0].rpc();
    let request = v2::ReceiveMessageRequest {
        group: Some(resource("billing")),
        message_queue: rpc.query_route("orders").await.expect("a route").pop(),
        auto_renew: true,
        ..Default::default()
    };
    for backoff in [Duration::from_secs(1), HOUR] {
        let message = rpc.receive(request.clone(), POLL).await.expect("a receive").remove(0);
        let receipt_handle = message.system_properties.expect("properties").receipt_handle().into();
        let entry = v2::AckMessageEntry { receipt_handle, ..Default::default() };
        rpc.change_invisible_duration("billing", "orders", entry, backoff).await.expect("a nack");
    }
    assert_eq!(receive(&cluster, "audit", "%DLQ%billing", HOUR).await.len(), 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_found_and_redriven_to_their_group_alone() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    send(&cluster, &cluster.producer("orders"), 3, |system| system.keys = vec!["order-7".into()])
        .await;
    receive(&cluster, "healthy", "orders", HOUR).await;
    let failed = receive(&cluster, "billing", "orders", HOUR).await;
    let node = &cluster.nodes[0];
    for delivery in &failed {
        node.rpc().give_up("billing", "orders", delivery.entry()).await.expect("a dead letter");
    }
    for (query, count) in
        [(format!("queryMsgById -i {}", failed[1].id), 1), ("queryMsgByKey -k order-7".into(), 3)]
    {
        let found = admin(&cluster, &format!("{query} -t %DLQ%billing")).await;
        assert_eq!(found["messages"].as_array().map(Vec::len), Some(count), "{query}");
    }
    assert_eq!(admin(&cluster, "dlqRedrive -g billing -m 2").await["count"], 2);
    assert_eq!(
        admin(&cluster, "dlqRedrive -g billing --allGroups --yes").await["other_groups"],
        serde_json::json!(["healthy"])
    );
    node.stop().await;
    node.start();
    for (group, expected) in [("healthy", &failed[2..]), ("billing", &failed[..])] {
        let received = receive(&cluster, group, "orders", HOUR).await;
        assert!(
            received.iter().map(|one| &one.id).eq(expected.iter().map(|one| &one.id)),
            "{group}"
        );
        let route = node.rpc().query_route("orders").await.expect("a route");
        let (pulled, next) = node.rpc().pull(group, &route[0], 3, POLL).await.expect("a pull");
        assert_eq!((pulled.len(), next), (expected.len(), 6));
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_warns_while_an_ordered_group_holds_deliveries() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    group(&cluster, "warehouse", true, 16).await;
    send(&cluster, &cluster.producer("orders"), 1, |_| {}).await;
    receive(&cluster, "warehouse", "orders", HOUR).await;
    for held in [true, false] {
        let reset = admin(&cluster, "resetOffsetByTime -g warehouse -t orders -s 0 --yes").await;
        assert_eq!(reset["warning"].is_string(), held, "{reset}");
    }
    cluster.finish().await;
}

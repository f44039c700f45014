//! Client sessions, and their effect on auto-renewed deliveries.

use std::time::Duration;

use broker_service::operations::delivery::tasks::auto_renew::renew_until;
use futures::{StreamExt as _, stream};
use proto::{
    admin::{ListConnectionsRequest, ListConnectionsResponse},
    v2::{
        ClientType, FilterExpression, NotifyClientTerminationRequest, Settings, Subscription,
        SubscriptionEntry, TelemetryCommand, settings::PubSub, telemetry_command::Command,
    },
};
use tokio::sync::oneshot;
use tonic::Streaming;

use crate::{
    client::{Client, message, poll, resource},
    harness::{Node, eventually, within},
};

/// Announces a consumer, which stays connected as long as the result lives.
async fn introduce(
    client: &Client,
    expression: &str,
) -> (Streaming<TelemetryCommand>, oneshot::Sender<()>) {
    let subscription = Subscription {
        group: Some(resource("g")),
        subscriptions: vec![SubscriptionEntry {
            topic: Some(resource("t")),
            expression: Some(FilterExpression { r#type: 1, expression: expression.into() }),
        }],
        ..Default::default()
    };
    let settings = Settings {
        client_type: Some(ClientType::PushConsumer.into()),
        pub_sub: Some(PubSub::Subscription(subscription)),
        ..Default::default()
    };
    let first = TelemetryCommand { status: None, command: Some(Command::Settings(settings)) };
    let (open, dropped) = oneshot::channel();
    let outgoing = stream::iter([first]).chain(stream::pending()).take_until(dropped);
    let request = client.request(outgoing);
    let mut responses = client.rpc.clone().telemetry(request).await.unwrap().into_inner();
    let response = within("settings are answered", responses.message()).await.unwrap().unwrap();
    assert!(matches!(response.command, Some(Command::Settings(_))));
    (responses, open)
}

async fn connections(client: &Client) -> ListConnectionsResponse {
    client.admin().list_connections(ListConnectionsRequest {}).await.unwrap().into_inner()
}

#[tokio::test]
async fn consumers_are_listed_and_their_conflicts_named() {
    let node = Node::start().await;
    let a = node.client("consumer-a").await;
    let b = node.client("consumer-b").await;
    let _a = introduce(&a, "x").await;
    let killed = introduce(&b, "y").await;
    let listed = eventually("both are listed", || async {
        let listed = connections(&a).await;
        (listed.connections.len() == 2).then_some(listed)
    })
    .await;
    let first = &listed.connections[0];
    assert_eq!((first.client_id.as_str(), first.group.as_str()), ("consumer-a", "g"));
    assert_eq!(first.topics["t"], "x");
    assert_eq!(listed.conflicts.len(), 1);
    assert!(listed.conflicts[0].contains("consumer-a") && listed.conflicts[0].contains('y'));

    // As after a kill, its stream breaks without a goodbye.
    drop(killed);
    let listed = eventually("the killed one is not listed", || async {
        let listed = connections(&a).await;
        (listed.connections.len() == 1).then_some(listed)
    })
    .await;
    assert_eq!(
        (listed.connections[0].client_id.as_str(), listed.conflicts.len()),
        ("consumer-a", 0)
    );
    node.stop().await;
}

#[tokio::test]
async fn what_a_client_held_by_renewal_is_free_soon_after_its_good_bye() {
    let node = Node::start().await;
    let leaving = node.client("leaving").await;
    let staying = node.client("staying").await;
    let telemetry = introduce(&leaving, "*").await;
    eventually("it is listed", || async {
        (connections(&leaving).await.connections.len() == 1).then_some(())
    })
    .await;
    leaving.sent(&[message("t", "id", "body")]).await;
    let mut renewed = poll("g", "t");
    renewed.auto_renew = true;
    renewed.invisible_duration = None;
    let received = leaving.receive(renewed.clone()).await;
    assert_eq!(received.bodies(), ["body"]);
    let system = received.messages[0].system_properties.as_ref().unwrap();
    assert_eq!(system.invisible_duration.as_ref().unwrap().seconds, 60);

    let goodbye = NotifyClientTerminationRequest { group: Some(resource("g")) };
    leaving.rpc.clone().notify_client_termination(leaving.request(goodbye)).await.unwrap();
    drop(telemetry);
    let again = within("the message comes to another", staying.receive(renewed)).await;
    assert_eq!(again.bodies(), ["body"]);
    let system = again.messages[0].system_properties.as_ref().unwrap();
    assert_eq!(system.delivery_attempt, Some(2));
    node.stop().await;
}

#[tokio::test]
async fn a_living_clients_delivery_is_renewed() {
    let node = Node::start().await;
    let client = node.client("c").await;
    client.sent(&[message("t", "id", "body")]).await;
    let mut renewed = poll("g", "t");
    renewed.auto_renew = true;
    client.receive(renewed).await;
    let broker = node.server().broker();
    let far = proto::Timestamp(u64::MAX);
    let due = eventually("the client's next call confirms the delivery", || async {
        client.receive(poll("g", "t")).await;
        Some(broker.view().renewal_candidates(far).first()?.due)
    })
    .await;

    // Renewals come 45 s before expiry, which this test does not wait for, so it triggers one.
    node.advance_clock(Duration::from_secs(1)).await;
    renew_until(&broker.delivery, due).await;
    assert!(broker.view().renewal_candidates(far)[0].due > due);
    node.stop().await;
}

#[tokio::test]
async fn an_unconfirmed_delivery_is_not_renewed() {
    let node = Node::start().await;
    let client = node.client("c").await;
    client.sent(&[message("t", "id", "body")]).await;
    let mut renewed = poll("g", "t");
    renewed.auto_renew = true;
    client.receive(renewed).await;
    let broker = node.server().broker();
    let far = proto::Timestamp(u64::MAX);
    let due = || broker.view().next_due(&"g".parse().unwrap(), &"t".parse().unwrap()).unwrap();
    let before = due();

    assert_eq!(broker.view().renewal_candidates(far), []);
    renew_until(&broker.delivery, far).await;
    assert_eq!(due(), before, "it ends when it would have ended");
    node.stop().await;
}

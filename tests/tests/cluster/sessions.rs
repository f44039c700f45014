//! The sessions between access points and a leader.

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use proto::admin::admin_client::AdminClient;
use proto::admin::{AddSubscriptionsRequest, Subscription};
use proto::session::sessions_client::SessionsClient;
use proto::session::{Down, Hello, Up, down, up};
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

const TOPIC: &str = "orders";

/// Creates the consumer groups with one command.
async fn create_groups(channel: &Channel, groups: &BTreeSet<String>) {
    let mut request =
        AddSubscriptionsRequest { broker_name: "broker-a".to_owned(), ..Default::default() };
    for group in groups {
        let mut subscription = Subscription { topic: TOPIC.to_owned(), ..Default::default() };
        subscription.group.clone_from(group);
        request.subscriptions.push(subscription);
    }

    let mut admin = AdminClient::new(channel.clone());
    eventually("the consumer groups are created", CATCH_UP, async || {
        let response = admin.add_subscriptions(request.clone()).await;
        let response = response.map_err(|status| status.to_string())?.into_inner();
        response.error.map_or(Ok(()), |error| Err(error.message))
    })
    .await;
}

async fn await_settings(session: &mut Streaming<Down>, mut groups: BTreeSet<String>) {
    while !groups.is_empty() {
        let next = tokio::time::timeout(CATCH_UP, session.message()).await;
        let message = next.expect("settings arrive").unwrap().expect("the session stays open");
        if let Some(down::Event::Settings(settings)) = message.event {
            groups.remove(&settings.group);
        }
    }
}

/// The end of a session would stop the renewals for its clients, and their messages would come twice.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_outlasts_a_burst_of_new_consumer_groups() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let address = cluster.leader().await.0.addresses.client;
    let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();

    let hello = Up { event: Some(up::Event::Hello(Hello { boot_id: 1, ..Hello::default() })) };
    let events = stream::iter([hello]).chain(stream::pending());
    let opened = SessionsClient::new(channel.clone()).open(events).await;
    let mut session = opened.unwrap().into_inner();

    let names = |prefix: &str, count: usize| -> BTreeSet<String> {
        (0..count).map(|number| format!("{prefix}-{number}")).collect()
    };
    create_groups(&channel, &names("few", 200)).await;
    await_settings(&mut session, names("few", 200)).await;

    // Of so many changes, the session may get only those of its clients' consumer groups.
    create_groups(&channel, &names("many", 1000)).await;
    create_groups(&channel, &names("last", 1)).await;
    await_settings(&mut session, names("last", 1)).await;
    cluster.finish().await;
}

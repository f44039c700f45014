//! A node lets its clients go when it stops, and when it has lost its broker group. `make
//! test-deploy` has the same with real clients and the shipped files.

use std::time::Duration;

use proto::remoting::Frame;
use proto::v2::{self, messaging_service_client::MessagingServiceClient};
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::network::in_own_network;
use tests::node::Node;
use tests::{Cluster, eventually, http, throughout};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::subscriptions::push_pull;
use super::{GROUP, TOPIC, body, heartbeat, of_queue, open_served, send};

fn from_go(request: Frame) -> Frame {
    Frame { language: "GO".to_owned(), version: 317, ..request }
}

/// A connection of a member whose pull waits.
async fn waiting_consumer(node: &Node) -> Connection {
    let mut consumer = open_served(node.addresses.client).await;
    consumer.ok(from_go(heartbeat("one"))).await;
    consumer.send(from_go(push_pull(0, 5).with("suspendTimeoutMillis", 30_000))).await;
    consumer.ok(from_go(of_queue(30))).await;
    consumer
}

/// The codes of the responses before the server closes the connection.
async fn last_responses(connection: &mut Connection) -> Vec<i32> {
    let mut codes = Vec::new();
    while let Some(frame) = timeout(ELECTION, connection.next()).await.expect("it is closed") {
        codes.extend(frame.is_response().then_some(frame.code));
    }
    codes
}

async fn until_ready(node: &Node) {
    eventually("the node is ready", CATCH_UP, async || {
        node.is_ready().await.then_some(()).ok_or_else(String::new)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handover_responds_after_the_clients_are_released() {
    let cluster = Cluster::of(3).set("shutdown.forward_for", "1h").start().await;
    cluster.topic(TOPIC, 1).await;
    let (node, _) = cluster.leader().await;
    let check = async |path| http::get_async(node.addresses.metrics, path).await;
    let mut consumer = waiting_consumer(&node).await;
    check("/health?handover").await.expect("a running node passes");
    check("/ready?handover").await.expect("a running node passes");

    node.process().terminate();
    eventually("it is stopping", ELECTION, async || {
        if node.is_ready().await { Err(String::new()) } else { Ok(()) }
    })
    .await;
    consumer.ok(from_go(of_queue(30))).await;
    check("/health?handover").await.expect_err("the address may move");
    // An error, because after "no message" the client would pull again on the closing connection.
    assert_eq!(last_responses(&mut consumer).await, [14]);
    assert!(!node.process().log().contains("failed to hold back"));
    check("/health").await.expect("the process stays for shutdown.forward_for");
    node.restart();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_outlives_a_rolling_restart_without_a_heartbeat() {
    let cluster = Cluster::of(3).set("shutdown.forward_for", "1s").start().await;
    cluster.topic(TOPIC, 1).await;
    let first = cluster.followers().await[0].clone();
    let mut consumer = waiting_consumer(&first).await;
    assert!(first.stop().await.success());
    assert_eq!(last_responses(&mut consumer).await, [14]);
    first.start();
    until_ready(&first).await;
    for _ in 0..2 {
        let (leader, _) = cluster.leader().await;
        assert!(leader.stop().await.success());
        leader.start();
        until_ready(&leader).await;
    }

    let mut again = open_served(first.addresses.client).await;
    again.ok(send(TOPIC, "x")).await;
    again.ok(from_go(push_pull(0, 0))).await;
    let members = again.ok(Frame::new(38).with("consumerGroup", GROUP)).await;
    assert_eq!(body(&members)["consumerIdList"][0], "one");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_routes_name_forwards_until_its_clients_have_left() {
    let cluster = Cluster::of(3).set("shutdown.route_refresh", "1h").start().await;
    cluster.topic(TOPIC, 1).await;
    let (leader, _) = cluster.leader().await;
    let mut producer = open_served(leader.addresses.client).await;
    let before = leader.process().log().len();
    leader.process().terminate();
    leader.says(before, "until classic clients have refreshed their routes").await;
    producer.ok(send(TOPIC, "x")).await;
    drop(producer);
    assert!(leader.exit(ELECTION).await.expect("it stops").success());
    leader.start();
    cluster.finish().await;
}

#[test]
fn a_follower_that_is_cut_off_lets_its_clients_go() {
    let name = "remoting::releases::a_follower_that_is_cut_off_lets_its_clients_go";
    in_own_network(name, async |network| {
        let cluster = Cluster::of(3).apart(network.clone()).start().await;
        cluster.topic(TOPIC, 1).await;
        let follower = cluster.followers().await[0].clone();
        until_ready(&follower).await;
        let mut consumer = waiting_consumer(&follower).await;
        let (_settings, outgoing) = tokio::sync::mpsc::channel::<v2::TelemetryCommand>(1);
        let mut request = tonic::Request::new(ReceiverStream::new(outgoing));
        request.metadata_mut().insert(proto::header::CLIENT_ID, "grpc".parse().unwrap());
        let url = format!("http://{}", follower.addresses.client);
        let mut grpc = MessagingServiceClient::connect(url).await.expect("a connection");
        let mut telemetry = grpc.telemetry(request).await.expect("a stream").into_inner();
        for peer in cluster.nodes.iter().filter(|node| node.id != follower.id) {
            network.cut(follower.id, peer.id);
        }
        assert_eq!(last_responses(&mut consumer).await, [14]);
        let end = timeout(ELECTION, telemetry.message()).await.expect("the stream ends");
        assert_eq!(end.expect("it ends in order"), None);
        network.mend();
        cluster.finish().await;
    });
}

/// A node loses the old leader, and then its last peer, as the new leader or as a follower.
async fn keeps_its_connection_without_peers(as_leader: bool) {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let (leader, status) = cluster.leader().await;
    let mut survivors = Vec::new();
    for follower in cluster.followers().await {
        until_ready(&follower).await;
        survivors.push((open_served(follower.addresses.client).await, follower));
    }
    leader.kill();
    let successor = cluster.leader_after(status.term).await.0;
    survivors.sort_by_key(|(_, node)| (node.id == successor.id) == as_leader);
    let (mut client, _) = survivors.pop().expect("two followers");
    client.ok(of_queue(30)).await;
    survivors[0].1.kill();
    throughout("the connection stays open", Duration::from_secs(16), async || {
        client.try_call(Frame::new(106)).await.map(drop).ok_or_else(String::new)
    })
    .await;
    cluster.heal();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_an_election_nor_a_lost_quorum_closes_a_connection() {
    tokio::join!(
        keeps_its_connection_without_peers(true),
        keeps_its_connection_without_peers(false)
    );
}

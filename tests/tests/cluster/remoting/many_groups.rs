//! Client registration and limits in a cluster of several broker groups.

use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::{GROUP, TOPIC, body, heartbeat, open_served};

async fn members(connection: &mut Connection) -> usize {
    let response = connection.ok(Frame::new(38).with("consumerGroup", GROUP)).await;
    body(&response)["consumerIdList"].as_array().expect("a list").len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_counts_once_and_one_over_the_limit_is_refused_aloud() {
    let cluster = Cluster::of(1).groups(5).set("limits.clients", "12").start().await;
    cluster.topic(TOPIC, 1).await;
    let brokers: Vec<_> = cluster.groups.iter().map(|it| it.nodes[0].addresses.client).collect();
    let mut connections = Vec::new();
    for number in 0..10 {
        for broker in &brokers {
            let mut connection = open_served(*broker).await;
            connection.ok(heartbeat(&format!("client-{number}"))).await;
            connections.push(connection);
        }
    }
    for connection in &mut connections[..brokers.len()] {
        assert_eq!(members(connection).await, 10);
    }

    // The NameServer's own limit is higher, so the leaders refuse.
    let through = cluster.nameservers[0].address;
    for name in ["client-0", "eleventh", "twelfth"] {
        let mut connection = Connection::open(through).await;
        connection.ok(heartbeat(name)).await;
        connections.push(connection);
    }
    let mut late = Connection::open(through).await;
    eventually("the heartbeat is refused", ELECTION, async || {
        let response = late.call(heartbeat("late")).await;
        response.remark.contains("limits.clients").then_some(()).ok_or(response.remark)
    })
    .await;
    assert!(cluster.nameservers[0].process().log().contains("limits.clients"));
    connections.pop();
    eventually("it takes the free place", ELECTION, async || {
        let response = late.call(heartbeat("late")).await;
        (response.code == 0).then_some(()).ok_or(response.remark)
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_reaches_a_requester_that_uses_another_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut requester = open_served(cluster.groups[0].nodes[0].addresses.client).await;
    let mut replier = open_served(cluster.groups[1].nodes[0].addresses.client).await;
    requester.ok(Frame::new(34).with_body(r#"{"clientID":"asks"}"#)).await;
    let reply = Frame::new(325).with("b", "shop%DefaultCluster_REPLY_TOPIC");
    let reply = reply.with("i", "REPLY_TO_CLIENT\u{1}asks").with_body("pong");
    let receive = async {
        let pushed = requester.next().await.expect("a reply");
        assert_eq!((pushed.code, &pushed.body[..]), (326, &b"pong"[..]));
        let response = Frame::new(0).responding_to(pushed.opaque, pushed.serialization);
        requester.write(&response.encode_head().unwrap()).await;
    };
    tokio::join!(replier.ok(reply), receive);
    cluster.finish().await;
}

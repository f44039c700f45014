//! The NameServers' routes when a region or a standby is missing.

use std::net::SocketAddr;

use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, DRAIN};
use tests::{Cluster, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::TOPIC;
use super::regions::Regions;
use crate::operations::prometheus::{assert_fire, scrape};

/// The preface and empty SETTINGS, after which Apache's gRPC clients wait for the server.
const GRPC_OPENING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn route_request(topic: &str) -> Frame {
    Frame::new(105).with("topic", topic)
}

/// Waits until the topic's classic route has all of these brokers.
async fn until_routed(nameserver: SocketAddr, topic: &str, brokers: &[SocketAddr]) {
    eventually("the route has the brokers", CATCH_UP, async || {
        let response = Connection::open(nameserver).await.try_call(route_request(topic)).await;
        let route = String::from_utf8_lossy(&response.unwrap_or_default().body).into_owned();
        let is_complete = brokers.iter().all(|broker| route.contains(&broker.to_string()));
        is_complete.then_some(()).ok_or(route)
    })
    .await;
}

async fn until_grpc_admission(nameserver: SocketAddr, is_expected: bool) {
    eventually("a gRPC client is admitted or refused", CATCH_UP, async || {
        let mut stream = TcpStream::connect(nameserver).await.unwrap();
        stream.write_all(GRPC_OPENING).await.map_err(|error| error.to_string())?;
        let is_admitted = stream.read_u8().await.is_ok();
        (is_admitted == is_expected).then_some(()).ok_or(format!("admitted: {is_admitted}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nameserver_without_a_leader_lets_its_clients_go_and_finds_the_promoted_region() {
    let regions = Regions::start(Cluster::of(1), 1, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    // The registration of a topic is followed by that of the standbys.
    regions.first.topic("later", 1).await;
    regions.until_nothing_is_missing(second).await;
    regions.first.groups[0].kill();

    for nameserver in [first, second] {
        eventually("a Go client gets no response", CATCH_UP, async || {
            let request = Frame { language: "GO".to_owned(), ..route_request(TOPIC) };
            let response = Connection::open(nameserver).await.try_call(request).await;
            response.map_or(Ok(()), |response| Err(response.code.to_string()))
        })
        .await;

        let mut java = Connection::open(nameserver).await;
        assert!(java.call(route_request(TOPIC)).await.remark.contains("reaches no leader"));
        assert!(java.next().await.is_none());
    }

    until_grpc_admission(second, false).await;
    regions.expect(second, "standbyStatus", 0, "out of reach").await;
    assert!(regions.nameserver.is_ready().await);
    // A client that has no other address must not back off for long.
    until_grpc_admission(second, true).await;

    regions.expect(second, "promoteStandby --yes", 0, "is promoted").await;
    for nameserver in [second, first] {
        until_routed(nameserver, TOPIC, &[regions.second[0].nodes[0].addresses.client]).await;
        assert_eq!(regions.producer(nameserver).send(5, 1).await, 5);
    }
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nameserver_of_a_single_region_keeps_its_clients_while_all_brokers_are_down() {
    let cluster = Cluster::of(1).start().await;
    let nameserver = &cluster.nameservers[0];
    cluster.topic(TOPIC, 1).await;
    let mut classic = Connection::open(nameserver.address).await;
    classic.call(route_request(TOPIC)).await;

    // The registration outlasts the time after which a NameServer of two regions gives up.
    cluster.nodes[0].pause();
    eventually("the broker's registration expires", DRAIN, async || {
        match nameserver.metric("raftmq_namesrv_nodes").await {
            Ok(0.0) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;

    let response = classic.try_call(route_request(TOPIC)).await.expect("an open connection");
    assert!(!response.remark.contains("reaches no leader"), "{}", response.remark);
    assert!(!nameserver.process().log().contains("no leader is in reach"));
    cluster.nodes[0].resume();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_group_without_a_standby_is_routed_and_named() {
    let mut regions = Regions::start(Cluster::of(1), 1, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let voter = regions.first.nodes[0].addresses.client;
    let standby = regions.second[0].nodes[0].addresses.client;
    let healthy = scrape(&regions.first).await;

    let added = regions.first.add_group(1).await.nodes[0].addresses.client;
    // It shares no topic with the broker group that has a standby.
    until_routed(first, "broker-b", &[added]).await;
    regions.expect(first, "updateTopic -t apart -b broker-b", 0, "apart").await;
    until_routed(second, "apart", &[added]).await;

    let named = "broker-b has no standby";
    regions.expect(second, "promoteStandby --dryRun --force", 3, named).await;
    regions.expect(second, "switchToStandby --dryRun", 3, named).await;
    regions.expect(second, "standbyStatus", 0, named).await;
    regions.expect(first, "standbyStatus", 0, named).await;
    assert_fire(&healthy, &scrape(&regions.first).await, &[], 6, &["StandbyMissing"]);

    regions.expect(first, "updateTopic -t orders -b broker-b", 0, "updated").await;
    until_routed(second, TOPIC, &[voter, added]).await;

    regions.expect(second, "switchToStandby --yes -b broker-a", 0, "is switched").await;
    regions.nameserver.restart();
    eventually("the NameServer is ready", CATCH_UP, async || {
        regions.nameserver.is_ready().await.then_some(()).ok_or_else(String::new)
    })
    .await;
    for nameserver in [first, second] {
        until_routed(nameserver, TOPIC, &[standby, added]).await;
    }
    regions.switch(first, "--yes", "is switched").await;
    until_routed(second, TOPIC, &[voter, added]).await;

    regions.kill_first();
    regions.expect(second, "promoteStandby --yes -b broker-b", 3, "nothing was changed").await;
    regions.expect(second, "promoteStandby --yes", 3, "broker-a is promoted").await;
    assert_eq!(regions.producer(second).send(10, 5).await, 10);
    regions.expect(second, "promoteStandby --yes", 3, "broker-b cannot be promoted").await;
    regions.expect(second, "promoteStandby --yes -b broker-a", 0, "already active").await;
    assert_eq!(regions.nameserver.metric("raftmq_namesrv_group_missing").await.unwrap(), 1.0);
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_has_just_died_does_not_stop_the_failover_of_the_others() {
    let regions = Regions::start(Cluster::of(1).groups(2), 1, &[]).await;
    let second = regions.at_second();
    regions.until_nothing_is_missing(second).await;
    regions.kill_first();
    regions.second[1].kill();

    let (code, output) = regions.run(second, "promoteStandby --yes").await;
    assert_eq!(code, 3, "{output}");
    assert!(output.contains("broker-a is promoted"), "{output}");
    assert!(output.contains("broker-b cannot be promoted"), "{output}");

    regions.second[1].nodes[0].start();
    eventually("the command can be repeated", CATCH_UP, async || {
        let (code, output) = regions.run(second, "promoteStandby --yes").await;
        (code == 0 && output.contains("broker-b is promoted")).then_some(()).ok_or(output)
    })
    .await;
    regions.finish().await;
}

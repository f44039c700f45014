//! A standby in normal operation, and the planned switch.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;
use tests::classic::Connection;
use tests::cluster::{DRAIN, ELECTION};
use tests::consumer::Consumer;
use tests::{Cluster, eventually};

use super::TOPIC;
use super::regions::{Regions, until_ready};

/// The addresses in a NameServer's route.
async fn routed(regions: &Regions, nameserver: SocketAddr) -> String {
    regions.json(nameserver, &format!("topicRoute -t {TOPIC}")).await.to_string()
        + &regions.json(nameserver, "clusterList").await.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_is_in_no_route_and_serves_no_client() {
    let regions = Regions::start(Cluster::of(3), 1, &[]).await;
    let standby = &regions.second[0].nodes[0];
    let (leader, _) = regions.first.leader().await;
    for nameserver in [regions.at_first(), regions.at_second()] {
        let routes = routed(&regions, nameserver).await;
        assert!(routes.contains(&leader.addresses.client.to_string()), "{routes}");
        assert!(!routes.contains(&standby.addresses.client.to_string()), "{routes}");
        assert_eq!(regions.producer(nameserver).send(5, 1).await, 5);
        regions.expect(nameserver, "standbyStatus", 0, "1 of 1").await;
    }
    let refusal = standby.rpc().query_route(TOPIC).await.unwrap_err();
    assert!(refusal.to_string().contains("not in the active region"), "{refusal}");
    let mut classic = Connection::open(standby.addresses.client).await;
    assert!(classic.try_call(proto::remoting::Frame::new(106)).await.is_none());

    let first = regions.at_first();
    regions.expect(first, "raftStatus -b broker-a", 0, "standby").await;
    regions.expect(first, "promote -b broker-a -i 4", 1, "is a standby").await;
    regions.expect(first, "transferLeader -b broker-a -i 4", 3, "no vote").await;
    regions
        .expect(regions.at_second(), "promoteStandby --yes", 1, "in contact with a leader")
        .await;
    regions.expect(first, "promoteStandby --yes", 0, "already active in the region of").await;
    regions
        .expect(regions.at_second(), "exportLostMessages --dir lost", 1, "no replica here")
        .await;

    // It takes no part in an election, and cannot replace a lost majority by itself.
    leader.kill();
    assert_eq!(regions.producer(regions.at_second()).send(5, 1).await, 5);
    leader.start();
    // With an empty disk it replaces itself.
    standby.kill();
    standby.wipe();
    standby.start();
    until_ready(standby).await;
    regions
        .until_status(first, "the new standby is the only one", |broker| {
            let ids: Vec<&Value> =
                broker["standbys"].as_array().unwrap().iter().map(|it| &it["node_id"]).collect();
            ids == [5]
        })
        .await;
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_switch_and_the_way_back_lose_nothing() {
    let regions = Regions::start(Cluster::of(3).groups(2).alone(), 3, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let is_done = AtomicBool::new(false);
    let sending = async {
        let producer = regions.producer(first).patient();
        while !is_done.load(Ordering::Relaxed) {
            assert_eq!(producer.send(8, 2).await, 8);
        }
    };
    let switching = async {
        regions.expect(second, "switchToStandby", 1, "confirm with --yes").await;
        regions.switch(second, "--dryRun", "broker-b can be switched").await;
        // An interrupted command leaves some broker groups switched.
        regions.switch(second, "-b broker-a --yes", "broker-a is switched").await;
        regions.switch(second, "--yes", "broker-b is switched").await;
        regions.switch(second, "--yes", "already active in the region of").await;
        regions.until_nothing_is_missing(first).await;
        eventually("no route names the first region", ELECTION, async || {
            let routes = routed(&regions, first).await;
            let is_named = |node: &std::sync::Arc<tests::node::Node>| {
                routes.contains(&node.addresses.client.to_string())
            };
            (!regions.first.nodes.iter().any(is_named)).then_some(()).ok_or(routes.clone())
        })
        .await;
        // The roles are in the log, so they outlast restarts.
        for group in regions.first.groups.iter().chain(&regions.second) {
            group.nodes[0].restart();
        }
        regions.until_nothing_is_missing(first).await;
        regions.switch(first, "--yes", "broker-b is switched").await;
        regions.until_nothing_is_missing(second).await;
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(sending, switching);
    for group in &regions.first.groups {
        group.leader().await;
    }
    Consumer::new(&[second], "billing", TOPIC, &regions.first.ledger)
        .receives_everything(DRAIN)
        .await;
    regions.first.ledger.must_hold(&["billing"]);
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switch_needs_a_majority_of_the_standbys() {
    let regions = Regions::start(Cluster::of(1), 3, &[]).await;
    let standbys = &regions.second[0].nodes;
    standbys[0].kill();
    standbys[1].kill();
    regions
        .expect(regions.at_second(), "switchToStandby --yes", 3, "needs 2 of its 3 voters")
        .await;
    assert_eq!(regions.producer(regions.at_first()).send(5, 1).await, 5);
    standbys[1].start();
    until_ready(&standbys[1]).await;
    regions.switch(regions.at_second(), "--yes", "is switched").await;
    standbys[0].start();
    assert_eq!(regions.producer(regions.at_second()).send(5, 1).await, 5);
    assert_eq!(regions.stored(regions.at_second()).await.len(), 10);
    regions.finish().await;
}

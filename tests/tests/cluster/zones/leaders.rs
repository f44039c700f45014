//! The placement of leaders.

use std::time::{Duration, Instant};

use futures::future::join_all;
use jepsen::db::arguments;
use tests::cluster::CATCH_UP;
use tests::port_mapping::PortMapping;
use tests::{Cluster, assert_timing, eventually, mqadmin, scaled, throughout};

use super::links::long_timeouts;
use super::{admin, advertise, behind_relays, start, start_with_topic};

#[tokio::test(flavor = "multi_thread")]
async fn a_preferred_node_succeeds_a_stopped_or_killed_leader() {
    let (cluster, relays) = behind_relays(Cluster::of(3).alone()).await;
    relays[0].set_round_trip(Duration::from_millis(60));
    for node in &cluster.nodes[1..] {
        node.process().set_extra(arguments::settings(&[("raft.preferred_leader", true)]));
    }
    for is_killed in [false, true] {
        start(&cluster).await;
        admin(&cluster, "transferLeader -b broker-a -i 2").await;
        let (leader, before) = cluster.leader().await;
        // Peers report their preference every second.
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.replicas_agree().await;
        if is_killed {
            leader.kill();
        } else {
            assert!(leader.stop().await.success());
        }
        let (successor, _) = cluster.leader_after(before.term).await;
        assert_eq!(successor.id, 3, "killed: {is_killed}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_is_seconds_behind_is_not_caught_up() {
    let (cluster, relays) = behind_relays(long_timeouts()).await;
    relays[2].set_round_trip(Duration::from_millis(60));
    let (leader, producer) = start_with_topic(&cluster).await;
    relays[1].set_bandwidth(Some(50_000));
    assert_eq!(producer.with_bodies_of(3_000_000).send(2, 1).await, 2);
    eventually("the lag is reported", CATCH_UP, async || {
        let status = admin(&cluster, "raftStatus -b broker-a").await;
        if status.contains("node 2 is behind") { Ok(()) } else { Err(status) }
    })
    .await;
    let endpoint = leader.addresses.client.to_string();
    let transfer = "transferLeader -b broker-a -i 2";
    let (code, output) = mqadmin::run(&cluster, &endpoint, transfer, CATCH_UP).await;
    assert!(code != 0 && output.contains("node 2 lags"), "{output}");
    admin(&cluster, "transferLeader -b broker-a").await;
    assert!(!leader.process().log().contains("transferring leadership to=2"));
    relays[1].set_bandwidth(None);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_takes_few_round_trips_however_long_the_log_is() {
    let (cluster, relays) = behind_relays(long_timeouts()).await;
    let (_, producer) = start_with_topic(&cluster).await;
    let entries = scaled(300, 8000);
    let round_trip = Duration::from_millis(100);
    assert_eq!(producer.send(entries, 1).await, entries);
    relays.iter().for_each(|relay| relay.set_round_trip(round_trip));
    let start = Instant::now();
    admin(&cluster, "transferLeader -b broker-a -i 2").await;
    assert_eq!(producer.send(1, 1).await, 1);
    let round_trips = start.elapsed().div_duration_f64(round_trip);
    println!("a transfer and a send: {round_trips:.1} round trips");
    assert_timing!(round_trips <= 10.0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_spread_over_hosts_unless_an_operator_chose_them() {
    let plan = Cluster::of(2).groups(3).set("raft.election_timeout_min", "3s");
    let cluster = plan.set("raft.election_timeout_max", "4s").lay_out().await;
    // Nodes with the same id share a host.
    let mut published = Vec::new();
    for (group, balances) in cluster.groups.iter().zip([true, false, true]) {
        for (host, node) in group.nodes.iter().enumerate() {
            let address = cluster.host.sibling(host).free_port();
            published.push(PortMapping::new(address, node.addresses.client).await);
            let mut all = cluster.arguments(&group.name, &group.peers);
            all.extend(arguments::settings(&[("raft.balance_leaders", balances)]));
            advertise(node, &address.to_string(), all);
        }
    }
    start(&cluster).await;
    for node in [2, 1] {
        admin(&cluster, &format!("transferLeader -b broker-a -i {node}")).await;
    }
    // The last group has the last turn.
    let is_spread = async || {
        let leaders = join_all(cluster.groups.iter().map(async |it| it.leader().await.0.id)).await;
        if leaders == [1, 1, 2] { Ok(()) } else { Err(format!("{leaders:?}")) }
    };
    eventually("only the last group's leader moves", 2 * CATCH_UP, is_spread).await;
    throughout("no leader moves", Duration::from_secs(scaled(1, 30)), is_spread).await;
    cluster.finish().await;
}

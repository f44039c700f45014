//! A failover after a history of switches, removals, restores and second thoughts.

use std::time::Duration;

use jepsen::db::arguments;
use tests::binaries::LEVEL;
use tests::cluster::CATCH_UP;
use tests::node::{Addresses, Node};
use tests::rpc::Rpc;
use tests::{Cluster, eventually};

use super::TOPIC;
use super::failover::export;
use super::regions::{Regions, until_ready};
use crate::backup::{restore, take_backup};

/// Both regions have 20 messages. The first one's brokers are down, and its standby is promoted.
async fn promoted(voters: u64) -> Regions {
    let regions = Regions::start(Cluster::of(voters), 1, &[]).await;
    assert_eq!(regions.producer(regions.at_first()).send(20, 2).await, 20);
    regions.until_nothing_is_missing(regions.at_second()).await;

    regions.kill_first();
    regions.expect(regions.at_second(), "promoteStandby --yes --force", 0, "is promoted").await;
    regions
}

/// Stops the promoted standby, and goes on in the first region.
async fn go_back(regions: &Regions) {
    regions.second[0].nodes[0].kill();
    regions.first.heal();
    regions.first.leader().await;
    regions.until_status(regions.at_first(), "it leads", |broker| broker["leader_id"] != 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_missed_the_switch_takes_part_in_the_failover() {
    let regions = Regions::start(Cluster::of(3), 1, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let (leader, _) = regions.first.leader().await;
    let late = regions.first.nodes.iter().find(|node| node.id != leader.id).unwrap();
    late.kill();
    regions.switch(second, "--yes", "is switched").await;
    assert_eq!(regions.producer(second).send(10, 2).await, 10);

    let sent_ms = proto::clock::wall_now().0;
    regions
        .until_status(first, "the first region has them", |broker| {
            broker["loss"]["complete_until_ms"].as_u64() > Some(sent_ms)
        })
        .await;
    regions.second[0].nodes[0].kill();
    late.start();
    eventually("it has opened its log", CATCH_UP, async || {
        let status = late.status().await.map_err(|error| error.to_string())?;
        (status.term > 0).then_some(()).ok_or(status.to_string())
    })
    .await;

    regions.expect(first, "promoteStandby --yes --force", 0, "is promoted").await;
    until_ready(late).await;
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    assert_eq!(regions.stored(first).await.len(), 15);
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_has_removed_its_promoted_standby_is_superseded_all_the_same() {
    let regions = promoted(1).await;
    let first = regions.at_first();
    go_back(&regions).await;
    regions.expect(first, "removePeer -b broker-a -i 2 --yes", 0, "").await;

    regions.second[0].nodes[0].start();
    regions.until_superseded(first, 1).await;
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    assert_eq!(regions.stored(regions.at_second()).await.len(), 25);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_region_that_has_served_keeps_its_place_after_a_restart() {
    let regions = promoted(1).await;
    let first = regions.at_first();
    let second = regions.at_second();
    assert_eq!(regions.producer(second).send(30, 1).await, 30);
    go_back(&regions).await;
    assert_eq!(regions.producer(first).send(200, 4).await, 200);

    regions.second[0].nodes[0].start();
    regions.until_superseded(first, 1).await;
    until_ready(&regions.second[0].nodes[0]).await;
    assert_eq!(regions.stored(second).await.len(), 50);
    assert_eq!(export(&regions, first).await.len(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_standby_that_was_stopped_unused_does_not_take_over() {
    let regions = promoted(3).await;
    let first = regions.at_first();
    let second = regions.at_second();
    go_back(&regions).await;
    assert_eq!(regions.producer(first).send(200, 4).await, 200);

    regions.second[0].nodes[0].start();
    regions.until_superseded(second, 1).await;
    assert_eq!(regions.stored(first).await.len(), 220);

    regions.expect(second, "rejoinStandby --yes", 0, "copies the data anew").await;
    regions.until_nothing_is_missing(second).await;
    regions.expect(second, "resumeRegion --yes", 1, "this region is a standby").await;
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_has_served_although_it_was_killed_right_after_its_only_message() {
    let regions = promoted(1).await;
    go_back(&regions).await;
    assert_eq!(regions.producer(regions.at_first()).send(1, 1).await, 1);
    regions.first.nodes[0].kill();

    regions.second[0].nodes[0].start();
    until_ready(&regions.second[0].nodes[0]).await;
    regions.first.nodes[0].start();
    regions.until_superseded(regions.at_second(), 1).await;
    assert_eq!(regions.stored(regions.at_first()).await.len(), 21);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_superseded_region_resumes_and_its_consumers_skip_nothing() {
    let regions = promoted(3).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let standby = &regions.second[0].nodes[0];
    assert_eq!(regions.producer(second).send(3, 1).await, 3);
    go_back(&regions).await;
    let rpc = Rpc::new(first);
    let queue = rpc.query_route(TOPIC).await.unwrap().remove(0);
    rpc.update_offset("billing", &queue, 0).await.unwrap();
    standby.start();
    regions.until_superseded(first, 3).await;
    regions.expect(first, "resumeRegion --yes", 1, "--force").await;

    standby.kill();
    regions.expect(first, "promoteStandby --yes --force", 1, "resumeRegion").await;
    regions.expect(first, "resumeRegion --yes --force", 0, "is resumed").await;
    assert_eq!(regions.producer(first).send(5, 1).await, 5);

    // Any offset beyond the committed one may be from the other region.
    rpc.pull("billing", &queue, 1, Duration::ZERO).await.unwrap_err();
    rpc.pull("billing", &queue, 0, Duration::ZERO).await.unwrap();

    standby.start();
    regions.until_superseded(second, 1).await;
    assert_eq!(regions.stored(first).await.len(), 25);
    assert_eq!(export(&regions, second).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_supersedes_the_standby_that_it_orphans() {
    let regions = Regions::start(Cluster::of(1), 1, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let backup = regions.first.scratch.path().join("backup");
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    take_backup(&regions.first, &backup).await;
    assert_eq!(regions.producer(first).send(3, 1).await, 3);
    regions.until_nothing_is_missing(second).await;

    regions.kill_first();
    regions.first.nodes[0].wipe();
    assert_eq!(restore(&regions.first, &regions.first.nodes[0], &backup).await.0, 0);
    regions.first.heal();
    regions.until_superseded(second, 1).await;
    regions.expect(second, "promoteStandby --yes", 1, "has superseded this region").await;
    assert_eq!(export(&regions, second).await.len(), 8);

    regions.expect(second, "rejoinStandby --yes", 0, "copies the data anew").await;
    regions.until_nothing_is_missing(second).await;
    assert_eq!(regions.stored(second).await.len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_machine_with_the_promoted_standbys_settings_is_no_standby() {
    let regions = promoted(1).await;
    let second = regions.at_second();
    let leader = regions.relays[0].address;
    let at = Addresses::beside(regions.first.host.free_port(), regions.first.host);
    let settings = [("raft.standby", "true".to_owned()), ("raft.region_peers", leader.to_string())];
    let flags = [
        arguments::group("broker-a", &[second]),
        arguments::join(&[leader], at.raft),
        arguments::settings(&settings),
    ];
    let dir = regions.first.scratch.path();
    let node = Node::new(2, at, dir.join("new"), dir.join("new.log"), flags.concat());

    node.start();
    node.says(0, "waiting to be added").await;
    regions.expect(second, "addLearner -b broker-a -i 3", 0, "").await;
    until_ready(&node).await;
    assert!(regions.json(second, "standbyStatus").await["brokers"][0]["standbys"][0].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_follow_the_promoted_release_keeps_its_data() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 2).await;
    let newer = ["--set".into(), format!("fault.level={}", LEVEL + 1).into()];
    let regions = Regions::lay_out(cluster, 1, &newer).await;
    regions.start_second().await;
    let first = regions.at_first();

    regions.kill_first();
    regions.expect(regions.at_second(), "promoteStandby --yes --force", 0, "is promoted").await;
    eventually("the feature level rises", CATCH_UP, async || {
        let level = regions.second[0].nodes[0].metric("raftmq_feature_level").await.ok();
        if level > Some(f64::from(LEVEL)) { Ok(()) } else { Err(format!("{level:?}")) }
    })
    .await;

    regions.first.heal();
    regions.until_superseded(first, 1).await;
    let refusal = format!("supports only {LEVEL}");
    regions.expect(first, "rejoinStandby --yes --force", 1, &refusal).await;
    regions.until_superseded(first, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_counts_from_its_command_and_not_from_its_first_start() {
    let regions = Regions::start(Cluster::of(1), 1, &[]).await;
    let second = regions.at_second();
    let restored = &regions.first.nodes[0];
    let backup = regions.first.scratch.path().join("backup");
    take_backup(&regions.first, &backup).await;

    regions.kill_first();
    restored.wipe();
    assert_eq!(restore(&regions.first, restored, &backup).await.0, 0);
    regions.expect(second, "promoteStandby --yes --force", 0, "is promoted").await;
    assert_eq!(regions.producer(second).send(9, 1).await, 9);

    regions.first.heal();
    regions.until_superseded(regions.at_first(), 1).await;
    assert_eq!(regions.stored(second).await.len(), 9);
}

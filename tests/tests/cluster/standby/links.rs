//! A far, slow or broken link to the standby.

use std::time::Duration;

use tests::Cluster;

use super::regions::Regions;

const MIB: u64 = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn both_regions_can_lead_at_a_round_trip_of_300_ms() {
    let first = Cluster::of(3).start().await;
    first.topic(super::TOPIC, 2).await;
    let regions = Regions::lay_out(first, 1, &[]).await;
    regions.relays[0].set_round_trip(Duration::from_millis(300));
    regions.start_second().await;
    let (_, before) = regions.first.leader().await;
    assert_eq!(regions.producer(regions.at_first()).send(50, 4).await, 50);
    regions.until_nothing_is_missing(regions.at_first()).await;
    let (leader, after) = regions.first.leader().await;
    assert_eq!(after.term, before.term);
    assert!(!leader.process().log().contains("timeouts are too short"));

    regions.switch(regions.at_second(), "--yes", "is switched").await;
    assert_eq!(regions.producer(regions.at_second()).send(10, 2).await, 10);
    regions.switch(regions.at_first(), "--yes", "is switched").await;
    assert_eq!(regions.stored(regions.at_first()).await.len(), 60);
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_link_does_not_keep_the_leader_from_purging_its_log() {
    let settings = [
        ("log.segment_size", "9MiB"),
        ("log.retention_bytes", "27MiB"),
        ("log.expire_unread", "true"),
    ];
    let regions = Regions::start(Cluster::of(1).alone(), 1, &settings).await;
    regions.relays[0].set_bandwidth(Some(200_000));
    let producer = regions.producer(regions.at_first()).with_bodies_of(256 << 10);
    // The first round outruns the stream of entries, and the second a snapshot transfer.
    for _ in 0..2 {
        assert_eq!(producer.send(400, 4).await, 400);
        regions.first.groups[0].logs_shrink_to(63 * MIB).await;
    }
    let loss = &regions.json(regions.at_first(), "standbyStatus").await["brokers"][0]["loss"];
    assert!(loss["messages"].as_u64() > Some(700), "{loss}");
    regions.relays[0].set_bandwidth(None);
    regions.until_nothing_is_missing(regions.at_first()).await;
    regions.finish().await;
}

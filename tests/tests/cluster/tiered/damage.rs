//! Missing and corrupt objects.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;

use proto::admin::DamagedObject;
use tests::cluster::CATCH_UP;
use tests::damage::flip;
use tests::eventually;

use super::steps::{
    BROKER, HOUR, POLL, QUEUES, TOPIC, assert_all, assert_read_failed, message, number, pull,
};
use super::{Site, assert_has, start};
use crate::remoting::obstacles::until_obstacle;
use crate::remoting::{self, open_served};

async fn skip(site: &Site, object: &Path) -> Result<DamagedObject, String> {
    let response = call!(site.skip_tier_object(SkipTierObjectRequest {
        broker_name: BROKER.into(),
        name: format!("file://{}", object.display()),
    }))?;
    Ok(response.object.unwrap())
}

/// With damage at the start of queue 0, and `count` messages in all. Returns how many are lost.
async fn blocks_until_skipped(site: &Site, object: &Path, problem: &str, count: u64) -> u64 {
    let rpc = site.rpc().await;
    let failure = pull(&rpc, 0, 0).await.unwrap_err();
    assert_read_failed(&failure);
    for part in [object.to_str().unwrap(), problem, TOPIC] {
        assert_has(&failure.to_string(), part);
    }
    let classic = open_served(rpc.address()).await.call(remoting::pull(0)).await;
    assert_has(&classic.remark, problem);
    site.until("the damage is reported", |it| it.damaged.len() == 1).await;

    let [damaged] = site.verify().await.unwrap().try_into().unwrap();
    assert!(object.ends_with(&damaged.name) && !damaged.skipped, "{damaged:?}");
    let [range] = damaged.ranges.try_into().unwrap();
    assert_eq!((damaged.topic.as_str(), range.queue_id, range.first_offset), (TOPIC, 0, 0));

    site.receives("billing", (0..count).filter(|n| n % QUEUES != 0), 1).await;
    let blocked = site.cluster.consumer("billing", TOPIC).receive(32, HOUR, POLL).await;
    assert_read_failed(&blocked.unwrap_err());

    let mut member = open_served(rpc.address()).await;
    member.ok(remoting::heartbeat("member")).await;
    let obstacle = until_obstacle(&site.cluster, "billing", "unreadable_object").await;
    assert_has(obstacle["reason"].as_str().unwrap(), problem);
    drop(member);

    assert!(skip(site, object).await.unwrap().skipped);
    let lost = range.last_offset + 1;
    let rest = (lost * QUEUES..count).step_by(4);
    site.receives("billing", rest.clone(), 1).await;
    site.nodes()[0].restart();
    site.retains(TOPIC, count).await;
    assert_all(pull(&site.rpc().await, 0, 0).await.unwrap(), rest);
    assert!(site.verify().await.unwrap()[0].skipped);
    lost
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_object_blocks_its_queues_until_it_is_skipped() {
    let (store, site) = start(1, &[]).await;
    site.send(0..1).await;
    site.offload(1).await;
    let object = store.objects().remove(0);
    site.send(1..20).await;
    site.offload(20).await;
    site.send(20..40).await;
    fs::remove_file(&object).unwrap();
    let by_key = |most: u32| {
        let query = remoting::of_queue(12).with("key", "k0").with("maxNum", most);
        query.with("beginTimestamp", 0).with("endTimestamp", i64::MAX)
    };

    // The missing object has the oldest of eight matches.
    let mut classic = open_served(site.rpc().await.address()).await;
    assert_eq!(remoting::messages::records(classic.ok(by_key(32)).await.body).len(), 7);
    site.nodes()[0].says(0, "classic query is incomplete").await;
    assert_eq!(remoting::messages::records(classic.ok(by_key(7)).await.body).len(), 7);

    assert_eq!(blocks_until_skipped(&site, &object, "is missing", 40).await, 1);
    let mut classic = open_served(site.rpc().await.address()).await;
    assert_eq!(remoting::messages::records(classic.ok(by_key(32)).await.body).len(), 7);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn skipping_a_corrupt_object_loses_only_the_corrupt_block() {
    let (store, site) = start(1, &[]).await;
    site.send_all((0..40).map(|n| message(n, 64 << 10))).await;
    site.offload(40).await;
    let object = store.objects().remove(0);
    flip(&object, 1000);
    assert!(blocks_until_skipped(&site, &object, "is corrupt", 40).await <= 4);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_skip_covers_only_the_blocks_that_it_named() {
    let (store, site) = start(1, &[]).await;
    site.send_all((0..40).map(|n| message(n, 64 << 10))).await;
    site.offload(40).await;
    let object = store.objects().remove(0);
    flip(&object, 1000);
    assert_eq!(skip(&site, &object).await.unwrap().ranges.len(), 1);

    fs::remove_file(&object).unwrap();
    let rpc = site.rpc().await;
    assert_has(&pull(&rpc, 1, 0).await.unwrap_err().to_string(), "is missing");
    site.until("it is reported anew", |it| it.damaged.iter().any(|it| !it.skipped)).await;
    assert!(skip(&site, &object).await.unwrap().skipped);
    let passes = async || pull(&rpc, 1, 0).await.map_err(|it| it.to_string());
    assert!(!eventually("consumers pass over it", CATCH_UP, passes).await.contains(&1));
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_redeliveries_hold_up_no_others() {
    /// More than one scan passes.
    const LOST: u64 = 600;

    let (store, site) = start(1, &[("limits.invisible_min", "1s")]).await;
    site.send(0..LOST).await;
    site.offload(LOST).await;
    let lost = store.objects();
    let mut consumer = site.cluster.consumer("billing", TOPIC);
    let mut receive = async |numbers: Range<u64>, invisible| {
        let mut missing = BTreeSet::from_iter(numbers);
        eventually("the messages arrive", CATCH_UP, async || {
            for _ in 0..missing.len().div_ceil(32) {
                let received = consumer.receive(32, invisible, POLL).await;
                for delivery in received.map_err(|error| error.to_string())? {
                    missing.remove(&number(&delivery.raw.body));
                }
            }
            missing.is_empty().then_some(()).ok_or(format!("missing: {missing:?}"))
        })
        .await;
    };
    receive(0..LOST, POLL).await;
    site.send(LOST..LOST + 20).await;
    site.offload(LOST + 20).await;
    receive(LOST..LOST + 20, 2 * POLL).await;

    lost.iter().for_each(|object| fs::remove_file(object).unwrap());
    site.nodes()[0].restart();
    site.send(LOST + 20..LOST + 40).await;
    site.offload(LOST + 40).await;
    receive(LOST..LOST + 40, HOUR).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_is_put_back_is_read_and_cannot_be_skipped() {
    let (store, site) = start(1, &[]).await;
    site.fill().await;
    let object = store.objects().remove(0);
    let intact = fs::read(&object).unwrap();
    fs::write(&object, &intact[..100]).unwrap();
    assert_read_failed(&pull(&site.rpc().await, 0, 0).await.unwrap_err());
    fs::write(&object, intact).unwrap();
    skip(&site, &object).await.unwrap_err();
    site.replays(0..120).await;
    site.until("no damage is reported", |it| it.damaged.is_empty()).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_is_damaged_before_the_offload_is_uploaded_again() {
    let (store, site) = start(1, &[]).await;
    // A full object is uploaded at once.
    site.send_all((0..132).map(|n| message(n, 256 << 10))).await;
    site.until("an object is recorded", |it| it.topics[0].objects > 0).await;
    let object = store.objects().remove(0);
    flip(&object, 1000);
    store.holds(site.offload(132).await.objects).await;
    site.replays(0..132).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_whose_offload_follows_its_upload_is_downloaded_once() {
    let (_store, site) = start(1, &[]).await;
    let counter = async |name| site.cluster.nodes[0].metric(name).await.unwrap();
    let unverified = async || {
        counter("raftmq_tier_uploaded_bytes_total").await
            - counter("raftmq_tier_verified_bytes_total").await
    };
    let mut sent = 0;
    // On a busy machine, the read-back may be too old by the time of the offload.
    eventually("an object is verified once", CATCH_UP, async || {
        let before = unverified().await;
        site.send(sent..sent + 40).await;
        sent += 40;
        site.offload(sent).await;
        let again = before - unverified().await;
        if again == 0.0 { Ok(()) } else { Err(format!("{again} bytes were downloaded again")) }
    })
    .await;
    site.replays(0..sent).await;
    site.cluster.finish().await;
}

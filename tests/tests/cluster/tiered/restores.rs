//! Restores of a tiered broker group, and drills beside it.

use std::fs;
use std::time::Duration;

use tests::{eventually, throughout};

use super::steps::{BROKER, plan};
use super::{Site, Store, assert_has, copy_directory, start};
use crate::continuous_backup::site::TIMEOUT;

/// Longer than the interval of the sweep for orphans.
const SWEEP: Duration = Duration::from_secs(7);

async fn backed_up(store: &Store, backup: &Store) -> Site {
    let plan = plan(1, &store.url()).set("backup.interval", "1s").set("backup.keep", "1h");
    let site = Site::start(plan, &backup.url(), &[]).await;
    site.fill().await;
    site.backed_up().await;
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_has_the_history_even_of_a_topic_that_was_deleted_later() {
    let store = Store::new();
    let backup = Store::new();
    let site = backed_up(&store, &backup).await;
    site.lose_all_disks();
    site.restore("").await;
    site.replays(0..120).await;
    site.send(120..140).await;
    let objects = site.offload(140).await.objects;
    site.backed_up().await;

    let (time, digest) = site.moment().await;
    site.delete_topic().await;
    site.until("the objects are dropped", |it| it.dropped_objects == objects).await;
    site.backed_up().await;
    site.lose_all_disks();
    assert_has(&site.restore(&format!("--until {time}")).await, &digest);
    site.replays(0..140).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_deletes_no_object_of_production_until_it_adopts_them() {
    let store = Store::new();
    let backup = Store::new();
    let production = backed_up(&store, &backup).await;
    let plan = plan(1, &store.url()).set("restore.from", &backup.url());
    let drill = Site::start(plan, "", &[]).await;
    // The drill has no record of the latest object.
    let count = production.offload(120).await.objects;
    let objects = store.objects();

    drill.offload(120).await;
    drill.replays(0..120).await;
    drill.until("it has inherited objects", |it| it.has_inherited_objects).await;
    // A restore keeps the longer limit until an operator lowers it.
    drill.mqadmin("updateBrokerConfig -k backup.keep --own").await.unwrap();
    drill.delete_topic().await;
    store.holds(count).await;
    let adopt = async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        call!(drill.adopt_tier_objects(AdoptTierObjectsRequest { broker_name: BROKER.into() }))
    };
    throughout("production keeps its objects", SWEEP, async || {
        adopt().await.unwrap_err();
        (store.objects() == objects).then_some(()).ok_or(format!("{:?}", store.objects()))
    })
    .await;
    production.replays(0..120).await;
    production.cluster.finish().await;

    assert_eq!(eventually("the drill adopts", TIMEOUT, adopt).await.directories.len(), 1);
    drill.empties(&store).await;
    drill.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_of_the_disks_deletes_no_object() {
    let (store, site) = start(1, &[]).await;
    site.fill().await;
    let node = &site.nodes()[0];
    let copy = node.directory().with_extension("copy");
    node.stop().await;
    copy_directory(node.directory(), &copy);
    node.start();
    let count = site.offload(120).await.objects;
    store.owner_counts("uploads", count).await;
    let objects = store.objects();

    site.lose_all_disks();
    fs::rename(copy, node.directory()).unwrap();
    node.start();
    site.until("it is reported", |it| it.problem.contains("older than its objects")).await;
    site.replays(0..120).await;
    site.delete_topic().await;
    throughout("the objects stay", SWEEP, async || {
        (store.objects() == objects).then_some(()).ok_or(format!("{:?}", store.objects()))
    })
    .await;
    site.cluster.finish().await;
}

//! `tier.url` is added, changed and removed, and topics have their own local time.

use super::steps::{TOPIC, plan};
use super::{Site, Store, assert_has, copy_directory, start};
use crate::continuous_backup::set;
use crate::continuous_backup::site::failed_start;

#[tokio::test(flavor = "multi_thread")]
async fn it_is_turned_on_for_old_messages() {
    let (store, site) = start(1, &[("tier.url", "")]).await;
    site.send(0..40).await;
    let node = &site.nodes()[0];
    node.stop().await;
    set(node, &format!("tier.url={}", store.url()));
    node.start();
    store.holds(site.offload(40).await.objects).await;
    site.send(40..60).await;
    site.replays(0..60).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_url_is_refused_unless_it_has_the_objects() {
    let copy = Store::new();
    let (store, site) = start(1, &[]).await;
    site.fill().await;
    let node = &site.nodes()[0];
    node.stop().await;
    for url in [String::new(), copy.url()] {
        set(node, &format!("tier.url={url}"));
        assert_has(failed_start(node).await.trim().lines().last().unwrap(), "tier.url");
    }
    copy_directory(store.0.path(), copy.0.path());
    drop(store);
    node.start();
    copy.holds(site.offload(120).await.objects).await;
    site.replays(0..120).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_accepted_after_a_crash_that_forgot_a_deletion() {
    let copy = Store::new();
    let (store, site) = start(1, &[("log.expire_unread", "true")]).await;
    site.send(0..40).await;
    let oldest = site.offload(40).await;
    site.send(40..80).await;
    let all = site.offload(80).await;
    site.set_retention(TOPIC, 0, all.offloaded_bytes - oldest.offloaded_bytes).await;
    store.holds(all.objects - oldest.objects).await;
    store.owner_counts("retired", oldest.objects).await;
    let node = &site.nodes()[0];
    node.kill();
    copy_directory(store.0.path(), copy.0.path());
    set(node, &format!("tier.url={}", copy.url()));
    node.start();
    site.retains(TOPIC, 40).await;
    site.replays(40..80).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incomplete_copy_is_accepted_only_on_request() {
    let copy = Store::new();
    let (store, site) = start(1, &[]).await;
    site.fill().await;
    let node = &site.nodes()[0];
    node.stop().await;
    copy_directory(store.0.path(), copy.0.path());
    std::fs::remove_file(&copy.objects()[0]).unwrap();
    set(node, &format!("tier.url={}", copy.url()));
    assert_has(&failed_start(node).await, "tier.allow_missing");
    set(node, &format!("tier.url={} tier.allow_missing=true", copy.url()));
    node.start();
    site.offload(120).await;
    assert_eq!(site.verify().await.unwrap().len(), 1);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_the_url_does_not_stay_leader() {
    let (_store, site) = start(3, &[]).await;
    let without = site.cluster.followers().await.remove(0);
    set(&without, "tier.url=");
    without.restart();
    site.cluster.replicas_agree().await;
    site.fill().await;
    let term = site.cluster.leader().await.1.term;
    site.transfer_to(&without).await;
    assert_ne!(site.cluster.leader_after(term + 1).await.0.id, without.id);
    site.replays(0..120).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_has_its_own_local_time_or_stays_local() {
    let (store, site) = start(1, &[]).await;
    site.mqadmin("updateTopic -t orders --localTime 1s").await.unwrap();
    site.send(0..40).await;
    site.until("it is offloaded", |it| it.topics[0].offloaded_messages == 40).await;
    let objects = store.objects().len();

    assert_has(
        &site.mqadmin("updateTopic -t orders --localTime 5").await.unwrap_err(),
        "--localTime",
    );
    site.mqadmin("updateTopic -t orders --localTime forever").await.unwrap();
    site.mqadmin("updateTopic -t orders --retentionMs forever").await.unwrap();
    site.set_local_time(1).await;
    site.send(40..80).await;
    // A later message of another topic shows that the uploads have had their turn.
    site.mqadmin("sendMessage -t traffic -p later").await.unwrap();
    store.holds(objects as u64 + 1).await;
    let status = site.until("it stays local", |it| !it.topics[0].uploads).await;
    assert_eq!(
        (status.topics[0].objects, status.topics[0].offloaded_messages),
        (objects as u64, 40)
    );

    site.mqadmin("updateTopic -t orders --localTime 0").await.unwrap();
    site.until("it follows the default", |it| it.topics[0].offloaded_messages == 80).await;
    site.replays(0..80).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_host_of_a_topic_gets_its_local_time() {
    let store = Store::new();
    let site = Site::start(plan(1, &store.url()).groups(2), "", &[]).await;
    site.mqadmin("updateTopic -t audit -b broker-a --localTime 90m").await.unwrap();
    site.mqadmin("updateTopic -t audit -b broker-b -w 2").await.unwrap();
    assert_has(&site.mqadmin("tierStatus -t audit -b broker-b").await.unwrap(), "90 minutes");
    site.cluster.finish().await;
}

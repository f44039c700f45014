//! The procedures of the manual: the rescue of a topic, a lost bucket, and lost disks.

use std::fs;

use tests::cluster::CATCH_UP;
use tests::eventually;

use super::steps::{BROKER, TOPIC, plan};
use super::{Site, Store, assert_has, files, start};
use crate::continuous_backup::set;
use crate::continuous_backup::site::{TIMEOUT, failed_start};
use crate::remoting::{open_served, send};

const REBUILD: &str = "--from-tier --set log.segment_size=16MiB";

#[tokio::test(flavor = "multi_thread")]
async fn production_keeps_the_objects_that_a_rescue_reads() {
    let store = Store::new();
    let backup = Store::new();
    let backed_up = plan(1, &store.url()).set("backup.interval", "1s");
    let production = Site::start(backed_up, &backup.url(), &[]).await;
    production.fill().await;
    production.backed_up().await;
    let directories = || files(&store.0.path().join(BROKER), "");
    let own = directories();
    let rescue =
        Site::start(plan(1, &store.url()).set("restore.from", &backup.url()), "", &[]).await;
    rescue.nodes()[0].says(0, "tiered storage opened").await;

    production.delete_topic().await;
    production.until("the deletion waits", |it| it.readers.len() == 1).await;
    rescue.replays(0..120).await;

    rescue.cluster.finish().await;
    for directory in directories().iter().filter(|it| !own.contains(it)) {
        fs::remove_dir_all(directory).unwrap();
    }
    production.empties(&store).await;
    production.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_bucket_is_replaced_and_its_messages_are_given_up() {
    let (store, site) = start(3, &[]).await;
    site.fill().await;
    drop(store);
    let new = Store::new();
    for node in site.nodes() {
        node.stop().await;
        set(node, &format!("tier.url={} tier.allow_missing=true", new.url()));
        node.start();
        site.cluster.replicas_agree().await;
    }
    site.offload(120).await;
    assert!(!new.objects().is_empty());

    let skip = "skipTierObject -b broker-a --allMissing";
    assert_has(&site.mqadmin(skip).await.unwrap_err(), "give up 80 messages of orders");
    assert_has(&site.mqadmin(&format!("{skip} --yes")).await.unwrap(), "gave up 80 messages");
    for node in site.nodes() {
        node.stop().await;
        set(node, &format!("tier.url={}", new.url()));
        node.start();
        site.cluster.replicas_agree().await;
    }
    site.receives("billing", 80..120, 1).await;
    site.mqadmin("verifyTier").await.unwrap();
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_rebuilt_from_the_objects_alone_and_once_more() {
    let (store, mut site) = start(3, &[("log.expire_unread", "true")]).await;
    site.url = store.url();
    // The topic's id is not the first, and its first offsets have expired.
    site.delete_topic().await;
    site.cluster.topic(TOPIC, 4).await;
    site.send(0..20).await;
    let expired = site.offload(20).await;
    for end in [40, 80] {
        site.send(end / 2..end).await;
        site.offload(end).await;
    }
    let all = site.until("it responds", |_| true).await.topics.remove(0);
    site.set_retention(TOPIC, 0, all.offloaded_bytes - expired.offloaded_bytes).await;
    store.holds(all.objects - expired.objects).await;
    site.send(80..90).await;

    site.lose_all_disks();
    assert_has(&failed_start(&site.nodes()[0]).await, REBUILD);
    let output = site.restore(REBUILD).await;
    assert_has(&output, "topic orders: 60 messages");
    assert_has(&output, "These do not come back");
    site.replays(20..80).await;
    site.send(80..120).await;
    site.offload(100).await;
    let adopt = async || site.mqadmin("adoptTierObjects -b broker-a --yes").await;
    eventually("the objects are adopted", TIMEOUT, adopt).await;
    eventually("OWNER has the adoption", CATCH_UP, async || {
        let owners = files(&store.0.path().join(BROKER), "").into_iter();
        let owners: String =
            owners.filter_map(|it| fs::read_to_string(it.join("OWNER")).ok()).collect();
        owners.contains(r#""adopted":true"#).then_some(()).ok_or(owners)
    })
    .await;

    site.lose_all_disks();
    site.restore(REBUILD).await;
    site.replays(20..120).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_names_the_messages_of_a_missing_object() {
    let (store, mut site) = start(1, &[]).await;
    site.url = store.url();
    site.send(0..40).await;
    site.offload(40).await;
    let before = store.objects();
    site.send(40..80).await;
    site.offload(80).await;
    let mut lost = store.objects();
    lost.retain(|it| !before.contains(it));
    site.send(80..120).await;
    site.offload(120).await;
    site.lose_all_disks();
    lost.iter().for_each(|object| fs::remove_file(object).unwrap());

    assert_has(&site.try_restore(REBUILD).await.unwrap_err(), "--allow-partial");
    let output = site.restore(&format!("{REBUILD} --allow-partial")).await;
    assert_has(&output, "lost: topic orders, queue 3, offsets 10 to 19");
    site.receives("billing", (0..40).chain(80..120), 1).await;
    site.mqadmin("queryMsgByKey -t orders -k k1").await.unwrap();
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_two_broker_groups_rebuild_is_routed_to_both() {
    let store = Store::new();
    let mut site =
        Site::start(plan(1, &store.url()).groups(2).set("tier.local_time", "1s"), "", &[]).await;
    site.url = store.url();
    for (group, broker) in site.cluster.groups.iter().zip(["broker-a", "broker-b"]) {
        let mut classic = open_served(group.nodes[0].addresses.client).await;
        classic.ok(send(TOPIC, &format!("of-{broker}")).with("n", broker)).await;
        eventually("it is uploaded", CATCH_UP, async || {
            let directories = files(&store.0.path().join(broker), "");
            let has_object = directories.iter().any(|it| !files(it, ".tier").is_empty());
            has_object.then_some(()).ok_or(format!("{directories:?}"))
        })
        .await;
    }
    for (group, broker) in site.cluster.groups.iter().zip(["broker-a", "broker-b"]) {
        let node = &group.nodes[0];
        node.kill();
        node.wipe();
        let line = format!(
            "restore {REBUILD} --broker-name {broker} --node-id 1 --raft-peers 1={} --data-dir {}",
            node.addresses.raft,
            node.directory().display()
        );
        site.run("broker", &line).await.unwrap();
    }
    site.cluster.nodes.iter().for_each(|node| node.start());

    let has_both = async || {
        let route = site.mqadmin("topicRoute -t orders").await?;
        let messages = site.mqadmin("printMsg -t orders").await?;
        let has = |name| route.contains(name) && messages.contains(&format!("of-{name}"));
        (has("broker-a") && has("broker-b")).then_some(()).ok_or(route + &messages)
    };
    for group in &site.cluster.groups {
        group.leader().await;
    }
    site.cluster.nameservers[0].restart();
    eventually("both broker groups host it", TIMEOUT, has_both).await;
    site.mqadmin("updateTopic -t orders -a +message.type=NORMAL").await.unwrap();
    eventually("a change keeps both", TIMEOUT, has_both).await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_leaves_out_a_deleted_topic_and_gets_the_local_time_of_another_group() {
    let store = Store::new();
    let plan = plan(1, &store.url()).groups(2).set("backup.keep", "1h");
    let mut site = Site::start(plan, "", &[]).await;
    site.url = store.url();
    let mut classic = open_served(site.nodes()[0].addresses.client).await;
    for (topic, objects) in [(TOPIC, 1), ("traffic", 2)] {
        site.mqadmin(&format!("updateTopic -t {topic} --localTime 2s")).await.unwrap();
        classic.ok(send(topic, "x").with("n", BROKER)).await;
        store.holds(objects).await;
    }
    eventually("both objects are recorded", CATCH_UP, async || {
        let status = call!(site.tier_status(TierStatusRequest { broker_name: BROKER.into() }))?;
        status.topics.iter().all(|it| it.objects == 1).then_some(()).ok_or(format!("{status:?}"))
    })
    .await;
    site.mqadmin("deleteTopic -t traffic --yes").await.unwrap();
    store.owner_counts("retired", 1).await;

    site.lose_all_disks();
    let output = site.restore(REBUILD).await;
    assert!(output.contains("topic orders") && !output.contains("topic traffic"), "{output}");
    site.until("it has the local time", |it| it.topics[0].local_time_ms == 2000).await;
    site.cluster.finish().await;
}

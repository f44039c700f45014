//! The replicas' disks, and leaders that are killed at each step.

use tests::cluster::CATCH_UP;
use tests::eventually;

use super::steps::{TOPIC, message};
use super::{HELD, Site, files, start};
use crate::continuous_backup::set;

const BODY: usize = 256 << 10;

async fn first_segment_is_removed(site: &Site) {
    for node in site.nodes() {
        eventually("the first segment file is removed", CATCH_UP, async || {
            let segments = files(&node.directory().join("raft/log"), ".seg");
            let is_kept = segments[0].ends_with("00000000000000000000.seg");
            if is_kept { Err(format!("{segments:?}")) } else { Ok(()) }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_leave_the_disks_and_a_replacement_serves_the_history() {
    let (_store, site) = start(3, &[("raft.auto_replace", "true")]).await;
    site.send_all((0..140).map(|n| message(n, BODY))).await;
    assert_eq!(site.offload(140).await.local_bytes, 0);
    site.send(140..160).await;
    site.cluster.groups[0].logs_shrink_to(16 << 20).await;
    first_segment_is_removed(&site).await;

    let replaced = site.cluster.followers().await.remove(0);
    replaced.kill();
    replaced.wipe();
    replaced.start();
    site.transfer_to(&replaced).await;
    site.replays(0..160).await;
    assert!(replaced.metric("raftmq_tier_fetched_bytes_total").await.unwrap() > 0.0);
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_over_its_size_limit_is_offloaded_and_nothing_is_evicted() {
    let settings = [("log.retention_bytes", "48MiB"), ("log.expire_unread", "true")];
    let (_store, site) = start(1, &settings).await;
    site.send_all((0..280).map(|n| message(n, BODY))).await;
    site.cluster.groups[0].logs_shrink_to(48 << 20).await;
    first_segment_is_removed(&site).await;
    site.replays(0..280).await;
    site.cluster.finish().await;
}

/// Takes a topic from its first upload to its deletion, once for each command.
async fn survives_kills(side: &str) {
    let (store, site) = start(3, &[]).await;
    for command in ["PutObject", "Offload", "ForgetObjects"] {
        let victim = site.cluster.followers().await.remove(0);
        let logged = victim.process().log().len();
        let hold = format!("fault.hold={side} {command} 60s");
        victim.process().set_extra(vec!["--set".into(), hold.into()]);
        victim.restart();
        set(&victim, "");
        site.transfer_to(&victim).await;
        let kill = async || {
            victim.says(logged, HELD).await;
            victim.kill();
            site.cluster.leader().await;
            victim.start();
        };

        site.cluster.topic(TOPIC, 4).await;
        site.send(0..20).await;
        site.set_local_time(1).await;
        if command != "ForgetObjects" {
            kill().await;
        }
        site.send(20..40).await;
        store.holds(site.offload(40).await.objects).await;
        site.replays(0..40).await;
        site.cluster.replicas_agree().await;
        site.delete_topic().await;
        if command == "ForgetObjects" {
            kill().await;
        }
        site.empties(&store).await;
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_killed_before_each_command() {
    survives_kills("before").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_killed_after_each_command() {
    survives_kills("after").await;
}

//! Backlogs on a small disk, with the default watermarks. Mounting it needs root.

use std::ffi::OsString;
use std::time::Duration;

use jepsen::db::arguments;
use tests::cluster::CATCH_UP;
use tests::file_system::Mount;
use tests::{Cluster, eventually, scaled};

use super::steps::{assert_names, until_refusal_is};
use super::traffic::{LARGE, LARGE_PER_MIB, MIB, TIME_PER_MIB, Traffic};

/// The traffic between two pauses of a consumer that keeps up.
const STEP_MIB: u32 = 2;

/// One broker whose whole directory is on a file system of this size.
async fn on_disk_of(mib: u64) -> (Cluster, Mount) {
    let plan = Cluster::of(1).set("log.disk_high", "85").set("log.disk_full", "90");
    let cluster = plan.set("log.segment_size", "9MiB").lay_out().await;
    let mount = Mount::new(mib * MIB);
    mount.serve(cluster.nodes[0].directory());
    cluster.heal();
    (cluster, mount)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_full_disk_blames_the_largest_backlog_and_not_a_bystander() {
    let (cluster, mount) = on_disk_of(140).await;
    let orders = Traffic::new(&cluster, "orders", LARGE).await;
    let audit = Traffic::new(&cluster, "audit", 64).await;
    orders.register("billing").await;
    audit.register("live").await;
    orders.send(20 * LARGE_PER_MIB).await;
    audit.send(4).await;

    // That leaves the disk 93 % full.
    mount.fill();
    mount.resize(150 * MIB);
    until_refusal_is(&cluster, "orders", true).await;

    let refusal = audit.refusal().await.expect("a refusal");
    assert_names(&refusal, &["log.disk_full", "topic orders", "consumer group billing"]);
    assert!(!refusal.contains("consumer group live"), "{refusal}");
    cluster.finish().await;
    drop(mount);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_backlog_that_fills_the_disk_is_refused_and_stays_whole() {
    const DISK_MIB: u64 = 280;
    let (cluster, mount) = on_disk_of(DISK_MIB).await;
    let orders = Traffic::new(&cluster, "orders", LARGE).await;
    orders.register("billing").await;

    orders.flood().await;
    until_refusal_is(&cluster, "orders", true).await;
    let refusal = orders.refusal().await.expect("a refusal");
    assert_names(&refusal, &["log.disk_", "topic orders", "consumer group billing", "forgetTopic"]);
    assert!(orders.count() > DISK_MIB / 2 * LARGE_PER_MIB as u64, "{} fit", orders.count());
    orders.assert_all_stored().await;

    orders.consume("billing").await;
    orders.send(LARGE_PER_MIB).await;
    orders.consume("billing").await;
    cluster.finish().await;
    drop(mount);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_spare_segment_that_does_not_fit_never_fills_the_disk() {
    let plan = Cluster::of(1).set("log.segment_size", "256MiB");
    let cluster = plan.lay_out().await;
    let mount = Mount::new(500 * MIB);
    mount.serve(cluster.nodes[0].directory());
    cluster.heal();
    let orders = Traffic::new(&cluster, "orders", 64).await;
    cluster.nodes[0].says(0, "cannot preallocate a spare segment").await;

    let least_free = async {
        let mut least = u64::MAX;
        for _ in 0..500 {
            let disk = rustix::fs::statvfs(mount.path()).expect("a file system");
            least = least.min(disk.f_bavail * disk.f_frsize);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        least
    };
    let (least_free, ()) = tokio::join!(least_free, orders.send(200));
    assert!(least_free > 100 * MIB, "{least_free}");
    cluster.finish().await;
    drop(mount);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_disk_that_other_files_fill_names_the_setting_and_apaches_ratio_helps() {
    let (cluster, mount) = on_disk_of(280).await;
    let orders = Traffic::new(&cluster, "orders", 64).await;
    orders.send(10).await;

    let fill_to_93_percent = || {
        mount.resize(280 * MIB);
        mount.fill();
        mount.resize(300 * MIB);
    };
    fill_to_93_percent();
    let refusal = eventually("sends are refused", CATCH_UP, async || {
        orders.refusal().await.ok_or_else(|| "it is stored".to_owned())
    })
    .await;
    assert_names(&refusal, &["log.disk_full is 90", "other files"]);

    let file = cluster.scratch.path().join("broker.conf");
    std::fs::write(&file, "diskMaxUsedSpaceRatio=99\nlog.segment_size=9MiB\n").expect("a file");
    let group = arguments::group(&cluster.broker_name, &[cluster.nameservers[0].address]);
    let with_file = vec![OsString::from("-c"), file.into()];
    let node = &cluster.nodes[0];
    node.stop().await;
    node.set_arguments([with_file, group, arguments::bootstrap(cluster.peers())].concat());
    node.start();

    // The restart has freed a spare segment.
    cluster.leader().await;
    mount.empty();
    fill_to_93_percent();
    eventually("the disk is measured", CATCH_UP, async || {
        match node.metric("raftmq_disk_used_percent").await {
            Ok(percent) if (90.0..99.0).contains(&percent) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    orders.send(10).await;
    orders.consume("billing").await;
    cluster.finish().await;
    drop(mount);
}

/// A topic floods the disk as fast as it can, and another one then sends the disk's size.
async fn leaves_room_after_a_flood(has_history: bool) {
    const DISK_MIB: u32 = 240;
    let (cluster, mount) = on_disk_of(DISK_MIB.into()).await;
    let flood = Traffic::new(&cluster, "flood", LARGE).await;
    let busy = Traffic::new(&cluster, "busy", LARGE).await;
    flood.register("away").await;
    busy.register("prompt").await;
    let mut consumer = busy.consumer("prompt");
    let mut pace = tokio::time::interval(STEP_MIB * TIME_PER_MIB);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut keep_up = async |mib: u32| {
        for _ in 0..mib / STEP_MIB {
            pace.tick().await;
            busy.send_to(STEP_MIB as usize * LARGE_PER_MIB, &mut consumer).await;
        }
    };
    if has_history {
        keep_up(DISK_MIB / 4).await;
    }

    // A full disk refuses it too, until the history is evicted.
    eventually("the flood is stopped for its backlog", CATCH_UP, async || {
        let refusal = flood.flood_pausing(Duration::ZERO).await;
        if refusal.contains("is nearly full") { Ok(()) } else { Err(refusal) }
    })
    .await;

    keep_up(DISK_MIB).await;
    assert!(flood.count() > u64::from(DISK_MIB) / 2 * LARGE_PER_MIB as u64, "{}", flood.count());
    flood.assert_all_stored().await;
    cluster.finish().await;
    drop(mount);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_fast_flood_leaves_room_for_a_topic_that_begins_afterwards() {
    leaves_room_after_a_flood(false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_fast_flood_over_history_leaves_room_for_a_topic_that_keeps_up() {
    leaves_room_after_a_flood(true).await;
}

/// One topic's backlog takes 40 % of the disk, and another topic sends twice the disk's size.
/// `is_mixed` lets the backlog arrive among as much other traffic.
async fn passes_a_backlog(is_mixed: bool) {
    let disk_mib = scaled(300, 1000);
    let (cluster, mount) = on_disk_of(disk_mib).await;
    let backlog = Traffic::new(&cluster, "backlog", LARGE).await;
    let busy = Traffic::new(&cluster, "busy", LARGE).await;
    backlog.register("away").await;
    busy.register("prompt").await;

    let mut consumer = busy.consumer("prompt");
    let mut pace = tokio::time::interval(STEP_MIB * TIME_PER_MIB);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let step = STEP_MIB as usize * LARGE_PER_MIB;
    for _ in 0..disk_mib * 2 / 5 / u64::from(STEP_MIB) {
        pace.tick().await;
        backlog.send(step).await;
        if is_mixed {
            pace.tick().await;
            busy.send_to(step, &mut consumer).await;
        }
    }

    let log_end =
        async || cluster.nodes[0].metric("raftmq_log_end_offset").await.expect("a metric");
    let before = log_end().await;
    for _ in 0..2 * disk_mib / u64::from(STEP_MIB) {
        pace.tick().await;
        busy.send_to(step, &mut consumer).await;
    }
    let growth = (log_end().await - before) / (2 * disk_mib * MIB) as f64;
    eprintln!("the log has grown by {growth:.2} times the bodies");
    assert!(growth <= 1.5, "{growth}");

    busy.consume("prompt").await;
    backlog.assert_all_stored().await;
    backlog.consume("away").await;
    cluster.finish().await;
    drop(mount);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn twice_the_disk_passes_a_dense_backlog() {
    passes_a_backlog(false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn twice_the_disk_passes_a_backlog_that_arrived_among_other_traffic() {
    passes_a_backlog(true).await;
}

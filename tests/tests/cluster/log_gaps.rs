//! A backlog stays at the head of the log while the segments behind it go. Every message of it
//! survives restarts, a replaced replica, repairs, and both kinds of backup.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tests::cluster::{ClusterBuilder, DRAIN};
use tests::damage::flip;
use tests::node::Node;
use tests::process::run_to_end;
use tests::scratch::Scratch;
use tests::{Cluster, Ledger, Producer, binaries, eventually};

use crate::backup::{restore, take_backup};
use crate::calls::wait_until_pending;
use crate::continuous_backup::site::{Site, TIMEOUT, assert_has};
use crate::delivery::admin;

/// As [`Site`] sets it.
const SEGMENT: u64 = 16 << 20;
const BODY: usize = 64 << 10;
/// The backlog fills the first segment, and a part of the second.
const BACKLOG: usize = 300;
/// Traffic is sent in rounds of a quarter of a segment.
const ROUND: usize = 64;

fn plan() -> ClusterBuilder {
    Cluster::of(3)
        .set("log.segment_size", "16MiB")
        .set("log.retention_bytes", "80MiB")
        .set("log.retention_grace", "1s")
}

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("a file").path());
    let mut paths: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect();
    paths.sort();
    paths
}

fn log_files(node: &Node, extension: &str) -> Vec<PathBuf> {
    files(&node.directory().join("raft/log"), extension)
}

async fn start(plan: ClusterBuilder) -> Cluster {
    let cluster = plan.start().await;
    for topic in ["orders", "traffic"] {
        cluster.topic(topic, 4).await;
    }
    cluster
}

/// Leaves a backlog in `orders`, and sends to `traffic` until every running replica has a gap.
async fn make_gaps(cluster: &Cluster) {
    admin(cluster, "updateTopic -t orders --retentionMs forever").await;
    admin(cluster, "updateTopic -t traffic --retentionMs 1000").await;
    assert_eq!(cluster.producer("orders").with_bodies_of(BODY).send(BACKLOG, 8).await, BACKLOG);

    // Its own ledger, because nobody receives these messages.
    let traffic = Producer::new(&cluster.access_points(), "traffic", &Arc::new(Ledger::new()));
    let traffic = traffic.with_bodies_of(BODY);
    eventually("the log has a gap", TIMEOUT, async || {
        let found = have_gaps(cluster).await;
        if found.is_err() {
            assert_eq!(traffic.send(ROUND, 8).await, ROUND, "the backlog stops other topics");
        }
        found
    })
    .await;
}

/// Succeeds if every running replica has its first segment and a gap, and reports its true size.
async fn have_gaps(cluster: &Cluster) -> Result<(), String> {
    for node in cluster.nodes.iter().filter(|node| node.is_active()) {
        let metric = async |name| -> Result<u64, String> {
            let value = node.metric(name).await.map_err(|error| format!("{error:#}"))?;
            format!("{value:.0}").parse().map_err(|error| format!("{value}: {error}"))
        };
        let start = metric("raftmq_log_start_offset").await?;
        let end = metric("raftmq_log_end_offset").await?;
        let bytes = metric("raftmq_log_retained_bytes").await?;
        let segments = log_files(node, "seg").len() as u64;

        let is_size_true = bytes.div_ceil(SEGMENT) == segments;
        if start > 0 || bytes + SEGMENT > end || !is_size_true || log_files(node, "gap").is_empty()
        {
            return Err(format!(
                "{node:?}: {bytes} bytes of {start}..{end} in {segments} segments"
            ));
        }
    }
    Ok(())
}

async fn wait_for_gaps(cluster: &Cluster) {
    eventually("every replica has a gap", TIMEOUT, async || have_gaps(cluster).await).await;
}

/// Makes `node` the leader, and receives the whole backlog from it as a new consumer group.
async fn read_backlog_from(cluster: &Cluster, node: &Node, group: &str) {
    let through = cluster.nameservers[0].address.to_string();
    let transfer = format!("transferLeader -b broker-a -i {}", node.id);
    eventually("it leads", TIMEOUT, async || {
        if cluster.leader().await.0.id == node.id {
            return Ok(());
        }
        Err(tests::mqadmin::run(cluster, &through, &transfer, TIMEOUT).await.1)
    })
    .await;

    cluster.consumer(group, "orders").receives_everything(DRAIN).await;
    assert_eq!(cluster.ledger.received(group), cluster.ledger.acknowledged());
}

async fn inspect(cluster: &Cluster, node: &Node) -> (bool, String) {
    let dir = node.directory().display().to_string();
    let program = binaries::program("broker");
    let arguments = ["inspect", &dir, "--check"];
    let (status, output) = run_to_end(&program, &arguments, cluster.scratch.path(), TIMEOUT).await;
    (status.success(), output)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_replica_and_a_new_one_get_a_log_with_gaps() {
    let mut cluster = start(plan()).await;
    let lagging = cluster.followers().await.remove(0);
    lagging.kill();
    make_gaps(&cluster).await;
    lagging.start();
    wait_for_gaps(&cluster).await;

    cluster.nodes.iter().for_each(|node| node.restart());
    read_backlog_from(&cluster, &lagging, "billing").await;

    let lost = cluster.followers().await.remove(0);
    lost.kill();
    lost.wipe();
    let new = cluster.newcomer(4);
    wait_until_pending(&cluster, 4).await;
    admin(&cluster, &format!("replacePeer -b broker-a -i {} --with 4 --yes --timeout 60", lost.id))
        .await;
    cluster.forget(lost.id);

    wait_for_gaps(&cluster).await;
    assert_eq!(admin(&cluster, "verifyReplicas").await["equal"], true);
    read_backlog_from(&cluster, &new, "audit").await;
    cluster.finish_with_everything_received("orders", &["billing", "audit"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_or_corrupt_segment_of_the_backlog_is_repaired() {
    let cluster = start(plan()).await;
    make_gaps(&cluster).await;
    let node = cluster.followers().await.remove(0);
    node.stop().await;
    let (is_sound, report) = inspect(&cluster, &node).await;
    assert!(is_sound, "{report}");
    assert_has(&report, "log, gap");

    // The second segment lies directly before the gap.
    let segments = log_files(&node, "seg");
    flip(&segments[0], SEGMENT / 2);
    fs::remove_file(&segments[1]).expect("it is removed");
    let (is_sound, report) = inspect(&cluster, &node).await;
    assert!(!is_sound, "{report}");
    assert_has(&report, &format!("{SEGMENT:020}.seg is missing"));

    node.start();
    read_backlog_from(&cluster, &node, "billing").await;
    assert_eq!(admin(&cluster, "verifyReplicas").await["equal"], true);
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_directory_keeps_the_gaps() {
    let cluster = start(plan()).await;
    make_gaps(&cluster).await;
    let dir = cluster.scratch.path().join("kept");
    take_backup(&cluster, &dir).await;
    let segments = files(&dir.join("log"), "seg");
    assert!(!segments[2].ends_with(format!("{:020}.seg", 2 * SEGMENT)), "{segments:?}");

    cluster.groups[0].kill();
    cluster.nameservers[0].restart();
    for node in &cluster.nodes {
        node.wipe();
        let (code, output) = restore(&cluster, node, &dir).await;
        assert_eq!(code, 0, "{output}");
    }
    cluster.groups[0].start();

    wait_for_gaps(&cluster).await;
    read_backlog_from(&cluster, &cluster.nodes[0], "billing").await;
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// The log offsets of the chunks in a store's backup of broker-a.
fn chunks(store: &Scratch, id: &str) -> Vec<(u64, u64)> {
    let dir = store.path().join("mq/broker-a").join(id).join("log");
    let range = |name: &str| {
        let (start, end) = name.split_once('-')?;
        Some((start.parse().ok()?, end.parse().ok()?))
    };
    let names = fs::read_dir(dir).expect("a log").map(|entry| entry.expect("a chunk").file_name());
    names.filter_map(|name| range(name.to_str()?)).collect()
}

async fn start_site(store: &Scratch, keep: &str) -> Site {
    let plan = plan()
        .alone()
        .set("backup.interval", "1s")
        .set("backup.snapshot_interval", "2s")
        .set("backup.keep", keep);
    Site::start(plan, &format!("file://{}/mq", store.path().display()), &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_continuous_backup_restores_points_before_and_after_a_gap() {
    let store = Scratch::new();
    let site = start_site(&store, "1h").await;
    let cluster = &site.cluster;
    assert_eq!(cluster.producer("orders").send(20, 4).await, 20);
    site.backed_up().await;
    let before_gaps = site.moment().await;

    make_gaps(cluster).await;
    let (leader, _) = cluster.leader().await;
    for _ in 0..2 {
        let logged = leader.process().log().len();
        leader.says(logged, "snapshot backed up").await;
    }
    let after_gaps = site.moment().await;
    site.backed_up().await;

    site.run("mqadmin", "verifyBackup").await.expect("it is intact");
    for (time, digest) in [before_gaps, after_gaps] {
        let output = site.try_restore(&format!("--until {time}")).await.expect("it is restored");
        assert_has(&output, &digest);
    }
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_continuous_backup_lets_the_chunks_of_a_gap_expire() {
    let store = Scratch::new();
    let site = start_site(&store, "2s").await;
    let cluster = &site.cluster;
    make_gaps(cluster).await;

    let backup = site.backed_up().await;
    let id = backup["backup_id"].as_str().expect("an id");
    eventually("the store has the backlog and not the gap", TIMEOUT, async || {
        let chunks = chunks(&store, id);
        let has = |segment| chunks.iter().any(|(start, _)| start / SEGMENT == segment);
        (has(0) && has(1) && !has(2)).then_some(()).ok_or(format!("{chunks:?}"))
    })
    .await;
    site.backed_up().await;
    site.lose_all_disks();
    site.run("mqadmin", "verifyBackup").await.expect("it is intact");

    site.restore("").await;
    wait_for_gaps(cluster).await;
    read_backlog_from(cluster, &cluster.nodes[0], "billing").await;

    // The restored broker group's own backup begins with a log that has gaps.
    site.backed_up().await;
    site.independent().await;
    site.run("mqadmin", "verifyBackup").await.expect("both are intact");
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

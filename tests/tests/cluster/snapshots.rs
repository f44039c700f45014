//! Replicas that need a snapshot because the entries that they lack are purged.

use std::path::Path;
use std::sync::Arc;

use tests::cluster::{CATCH_UP, ClusterBuilder, DRAIN, ELECTION};
use tests::damage::flip;
use tests::file_system::Mount;
use tests::nameserver::NameServer;
use tests::node::Node;
use tests::{Cluster, Producer, eventually, mqadmin};

use crate::calls::send_and_receive;
use crate::delivery::admin;

/// The segment size. Retention keeps three segments.
const SEGMENT: u64 = 9 << 20;
/// Messages that are sent before the consumer catches up.
const CHUNK: usize = 200;
const BODY: usize = 64 << 10;
/// Enough messages to exceed the retention limit.
const OVER_RETENTION: usize = 800;

fn short_retention() -> ClusterBuilder {
    Cluster::of(3).set("log.segment_size", "9MiB").set("log.retention_bytes", "27MiB")
}

fn start_of_log(node: &Node) -> u64 {
    let entries = std::fs::read_dir(node.directory().join("raft/log")).expect("a log");
    let names = entries.map(|entry| entry.expect("an entry").file_name());
    let base = |name: std::ffi::OsString| name.to_str()?.strip_suffix(".seg")?.parse().ok();
    names.filter_map(base).min().unwrap_or(0)
}

/// The bytes of a snapshot that the node has received so far.
fn incoming_bytes(node: &Node) -> u64 {
    fn bytes(dir: &Path) -> u64 {
        let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
        let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
        paths
            .map(|path| match std::fs::metadata(&path) {
                Ok(meta) if meta.is_dir() => bytes(&path),
                Ok(meta) => meta.len(),
                Err(_) => 0,
            })
            .sum()
    }
    bytes(&node.directory().join("raft/snapshot/incoming"))
}

async fn wait_for_incoming(node: &Node, more_than: u64) {
    eventually("the snapshot transfer progresses", ELECTION, async || match incoming_bytes(node) {
        bytes if bytes > more_than => Ok(()),
        bytes => Err(format!("{bytes} bytes")),
    })
    .await;
}

/// Kills a follower, and sends until the entries that it needs next are purged.
async fn stop_follower_until_purged(cluster: &Cluster, producer: &Producer) -> Arc<Node> {
    let follower = cluster.followers().await.remove(0);
    let last = follower.status().await.expect("it runs").last;
    follower.kill();
    send_and_receive(cluster, producer, OVER_RETENTION, CHUNK).await;
    eventually("the leader purges the entries that the follower needs", CATCH_UP, async || {
        let (_, status) = cluster.leader().await;
        if status.purged > last { Ok(()) } else { Err(format!("{status}, needed {last:?}")) }
    })
    .await;
    cluster.groups[0].logs_shrink_to(3 * SEGMENT).await;

    // The snapshot of the purge may cover little of the log that is left.
    let (leader, _) = cluster.leader().await;
    let broker_name = cluster.broker_name.clone();
    let request = proto::admin::MakeSnapshotRequest { broker_name, node_id: leader.id };
    let made = leader.rpc().admin().make_snapshot(request).await.expect("a response");
    assert_eq!(made.into_inner().error, None);
    follower
}

/// A group that sends snapshots at this rate, and a follower that needs one.
async fn cluster_with_stale_follower(rate: &str) -> (Cluster, Producer, Arc<Node>) {
    let cluster = short_retention().set("raft.snapshot_rate", rate).alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    let follower = stop_follower_until_purged(&cluster, &producer).await;
    (cluster, producer, follower)
}

async fn wait_for_equal_log_starts(cluster: &Cluster) {
    eventually("all logs start at the same offset", CATCH_UP, async || {
        let starts: Vec<u64> = cluster.nodes.iter().map(|node| start_of_log(node)).collect();
        let equal = starts.iter().all(|start| *start == starts[0] && *start >= SEGMENT);
        if equal { Ok(()) } else { Err(format!("{starts:?}")) }
    })
    .await;
}

/// The follower recovers under load, and is a full member afterwards: it can lead, and can bring
/// another replica up to date.
#[tokio::test(flavor = "multi_thread")]
async fn follower_behind_the_purged_log_recovers_by_snapshot() {
    let cluster = short_retention().alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    send_and_receive(&cluster, &producer, 100, CHUNK).await;
    let follower = stop_follower_until_purged(&cluster, &producer).await;
    follower.start();
    send_and_receive(&cluster, &producer, 100, CHUNK).await;
    cluster.replicas_agree().await;
    wait_for_equal_log_starts(&cluster).await;
    wait_for_install(&follower).await;
    let sent = cluster.leader().await.0.metric("raftmq_snapshots_sent_total").await;
    assert!(sent.expect("a metric") >= 1.0);

    // With the leader down, the quorum needs the recovered follower.
    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    send_and_receive(&cluster, &producer, OVER_RETENTION, CHUNK).await;
    leader.start();
    send_and_receive(&cluster, &producer, 50, CHUNK).await;
    cluster.replicas_agree().await;
    wait_for_equal_log_starts(&cluster).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// Kills the receiver during a transfer, and then the leader. The transfer resumes from the next
/// leader without resending the received part.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_transfer_resumes_after_receiver_and_sender_are_killed() {
    let (cluster, producer, follower) = cluster_with_stale_follower("4MiB").await;
    follower.start();
    wait_for_incoming(&follower, 2 << 20).await;
    follower.kill();
    let kept = incoming_bytes(&follower);
    assert!(kept > 2 << 20, "the received part is kept: {kept}");
    follower.start();
    eventually("the transfer progresses", ELECTION, async || match incoming_bytes(&follower) {
        bytes if bytes > kept + (1 << 20) => Ok(()),
        bytes => Err(format!("{bytes} bytes, {kept} before")),
    })
    .await;
    let (leader, status) = cluster.leader().await;
    assert!(
        leader.metric("raftmq_snapshot_spared_bytes_total").await.expect("a metric") > 1e6,
        "the part received before the kill is not resent"
    );
    leader.kill();
    leader.start();
    cluster.leader_after(status.term).await;
    send_and_receive(&cluster, &producer, 50, CHUNK).await;
    cluster.replicas_agree().await;
    wait_for_equal_log_starts(&cluster).await;
    wait_for_install(&follower).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// The snapshot transfer to this node that `mqadmin raftStatus` shows, if any.
async fn progress(cluster: &Cluster, node: &Node) -> Option<serde_json::Value> {
    let status = admin(cluster, "raftStatus -b broker-a").await;
    let members = status["members"].as_array().expect("members").clone();
    let member = members.into_iter().find(|member| member["node_id"] == node.id)?;
    Some(member["snapshot"].clone()).filter(|snapshot| !snapshot.is_null())
}

#[tokio::test(flavor = "multi_thread")]
async fn raft_status_shows_snapshot_progress_and_eta() {
    const RATE: u64 = 3 << 20;
    let plan = short_retention().set("raft.snapshot_rate", &RATE.to_string());
    let cluster = plan.alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    let follower = stop_follower_until_purged(&cluster, &producer).await;
    assert_eq!(progress(&cluster, &follower).await, None, "no transfer to a stopped node");
    follower.start();
    let of = |snapshot: &serde_json::Value, name: &str| {
        snapshot[name].as_u64().unwrap_or_else(|| panic!("no {name} in {snapshot}"))
    };
    let mut seen: Vec<serde_json::Value> = Vec::new();
    eventually("three samples show progress", CATCH_UP, async || {
        let before = seen.last().map_or(RATE, |snapshot| of(snapshot, "sent_bytes"));
        let now = progress(&cluster, &follower).await;
        seen.extend(now.filter(|snapshot| of(snapshot, "sent_bytes") > before));
        if seen.len() >= 3 { Ok(()) } else { Err(format!("{seen:?}")) }
    })
    .await;
    let endpoint = cluster.nameservers[0].address.to_string();
    let (code, table) =
        mqadmin::run(&cluster, &endpoint, "raftStatus -b broker-a", mqadmin::SOON).await;
    assert!(code == 0 && table.contains("receiving a snapshot"), "{table}");
    for (earlier, later) in seen.iter().zip(&seen[1..]) {
        assert_eq!(of(earlier, "total_bytes"), of(later, "total_bytes"));
    }
    let last = seen.last().expect("three");
    let sent = of(last, "sent_bytes");
    let total = of(last, "total_bytes");
    let rate = of(last, "bytes_per_second");
    assert!(sent < total && total > SEGMENT, "{last}");
    assert!((1..=RATE * 3 / 2).contains(&rate), "{last}");
    tests::assert_timing!(rate >= RATE / 4, "{last}");
    let eta = (total - sent) * 1000 / rate;
    assert!(of(last, "eta_ms").abs_diff(eta) <= 1, "{last}: {eta}");

    cluster.replicas_agree().await;
    wait_for_install(&follower).await;
    eventually("the transfer is no longer shown", ELECTION, async || {
        progress(&cluster, &follower).await.map_or(Ok(()), |snapshot| Err(snapshot.to_string()))
    })
    .await;
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// The counter is updated a moment after the state is replaced.
async fn wait_for_install(node: &Node) {
    eventually("a snapshot is installed", ELECTION, async || {
        match node.metric("raftmq_snapshots_installed_total").await {
            Ok(count) if count >= 1.0 => Ok(()),
            other => Err(format!("{node:?}: {other:?}")),
        }
    })
    .await;
}

/// Sender and receiver are restarted together, under load, before the snapshot is installed.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_transfer_survives_repeated_restarts() {
    let (cluster, producer, follower) = cluster_with_stale_follower("6MiB").await;
    let sender = producer.clone();
    let load = tokio::spawn(async move {
        let mut sent = 0;
        for _ in 0..6 {
            sent += sender.send(20, 4).await;
        }
        sent
    });
    let old_start = start_of_log(&follower);
    follower.start();
    for _ in 0..3 {
        let before = incoming_bytes(&follower);
        eventually("the transfer progresses", ELECTION, async || {
            // An installed snapshot moves the start of the log.
            let done = start_of_log(&follower) > old_start;
            match incoming_bytes(&follower) {
                bytes if bytes > before + (1 << 20) || done => Ok(()),
                bytes => Err(format!("{bytes} bytes, {before} before")),
            }
        })
        .await;
        let (leader, status) = cluster.leader().await;
        leader.kill();
        follower.kill();
        leader.start();
        follower.start();
        cluster.leader_after(status.term).await;
    }
    let sent = load.await.expect("it finishes");
    assert!(sent > 0, "messages were stored meanwhile");
    cluster.replicas_agree().await;
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    wait_for_equal_log_starts(&cluster).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// A bit flips in the received part while the receiver is down. It must fetch that part again.
#[tokio::test(flavor = "multi_thread")]
async fn corrupt_partial_snapshot_is_fetched_again() {
    let (cluster, producer, follower) = cluster_with_stale_follower("4MiB").await;
    follower.start();
    wait_for_incoming(&follower, 6 << 20).await;
    follower.kill();
    let part = largest(&follower.directory().join("raft/snapshot/incoming")).expect("a file");
    let at = std::fs::metadata(&part).expect("a file").len() / 2;
    flip(&part, at);
    cluster.ledger.fault(format!("{} at {at}", part.display()));
    follower.start();
    send_and_receive(&cluster, &producer, 50, CHUNK).await;
    cluster.replicas_agree().await;
    wait_for_equal_log_starts(&cluster).await;
    wait_for_install(&follower).await;

    // Compare the bytes too.
    let endpoint = cluster.nameservers[0].address.to_string();
    let (code, text) = mqadmin::run(&cluster, &endpoint, "verifyReplicas", mqadmin::TIMEOUT).await;
    assert_eq!(code, 0, "{text}");
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

fn largest(dir: &Path) -> Option<std::path::PathBuf> {
    let paths = std::fs::read_dir(dir).ok()?.filter_map(|entry| Some(entry.ok()?.path()));
    let files = paths.filter_map(|path| if path.is_dir() { largest(&path) } else { Some(path) });
    files.max_by_key(|path| std::fs::metadata(path).map_or(0, |meta| meta.len()))
}

/// Hard links between log, state and snapshots are impossible here.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn snapshots_work_across_separate_file_systems() {
    const DISK: u64 = 1 << 30;
    let cluster = short_retention().alone().lay_out().await;
    let mut mounts = Vec::new();
    for node in &cluster.nodes {
        for subdir in ["raft/log", "state"] {
            let mount = Mount::new(DISK);
            mount.serve(&node.directory().join(subdir));
            mounts.push(mount);
        }
    }
    cluster.nameservers.iter().for_each(NameServer::start);
    cluster.groups[0].start();
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    send_and_receive(&cluster, &producer, 100, CHUNK).await;
    let follower = stop_follower_until_purged(&cluster, &producer).await;
    follower.start();
    send_and_receive(&cluster, &producer, 100, CHUNK).await;
    cluster.replicas_agree().await;
    wait_for_equal_log_starts(&cluster).await;
    wait_for_install(&follower).await;

    // It also restores from its local snapshot.
    follower.kill();
    let state = follower.directory().join("state");
    for entry in std::fs::read_dir(&state).expect("a state") {
        std::fs::remove_file(entry.expect("an entry").path()).expect("a file");
    }
    follower.start();
    send_and_receive(&cluster, &producer, 20, CHUNK).await;
    cluster.replicas_agree().await;
    assert!(follower.process().log().contains("restoring the state from the last snapshot"));
    let is_link = |subdir| follower.directory().join(subdir).is_symlink();
    assert!(is_link("state") && is_link("raft/log"), "a symlink to a separate disk was replaced");
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
    drop(mounts);
}

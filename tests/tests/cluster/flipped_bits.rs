//! One flipped bit in any file of one node: nothing corrupt is delivered, nothing is lost, the
//! group stays available, and the node repairs itself.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tests::cluster::{CATCH_UP, ClusterBuilder, DRAIN};
use tests::damage::{flip, rewind_hard_state};
use tests::file_system::Mount;
use tests::node::Node;
use tests::{Cluster, Producer, eventually};

use crate::calls::send_and_receive;
use crate::delivery::admin;

const BODY: usize = 64 << 10;
/// Messages that are sent before the consumer catches up.
const CHUNK: usize = 100;
/// The size of a segment header plus a frame header.
const HEADERS: u64 = 4096 + 64;
/// Time for a process to detect a fatal error and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

fn plan() -> ClusterBuilder {
    Cluster::of(3).set("log.segment_size", "9MiB")
}

fn scrubbing() -> ClusterBuilder {
    plan().set("raft.scrub_rate", "512MiB").set("raft.scrub_interval", "1s")
}

fn files_in(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display()));
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let mut found: Vec<_> = paths.filter(|path| path.to_string_lossy().ends_with(ending)).collect();
    found.sort();
    found
}

fn segments(node: &Node) -> Vec<PathBuf> {
    files_in(&node.directory().join("raft/log"), ".seg")
}

#[derive(Debug, Clone, Copy)]
enum Target {
    SealedFrame,
    SealedHeader,
    ActiveFrame,
    ActiveHeader,
    HardState(u64),
    Identity(&'static str),
    Table,
    StateManifest,
    StateCurrent,
    SnapshotManifest,
    SnapshotFile,
}

impl Target {
    const ALL: [Target; 13] = [
        Target::SealedFrame,
        Target::SealedHeader,
        Target::ActiveFrame,
        Target::ActiveHeader,
        Target::HardState(0),
        Target::HardState(4096),
        Target::Identity("identity"),
        Target::Identity("identity.copy"),
        Target::Table,
        Target::StateManifest,
        Target::StateCurrent,
        Target::SnapshotManifest,
        Target::SnapshotFile,
    ];

    fn find(self, node: &Node) -> (PathBuf, u64) {
        let dir = node.directory();
        let longest = |paths: Vec<PathBuf>| {
            let len = |path: &PathBuf| fs::metadata(path).map_or(0, |meta| meta.size());
            paths.into_iter().max_by_key(len).expect("a file")
        };
        let middle = |path: PathBuf| {
            let at = fs::metadata(&path).expect("a file").size() / 2;
            (path, at)
        };
        // The newest one, because the peers may evict the oldest before it is fetched.
        let sealed = || segments(node).into_iter().nth_back(1).expect("a sealed segment");
        match self {
            Target::SealedFrame => (sealed(), HEADERS + 1000),
            Target::SealedHeader => (sealed(), 50),
            Target::ActiveFrame => (segments(node).pop().expect("a segment"), HEADERS + 1000),
            Target::ActiveHeader => (segments(node).pop().expect("a segment"), 50),
            Target::HardState(slot) => (dir.join("raft/log/hardstate"), slot + 60),
            Target::Identity(name) => (dir.join("raft").join(name), 30),
            Target::Table => middle(longest(files_in(&dir.join("state"), ".sst"))),
            Target::StateManifest => {
                let manifests = fs::read_dir(dir.join("state")).expect("a state");
                let paths = manifests.map(|entry| entry.expect("an entry").path());
                let is = |path: &PathBuf| path.to_string_lossy().contains("MANIFEST-");
                middle(paths.filter(is).max().expect("a manifest"))
            }
            Target::StateCurrent => (dir.join("state/CURRENT"), 3),
            Target::SnapshotManifest => (snapshot(node).join("MANIFEST"), 40),
            Target::SnapshotFile => {
                let files = files_in(&snapshot(node).join("state"), ".sst");
                middle(longest(files))
            }
        }
    }

    /// The message that the node logs for corruption here.
    fn log_message(self) -> &'static str {
        match self {
            Target::SealedFrame
            | Target::SealedHeader
            | Target::ActiveFrame
            | Target::ActiveHeader => "a corrupt segment was replaced by the peer's",
            Target::HardState(_) => "a slot of the hard state is torn or corrupt",
            Target::Identity(_) => "identity file restored from its copy",
            Target::Table | Target::StateManifest | Target::StateCurrent => "state is corrupt",
            Target::SnapshotManifest => "a snapshot cannot be used and is removed",
            Target::SnapshotFile => "this node's snapshot is corrupt",
        }
    }
}

fn snapshot(node: &Node) -> PathBuf {
    let mut found = files_in(&node.directory().join("raft/snapshot"), "");
    found.retain(|path| path.join("MANIFEST").exists());
    found.pop().unwrap_or_else(|| panic!("{node:?} has no snapshot"))
}

/// Writes more than a retention of 27 MiB keeps, and waits until every log is purged down to it.
async fn exceed_retention(cluster: &Cluster, producer: &Producer) {
    send_and_receive(cluster, producer, 700, CHUNK).await;
    cluster.groups[0].logs_shrink_to(27 << 20).await;
}

/// For each kind of file: kills a node, flips a bit, and restarts the node under load.
#[tokio::test(flavor = "multi_thread")]
async fn bit_flip_on_a_stopped_node_is_repaired_at_startup() {
    let cluster = scrubbing().set("log.retention_bytes", "27MiB").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    exceed_retention(&cluster, &producer).await;
    for target in Target::ALL {
        let node = cluster.followers().await.remove(0);
        eventually("each node has a snapshot", CATCH_UP, async || {
            let dir = node.directory().join("raft/snapshot");
            let complete = files_in(&dir, "").iter().any(|path| path.join("MANIFEST").exists());
            if complete { Ok(()) } else { Err(format!("{dir:?}")) }
        })
        .await;
        node.kill();
        let before = node.process().log().len();
        let (path, at) = target.find(&node);
        cluster.ledger.fault(format!("{target:?}: {} at {at}", path.display()));
        flip(&path, at);
        let sender = producer.clone();
        let load = tokio::spawn(async move { sender.send(30, 4).await });
        node.start();
        assert_eq!(load.await.expect("it finishes"), 30, "{target:?}: the group stays available");
        node.says(before, target.log_message()).await;
        cluster.replicas_agree().await;
        send_and_receive(&cluster, &producer, 20, CHUNK).await;
    }
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// The commit index is persisted only periodically. A node that is killed twice knows that its
/// whole log is synced, but not that it is committed. A bit is flipped in each segment that it
/// reads before it rejoins.
#[tokio::test(flavor = "multi_thread")]
async fn startup_repairs_entries_beyond_the_known_commit_index() {
    /// In the header of a segment's first frame.
    const FRAME: u64 = 4096 + 20;
    let cluster = plan().set("raft.scrub_rate", "0").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(100, 16).await, 100);
    // Startup searches the log for term boundaries, so create one.
    let (leader, _) = cluster.leader().await;
    leader.restart();
    assert_eq!(producer.send(400, 16).await, 400);
    // Kill it immediately both times, because an idle node persists its commit index.
    let node = cluster.followers().await.remove(0);
    node.kill();
    let before = node.process().log().len();
    node.start();
    node.says(before, "recovered").await;
    node.kill();
    let before = node.process().log().len();
    let sealed = segments(&node);
    for path in &sealed[1..sealed.len() - 1] {
        cluster.ledger.fault(format!("{} at {FRAME}", path.display()));
        flip(path, FRAME);
    }
    node.start();
    node.says(before, Target::SealedFrame.log_message()).await;
    cluster.replicas_agree().await;
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// Flips a bit in a segment that was already read, on the leader and on a follower. The scrub must
/// find it and restore the same bytes as on the other replicas.
#[tokio::test(flavor = "multi_thread")]
async fn scrub_repairs_a_bit_flip_on_a_running_node() {
    let cluster = scrubbing().alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    send_and_receive(&cluster, &producer, 300, CHUNK).await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let intact = cluster.followers().await.remove(1);
    let good = fs::read(&segments(&intact)[0]).expect("a segment");
    for node in [&leader, &follower] {
        let path = segments(node).remove(0);
        flip(&path, HEADERS + 5000);
        let sender = producer.clone();
        let load = tokio::spawn(async move { sender.send(50, 4).await });
        eventually("the segment is intact again", CATCH_UP, async || {
            let repaired = node.metric("raftmq_damage_repaired_total").await.unwrap_or(0.0);
            let is_intact = fs::read(&path).expect("a segment") == good;
            if is_intact && repaired >= 1.0 { Ok(()) } else { Err(format!("{repaired} repaired")) }
        })
        .await;
        assert_eq!(load.await.expect("it finishes"), 50);
    }
    assert!(leader.metric("raftmq_scrubbed_bytes_total").await.expect("a metric") > 1e6);
    cluster.finish_with_everything_received("orders", &["audit", "late"]).await;
}

/// With the scrub off, a consumer's read finds the corruption.
#[tokio::test(flavor = "multi_thread")]
async fn corruption_found_by_a_read_is_repaired_before_the_response() {
    let cluster = plan().set("raft.scrub_rate", "0").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(300, 16).await, 300);
    // Restart, so that reads are not served from memory.
    for node in &cluster.nodes {
        node.stop().await;
    }
    cluster.heal();
    cluster.leader().await;
    cluster.replicas_agree().await;
    // A different offset on each node: any leader has a corrupt entry that its peers have intact.
    for (node, at) in cluster.nodes.iter().zip([1_u64, 2, 3]) {
        flip(&segments(node)[0], HEADERS + at * 1_500_000);
    }
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["audit"]);
    let (leader, _) = cluster.leader().await;
    let repaired = leader.metric("raftmq_damage_repaired_total").await.expect("a metric");
    assert!(repaired >= 1.0, "{repaired}");
    cluster.finish().await;
}

/// The leader transfers leadership, re-executes itself without its state, and fetches a peer's
/// state. It keeps its own log.
#[tokio::test(flavor = "multi_thread")]
async fn leader_with_corrupt_state_steps_down_and_recovers() {
    let cluster = scrubbing().set("log.retention_bytes", "27MiB").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    exceed_retention(&cluster, &producer).await;
    let (leader, status) = cluster.leader().await;
    let pid = leader.process().pid();
    let (path, at) = Target::Table.find(&leader);
    flip(&path, at);
    let sender = producer.clone();
    let load = tokio::spawn(async move { sender.send(100, 4).await });
    leader.says(0, "starting over without the damaged state").await;
    cluster.leader_after(status.term).await;
    assert_eq!(load.await.expect("it finishes"), 100);
    cluster.replicas_agree().await;
    assert_eq!(leader.process().pid(), pid, "it restarted within the same process");
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// A node that gets SIGTERM just as it finds its state corrupt exits instead of re-executing.
#[tokio::test(flavor = "multi_thread")]
async fn sigterm_takes_precedence_over_a_restart_for_corruption() {
    let cluster = scrubbing().set("log.retention_bytes", "27MiB").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    exceed_retention(&cluster, &producer).await;
    let (leader, _) = cluster.leader().await;
    let (path, at) = Target::Table.find(&leader);
    let sender = producer.clone();
    let load = tokio::spawn(async move { sender.send(100, 4).await });
    flip(&path, at);
    leader.says(0, "the state is corrupt").await;
    assert!(leader.stop().await.success());
    assert_eq!(load.await.expect("it finishes"), 100);
    leader.start();
    cluster.replicas_agree().await;
    cluster.finish().await;
}

/// The peer's snapshot omits the segments that the node already has.
#[tokio::test(flavor = "multi_thread")]
async fn lost_state_is_fetched_from_a_peer_without_resending_the_log() {
    let cluster = plan().set("log.retention_bytes", "27MiB").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    exceed_retention(&cluster, &producer).await;
    // The snapshot of the last purge may end in the oldest segment, and then holds no sealed one.
    admin(&cluster, "snapshotNow -b broker-a").await;
    let node = cluster.followers().await.remove(0);
    node.kill();
    fs::remove_dir_all(node.directory().join("state")).expect("a state");
    fs::remove_dir_all(node.directory().join("raft/snapshot")).expect("snapshots");
    node.start();
    node.says(0, "the state was replaced by a peer's").await;
    cluster.replicas_agree().await;
    let mut spared = 0.0;
    for node in &cluster.nodes {
        spared += node.metric("raftmq_snapshot_spared_bytes_total").await.expect("a metric");
    }
    assert!(spared > 9e6, "existing segments are not sent: {spared}");
    node.says(0, "recovered").await;
    let log = node.process().log();
    let line = log.lines().rfind(|line| line.contains(" recovered ")).expect("one line");
    for field in ["segments=", "cut_bytes=", "checked_bytes=", "replayed=", "state_at=", "took="] {
        assert!(line.contains(field), "{field} is missing in {line}");
    }
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// With both copies of its hard state or identity corrupt, a node refuses to start and logs the
/// recovery procedure. The group stays available.
#[tokio::test(flavor = "multi_thread")]
async fn node_with_corrupt_vote_or_identity_refuses_to_start() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 2).await;
    let producer = cluster.producer("orders");
    producer.send(100, 16).await;
    let node = cluster.followers().await.remove(0);
    let raft = node.directory().join("raft");
    let targets: [[(PathBuf, u64); 2]; 2] = [
        [(raft.join("log/hardstate"), 60), (raft.join("log/hardstate"), 4096 + 60)],
        [(raft.join("identity"), 30), (raft.join("identity.copy"), 30)],
    ];
    for targets in targets {
        node.kill();
        let before = node.process().log().len();
        targets.iter().for_each(|(path, at)| flip(path, *at));
        node.start();
        let status = node.exit(EXIT_TIMEOUT).await.expect("it exits");
        assert!(!status.success());
        node.says(before, "let it join under a new id with an empty data directory").await;
        assert_eq!(producer.send(50, 16).await, 50, "two of three replicas are a quorum");
        targets.iter().for_each(|(path, at)| flip(path, *at));
    }
    node.start();
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

fn run(program: &str, arguments: &[&str]) -> (i32, String) {
    let output = std::process::Command::new(tests::binaries::program(program))
        .args(arguments)
        .output()
        .expect("it runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().expect("it exits"), String::from_utf8_lossy(&text).into_owned())
}

/// `verifyReplicas` queries all replicas; `broker inspect` works offline.
#[tokio::test(flavor = "multi_thread")]
async fn verify_replicas_and_inspect_locate_corruption() {
    let cluster = plan().set("raft.scrub_rate", "0").start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(300, 16).await, 300);
    let address = cluster.nameservers[0].address.to_string();
    let verify = || {
        let address = address.clone();
        tokio::task::spawn_blocking(move || {
            run("mqadmin", &["verifyReplicas", "-n", &address, "--json"])
        })
    };
    let sender = producer.clone();
    let load = tokio::spawn(async move { sender.send(100, 4).await });
    let (code, text) = verify().await.expect("it runs");
    assert_eq!(code, 0, "{text}");
    let report: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let replicas = report["brokers"][0]["replicas"].as_array().expect("a list").clone();
    assert_eq!(replicas.len(), 3);
    assert!(replicas.iter().all(|replica| replica["digest"] == replicas[0]["digest"]), "{text}");
    assert!(replicas[0]["segments"].as_array().is_some_and(|all| !all.is_empty()), "{text}");
    assert_eq!(load.await.expect("it finishes"), 100);

    let node = cluster.followers().await.remove(0);
    let dir = node.directory().display().to_string();
    flip(&segments(&node)[0], HEADERS + 5000);
    let (code, text) = verify().await.expect("it runs");
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("segment 0") && text.contains("body checksum"), "{text}");
    assert!(text.contains("replicas differ"), "{text}");

    let (code, text) = run("broker", &["inspect", &dir]);
    assert!(code == 1 && text.contains("--force-read-only"), "{code}: {text}");
    let (code, text) = run("broker", &["inspect", &dir, "--check", "--force-read-only"]);
    assert_eq!(code, 3, "{text}");
    node.stop().await;
    let (code, text) = run("broker", &["inspect", &dir]);
    assert_eq!(code, 0, "checksums are verified only with --check: {text}");
    let arguments = ["inspect", &dir, "--check", "--json", "--from", "3", "--limit", "2"];
    let (code, text) = run("broker", &arguments);
    assert_eq!(code, 3, "{text}");
    let report: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let parts = report["parts"].as_array().expect("a list");
    let wrong: Vec<_> = parts.iter().filter(|part| !part["problem"].is_null()).collect();
    assert_eq!(wrong.len(), 1, "{text}");
    assert!(wrong[0]["name"].as_str().is_some_and(|name| name.ends_with(".seg")), "{text}");
    let names: Vec<&str> = parts.iter().filter_map(|part| part["name"].as_str()).collect();
    for name in ["identity", "identity.copy", "log/hardstate, slot 1", "state", "state, queue"] {
        assert!(names.contains(&name), "{name} is missing in {names:?}");
    }
    assert_eq!(report["entries"].as_array().map(Vec::len), Some(2), "{text}");
    assert_eq!(report["entries"][0]["index"], 3);
    flip(&segments(&node)[0], HEADERS + 5000);
    let (code, text) = run("broker", &["inspect", &dir, "--check"]);
    assert_eq!(code, 0, "{text}");
    node.start();
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// Two stopped followers are corrupted in different places. Each is repaired from the other or from
/// the leader, and clients never see wrong data.
#[tokio::test(flavor = "multi_thread")]
async fn two_replicas_with_different_corruption_are_repaired() {
    let cluster = scrubbing().set("log.retention_bytes", "27MiB").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    exceed_retention(&cluster, &producer).await;
    let pairs = [
        [Target::SealedFrame, Target::ActiveFrame],
        [Target::ActiveHeader, Target::SealedHeader],
        [Target::StateManifest, Target::SealedFrame],
        [Target::Table, Target::StateCurrent],
    ];
    for targets in pairs {
        let two = cluster.followers().await;
        eventually("each node has a snapshot", CATCH_UP, async || {
            let has = |node: &Node| {
                let dir = node.directory().join("raft/snapshot");
                files_in(&dir, "").iter().any(|path| path.join("MANIFEST").exists())
            };
            if two.iter().all(|node| has(node)) { Ok(()) } else { Err("no".to_owned()) }
        })
        .await;
        two.iter().for_each(|node| node.kill());
        let before: Vec<usize> = two.iter().map(|node| node.process().log().len()).collect();
        for (node, target) in two.iter().zip(targets) {
            let (path, at) = target.find(node);
            cluster.ledger.fault(format!("{node:?}: {target:?}: {} at {at}", path.display()));
            flip(&path, at);
        }
        let sender = producer.clone();
        let load = tokio::spawn(async move { sender.send(30, 4).await });
        two.iter().for_each(|node| node.start());
        assert_eq!(load.await.expect("it finishes"), 30, "{targets:?}: the group stays available");
        for ((node, target), before) in two.iter().zip(targets).zip(before) {
            node.says(before, target.log_message()).await;
        }
        cluster.replicas_agree().await;
        send_and_receive(&cluster, &producer, 20, CHUNK).await;
    }
    let address = cluster.nameservers[0].address.to_string();
    let verify =
        tokio::task::spawn_blocking(move || run("mqadmin", &["verifyReplicas", "-n", &address]));
    let (code, text) = verify.await.expect("it runs");
    assert_eq!(code, 0, "{text}");
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

/// All nodes are killed, and a bit flips in a committed entry. Until there is a leader, a restarted
/// peer's commit index is below it. The node must not conclude that no peer has the entry.
#[tokio::test(flavor = "multi_thread")]
async fn corrupt_node_waits_until_a_peer_knows_the_commit_index() {
    let cluster = plan().alone().start().await;
    cluster.topic("orders", 4).await;
    assert_eq!(cluster.producer("orders").with_bodies_of(BODY).send(200, 16).await, 200);
    cluster.replicas_agree().await;
    let nodes = cluster.followers().await;
    cluster.groups[0].kill();
    for node in &nodes {
        rewind_hard_state(&node.directory().join("raft/log/hardstate"));
    }
    let first = segments(&nodes[0]).remove(0);
    // A sealed segment can end in padding of up to one batch.
    let at = fs::metadata(&first).expect("a segment").size() / 2;
    cluster.ledger.fault(format!("{} at {at}", first.display()));
    flip(&first, at);
    let before = nodes[0].process().log().len();
    nodes.iter().for_each(|node| node.start());
    nodes[0].says(before, "no peer knows yet that the corrupt entries are committed").await;
    cluster.heal();
    nodes[0].says(before, "serving").await;
    cluster.replicas_agree().await;
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// The node is live but not ready, and its status gives the reason.
#[tokio::test(flavor = "multi_thread")]
async fn node_awaiting_repair_reports_the_reason() {
    let cluster = plan().set("log.retention_bytes", "27MiB").alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    exceed_retention(&cluster, &producer).await;
    let node = cluster.followers().await.remove(0);
    let page = async |path: &'static str| {
        let page = tests::http::get_async(node.addresses.metrics, path).await;
        page.map_err(|error| format!("{error:#}"))
    };
    let lost_state = || {
        fs::remove_dir_all(node.directory().join("state")).expect("a state");
        fs::remove_dir_all(node.directory().join("raft/snapshot")).expect("snapshots");
    };
    let corrupt_log = || {
        let (path, at) = Target::ActiveFrame.find(&node);
        flip(&path, at);
    };
    let faults: [(&dyn Fn(), &str); 2] =
        [(&corrupt_log, "repairing the log"), (&lost_state, "getting the state as of entry ")];
    for (fault, why) in faults {
        cluster.groups[0].kill();
        fault();
        // After an unclean stop, startup verifies everything.
        node.start();
        eventually("/ready gives the reason", EXIT_TIMEOUT, async || {
            let ready = page("/ready").await;
            let names_reason =
                ready.as_ref().err().is_some_and(|e| e.contains("503") && e.contains(why));
            if names_reason { Ok(()) } else { Err(format!("{ready:?}")) }
        })
        .await;
        assert_eq!(page("/health").await.as_deref(), Ok("live\n"));
        let status = page("/status").await.expect("a page");
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        assert_eq!(status["node_id"], node.id, "{status}");
        assert!(status["starting"].as_str().is_some_and(|text| text.contains(why)), "{status}");
        assert!(node.stop().await.success(), "SIGTERM stops it while it waits");
        cluster.heal();
        cluster.replicas_agree().await;
        eventually("the node is ready", EXIT_TIMEOUT, async || {
            if node.is_ready().await { Ok(()) } else { Err(format!("{:?}", page("/ready").await)) }
        })
        .await;
    }
    send_and_receive(&cluster, &producer, 20, CHUNK).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_read_only_mount_is_inspected_once_its_broker_has_stopped() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    assert_eq!(cluster.producer("orders").send(20, 4).await, 20);
    let node = &cluster.nodes[0];
    let mount = Mount::read_only(node.directory());
    let copy = mount.path().display().to_string();
    let (code, text) = run("broker", &["inspect", &copy]);
    assert!(code == 1 && text.contains("is in use by a broker"), "{code}: {text}");
    node.stop().await;
    let (code, text) = run("broker", &["inspect", &copy, "--check"]);
    assert_eq!(code, 0, "{text}");
    node.start();
    cluster.finish().await;
}

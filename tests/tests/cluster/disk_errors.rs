//! EIO from the disk of the log and from the disk of the state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jepsen::db::disk::Disk;
use tests::cluster::DRAIN;
use tests::nameserver::NameServer;
use tests::{Cluster, eventually, mqadmin};

/// Time for a process to detect a fatal error and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

/// With stderr on a full disk the node must serve, and exit rather than hang on a disk error.
#[tokio::test(flavor = "multi_thread")]
async fn node_with_unwritable_stderr_serves_and_exits() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    let node = cluster.followers().await.remove(0);
    node.stop().await;
    let group = &cluster.groups[0];
    let plain = cluster.arguments(&group.name, &group.peers);
    let mut faulty = plain.clone();
    faulty.extend(["--set".into(), "fault.disk=write 100".into()]);
    node.set_arguments(faulty);
    let full_stderr = ["sh", "-c", r#"exec "$@" 2>/dev/full"#, "sh"];
    node.process().set_prefix(full_stderr.map(str::to_owned).into());
    node.start();
    eventually("the node is ready", EXIT_TIMEOUT, async || {
        if node.is_ready().await { Ok(()) } else { Err("not yet".to_owned()) }
    })
    .await;
    let producer = cluster.producer("orders");
    let load = async {
        loop {
            producer.send(20, 4).await;
        }
    };
    tokio::select! {
        status = node.exit(EXIT_TIMEOUT) => assert_eq!(status.expect("it exits").code(), Some(1)),
        () = load => {}
    }
    node.process().set_prefix(Vec::new());
    node.set_arguments(plain);
    node.start();
    cluster.finish().await;
}

/// EIO on a write or sync makes the node log the error and exit. EIO on a read makes it fetch the
/// segment from a peer.
#[tokio::test(flavor = "multi_thread")]
async fn eio_loses_no_acknowledged_message() {
    let plan = Cluster::of(3).set("log.segment_size", "9MiB");
    let plan = plan.set("raft.scrub_rate", "512MiB").set("raft.scrub_interval", "1s");
    let cluster = plan.alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(16 << 10);
    assert_eq!(producer.send(800, 16).await, 800);
    let group = &cluster.groups[0];
    for (fault, log_line) in [
        ("sync 10", "log stops"),
        ("write 10", "log stops"),
        // Fails the read of the first segment's header at startup. Later reads depend on the load.
        ("read 1", "a corrupt segment was replaced by the peer's"),
    ] {
        let node = cluster.followers().await.remove(0);
        node.stop().await;
        let before = node.process().log().len();
        let plain = cluster.arguments(&group.name, &group.peers);
        let mut faulty = plain.clone();
        faulty.extend(["--set".into(), format!("fault.disk={fault}").into()]);
        node.set_arguments(faulty);
        node.start();
        let sender = producer.clone();
        let fault_logged = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&fault_logged);
        let load = tokio::spawn(async move {
            let mut sent = 0;
            let mut done = 0;
            while sent < 400 || !stop.load(Ordering::Relaxed) {
                done += sender.send(20, 4).await;
                sent += 20;
            }
            (sent, done)
        });
        node.says(before, log_line).await;
        fault_logged.store(true, Ordering::Relaxed);
        if !fault.starts_with("read") {
            let status = node.exit(EXIT_TIMEOUT).await.expect("it exits");
            assert_eq!(status.code(), Some(1), "it does not abort: {status}");
            node.says(before, "Input/output error").await;
        }
        let (sent, done) = load.await.expect("it finishes");
        assert_eq!(done, sent, "{fault}: the group stays available");
        node.kill();
        node.set_arguments(plain);
        node.start();
        cluster.replicas_agree().await;
    }
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// A follower's state disk fails while its log disk works. The node logs the error and exits, the
/// group stays available, and on a new disk the node rebuilds the same state.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn state_disk_failure_loses_no_acknowledged_message() {
    const DISK_MIB: u64 = 512;
    let cluster = Cluster::of(3).alone().lay_out().await;
    let node = &cluster.nodes[2];
    let disk = Disk::image(cluster.scratch.path(), "state-of-3", DISK_MIB).expect("a disk");
    let state = node.directory().join("state");
    std::fs::create_dir_all(node.directory()).expect("a data directory");
    std::os::unix::fs::symlink(disk.data(), &state).expect("a link");
    std::fs::create_dir_all(disk.data()).expect("a directory");
    cluster.nameservers.iter().for_each(NameServer::start);
    cluster.groups[0].start();
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders");
    assert_eq!(producer.send(500, 16).await, 500);
    let before = node.process().log().len();
    disk.cut_power().expect("the disk dies");
    let sender = producer.clone();
    let load = tokio::spawn(async move { sender.send(500, 4).await });
    // Applied entries stay in memory until the state is flushed, which a snapshot forces.
    let endpoint = cluster.nameservers[0].address.to_string();
    let snapshot = format!("snapshotNow -b broker-a -i {}", node.id);
    let _ = mqadmin::run(&cluster, &endpoint, &snapshot, mqadmin::SOON).await;
    assert_eq!(node.exit(EXIT_TIMEOUT).await.expect("it exits").code(), Some(1));
    node.says(before, "Input/output error").await;
    assert_eq!(load.await.expect("it finishes"), 500, "the group stays available");

    std::fs::remove_file(&state).expect("the link is removed");
    drop(disk);
    node.start();
    cluster.replicas_agree().await;
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

//! Disks that return EIO, below the log and below the state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jepsen::db::disk::Disk;
use tests::cluster::DRAIN;
use tests::nameserver::NameServer;
use tests::{Cluster, eventually, mqadmin};

/// How long a process may take to find that it cannot go on.
const END: Duration = Duration::from_secs(20);

/// Where lines of the log go is nobody's business: a node whose stderr is a full disk serves, and when
/// its own disk fails it ends, rather than to stand still.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_write_its_lines_serves_and_ends() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    let node = cluster.followers().await.remove(0);
    node.stop().await;
    let group = &cluster.groups[0];
    let plain = cluster.arguments(&group.name, &group.peers);
    let mut faulty = plain.clone();
    faulty.extend(["--set".into(), "fault.disk=write 100".into()]);
    node.set_arguments(faulty);
    let mute = ["sh", "-c", r#"exec "$@" 2>/dev/full"#, "sh"];
    node.process().set_prefix(mute.map(str::to_owned).into());
    node.start();
    eventually("it serves", END, async || {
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
        status = node.exit(END) => assert_eq!(status.expect("it ends by itself").code(), Some(1)),
        () = load => {}
    }
    node.process().set_prefix(Vec::new());
    node.set_arguments(plain);
    node.start();
    cluster.finish().await;
}

/// A disk that answers EIO: to a write or a sync the node ends and says so, and what was
/// acknowledged is there; to a read it fetches the segment from a peer.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_answers_eio_costs_nothing_that_was_acknowledged() {
    let plan = Cluster::of(3).set("log.segment_size", "9MiB");
    let plan = plan.set("raft.scrub_rate", "512MiB").set("raft.scrub_interval", "1s");
    let cluster = plan.alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(16 << 10);
    assert_eq!(producer.send(800, 16).await, 800);
    let group = &cluster.groups[0];
    for (fault, said) in [
        ("sync 10", "log stops"),
        ("write 10", "log stops"),
        // The first segment's header, at the start: where later reads fall depends on the load.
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
        let (sender, told) = (producer.clone(), Arc::new(AtomicBool::new(false)));
        let enough = Arc::clone(&told);
        let load = tokio::spawn(async move {
            let (mut sent, mut done) = (0, 0);
            while sent < 400 || !enough.load(Ordering::Relaxed) {
                done += sender.send(20, 4).await;
                sent += 20;
            }
            (sent, done)
        });
        node.says(before, said).await;
        told.store(true, Ordering::Relaxed);
        if !fault.starts_with("read") {
            let status = node.exit(END).await.expect("it ends by itself");
            assert_eq!(status.code(), Some(1), "it does not abort: {status}");
            node.says(before, "Input/output error").await;
        }
        let (sent, done) = load.await.expect("it ends");
        assert_eq!(done, sent, "{fault}: the group goes on");
        node.kill();
        node.set_arguments(plain);
        node.start();
        cluster.replicas_agree().await;
    }
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// The disk of a follower's state dies altogether, and the log's does not: the node ends and says why,
/// the others go on, and on a new disk it has the same state as they.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn a_disk_that_dies_under_the_state_costs_nothing_that_was_acknowledged() {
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
    // What is applied is kept in memory until the state is written out, as for a snapshot.
    let through = cluster.nameservers[0].address.to_string();
    let snapshot = format!("snapshotNow -b broker-a -i {}", node.id);
    let _ = mqadmin::run(&cluster, &through, &snapshot, mqadmin::SOON).await;
    assert_eq!(node.exit(END).await.expect("it ends by itself").code(), Some(1));
    node.says(before, "Input/output error").await;
    assert_eq!(load.await.expect("it ends"), 500, "the group goes on");

    std::fs::remove_file(&state).expect("the link goes");
    drop(disk);
    node.start();
    cluster.replicas_agree().await;
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

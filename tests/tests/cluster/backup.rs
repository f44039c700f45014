//! Incremental backups under load restore every acknowledged message into a new cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tests::cluster::DRAIN;
use tests::node::Node;
use tests::process::run_to_end;
use tests::{Cluster, Ledger, Producer, binaries, eventually, mqadmin, throughout};

/// Enough to copy a few dozen MiB on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
/// A restored node waits for a leader before it becomes ready.
const JOIN_TIMEOUT: Duration = Duration::from_secs(90);
const BODY: usize = 64 << 10;

async fn backup(cluster: &Cluster, to: &Path, extra_args: &[&str]) -> (i32, String) {
    let nameserver = cluster.nameservers[0].address.to_string();
    let to = to.to_str().expect("a plain path");
    let mut arguments = vec!["backup", "-b", "broker-a", "--to", to, "--json", "-n", &nameserver];
    arguments.extend(extra_args);
    let program = binaries::program("mqadmin");
    let (status, output) = run_to_end(&program, &arguments, cluster.scratch.path(), TIMEOUT).await;
    (status.code().expect("it exits"), output)
}

pub(crate) async fn take_backup(cluster: &Cluster, to: &Path) -> Value {
    let (code, output) = backup(cluster, to, &[]).await;
    assert_eq!(code, 0, "{output}");
    serde_json::from_str(&output).unwrap_or_else(|error| panic!("{error}: {output}"))
}

pub(crate) async fn restore(cluster: &Cluster, node: &Node, from: &Path) -> (i32, String) {
    restore_for(cluster, node, from, cluster.peers()).await
}

/// Restores `node` as a member of a group with these peers.
async fn restore_for(cluster: &Cluster, node: &Node, from: &Path, peers: &str) -> (i32, String) {
    let id = node.id.to_string();
    let dir = node.directory().display().to_string();
    let from = from.to_str().expect("a plain path");
    let arguments = [
        "restore",
        "--from",
        from,
        "--data-dir",
        &dir,
        "--broker-name",
        "broker-a",
        "--node-id",
        &id,
        "--raft-peers",
        peers,
    ];
    let program = binaries::program("broker");
    let (status, output) = run_to_end(&program, &arguments, cluster.scratch.path(), TIMEOUT).await;
    (status.code().expect("it exits"), output)
}

/// Kills and wipes all brokers, and restarts the NameServers to clear their routes.
fn destroy_cluster(cluster: &Cluster) {
    for node in &cluster.nodes {
        node.kill();
        node.wipe();
    }
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::restart);
}

fn segments(backup: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(backup.join("log")).expect("a backup has a log");
    let mut found: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    found.sort();
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_under_load_restores_into_a_new_cluster() {
    let cluster = Cluster::of(3).set("log.segment_size", "16MiB").start().await;
    let backup_dir = cluster.scratch.path().join("kept");
    cluster.topic("orders", 4).await;
    cluster.topic("traffic", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(600, 8).await, 600);
    cluster.consumer("billing", "orders").receives_everything(DRAIN).await;
    // After the restore, billing must receive only these: its acks are part of the backup.
    assert_eq!(producer.send(50, 8).await, 50);
    let term = cluster.leader().await.1.term;

    // Messages sent during the backup may or may not be included.
    let load_ledger = Arc::new(Ledger::new());
    let sender = Producer::new(&cluster.access_points(), "traffic", &load_ledger);
    let (stop, mut stopped) = tokio::sync::watch::channel(false);
    let load = tokio::spawn(async move {
        let mut sent = 0;
        while !*stopped.borrow_and_update() {
            sent += sender.send(20, 4).await;
        }
        sent
    });
    let first = take_backup(&cluster, &backup_dir).await;
    stop.send_replace(true);
    let sent = load.await.expect("the load ends");
    assert!(sent > 0, "nothing was sent while the backup was taken");
    let (leader, status) = cluster.leader().await;
    assert_eq!(status.term, term, "a backup causes no election");
    assert_ne!(first["node_id"], leader.id, "a follower was copied");
    let received = first["received_bytes"].as_u64().expect("a number");
    assert!(received > 40 << 20, "{first}");

    let second = take_backup(&cluster, &backup_dir).await;
    let again = second["received_bytes"].as_u64().expect("a number");
    assert!(again < received / 8, "the second backup shipped {again} of {received}: {second}");
    assert!(second["index"].as_u64() >= first["index"].as_u64(), "{first} {second}");

    destroy_cluster(&cluster);
    for node in &cluster.nodes {
        let (code, output) = restore(&cluster, node, &backup_dir).await;
        assert_eq!(code, 0, "{output}");
        assert!(output.contains("log.segment_size=16MiB"), "{output}");
    }
    let logged: Vec<usize> = cluster.nodes.iter().map(|node| node.process().log().len()).collect();
    cluster.nodes.iter().for_each(|node| node.start());
    eventually("the new group has a leader", JOIN_TIMEOUT, async || {
        for node in &cluster.nodes {
            let status = node.status().await.map_err(|error| format!("{error:#}"))?;
            if status.leader_id.is_none_or(|leader| leader == 0) {
                return Err(status.to_string());
            }
        }
        Ok(())
    })
    .await;
    let group = cluster.leader().await.1.group_id;
    assert_ne!(group, status.group_id, "a restored group is a new one");
    for (node, before) in cluster.nodes.iter().zip(logged) {
        let log = node.process().log();
        assert!(!log[before..].contains(" ERROR "), "{}", &log[before..]);
    }
    cluster.consumer("billing", "orders").receives_everything(DRAIN).await;
    // The restored cluster accepts sends.
    assert_eq!(producer.send(50, 8).await, 50);
    cluster.finish_with_everything_received("orders", &["billing", "audit"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_restore_is_refused_and_names_the_file() {
    let cluster = Cluster::of(3).set("log.segment_size", "16MiB").start().await;
    let backup_dir = cluster.scratch.path().join("kept");
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(300, 8).await, 300);
    let first = take_backup(&cluster, &backup_dir).await;

    let node = &cluster.nodes[0];
    let other = &cluster.nodes[1];
    node.stop().await;
    let (code, output) = restore(&cluster, node, &backup_dir).await;
    assert_ne!(code, 0, "a directory in use was overwritten");
    assert!(output.contains("restore into an empty directory"), "{output}");
    let aside = node.directory().with_extension("aside");
    fs::rename(node.directory(), &aside).expect("the directory moves");

    // Corrupt one byte in the middle of a sealed segment.
    let segment = segments(&backup_dir)[0].clone();
    let good = fs::read(&segment).expect("a segment");
    let mut bad = good.clone();
    bad[5 << 20] ^= 1;
    fs::write(&segment, &bad).expect("written");
    let (code, output) = restore(&cluster, node, &backup_dir).await;
    let name = segment.file_name().expect("a name").to_string_lossy().into_owned();
    assert_ne!(code, 0, "{output}");
    assert!(output.contains(&name) && output.contains("corrupt"), "{output}");
    let verify = format!("verifyBackup --from {}", backup_dir.display());
    let (code, output) = mqadmin::run(&cluster, "127.0.0.1:1", &verify, TIMEOUT).await;
    assert!(code == 1 && output.contains(&format!("{name} is corrupt")), "{output}");
    assert!(!node.directory().join("raft").join("identity").exists(), "partial restore");

    // Remove the segment.
    fs::remove_file(&segment).expect("removed");
    let (code, output) = restore(&cluster, node, &backup_dir).await;
    assert_ne!(code, 0, "{output}");
    assert!(output.contains(&name) && output.contains("missing"), "{output}");

    // The next backup replaces it.
    let repaired = take_backup(&cluster, &backup_dir).await;
    let received = repaired["received_bytes"].as_u64().expect("a number");
    assert!(received >= 16 << 20, "{first} {repaired}");
    assert_eq!(fs::read(&segment).expect("it is back"), good);
    mqadmin::json(&cluster, "127.0.0.1:1", &verify).await;
    let (code, output) = restore(&cluster, node, &backup_dir).await;
    assert_eq!(code, 0, "{output}");

    // A restored node has a new group id, so it cannot join the group that is still running.
    node.start();
    let status = node.exit(JOIN_TIMEOUT).await.expect("it exits");
    assert!(!status.success());
    let log = node.process().log();
    assert!(log.contains("belongs to group"), "{log}");
    let (_, leader) = cluster.leader().await;
    throughout("the other nodes keep their term", Duration::from_secs(1), async || {
        let status = other.status().await.map_err(|error| format!("{error:#}"))?;
        if status.term == leader.term { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    fs::remove_dir_all(node.directory()).expect("removed");
    fs::rename(&aside, node.directory()).expect("the directory is moved back");
    node.start();

    // Back up an unknown replica.
    let (code, output) = backup(&cluster, &backup_dir, &["-i", "9"]).await;
    assert_eq!(code, 1, "{output}");
    assert!(output.contains("no node 9"), "{output}");
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// Forms a ready single-node group from the only surviving replica, as the manual describes.
async fn restore_as_single_node(cluster: &mut Cluster, survivor: &Node) {
    let backup_dir = cluster.scratch.path().join("kept");
    let endpoint = survivor.addresses.client.to_string();
    let to = backup_dir.display().to_string();
    let copy = format!("backup -b broker-a --to {to} --without-leader");
    let here: &Cluster = cluster;
    eventually("the backup succeeds", JOIN_TIMEOUT, async || {
        match mqadmin::run(here, &endpoint, &copy, TIMEOUT).await {
            (0, _) => Ok(()),
            (_, output) => Err(output),
        }
    })
    .await;
    survivor.kill();
    survivor.wipe();
    let alone = format!("{}={}", survivor.id, survivor.addresses.raft);
    let (code, output) = restore_for(cluster, survivor, &backup_dir, &alone).await;
    assert_eq!(code, 0, "{output}");
    survivor.set_arguments(cluster.arguments("broker-a", &alone));
    let all: Vec<u64> = cluster.nodes.iter().map(|node| node.id).collect();
    for id in all.into_iter().filter(|id| *id != survivor.id) {
        cluster.forget(id);
    }
    survivor.start();
    eventually("the new group has a leader", JOIN_TIMEOUT, async || {
        if survivor.is_ready().await { Ok(()) } else { Err("not ready".to_owned()) }
    })
    .await;
}

/// Adds a new node as a learner, and promotes it if `votes`.
async fn add_node(cluster: &mut Cluster, id: u64, votes: bool) -> Arc<Node> {
    let node = cluster.newcomer(id);
    let endpoint = cluster.nameservers[0].address.to_string();
    let add = format!("addLearner -b broker-a -i {id} --watch --timeout 60");
    let cluster: &Cluster = cluster;
    eventually("the node joins", JOIN_TIMEOUT, async || {
        match mqadmin::run(cluster, &endpoint, &add, mqadmin::TIMEOUT).await {
            (0, _) => Ok(()),
            (_, output) => Err(output),
        }
    })
    .await;
    if votes {
        let promote = format!("promote -b broker-a -i {id} --watch --timeout 60");
        mqadmin::json(cluster, &endpoint, &promote).await;
    }
    node
}

/// All nodes lose power, and one disk of three survives. It holds every acknowledged entry, but its
/// commit index is behind most of them. It becomes a single-node group, which another node joins.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_messages_are_restored_from_the_only_surviving_disk() {
    let mut cluster = Cluster::of(3).set("log.segment_size", "16MiB").start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(20, 4).await, 20);
    cluster.consumer("billing", "orders").receives_everything(DRAIN).await;
    let [other, survivor] = cluster.followers().await.try_into().expect("two followers");
    // A backup needs a commit index on disk, which a new group that was never idle may lack.
    survivor.stop().await;
    survivor.start();
    cluster.replicas_agree().await;
    // From now on the quorum needs both remaining nodes.
    other.kill();
    assert_eq!(producer.send(100, 8).await, 100);
    cluster.groups[0].kill();
    for lost in cluster.nodes.iter().filter(|node| node.id != survivor.id) {
        lost.wipe();
    }
    cluster.nameservers.iter().for_each(tests::nameserver::NameServer::restart);
    survivor.start();
    restore_as_single_node(&mut cluster, &survivor).await;
    cluster.consumer("billing", "orders").receives_everything(DRAIN).await;
    add_node(&mut cluster, 4, true).await;
    assert_eq!(producer.send(20, 4).await, 20);
    cluster.finish_with_everything_received("orders", &["billing", "audit"]).await;
}

/// All voters are lost. The learner in another site keeps the entries that reached it.
#[tokio::test(flavor = "multi_thread")]
async fn remote_learner_is_restored_as_a_new_group() {
    let mut cluster = Cluster::of(1).set("log.segment_size", "16MiB").start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(50, 8).await, 50);
    let learner = add_node(&mut cluster, 2, false).await;
    assert_eq!(producer.send(50, 8).await, 50);
    let (voter, _) = cluster.leader().await;
    eventually("the learner catches up", JOIN_TIMEOUT, async || {
        let last = voter.status().await.map_err(|error| format!("{error:#}"))?.last;
        let there = learner.status().await.map_err(|error| format!("{error:#}"))?.last;
        if there == last { Ok(()) } else { Err(format!("{there} of {last}")) }
    })
    .await;
    voter.kill();
    voter.wipe();
    restore_as_single_node(&mut cluster, &learner).await;
    assert_eq!(producer.send(20, 4).await, 20);
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

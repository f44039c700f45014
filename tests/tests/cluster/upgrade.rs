//! Two releases: newer formats are refused by name and left unchanged, and a group is upgraded node
//! by node under load but cannot be downgraded once it uses the new feature level.
//!
//! The newer release is the same binary with `fault.level`, which adds one feature level.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tests::binaries::LEVEL;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::node::Node;
use tests::process::run_to_end;
use tests::{Cluster, binaries, eventually, http, throughout};

/// The feature level of the newer release.
const NEXT: u32 = LEVEL + 1;

/// Time for a process to refuse to start.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The content of every file below `dir`, except locks.
fn tree(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                dirs.push(path);
            } else if !path.ends_with("LOCK") {
                found.insert(path.clone(), fs::read(&path).expect("a file"));
            }
        }
    }
    found
}

/// Sets the version in the header at `from`, and updates its checksum over `covered` bytes.
fn set_version(file: &mut [u8], from: usize, covered: usize, version: u32) {
    file[from + 8..from + 12].copy_from_slice(&version.to_le_bytes());
    let crc = crc32fast::hash(&file[from + 8..from + covered]);
    file[from + 4..from + 8].copy_from_slice(&crc.to_le_bytes());
}

/// Starts a node, asserts that it fails, and returns its new log lines.
async fn refused(node: &Node) -> String {
    let before = node.process().log().len();
    node.start();
    let status = node.exit(EXIT_TIMEOUT).await.expect("it exits");
    assert!(!status.success(), "{}", node.process().tail());
    node.process().log().split_off(before)
}

fn first_with_suffix(dir: &Path, suffix: &str) -> PathBuf {
    let mut found: Vec<PathBuf> =
        tree(dir).into_keys().filter(|p| p.to_string_lossy().ends_with(suffix)).collect();
    found.sort();
    found.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_format_is_refused_by_name_and_nothing_is_changed() {
    let cluster = Cluster::of(1).set("log.segment_size", "16MiB").start().await;
    let node = &cluster.nodes[0];
    cluster.topic("orders", 1).await;
    assert_eq!(cluster.producer("orders").send(20, 4).await, 20);
    // A backup creates a snapshot.
    let backup_dir = cluster.scratch.path().join("kept").display().to_string();
    let nameserver = cluster.nameservers[0].address.to_string();
    let arguments = ["backup", "-b", "broker-a", "--to", &backup_dir, "-n", &nameserver];
    let mqadmin = binaries::program("mqadmin");
    let (status, output) =
        run_to_end(&mqadmin, &arguments, cluster.scratch.path(), EXIT_TIMEOUT).await;
    assert!(status.success(), "{output}");
    node.stop().await;

    let raft = node.directory().join("raft");
    let segment = first_with_suffix(&raft.join("log"), ".seg");
    let identity = |file: &mut Vec<u8>| {
        let text = String::from_utf8(file.clone()).expect("text");
        let (text, _) = text.rsplit_once("checksum").expect("its last line");
        let text = text.replace("raftmq identity 1", "raftmq identity 9");
        *file = format!("{text}checksum {:08x}\n", crc32fast::hash(text.as_bytes())).into_bytes();
    };
    let hard_state = |file: &mut Vec<u8>| {
        set_version(file, 0, 512, 9);
        set_version(file, 4096, 512, 9);
    };
    let manifest = |file: &mut Vec<u8>| {
        let all = file.len();
        set_version(file, 0, all, 9);
    };
    type Change<'a> = &'a dyn Fn(&mut Vec<u8>);
    let formats: [(PathBuf, &str, Change<'_>); 4] = [
        (raft.join("identity"), "identity", &identity),
        (raft.join("log").join("hardstate"), "hardstate", &hard_state),
        (segment, ".seg", &|file| set_version(file, 0, 4096, 9)),
        (first_with_suffix(&raft.join("snapshot"), "MANIFEST"), "snapshot", &manifest),
    ];
    for (path, name, change) in formats {
        let good = fs::read(&path).expect("a file");
        let mut newer = good.clone();
        change(&mut newer);
        assert_ne!(good, newer, "{name}");
        fs::write(&path, &newer).expect("written");
        let before = tree(&raft);
        let log = refused(node).await;
        for part in [name, "version 9", "up to", "newer", "nothing was changed"] {
            assert!(log.contains(part), "{name}: {part:?} is not in {log}");
        }
        let after = tree(&raft);
        let differ: Vec<_> =
            after.iter().filter(|(path, now)| before.get(*path) != Some(now)).collect();
        assert!(
            differ.is_empty(),
            "{name}: {:?} changed",
            differ.iter().map(|d| d.0).collect::<Vec<_>>()
        );
        assert_eq!(before.len(), after.len(), "{name}: files are gone");
        fs::write(&path, &good).expect("written");
    }
    node.start();
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// With no wire version in common, the node, its peers and the NameServer refuse each other, and
/// log both versions and the remedy. The node is not ready although it remembers a leader, and
/// accepts no entries. The group stays available, and the node rejoins after a downgrade.
#[tokio::test(flavor = "multi_thread")]
async fn node_with_only_a_newer_wire_version_is_refused() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders");
    assert_eq!(producer.send(50, 4).await, 50);
    let node = cluster.followers().await.remove(0);
    node.stop().await;
    let ours = cluster.arguments("broker-a", cluster.peers());
    let mut newer = ours.clone();
    newer.extend(["--set".into(), "fault.wire=9".into()]);
    node.set_arguments(newer);
    let before = node.process().log().len();
    let (leader, stopped) = cluster.leader().await;
    let leader_log_start = leader.process().log().len();
    let named = cluster.nameservers[0].process().log().len();
    node.start();
    eventually("both log the versions and the remedy", ELECTION, async || {
        let log = node.process().log().split_off(before);
        let peer = leader.process().log().split_off(leader_log_start);
        let names = |log: &str, theirs: u32, ours: u32| {
            log.contains(&format!("it speaks wire versions {theirs}, and this release {ours}"))
                && log.contains("upgrade by way of a release that speaks both")
        };
        let good = names(&log, 1, 9) && names(&peer, 9, 1);
        if good { Ok(()) } else { Err(format!("{log}\n{peer}")) }
    })
    .await;
    eventually("the NameServer names it", ELECTION, async || {
        let log = cluster.nameservers[0].process().log().split_off(named);
        if log.contains("wire versions 9") { Ok(()) } else { Err(log) }
    })
    .await;
    assert_eq!(producer.send(50, 4).await, 50, "two of three replicas are a quorum");
    throughout("it is not ready and says why", Duration::from_secs(3), async || {
        let ready = http::get_async(node.addresses.metrics, "/ready").await;
        let why = ready.as_ref().err().map(|error| format!("{error:#}")).unwrap_or_default();
        let named = format!(
            "node {} has an incompatible protocol version: it speaks wire versions 1",
            leader.id
        );
        if why.contains("503") && why.contains(&named) { Ok(()) } else { Err(format!("{ready:?}")) }
    })
    .await;
    let alone = node.status().await.expect("a status");
    assert!(alone.last <= stopped.last, "it took {} after {stopped}", alone.last);
    assert!(leader.is_ready().await, "the leader still has a quorum");
    node.kill();
    node.set_arguments(ours);
    node.start();
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// The arguments of the release that supports `level`.
fn release(cluster: &Cluster, level: u32) -> Vec<OsString> {
    let mut arguments = cluster.arguments("broker-a", cluster.peers());
    if level > LEVEL {
        arguments.extend(["--set".into(), format!("fault.level={level}").into()]);
    }
    arguments
}

async fn level_of(node: &Node) -> Result<u32, String> {
    let level = node.metric("raftmq_feature_level").await.map_err(|error| format!("{error:#}"))?;
    Ok(level.to_string().parse().expect("a whole number"))
}

async fn restart_at_level(cluster: &Cluster, node: &Node, level: u32) {
    node.stop().await;
    node.set_arguments(release(cluster, level));
    node.start();
    eventually("the node is back", ELECTION, async || {
        if node.is_ready().await { Ok(()) } else { Err("not ready".to_owned()) }
    })
    .await;
    cluster.replicas_agree().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_works_under_load_and_cannot_be_undone() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    let producer = Arc::new(cluster.producer("orders"));
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let sender = Arc::clone(&producer);
    let until = stopped.clone();
    let load = tokio::spawn(async move {
        let mut sent = 0;
        while !*until.borrow() {
            sent += sender.send(20, 4).await;
        }
        sent
    });
    for node in &cluster.nodes[..2] {
        restart_at_level(&cluster, node, NEXT).await;
    }
    // The level must also stay when the leader is one of the upgraded nodes.
    let (leader, status) = cluster.leader().await;
    if leader.id == cluster.nodes[2].id {
        restart_at_level(&cluster, &leader, LEVEL).await;
        cluster.leader_after(status.term).await;
    }
    let (leader, _) = cluster.leader().await;
    assert_ne!(leader.id, cluster.nodes[2].id);
    throughout("a mixed group stays at the old level", Duration::from_secs(3), async || {
        for node in &cluster.nodes {
            match level_of(node).await? {
                LEVEL => {}
                other => return Err(format!("{node:?} is at level {other}")),
            }
        }
        Ok(())
    })
    .await;
    restart_at_level(&cluster, &cluster.nodes[2], NEXT).await;
    eventually("the group is at the new level", CATCH_UP, async || {
        for node in &cluster.nodes {
            match level_of(node).await? {
                NEXT => {}
                other => return Err(format!("{node:?} is at level {other}")),
            }
        }
        Ok(())
    })
    .await;
    stop.send_replace(true);
    let sent = load.await.expect("the load ends");
    assert!(sent > 100, "{sent} messages were sent");
    cluster.replicas_agree().await;

    let node = &cluster.nodes[1];
    node.stop().await;
    node.set_arguments(release(&cluster, LEVEL));
    let log = refused(node).await;
    assert!(
        log.contains(&format!("feature level {NEXT}")) && log.contains(&format!("up to {LEVEL}")),
        "{log}"
    );
    node.set_arguments(release(&cluster, NEXT));
    node.start();
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

//! The log is purged below the floor, and returning replicas catch up: from the log if it still has
//! their next entry, otherwise from a snapshot.

use std::path::Path;

use crate::support::{Cluster, FORGET, MockStateMachine, SEGMENT, TIMEOUT, eventually};
use raft::{Config, Limits, LogIndex, LogOffset};

/// A group whose logs have many small segments.
fn group() -> Cluster {
    group_with(|_| {})
}

pub(crate) fn group_with(change: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in cluster.nodes.values_mut() {
        node.config.segment_size = SEGMENT;
        node.config.limits = Limits {
            command_bytes: 64 << 10,
            entry_bytes: 32 << 10,
            unacked_commands: 1024,
            ..Limits::default()
        };
        change(&mut node.config);
    }
    cluster.start_all();
    cluster.leader();
    cluster
}

/// Proposes `count` commands of 10 kB on the current leader.
pub(crate) fn write(cluster: &Cluster, name: &str, count: usize) {
    for number in 0..count {
        cluster.propose(&format!("{name} {number} {}", "x".repeat(10_000)));
    }
}

fn forget(cluster: &Cluster) -> LogOffset {
    let number = cluster.propose(FORGET);
    cluster.nodes[&cluster.leader()].machine.state().commands[number].0
}

/// The base of the oldest segment of a node; 0 while there is none, in the middle of a replacement.
fn start_of_log(cluster: &Cluster, id: u64) -> u64 {
    let log = cluster.data_dir(id).join("log");
    let names = std::fs::read_dir(log).unwrap().map(|entry| entry.unwrap().file_name());
    let bases = names.filter_map(|name| name.to_str()?.strip_suffix(".seg")?.parse().ok());
    bases.min().unwrap_or(0)
}

fn files_of(dir: &Path) -> Vec<std::path::PathBuf> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Vec::new() };
    let mut files = Vec::new();
    for path in entries.map(|entry| entry.unwrap().path()) {
        if path.is_dir() { files.extend(files_of(&path)) } else { files.push(path) }
    }
    files
}

/// Waits until all running nodes have the same state, and have purged their logs up to `floor`.
fn agree(cluster: &Cluster, floor: LogOffset) {
    let start = floor.0 / SEGMENT * SEGMENT;
    let state = |machine: &MockStateMachine| {
        let state = machine.state();
        (state.applied.log_id, state.digest, state.floor, state.commands.len())
    };
    eventually("all nodes have the same state and the same start of the log", || {
        let nodes: Vec<_> = cluster.running_nodes().collect();
        let same = nodes.iter().all(|node| state(&node.machine) == state(&nodes[0].machine));
        let cut = nodes.iter().all(|node| start_of_log(cluster, node.id().0) == start);
        (same && cut).then_some(())
    });
}

/// Every command from the floor on can be read at every node.
fn readable(cluster: &Cluster, floor: LogOffset) {
    for node in cluster.running_nodes() {
        let reader = node.group().reader();
        for (position, bytes) in node.machine.state().commands {
            if position >= floor {
                let len = u32::try_from(bytes.len()).unwrap();
                assert_eq!(reader.bytes(position, len).unwrap(), bytes, "node {}", node.id());
            }
        }
    }
}

fn purged(cluster: &Cluster, id: u64) -> Option<LogIndex> {
    cluster.nodes[&id].status().purged
}

#[test]
fn what_is_below_the_floor_goes_everywhere_and_a_restart_knows_it() {
    let mut cluster = group();
    write(&cluster, "old", 80);
    let floor = forget(&cluster);
    write(&cluster, "new", 10);
    agree(&cluster, floor);
    assert!(start_of_log(&cluster, 1) >= 2 * SEGMENT);
    readable(&cluster, floor);
    let before = cluster.nodes[&1].machine.state();
    cluster.kill_all();
    cluster.start_all();
    write(&cluster, "newer", 5);
    agree(&cluster, floor);
    readable(&cluster, floor);
    let after = cluster.nodes[&1].machine.state();
    assert_eq!(after.commands[..before.commands.len()], before.commands[..]);
}

#[test]
fn a_follower_that_lags_but_not_behind_the_floor_is_fed_from_the_log() {
    let mut cluster = group();
    write(&cluster, "old", 80);
    let floor = forget(&cluster);
    agree(&cluster, floor);
    let away = cluster.follower();
    cluster.node(away).kill();
    write(&cluster, "meanwhile", 60);
    cluster.node(away).start();
    agree(&cluster, floor);
    // It restored the purged part from its own snapshot; none was sent.
    assert_eq!(cluster.nodes[&away].machine.state().installed, 1);
    readable(&cluster, floor);
}

#[test]
fn a_follower_behind_the_floor_gets_a_snapshot_and_everything_that_may_still_be_read() {
    let mut cluster = group();
    let away = cluster.follower();
    write(&cluster, "old", 10);
    cluster.node(away).kill();
    write(&cluster, "gone", 80);
    let floor = forget(&cluster);
    write(&cluster, "kept", 80);
    agree(&cluster, floor);
    cluster.node(away).start();
    agree(&cluster, floor);
    assert_eq!(cluster.nodes[&away].machine.state().installed, 1);
    readable(&cluster, floor);

    // It is a full member: it forms a quorum with the leader.
    let leader = cluster.leader();
    let other = (1..=3).find(|id| *id != leader && *id != away).unwrap();
    cluster.node(other).kill();
    write(&cluster, "with it", 5);
    // As the leader, it can send snapshots although it was itself restored from one.
    let floor = forget(&cluster);
    write(&cluster, "more", 60);
    let floor = floor.max(forget(&cluster));
    write(&cluster, "end", 30);
    agree(&cluster, floor);
    let transfer = async {
        let handed = cluster.nodes[&leader].group().transfer_leader(Some(raft::NodeId(away)));
        tokio::time::timeout(TIMEOUT, handed).await
    };
    cluster.nodes[&leader].runtime().block_on(transfer).unwrap().unwrap();
    cluster.node(other).start();
    agree(&cluster, floor);
    assert_eq!(cluster.leader(), away);
    readable(&cluster, floor);
    assert!(purged(&cluster, other).is_some());
}

#[test]
fn a_snapshot_that_was_cut_short_goes_on_after_a_restart() {
    let mut cluster = group_with(|config| config.snapshot_rate = 1 << 20);
    let away = cluster.follower();
    cluster.node(away).kill();
    write(&cluster, "gone", 60);
    let floor = forget(&cluster);
    write(&cluster, "kept", 150);
    agree(&cluster, floor);
    cluster.node(away).start();
    let incoming = cluster.data_dir(away).join("snapshot/incoming");
    let sizes = || -> u64 {
        let files = files_of(&incoming);
        files.iter().filter_map(|path| Some(std::fs::metadata(path).ok()?.len())).sum()
    };
    // Interrupt the transfer twice: kill the receiver, then the leader.
    eventually("something has arrived", || (sizes() > SEGMENT).then_some(()));
    cluster.node(away).kill();
    let kept = sizes();
    assert!(kept > SEGMENT);
    cluster.node(away).start();
    eventually("more has arrived", || (sizes() > kept).then_some(()));
    let leader = cluster.leader();
    cluster.node(leader).kill();
    cluster.leader();
    cluster.node(leader).start();
    agree(&cluster, floor);
    readable(&cluster, floor);
    write(&cluster, "after", 3);
}

/// The disk may have no space for both. The removed segments are below the group's floor, and the
/// node keeps the entries that it needs to vote, so the group continues if the sender dies during
/// the transfer.
#[test]
fn what_a_snapshot_does_without_goes_before_it_arrives_and_the_node_votes_all_the_same() {
    let mut cluster = group_with(|config| config.snapshot_rate = 1 << 20);
    let away = cluster.follower();
    write(&cluster, "old", 60);
    cluster.converged();
    // Gracefully, so that it persists its commit index.
    cluster.node(away).shutdown();
    write(&cluster, "gone", 60);
    let floor = forget(&cluster);
    write(&cluster, "kept", 250);
    agree(&cluster, floor);
    assert_eq!(start_of_log(&cluster, away), 0);
    cluster.node(away).start();
    let installing = cluster.data_dir(away).join("snapshot/installing");
    eventually("its sealed segments have gone", || {
        assert!(!installing.exists(), "they went with the installation");
        (start_of_log(&cluster, away) == 2 * SEGMENT).then_some(())
    });
    // After a restart now, its state refers to data that its log no longer has.
    cluster.node(away).kill();
    cluster.node(away).start();
    let leader = cluster.leader();
    cluster.node(leader).kill();
    assert_ne!(cluster.leader(), away, "it does not know what was decided");
    write(&cluster, "with its vote", 3);
    agree(&cluster, floor);
    readable(&cluster, floor);
    cluster.node(leader).start();
    agree(&cluster, floor);
}

#[test]
fn writes_go_on_while_snapshots_are_made_and_sent() {
    let mut cluster = group_with(|config| config.snapshot_rate = 2 << 20);
    let away = cluster.follower();
    cluster.node(away).kill();
    write(&cluster, "gone", 60);
    forget(&cluster);
    write(&cluster, "kept", 100);
    cluster.node(away).start();
    let mut floor = LogOffset(0);
    for round in 0..40 {
        write(&cluster, &format!("during {round}"), 2);
        if round % 10 == 9 {
            floor = forget(&cluster);
        }
    }
    agree(&cluster, floor);
    readable(&cluster, floor);
}

//! Peers of a release that is too old. A node poses as one with a lower feature level.

use std::time::{Duration, Instant};

use proto::wire::MIN_PEER_LEVEL;
use raft::{Incompatibility, NodeId};

use crate::support::{Cluster, Node, eventually};

const OLD: u32 = MIN_PEER_LEVEL - 1;
/// Longer than an election takes.
const OBSERVATION: Duration = Duration::from_secs(3);

fn old_group() -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in cluster.nodes.values_mut() {
        node.config.feature_level = OLD;
    }
    cluster.start_all();
    cluster.propose("old");
    cluster.converged();
    cluster
}

fn restart(node: &mut Node, level: u32) {
    if node.is_running() {
        node.shutdown();
    }
    node.config.feature_level = level;
    node.start();
}

fn throughout(mut check: impl FnMut()) {
    let end = Instant::now() + OBSERVATION;
    while Instant::now() < end {
        check();
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

/// Waits until `node` names exactly these peers as too old.
fn await_refusals(cluster: &Cluster, node: u64, peers: &[u64]) {
    let refusal = |peer: &u64| {
        (NodeId(*peer), Incompatibility::TooOld { address: cluster.raft_addr(*peer), level: OLD })
    };
    let expected: Vec<_> = peers.iter().map(refusal).collect();
    eventually("it names the old peers", || {
        (cluster.nodes[&node].status().mismatches == expected).then_some(())
    });
}

#[test]
fn one_upgraded_node_changes_nothing_and_can_go_back() {
    let mut cluster = old_group();
    let leader = cluster.leader();
    let upgraded = cluster.follower();
    let other = cluster.follower_but(upgraded);
    let before = cluster.node(upgraded).status();

    restart(cluster.node(upgraded), MIN_PEER_LEVEL);
    await_refusals(&cluster, upgraded, &[leader.min(other), leader.max(other)]);
    cluster.node(leader).propose("without it").unwrap();

    // The old follower now lacks one vote, and so does the upgraded node.
    cluster.node(leader).kill();
    await_refusals(&cluster, upgraded, &[other]);
    throughout(|| {
        let status = cluster.nodes[&upgraded].status();
        assert_eq!((status.term, status.last), (before.term, before.last));
        assert!(!cluster.nodes[&other].status().role.is_leader());
    });

    restart(cluster.node(upgraded), OLD);
    cluster.propose("back");
    cluster.converged();
    assert_eq!(cluster.node(upgraded).machine.texts(), ["old", "without it", "back"]);
}

#[test]
fn an_upgraded_leader_is_replaced_and_not_elected_again() {
    let mut cluster = old_group();
    let upgraded = cluster.leader();
    cluster.node(upgraded).kill();
    restart(cluster.node(upgraded), MIN_PEER_LEVEL);
    let before = cluster.node(upgraded).status();

    eventually("an old node leads", || {
        cluster.running_nodes().find_map(|node| node.propose("without it").ok())
    });
    throughout(|| {
        let status = cluster.nodes[&upgraded].status();
        assert!(!status.role.is_leader());
        assert_eq!(status.last, before.last);
    });
}

#[test]
fn an_upgraded_majority_serves_beside_an_old_node() {
    let mut cluster = old_group();
    cluster.kill_all();
    restart(cluster.node(1), MIN_PEER_LEVEL);
    restart(cluster.node(2), MIN_PEER_LEVEL);
    cluster.propose("new");
    let leader = cluster.leader();
    let term = cluster.node(leader).status().term;
    await_refusals(&cluster, leader, &[]);

    cluster.node(3).start();
    await_refusals(&cluster, leader, &[3]);
    cluster.node(leader).propose("beside it").unwrap();
    cluster.node(leader).read_barrier().unwrap();
    throughout(|| {
        assert_eq!(cluster.nodes[&leader].status().term, term);
        assert!(cluster.nodes[&3].machine.texts().len() <= 1, "it got an entry");
    });

    restart(cluster.node(3), MIN_PEER_LEVEL);
    assert_eq!(cluster.converged().commands.len(), 3);
    await_refusals(&cluster, leader, &[]);
}

#[test]
fn an_old_node_cannot_join() {
    let mut cluster = Cluster::running(1);
    restart(cluster.joining_node(2), OLD);
    throughout(|| assert_eq!(cluster.nodes[&2].status().group_id, None));

    restart(cluster.node(2), MIN_PEER_LEVEL);
    eventually("it is admitted", || cluster.nodes[&2].status().group_id);
}

#[test]
fn a_node_does_not_join_an_old_group() {
    let mut cluster = old_group();
    cluster.joining_node(4).start();
    await_refusals(&cluster, 4, &[1, 2, 3]);
    assert_eq!(cluster.node(4).status().group_id, None);
}

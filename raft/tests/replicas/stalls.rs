//! State machines that apply slowly, or have no disk space; frozen leaders.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft::ProposeError;

use crate::support::{Cluster, TIMEOUT, eventually, logging};

const SLOW_APPLY: Duration = Duration::from_millis(600);
/// Longer than a slow leader takes to notice.
const OBSERVATION: Duration = Duration::from_secs(6);

#[test]
fn a_slow_leader_is_replaced_unless_all_are_slow() {
    logging();
    let cluster = Cluster::running(3);
    let slow = cluster.leader();
    *cluster.nodes[&slow].machine.delay.lock().unwrap() = SLOW_APPLY;
    let next = eventually("another node leads", || {
        cluster.propose_with_retry("x");
        Some(cluster.leader()).filter(|leader| *leader != slow)
    });

    for node in cluster.nodes.values() {
        *node.machine.delay.lock().unwrap() = SLOW_APPLY;
    }
    let term = cluster.nodes[&next].status().term;
    let until = Instant::now() + OBSERVATION;
    while Instant::now() < until {
        cluster.propose("x");
        assert_eq!(cluster.nodes[&cluster.leader()].status().term, term);
    }
}

#[test]
fn a_state_without_room_is_flushed_by_a_snapshot() {
    let cluster = Cluster::running(1);
    let node = &cluster.nodes[&1];
    node.machine.unflushed.store(true, Ordering::Relaxed);
    assert!(matches!(node.propose("x"), Err(ProposeError::DiskFull)));
    node.group().set_snapshot_reserve(1 << 20);
    eventually("it accepts commands again", || node.propose("x").ok());
}

/// openraft's own election timeout exceeds the test's wait.
#[test]
fn a_frozen_leader_is_replaced_and_one_that_still_responds_is_not() {
    logging();
    let mut cluster = Cluster::on_own_threads(3);
    cluster.kill_all();
    for node in cluster.nodes.values_mut() {
        node.config.timing.election_max = 3 * TIMEOUT;
    }
    cluster.start_all();
    cluster.propose_with_retry("x");
    cluster.converged();
    let leader = &cluster.nodes[&cluster.leader()];
    let term = leader.status().term;
    let successor = || {
        cluster.running_nodes().find(|node| {
            let role = node.status().role;
            role.is_leader() && role.term > term
        })
    };

    let _applying = leader.block_core();
    let until = Instant::now() + 3 * leader.config.timing.election_min;
    eventually("heartbeats are long overdue", || (Instant::now() > until).then_some(()));
    assert!(successor().is_none());

    let _frozen = leader.block_control();
    eventually("another node leads", successor).propose("y").unwrap();
    assert!(leader.status().role.is_leader(), "it has not heard of its successor");
    assert!(leader.read_barrier().is_err());
}

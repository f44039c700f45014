//! Read tickets.

use std::time::{Duration, Instant};

use futures::FutureExt;
use raft::{ProposeError, ReadTicket};

use crate::support::{Cluster, Node, TIMEOUT, eventually};

fn confirm(node: &Node, ticket: ReadTicket, within: Duration) -> Result<(), ProposeError> {
    node.runtime().block_on(node.group().confirm_read(ticket, Instant::now() + within))
}

#[test]
fn a_commit_confirms_earlier_tickets_at_once_and_no_later_ones() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader();
    let earlier = cluster.nodes[&leader].group().read_ticket();
    cluster.propose("x");
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.node(id).kill();
    }
    let node = &cluster.nodes[&leader];
    assert_eq!(node.group().confirm_read(earlier, Instant::now()).now_or_never(), Some(Ok(())));
    let later = confirm(node, node.group().read_ticket(), TIMEOUT);
    assert_eq!(later, Err(ProposeError::NotLeader { leader: None }));
}

#[test]
fn after_a_transfer_only_the_new_leader_confirms_its_tickets() {
    let cluster = Cluster::running(3);
    let old = &cluster.nodes[&cluster.leader()];
    let new = &cluster.nodes[&cluster.follower()];
    cluster.propose("x");
    let tickets = (old.group().read_ticket(), new.group().read_ticket());
    old.runtime().block_on(old.group().transfer_leader(Some(new.id()))).unwrap();
    assert!(matches!(confirm(old, tickets.0, TIMEOUT), Err(ProposeError::NotLeader { .. })));
    eventually("the new leader confirms", || confirm(new, tickets.1, TIMEOUT).ok());
    assert_eq!(new.machine.texts(), ["x"]);
}

#[test]
fn a_read_waits_until_committed_entries_are_applied() {
    let cluster = Cluster::on_own_threads(1);
    let node = &cluster.nodes[&1];
    node.machine.gate.close();
    std::thread::scope(|scope| {
        scope.spawn(|| node.propose("x").unwrap());
        eventually("it is committed", || {
            Some(node.status()).filter(|status| status.committed > status.applied)
        });
        let ticket = node.group().read_ticket();
        assert!(confirm(node, ticket, Duration::ZERO).is_err());
        node.machine.gate.open();
        confirm(node, ticket, TIMEOUT).unwrap();
        assert_eq!(node.machine.texts(), ["x"]);
    });
}

#[test]
fn either_follower_confirms_reads_while_its_raft_thread_is_blocked() {
    let cluster = Cluster::on_own_threads(3);
    let leader = cluster.leader();
    let first = cluster.follower();
    let followers = [first, cluster.follower_but(first)].map(|id| &cluster.nodes[&id]);
    let _blocked = followers.map(Node::block_core);
    for follower in followers {
        let _frozen = follower.block_control();
        eventually("a read is confirmed", || cluster.nodes[&leader].read_barrier().ok());
    }
}

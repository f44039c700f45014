//! Each bug injected in the log breaks a guarantee on a disk that loses unsynced writes. Without
//! the bug, the same scenario keeps it.
//!
//! This is a separate test binary, because an injected bug affects the entire process.

#[path = "files/node.rs"]
mod node;

use crate::node::{Node, body, records};
use commitlog::position::{LogIndex, LogOffset};
use commitlog::{Bug, CheckedRange, Fault, Loss, ReadMode, Reader, SimDisk};

/// A scenario that ends in a power failure. Returns whether the log kept its guarantees.
type Scenario = fn() -> bool;

/// Segments hold a dozen of these.
const LEN: usize = 300;

/// Reopens the log after a power failure.
fn found(disk: &SimDisk) -> Option<Node> {
    Node::open(&disk.after_crash(Loss::Unsynced)).ok()
}

fn has_all(disk: &SimDisk, count: u64) -> bool {
    found(disk).is_some_and(|node| node.all().is_ok_and(|all| all == records(1, 0..count, LEN)))
}

fn appended() -> bool {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..5, LEN)).unwrap();
    assert_eq!(node.outcomes.done(), [4]);
    has_all(&disk, 5)
}

/// Appends from the middle of the first segment into the next one.
fn rolled() -> bool {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..8, LEN)).unwrap();
    node.append(records(1, 8..30, LEN)).unwrap();
    assert_eq!(node.outcomes.done(), [7, 29]);
    has_all(&disk, 30)
}

fn voted() -> bool {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..2, LEN)).unwrap();
    node.vote(7).unwrap();
    assert_eq!(node.outcomes.failed().len(), 0);
    found(&disk).is_some_and(|node| node.log.state().vote == Some([7; 24]))
}

/// A read returns the written bytes or an error.
fn read_after_a_flip() -> bool {
    is_intact_after_a_flip(|reader, at, len| reader.bytes(at, len).ok())
}

fn range_read_after_a_flip() -> bool {
    is_intact_after_a_flip(|reader, at, len| {
        let range = CheckedRange::new(at, len, crc32fast::hash(&body(1, 0, LEN)));
        reader.ranges(&[range], ReadMode::Blocking).ok()??.pop()
    })
}

fn is_intact_after_a_flip(read: fn(&Reader, LogOffset, u32) -> Option<bytes::Bytes>) -> bool {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..30, LEN)).unwrap();
    let first = node.log.reader().frames(LogIndex(0)..LogIndex(1), 1).unwrap()[0].position;
    node.log.close_with(node.outcomes.named(0)).unwrap();
    node.drain();
    drop(node);
    disk.flip(&segment(&disk), usize::try_from(first.0).unwrap() + 9, 4);
    // The segment has successors, so recovery does not verify it.
    let node = Node::open(&disk).unwrap();
    read(&node.log.reader(), first, u32::try_from(LEN).unwrap())
        .is_none_or(|read| read == body(1, 0, LEN))
}

/// Corruption in synced data is an error, and truncates nothing.
fn opened_after_a_flip() -> bool {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..6, LEN)).unwrap();
    let third = node.log.reader().frames(LogIndex(2)..LogIndex(3), 1).unwrap()[0].position;
    node.vote(1).unwrap();
    drop(node);
    disk.flip(&segment(&disk), usize::try_from(third.0).unwrap() + 9, 4);
    match Node::open(&disk) {
        Ok(node) => node.all().is_ok_and(|all| all.len() == 6),
        Err(_) => true,
    }
}

/// An append whose sync failed is not acknowledged.
fn failed_sync() -> bool {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..2, LEN)).unwrap();
    node.log.append(records(1, 2..3, LEN), node.outcomes.named(2)).unwrap();
    // The write works, the sync does not.
    disk.fail_at(disk.calls() + 1, Fault::Eio);
    node.drain();
    let acked = if node.outcomes.done().contains(&2) { 3 } else { 2 };
    has_all(&disk, acked)
}

/// The first segment.
fn segment(disk: &SimDisk) -> String {
    disk.names().into_iter().find(|name| name.ends_with(".seg")).unwrap()
}

/// One test, because a process has one bug at most.
#[test]
fn every_bug_that_is_sown_in_the_log_breaks_a_promise() {
    let scenarios: [(Bug, Scenario); 8] = [
        (Bug::B02, appended),
        (Bug::B03, rolled),
        (Bug::B04, voted),
        (Bug::B20, read_after_a_flip),
        (Bug::B20, range_read_after_a_flip),
        (Bug::B21, opened_after_a_flip),
        (Bug::B22, failed_sync),
        (Bug::B25, rolled),
    ];
    for (bug, scenario) in scenarios {
        Bug::clear();
        assert!(scenario(), "without {}", bug.name());
        bug.inject();
        assert!(!scenario(), "{} was not caught", bug.name());
    }
    Bug::clear();
}

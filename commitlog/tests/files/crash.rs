//! Crashes at every call and every byte: no acknowledged entry is lost, no torn entry is read, and
//! the vote never regresses.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::node::{Node, record, records};
use commitlog::position::{LogId, LogIndex, LogOffset};
use commitlog::{Error, Fault, Loss, Record, SimDisk, Spans};

/// The state acknowledged before the crash.
#[derive(Default)]
struct Acknowledged {
    /// Entries that must survive.
    durable: Vec<Record>,
    /// Entries that may follow them.
    possible: Vec<Record>,
    vote: u8,
    next_vote: u8,
    purged: Option<LogId>,
}

/// Runs appends, rolls, votes, a truncation and a purge, until the disk fails.
fn run_workload(disk: &SimDisk) -> (Acknowledged, Option<Error>) {
    let mut acked = Acknowledged::default();
    let error = run_until_failure(disk, &mut acked).err();
    (acked, error)
}

fn run_until_failure(disk: &SimDisk, acked: &mut Acknowledged) -> Result<(), Error> {
    let mut node = Node::open(disk)?;
    vote(&mut node, acked, 1)?;
    append(&mut node, acked, records(1, 0..3, 200))?;
    append(&mut node, acked, records(1, 3..14, 400))?;
    vote(&mut node, acked, 2)?;
    append(&mut node, acked, records(2, 14..22, 400))?;
    cut(&mut node, acked, LogId::new(1, 8))?;
    append(&mut node, acked, records(3, 9..12, 700))?;
    node.log.set_committed(LogIndex(11));
    let upto = LogId::new(1, 6);
    node.log.purge_to(upto, node.outcomes.named(0))?;
    acked.purged = Some(upto);
    node.drain();
    failure(&node)?;
    node.log.remove(Spans::below(node.log.state().end), node.outcomes.named(0))?;
    node.drain();
    failure(&node)?;
    append(&mut node, acked, records(3, 12..30, 350))?;
    vote(&mut node, acked, 3)?;
    node.log.close_with(node.outcomes.named(0))?;
    node.drain();
    failure(&node)
}

fn failure(node: &Node) -> Result<(), Error> {
    node.outcomes.failed().into_iter().next().map_or(Ok(()), Err)
}

fn append(node: &mut Node, acked: &mut Acknowledged, records: Vec<Record>) -> Result<(), Error> {
    acked.possible.clone_from(&records);
    node.append(records)?;
    failure(node)?;
    acked.durable.append(&mut acked.possible);
    Ok(())
}

fn cut(node: &mut Node, acked: &mut Acknowledged, after: LogId) -> Result<(), Error> {
    let keep = usize::try_from(after.index.0 + 1).unwrap();
    acked.possible = acked.durable.split_off(keep);
    node.truncate(Some(after))?;
    failure(node)?;
    acked.possible.clear();
    Ok(())
}

fn vote(node: &mut Node, acked: &mut Acknowledged, vote: u8) -> Result<(), Error> {
    acked.next_vote = vote;
    node.vote(vote)?;
    failure(node)?;
    acked.vote = vote;
    Ok(())
}

/// Recovery must find every acknowledged entry, then a prefix of those in flight.
fn check(disk: &SimDisk, acked: &Acknowledged, case: &str) {
    let mut node = Node::open(disk).unwrap_or_else(|error| panic!("{case}: {error}"));
    let found = node.all().unwrap_or_else(|error| panic!("{case}: {error}"));
    let first = found.first().map_or(0, |record| record.log_id.index.0);
    let skipped = usize::try_from(first).unwrap().min(acked.durable.len());
    assert!(
        first == 0 || acked.purged.is_some_and(|purged| first <= purged.index.0 + 1),
        "{case}: starts at {first}"
    );
    let durable = &acked.durable[skipped..];
    assert!(found.len() >= durable.len(), "{case}: {} of {} left", found.len(), durable.len());
    assert_eq!(&found[..durable.len()], durable, "{case}");
    let rest = &found[durable.len()..];
    assert!(acked.possible.starts_with(rest), "{case}: {rest:?} was never appended");
    let voted = node.log.state().vote.map_or(0, |vote| vote[0]);
    assert!(
        voted == acked.vote || voted == acked.next_vote,
        "{case}: voted {voted}, promised {}",
        acked.vote
    );
    // The log must accept another entry, small enough to fit almost anywhere.
    let next = node.log.state().last.map_or(0, |last| last.index.0 + 1);
    let small = record(9, next, 8);
    node.append(vec![small.clone()]).unwrap_or_else(|error| panic!("{case}: {error}"));
    assert_eq!(node.outcomes.done(), [next], "{case}");
    let baseline = acked.durable.iter().chain(rest).cloned().chain([small]);
    assert_eq!(node.log.state().end, end_of(baseline.collect()), "{case}: replicas differ");
}

/// The end offset on a replica that got these entries and never crashed.
fn end_of(entries: Vec<Record>) -> LogOffset {
    static KNOWN: Mutex<BTreeMap<Vec<(LogId, usize)>, LogOffset>> = Mutex::new(BTreeMap::new());
    let sizes = entries.iter().map(|entry| (entry.log_id, entry.body.len())).collect();
    let mut known = KNOWN.lock().unwrap();
    *known.entry(sizes).or_insert_with(|| {
        let mut node = Node::open(&SimDisk::new()).unwrap();
        node.append(entries).unwrap();
        node.log.state().end
    })
}

fn losses() -> Vec<Loss> {
    let mut losses = vec![Loss::Nothing, Loss::Unsynced, Loss::Zeroed];
    losses.extend((0..12).map(|seed| Loss::Random { seed }));
    losses
}

#[test]
fn a_crash_at_any_call_loses_nothing_acknowledged() {
    let baseline = SimDisk::new();
    assert!(run_workload(&baseline).1.is_none());
    for call in 0..baseline.calls() {
        let disk = SimDisk::new();
        disk.fail_at(call, Fault::Crash);
        let (acked, _) = run_workload(&disk);
        for loss in losses() {
            check(&disk.after_crash(loss), &acked, &format!("call {call}, {loss:?}"));
        }
        for change in 0..disk.pending().len() {
            let loss = Loss::Only { change };
            check(&disk.after_crash(loss), &acked, &format!("call {call}, {loss:?}"));
        }
    }
}

#[test]
fn a_write_torn_at_any_byte_loses_nothing_acknowledged() {
    let baseline = SimDisk::new();
    run_workload(&baseline);
    for call in 0..baseline.calls() {
        let disk = SimDisk::new();
        disk.fail_at(call, Fault::Crash);
        let (acked, _) = run_workload(&disk);
        let pending = disk.pending();
        let Some(&len) = pending.last() else { continue };
        for bytes in 0..len {
            let loss = Loss::AfterPrefix { changes: pending.len() - 1, bytes };
            check(&disk.after_crash(loss), &acked, &format!("call {call}, {loss:?}"));
        }
    }
}

#[test]
fn a_second_crash_while_recovering_changes_nothing() {
    let mut disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..10, 300)).unwrap();
    node.log.append(records(1, 10..14, 300), node.outcomes.named(13)).unwrap();
    disk.fail_next(Fault::Crash);
    node.drain();
    drop(node);
    disk = disk.after_crash(Loss::Random { seed: 3 });
    let acked = Acknowledged {
        durable: records(1, 0..10, 300),
        possible: records(1, 10..14, 300),
        ..Acknowledged::default()
    };
    for call in 0..60 {
        let again = disk.after_crash(Loss::Nothing);
        again.fail_at(call, Fault::Crash);
        drop(Node::open(&again));
        for loss in [Loss::Unsynced, Loss::Nothing, Loss::Random { seed: call }] {
            check(&again.after_crash(loss), &acked, &format!("call {call}, {loss:?}"));
        }
    }
}

#[test]
fn an_io_error_at_any_call_is_reported_and_final() {
    let baseline = SimDisk::new();
    run_workload(&baseline);
    for call in 0..baseline.calls() {
        for fault in [Fault::Eio, Fault::Enospc] {
            let disk = SimDisk::new();
            disk.fail_at(call, fault);
            let (acked, error) = run_workload(&disk);
            // A failed preallocation may be retried later.
            if error.is_none() {
                continue;
            }
            let after = disk.after_crash(Loss::Unsynced);
            check(&after, &acked, &format!("call {call}, {fault:?}"));
        }
    }
}

#[test]
fn nothing_is_accepted_after_a_failed_sync() {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..2, 100)).unwrap();
    node.log.append(records(1, 2..3, 100), node.outcomes.named(2)).unwrap();
    // The write works, the sync does not.
    disk.fail_at(disk.calls() + 1, Fault::Eio);
    node.drain();
    assert_eq!(node.outcomes.done(), [1]);
    assert!(matches!(node.outcomes.failed()[0], Error::Io { action: "sync", .. }));
    let refused = node.append(records(1, 3..4, 100)).unwrap_err();
    assert!(matches!(refused, Error::Poisoned { .. }), "{refused}");
    assert!(matches!(node.vote(1).unwrap_err(), Error::Poisoned { .. }));
}

#[test]
fn nothing_is_accepted_after_a_disk_made_no_spare() {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..2, 100)).unwrap();
    disk.fail_next(Fault::Eio);
    let error = node.log.reserve(10 * 8192, 10).unwrap_err();
    assert!(matches!(error, Error::Io { .. }), "{error}");
    let refused = node.append(records(1, 2..3, 100)).unwrap_err();
    assert!(matches!(refused, Error::Poisoned { .. }), "{refused}");
    assert_eq!(node.all().unwrap(), records(1, 0..2, 100), "reads go on");
}

#[test]
fn a_full_disk_refuses_before_it_tears_and_recovers_with_space() {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    disk.set_capacity(Some(6 * 8192));
    let mut next = 0;
    let refused = loop {
        match node.append(records(1, next..next + 1, 500)) {
            Ok(()) => next += 1,
            Err(error) => break error,
        }
        assert!(next < 100, "the disk is never full");
    };
    assert!(refused.is_disk_full(), "{refused}");
    assert!(node.outcomes.failed().is_empty(), "nothing that was accepted failed");
    assert_eq!(node.all().unwrap(), records(1, 0..next, 500));
    node.vote(4).unwrap();
    disk.set_capacity(None);
    node.append(records(1, next..next + 20, 500)).unwrap();
    drop(node);
    assert_eq!(Node::open(&disk).unwrap().all().unwrap(), records(1, 0..next + 20, 500));
}

#[test]
fn a_flipped_bit_anywhere_is_noticed_or_harmless() {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    let all = records(1, 0..25, 300);
    node.append(all.clone()).unwrap();
    node.vote(5).unwrap();
    drop(node);
    for name in disk.names() {
        let len = disk.contents(&name).unwrap().len();
        for at in 0..len {
            let damaged = disk.after_crash(Loss::Nothing);
            damaged.flip(&name, at, 1 << (at % 8));
            let Ok(node) = Node::open(&damaged) else { continue };
            assert_eq!(node.log.state().vote, Some([5; 24]), "{name} byte {at}");
            let Ok(found) = node.all() else { continue };
            assert_eq!(found, all, "{name} byte {at}");
        }
    }
}

#[test]
fn damage_in_the_middle_names_its_place_and_is_no_end() {
    let disk = SimDisk::new();
    let mut node = Node::open(&disk).unwrap();
    node.append(records(1, 0..4, 300)).unwrap();
    let at = node.log.reader().frames(LogIndex(2)..LogIndex(3), 1).unwrap()[0].position;
    node.vote(1).unwrap();
    drop(node);
    disk.flip(
        &disk.names().into_iter().find(|name| name.ends_with(".seg")).unwrap(),
        usize::try_from(at.0).unwrap() + 5,
        4,
    );
    let error = Node::open(&disk).err().unwrap();
    let Error::Corrupt { segment, offset, expected, found, .. } = error else { panic!("{error}") };
    assert_eq!((segment.0, offset.0), (0, at.0 - 64));
    assert_ne!(expected, found);
}

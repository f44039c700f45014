//! Segments go from the middle of the log. No crash loses one that stays, and no lost file passes
//! for a gap.

use std::io::IoSlice;
use std::ops::Range;

use crate::node::{Node, record, records};
use commitlog::position::{LogId, LogIndex, LogOffset};
use commitlog::{
    CheckedRange, Disk, Error, Fault, Frame, Gap, Loss, ReadMode, Replacement, SimDisk, Spans,
    incoming_name, segment_name,
};

const SEGMENT: u64 = 8192;
/// Entries of 400 bytes in a segment.
const PER_SEGMENT: u64 = 8;
/// The entries of [`filled`]: nine full segments, and a part of the tenth.
const ENTRIES: u64 = 9 * PER_SEGMENT + 3;
const LAST: LogIndex = LogIndex(ENTRIES - 1);
/// These make a gap, a second one, join both, extend the result, and remove what lies before it.
const ROUNDS: [&[u64]; 5] = [&[2], &[4, 5], &[3], &[0, 7], &[1]];

fn base(segment: u64) -> LogOffset {
    LogOffset(segment * SEGMENT)
}

fn entries_of(segment: u64) -> Range<u64> {
    segment * PER_SEGMENT..ENTRIES.min((segment + 1) * PER_SEGMENT)
}

fn spans(segments: &[u64]) -> Spans {
    segments.iter().map(|&segment| base(segment)..base(segment + 1)).collect()
}

/// A committed log. It is reopened, so that reads reach the files.
fn filled(disk: &SimDisk) -> Node {
    let mut node = Node::open(disk).unwrap();
    node.append(records(1, 0..ENTRIES, 400)).unwrap();
    node.log.set_committed(LAST);
    node.vote(1).unwrap();
    drop(node);
    Node::open(disk).unwrap()
}

/// Purges and removes these segments, as Raft does.
fn release(node: &mut Node, segments: &[u64]) -> Result<(), Error> {
    let Some(removable) = node.log.removable(&spans(segments), LAST) else { return Ok(()) };
    node.log.purge_to(removable.purge, node.outcomes.named(0))?;
    node.log.remove(removable.segments, node.outcomes.named(0))?;
    node.drain();
    node.outcomes.failed().into_iter().next().map_or(Ok(()), Err)
}

/// A log of the segments 0, 1, 3, 6, 7, 8 and 9.
fn with_gaps(disk: &SimDisk) -> Node {
    let mut node = filled(disk);
    release(&mut node, &[2, 4, 5]).unwrap();
    node
}

fn names(disk: &SimDisk, suffix: &str) -> Vec<String> {
    disk.names().into_iter().filter(|name| name.ends_with(suffix)).collect()
}

fn frames(node: &Node, indexes: Range<u64>) -> Result<Vec<Frame>, Error> {
    node.log.reader().frames(LogIndex(indexes.start)..LogIndex(indexes.end), usize::MAX)
}

/// Asserts that each segment is whole or removed, and that one marker stands for each gap. Returns
/// the removed segments.
fn check(node: &Node, disk: &SimDisk, case: &str) -> Vec<u64> {
    let reader = node.log.reader();
    let (held, removed): (Vec<u64>, Vec<u64>) =
        (0..10).partition(|&segment| reader.has_segment(base(segment)));
    for &segment in &held {
        let found = frames(node, entries_of(segment)).unwrap().into_iter().map(|f| f.record);
        assert_eq!(found.collect::<Vec<_>>(), records(1, entries_of(segment), 400), "{case}");
    }
    assert_eq!(reader.removed(), spans(&removed), "{case}");
    assert_eq!(node.log.bytes(), node.log.state().end.0 - spans(&removed).bytes(), "{case}");

    let extents = reader.extents(LogId::new(1, LAST.0)).unwrap();
    let ends: Vec<_> = extents.iter().map(|extent| extent.last.index.0 + 1).collect();
    assert_eq!(ends, held.iter().map(|&segment| entries_of(segment).end).collect::<Vec<_>>());
    let markers: Vec<_> = Gap::between(&extents).iter().map(Gap::marker_name).collect();
    assert_eq!(names(disk, ".gap"), markers, "{case}");
    assert_eq!(names(disk, ".seg").len(), held.len(), "{case}");
    removed
}

fn losses(disk: &SimDisk) -> Vec<Loss> {
    let mut losses = vec![Loss::Nothing, Loss::Unsynced, Loss::Zeroed];
    losses.extend((0..8).map(|seed| Loss::Random { seed }));
    losses.extend((0..disk.pending().len()).map(|change| Loss::Only { change }));
    losses
}

#[test]
fn a_read_in_a_gap_fails_like_one_before_the_log() {
    let disk = SimDisk::new();
    let mut node = filled(&disk);
    let all = frames(&node, 0..ENTRIES).unwrap();
    release(&mut node, &[0, 2, 4, 5]).unwrap();
    assert_eq!(check(&node, &disk, "released"), [0, 2, 4, 5]);

    let reader = node.log.reader();
    for (index, frame) in (0..).zip(&all) {
        let range = [CheckedRange::new(frame.position, 400, frame.record.body_crc)];
        let start = LogOffset(frame.position.0 - 64);
        let reads = [
            frames(&node, index..index + 1).map(drop),
            reader.bytes(frame.position, 400).map(drop),
            reader.ranges(&range, ReadMode::Blocking).map(drop),
            reader.chunk(&(start..start + 464), 1000).map(drop),
        ];
        let continues_at = match index / PER_SEGMENT {
            0 => Some(entries_of(1).start),
            2 => Some(entries_of(3).start),
            4 | 5 => Some(entries_of(6).start),
            _ => None,
        };
        for read in reads {
            match read {
                Ok(()) => assert_eq!(continues_at, None, "entry {index}"),
                Err(Error::Purged { first }) => assert_eq!(Some(first.0), continues_at),
                Err(error) => panic!("entry {index}: {error}"),
            }
        }
    }
    assert_eq!(frames(&node, 10..ENTRIES).unwrap(), all[10..16], "a read ends at a gap");
    assert!(matches!(reader.scrub(base(2)), Err(Error::Missing { .. })));
    assert_eq!(reader.sealed(), [1, 3, 6, 7, 8].map(base));
}

#[test]
fn a_crash_at_any_call_of_a_removal_loses_only_released_segments() {
    let prepared = SimDisk::new();
    drop(filled(&prepared));
    // Returns the number of completed rounds.
    let run = |disk: &SimDisk| {
        let Ok(mut node) = Node::open(disk) else { return 0 };
        ROUNDS.iter().take_while(|segments| release(&mut node, segments).is_ok()).count()
    };
    let baseline = prepared.after_crash(Loss::Nothing);
    assert_eq!(run(&baseline), ROUNDS.len());

    for (call, fault) in (0..baseline.calls())
        .flat_map(|call| [Fault::Crash, Fault::Eio, Fault::Enospc].map(|fault| (call, fault)))
    {
        let disk = prepared.after_crash(Loss::Nothing);
        disk.fail_at(call, fault);
        let completed = run(&disk);
        let promised = ROUNDS[..completed].concat();
        let allowed = ROUNDS[..ROUNDS.len().min(completed + 1)].concat();

        for loss in losses(&disk) {
            let case = format!("call {call}, {fault:?}, {loss:?}");
            let after = disk.after_crash(loss);
            let mut node = Node::open(&after).unwrap_or_else(|error| panic!("{case}: {error}"));
            let removed = check(&node, &after, &case);
            assert!(promised.iter().all(|segment| removed.contains(segment)), "{case}");
            assert!(removed.iter().all(|segment| allowed.contains(segment)), "{case}");

            release(&mut node, &ROUNDS.concat()).unwrap();
            assert_eq!(check(&node, &after, &case), [0, 1, 2, 3, 4, 5, 7], "{case}");
        }
    }
}

#[test]
fn a_lost_segment_is_named_and_never_taken_for_a_gap() {
    let disk = SimDisk::new();
    let mut node = filled(&disk);
    let mut held: Vec<u64> = (0..10).collect();
    for segments in ROUNDS.into_iter().chain([&[8][..]]) {
        release(&mut node, segments).unwrap();
        held.retain(|segment| !segments.contains(segment));

        for &segment in &held {
            let damaged = disk.after_crash(Loss::Nothing);
            let name = segment_name(base(segment));
            damaged.lose(&name);
            let error = Node::open(&damaged).err().unwrap_or_else(|| panic!("{name} of {held:?}"));
            let is_named = matches!(&error, Error::Missing { file } if *file == name);
            assert!(is_named, "{name} of {held:?}: {error}");
        }
    }
}

#[test]
fn a_gap_without_its_marker_is_corruption() {
    let disk = SimDisk::new();
    drop(with_gaps(&disk));
    disk.lose(&names(&disk, ".gap")[1]);

    let error = Node::open(&disk).err().unwrap();
    assert!(matches!(&error, Error::Missing { file } if *file == segment_name(base(4))), "{error}");
}

#[test]
fn only_a_log_that_has_had_a_gap_gets_version_3() {
    let disk = SimDisk::new();
    let version_and_start = || {
        let slot = disk.contents("hardstate").unwrap();
        (slot[8..12].to_vec(), slot[160..168].to_vec())
    };
    let mut node = filled(&disk);
    release(&mut node, &[0]).unwrap();
    assert_eq!(version_and_start(), (vec![1, 0, 0, 0], vec![0; 8]));

    release(&mut node, &[2]).unwrap();
    assert_eq!(version_and_start(), (vec![3, 0, 0, 0], vec![0, 0x20, 0, 0, 0, 0, 0, 0]));
    assert_eq!(names(&disk, ".gap"), ["00000000000000016384-00000000000000024576-1-15.gap"]);
}

#[test]
fn a_segment_stays_while_it_is_pinned_or_not_purged() {
    let disk = SimDisk::new();
    let mut node = filled(&disk);
    let remove = |node: &mut Node| {
        node.log.remove(spans(&[2, 4, 9]), node.outcomes.named(0)).unwrap();
        node.drain();
        check(node, &disk, "removed")
    };
    assert_eq!(node.log.removable(&spans(&[2]), LogIndex(entries_of(2).end - 1)), None);
    assert_eq!(remove(&mut node), []);

    let pin = node.log.pin();
    node.log.purge_to(LogId::new(1, entries_of(4).end - 2), node.outcomes.named(0)).unwrap();
    assert_eq!(remove(&mut node), []);
    drop(pin);
    assert_eq!(remove(&mut node), [2]);

    node.log.purge_to(LogId::new(1, LAST.0), node.outcomes.named(0)).unwrap();
    assert_eq!(remove(&mut node), [2, 4], "the last segment always stays");
}

#[test]
fn a_pin_lets_go_of_what_it_has_released_but_causes_no_first_gap() {
    let disk = SimDisk::new();
    let mut node = filled(&disk);
    let remove = |node: &mut Node, dead: &[u64]| {
        release(node, dead).unwrap();
        check(node, &disk, "removed")
    };
    let pin = node.log.pin();
    pin.release(&spans(&[0, 2, 4, 7]));
    assert_eq!(remove(&mut node, &[0, 1, 2]), [0]);

    // A live segment is the reason for this gap.
    assert_eq!(remove(&mut node, &[4]), [0, 4]);
    assert_eq!(remove(&mut node, &[6, 7, 8]), [0, 4, 7]);

    let second = node.log.pin();
    pin.release(&spans(&[6, 8]));
    second.release(&spans(&[8]));
    assert_eq!(remove(&mut node, &[6, 8]), [0, 4, 7, 8]);
}

#[test]
fn the_segment_before_a_gap_is_repaired() {
    let source = with_gaps(&SimDisk::new());
    let disk = SimDisk::new();
    let mut node = with_gaps(&disk);
    disk.flip(&segment_name(base(3)), 5000, 1);
    assert!(matches!(frames(&node, entries_of(3)), Err(Error::Corrupt { .. })));

    let extent = source.log.reader().extents(LogId::new(1, LAST.0)).unwrap()[2];
    let copy = node.log.begin_repair(extent).unwrap();
    copy.write(0, &source.log.reader().raw(extent.base, 0, extent.len).unwrap()).unwrap();
    node.log.repair(copy.finish().unwrap(), node.outcomes.named(1)).unwrap();
    node.drain();
    assert_eq!(check(&node, &disk, "repaired"), [2, 4, 5]);
}

/// Stages the log of `from` on `disk`, and replaces the log there with it.
fn replace_with(from: &Node, disk: &SimDisk) -> Option<()> {
    let mut node = Node::open(disk).ok()?;
    let last = LogId::new(1, LAST.0);
    let extents = from.log.reader().extents(last).unwrap();
    for extent in &extents {
        let file = disk.create(&incoming_name(extent.base)).ok()?;
        file.preallocate(SEGMENT).ok()?;
        let bytes = from.log.reader().raw(extent.base, 0, extent.len).unwrap();
        file.write_at(&mut [IoSlice::new(&bytes)], 0).ok()?;
        file.sync_data().ok()?;
    }
    disk.sync_dir().ok()?;

    let end = from.log.state().end;
    let with = Replacement { first: extents[0].base, end, last, gaps: Gap::between(&extents) };
    node.log.replace(with, node.outcomes.named(1)).ok()?;
    node.drain();
    node.outcomes.failed().is_empty().then_some(())
}

/// The old log has a gap where the new one has a segment, and an uncommitted tail in a new gap.
#[test]
fn a_crash_at_any_call_of_a_replacement_leaves_the_old_gaps_or_the_new_ones() {
    let from = with_gaps(&SimDisk::new());
    let prepared = SimDisk::new();
    let mut old = Node::open(&prepared).unwrap();
    old.append(records(1, 0..30, 400)).unwrap();
    old.append(records(2, 30..36, 400)).unwrap();
    release(&mut old, &[1]).unwrap();
    drop(old);

    let baseline = prepared.after_crash(Loss::Nothing);
    assert_eq!(replace_with(&from, &baseline), Some(()));
    for call in 0..=baseline.calls() {
        let disk = prepared.after_crash(Loss::Nothing);
        disk.fail_at(call, Fault::Crash);
        let is_finished = replace_with(&from, &disk).is_some();

        for loss in losses(&disk) {
            let case = format!("call {call}, {loss:?}");
            let after = disk.after_crash(loss);
            let mut node = Node::open(&after).unwrap_or_else(|error| panic!("{case}: {error}"));
            assert!(names(&after, "in").is_empty(), "{case}: {:?}", after.names());

            if node.log.state().last == Some(LogId::new(2, 35)) {
                assert!(!is_finished, "{case}: the new log is gone");
                assert_eq!(node.log.reader().removed(), spans(&[1]), "{case}");
                assert_eq!(node.all().unwrap().len(), 20, "{case}");
                continue;
            }
            assert_eq!(check(&node, &after, &case), [2, 4, 5], "{case}");
            assert_eq!(node.log.state().purged, Some(LogId::new(1, entries_of(5).end - 1)));
            node.append(vec![record(1, ENTRIES, 400)]).unwrap();
        }
    }
}

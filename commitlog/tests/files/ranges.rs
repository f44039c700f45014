//! Reads of ranges that have their own checksums.

use bytes::Bytes;
use commitlog::position::{LogIndex, LogOffset};
use commitlog::{
    CheckedRange, CommitLog, Config, Error, FileDisk, ReadMode, Reader, SimDisk, segment_name,
};

use crate::node::{Node, Outcomes, config, identity, records};

/// Both halves of each body.
fn halves(reader: &Reader) -> Vec<(CheckedRange, Bytes)> {
    let frames = reader.frames(LogIndex(0)..LogIndex(u64::MAX), usize::MAX).unwrap();
    let halves = frames.iter().flat_map(|frame| {
        let len = frame.record.body.len() / 2;
        [0, len].map(|at| {
            let bytes = frame.record.body.slice(at..at + len);
            let len = len.try_into().unwrap();
            let crc = crc32fast::hash(&bytes);
            (CheckedRange::new(frame.position + at as u64, len, crc), bytes)
        })
    });
    halves.collect()
}

fn read<'a>(
    reader: &Reader,
    wanted: impl IntoIterator<Item = &'a (CheckedRange, Bytes)>,
) -> Result<(), Error> {
    let (ranges, expected): (Vec<_>, Vec<_>) = wanted.into_iter().cloned().unzip();
    assert_eq!(reader.ranges(&ranges, ReadMode::Blocking)?, Some(expected));
    Ok(())
}

fn filled(disk: &SimDisk) -> Node {
    let mut node = Node::open_with(disk, Config { tail_cache_bytes: 2000, ..config() }).unwrap();
    node.append(records(1, 0..40, 400)).unwrap();
    node
}

#[test]
fn ranges_are_read_in_any_order_across_segments_and_the_cached_tail() {
    let node = filled(&SimDisk::new());
    let reader = node.log.reader();
    let all = halves(&reader);
    (1..6).for_each(|step| read(&reader, all.iter().step_by(step)).unwrap());
    read(&reader, all.iter().rev()).unwrap();
    read(&reader, [0, 79, 1, 1, 40, 2].map(|index| &all[index])).unwrap();

    let cached = |index: usize| reader.ranges(&[all[index].0], ReadMode::CachedOnly).unwrap();
    assert_eq!((cached(0), cached(79)), (None, Some(vec![all[79].1.clone()])));
    let beyond = [CheckedRange::new(reader.state().end, 1, 0)];
    assert!(matches!(reader.ranges(&beyond, ReadMode::Blocking), Err(Error::OutOfRange { .. })));
}

#[test]
fn corruption_fails_every_read_of_its_range_and_no_other() {
    let disk = SimDisk::new();
    let node = filled(&disk);
    let reader = node.log.reader();
    let all = halves(&reader);
    let first = reader.frames(LogIndex(0)..LogIndex(1), 1).unwrap()[0].position;
    read(&reader, &all).unwrap();
    disk.flip(&segment_name(LogOffset(0)), usize::try_from(first.0).unwrap() + 9, 4);
    assert!(matches!(read(&reader, &all), Err(Error::Corrupt { segment: LogOffset(0), .. })));
    read(&reader, &all[1..]).unwrap();
}

/// The bytes and the system calls that this thread reads during `work`, including one report.
fn reads_of(work: impl FnOnce()) -> [u64; 2] {
    let counters = || {
        let report = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        let value =
            |name| report.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
        ["rchar: ", "syscr: "].map(|name| value(name).unwrap())
    };
    let before = counters();
    work();
    let after = counters();
    [after[0] - before[0], after[1] - before[1]]
}

#[test]
fn only_the_wanted_bytes_are_read_and_neighbours_share_a_call() {
    let dir = tempfile::tempdir().unwrap();
    let config =
        Config { tail_cache_bytes: 0, max_body: 4096, ..Config::with_segment_size(4 << 20) };
    let disk = FileDisk::new(dir.path()).unwrap();
    let (log, mut writer, _) = CommitLog::open_without_thread(config, disk, identity()).unwrap();
    log.append(records(1, 0..512, 2048), Outcomes::default().named(0)).unwrap();
    while writer.step() {}
    let reader = log.reader();
    let all = halves(&reader);

    let [bytes, _] = reads_of(|| read(&reader, all.iter().step_by(32)).unwrap());
    assert!((32 << 10..33 << 10).contains(&bytes), "{bytes}");
    let [_, calls] = reads_of(|| read(&reader, &all).unwrap());
    assert!(calls < 10, "{calls}");
}

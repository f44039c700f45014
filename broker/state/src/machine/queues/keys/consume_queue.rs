//! Consume queue records, which map queue offsets to log positions.
//!
//! ```text
//! key    topic id 4 | queue 4 | last offset of the run 8
//! value  entry 28 * n:  position 8 | length 4 | tag hash 8 | visible time 8
//!    or  01 | entry 32 * n:  the same | CRC-32 of the message 4, or 0
//! ```
//! The second layout (feature level 6) is recognised by its odd length.
//!
//! Entries written together share a record: a run of up to [`RUN_MAX`]. A run is keyed by its last
//! offset, so the first key at or after an offset belongs to the run that contains it. The runs of
//! a queue are contiguous. Run boundaries depend on how commands were batched, and are not
//! observable.

use std::num::NonZeroU32;
use std::ops::{ControlFlow, Range};

use bytes::{Buf, BufMut};
use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp};

use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt};

/// Maximum entries per record: 4 KiB, half a block of the store.
pub(crate) const RUN_MAX: usize = 128;

const ENTRY: usize = 28;
const CHECKED_ENTRY: usize = ENTRY + 4;
/// The first byte of a run with checksums.
const CHECKED: u8 = 1;
const RECORD: &str = "consume queue";

/// A consume queue entry: the location and metadata of one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Position of the message in the log.
    pub position: LogOffset,
    pub len: u32,
    /// 0 for a message without a tag.
    pub tag_hash: u64,
    /// When the message entered the queue, in log time. Never decreases along a queue.
    pub visible: Timestamp,
}

/// The CRC-32 of a stored message. Without one, a read verifies the log entries around the message.
pub type Checksum = Option<NonZeroU32>;

/// In the queue field of a timer or a half message: a checksum follows that field.
const HAS_CHECKSUM: u32 = 1 << 30;

/// Writes the queue field of a message that is in no queue yet, and the checksum for its entry.
pub(crate) fn put_queue_and_checksum(out: &mut Vec<u8>, queue: u32, checksum: Checksum) {
    out.put_u32(queue | checksum.map_or(0, |_| HAS_CHECKSUM));
    if let Some(checksum) = checksum {
        out.put_u32(checksum.get());
    }
}

/// `None` if the input is truncated.
pub(crate) fn take_queue_and_checksum(input: &mut &[u8]) -> Option<(u32, Checksum)> {
    let queue = input.try_get_u32().ok()?;
    let checksum = if queue & HAS_CHECKSUM == 0 { 0 } else { input.try_get_u32().ok()? };
    Some((queue & !HAS_CHECKSUM, NonZeroU32::new(checksum)))
}

/// An entry with the checksum of its message.
pub(crate) type CheckedEntry = (Entry, Checksum);

/// Entries with consecutive offsets, as they are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Run<'a> {
    first: QueueOffset,
    bytes: &'a [u8],
    entry_bytes: usize,
}

impl Run<'_> {
    /// The entries at `offset` and after.
    pub(crate) fn entries_from(
        &self,
        offset: QueueOffset,
    ) -> impl Iterator<Item = (QueueOffset, Entry)> + '_ {
        let offsets = (self.first.max(offset).0..).map(QueueOffset);
        offsets.zip(self.checked_from(offset).map(|(entry, _)| entry))
    }

    pub(crate) fn first(&self) -> QueueOffset {
        self.first
    }

    /// The entries at `offset` and after, with their checksums.
    pub(crate) fn checked_from(&self, offset: QueueOffset) -> impl Iterator<Item = CheckedEntry> {
        let skipped = offset.0.saturating_sub(self.first.0);
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
        self.bytes.chunks_exact(self.entry_bytes).skip(skipped).map(parse_entry)
    }
}

/// Like [`put_checked`], without checksums.
#[cfg(test)]
pub(crate) fn put<'a>(
    batch: &mut Batch,
    topic: TopicId,
    queue: QueueId,
    first: QueueOffset,
    entries: impl Iterator<Item = &'a Entry>,
) {
    let entries: Vec<_> = entries.map(|entry| (*entry, None)).collect();
    put_checked(batch, topic, queue, first, &entries);
}

/// Writes consecutive entries, starting at offset `first`. A run without any checksum has the
/// shorter layout.
pub(crate) fn put_checked(
    batch: &mut Batch,
    topic: TopicId,
    queue: QueueId,
    first: QueueOffset,
    entries: &[CheckedEntry],
) {
    let mut end = first.0;
    let mut value = Vec::with_capacity(1 + entries.len().min(RUN_MAX) * CHECKED_ENTRY);
    for run in entries.chunks(RUN_MAX) {
        let checked = run.iter().any(|(_, checksum)| checksum.is_some());
        value.clear();
        value.extend(checked.then_some(CHECKED));
        for (entry, checksum) in run {
            put_entry(&mut value, entry);
            if checked {
                value.put_u32(checksum.map_or(0, NonZeroU32::get));
            }
        }
        end += run.len() as u64;
        batch.put(Family::Queue, &key(topic, queue, QueueOffset(end - 1)), &value);
    }
}

/// Visits the runs of a queue, starting with the one that contains `from`, until `visit` breaks.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn scan(
    kv: &dyn Kv,
    topic: TopicId,
    queue: QueueId,
    from: QueueOffset,
    mut visit: impl FnMut(Run<'_>) -> ControlFlow<()>,
) -> Result<(), Error> {
    let below = key(topic, queue, QueueOffset(u64::MAX));
    kv.scan(Family::Queue, &key(topic, queue, from), &below, &mut |key, value| {
        let run = parse(key, value).map_err(|problem| corrupt(RECORD, problem, key))?;
        Ok(visit(run))
    })
}

/// Deletes every stored run of a queue.
pub(crate) fn delete_all(
    kv: &dyn Kv,
    batch: &mut Batch,
    topic: TopicId,
    queue: QueueId,
) -> Result<(), Error> {
    let [from, below] = [0, u64::MAX].map(|offset| key(topic, queue, QueueOffset(offset)));
    kv.scan(Family::Queue, &from, &below, &mut |key, _| {
        batch.delete(Family::Queue, key);
        Ok(ControlFlow::Continue(()))
    })
}

/// Rewrites the run that contains the first of `offsets` with the entries' new positions. Returns
/// how many of `offsets` are in that run. `offsets` must ascend.
///
/// # Errors
/// The store cannot be read, holds a corrupt record, or no run holds the offset.
pub(crate) fn relocate(
    kv: &dyn Kv,
    batch: &mut Batch,
    (topic, queue): (TopicId, QueueId),
    offsets: &[(QueueOffset, LogOffset)],
) -> Result<usize, Error> {
    let Some((from, _)) = offsets.first() else { return Ok(0) };
    let mut done = 0;
    let mut new = None;
    let below = key(topic, queue, QueueOffset(u64::MAX));
    kv.scan(Family::Queue, &key(topic, queue, *from), &below, &mut |key, value| {
        let run = parse(key, value).map_err(|problem| corrupt(RECORD, problem, key))?;
        let mut changed = value.to_vec();
        for (offset, position) in offsets {
            let at = offset.0.checked_sub(run.first.0).and_then(|n| usize::try_from(n).ok());
            let place = at
                .map(|at| value.len() - run.bytes.len() + at * run.entry_bytes)
                .filter(|place| *place < changed.len());
            let Some(place) = place else { break };
            changed[place..place + 8].copy_from_slice(&position.0.to_be_bytes());
            done += 1;
        }
        new = Some((key.to_vec(), changed));
        Ok(ControlFlow::Break(()))
    })?;
    match new {
        Some((key, value)) if done > 0 => batch.put(Family::Queue, &key, &value),
        Some(_) | None => {
            return Err(corrupt(RECORD, "an entry is missing", &key(topic, queue, *from)));
        }
    }
    Ok(done)
}

/// The key of the run that ends at this offset.
pub(crate) fn key(topic: TopicId, queue: QueueId, last: QueueOffset) -> [u8; 16] {
    let mut key = [0; 16];
    key[..4].copy_from_slice(&topic.0.to_be_bytes());
    key[4..8].copy_from_slice(&queue.0.to_be_bytes());
    key[8..].copy_from_slice(&last.0.to_be_bytes());
    key
}

fn parse<'a>(key: &[u8], value: &'a [u8]) -> Result<Run<'a>, &'static str> {
    let last = key.get(8..).and_then(|k| k.try_into().ok()).ok_or("key has a wrong length")?;
    let (bytes, entry_bytes) = match value {
        [CHECKED, entries @ ..] if value.len() % 2 == 1 => (entries, CHECKED_ENTRY),
        entries => (entries, ENTRY),
    };
    if bytes.is_empty() || !bytes.len().is_multiple_of(entry_bytes) {
        return Err("value is no sequence of entries");
    }
    let before = (bytes.len() / entry_bytes - 1) as u64;
    let first = u64::from_be_bytes(last).checked_sub(before).ok_or("more entries than offsets")?;
    Ok(Run { first: QueueOffset(first), bytes, entry_bytes })
}

fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    out.put_u64(entry.position.0);
    out.put_u32(entry.len);
    out.put_u64(entry.tag_hash);
    out.put_u64(entry.visible.0);
}

fn parse_entry(mut bytes: &[u8]) -> CheckedEntry {
    let entry = Entry {
        position: LogOffset(bytes.get_u64()),
        len: bytes.get_u32(),
        tag_hash: bytes.get_u64(),
        visible: Timestamp(bytes.get_u64()),
    };
    (entry, bytes.try_get_u32().ok().and_then(NonZeroU32::new))
}

/// One entry of a queue.
pub type EntryKey = (TopicId, QueueId, QueueOffset);

/// Deletes the runs that end at one of these offsets.
pub(crate) fn delete(batch: &mut Batch, topic: TopicId, queue: QueueId, ends: Range<QueueOffset>) {
    let [from, below] = [ends.start, ends.end].map(|offset| key(topic, queue, offset));
    batch.delete_range(Family::Queue, &from, &below);
}

/// The key of a record that belongs to an entry: `prefix | topic id 4 | queue 4 | offset 8`.
pub(crate) fn entry_key(prefix: u8, entry: EntryKey) -> [u8; 17] {
    let (topic, queue, offset) = entry;
    let mut key = [prefix; 17];
    key[1..5].copy_from_slice(&topic.0.to_be_bytes());
    key[5..9].copy_from_slice(&queue.0.to_be_bytes());
    key[9..].copy_from_slice(&offset.0.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::memory::Memory;

    fn entry(n: u64) -> Entry {
        let len = u32::try_from(n % 1000).unwrap();
        Entry { position: LogOffset(n), len, tag_hash: n * 3, visible: Timestamp(n + 7) }
    }

    fn written(runs: &[u64]) -> Memory {
        let kv = Memory::new();
        let mut batch = Batch::default();
        let mut next = 0;
        for len in runs {
            let entries: Vec<_> = (next..next + len).map(entry).collect();
            put(&mut batch, TopicId(1), QueueId(2), QueueOffset(next), entries.iter());
            next += len;
        }
        kv.write(&batch).unwrap();
        kv
    }

    /// Entries of queue 2 from an offset on, and the longest run among them.
    fn read(kv: &Memory, from: u64) -> (Vec<(u64, Entry)>, usize) {
        let mut found = vec![];
        let mut longest = 0;
        scan(kv, TopicId(1), QueueId(2), QueueOffset(from), |run| {
            longest = longest.max(run.entries_from(run.first).count());
            found.extend(run.entries_from(QueueOffset(from)).map(|(offset, e)| (offset.0, e)));
            ControlFlow::Continue(())
        })
        .unwrap();
        (found, longest)
    }

    proptest! {
        #[test]
        fn every_offset_is_found_however_entries_are_grouped(
            runs in prop::collection::vec(1..200_u64, 1..5),
        ) {
            let kv = written(&runs);
            let max = runs.iter().sum::<u64>();
            for from in 0..=max {
                let (found, longest) = read(&kv, from);
                prop_assert_eq!(found, (from..max).map(|n| (n, entry(n))).collect::<Vec<_>>());
                prop_assert!(longest <= RUN_MAX);
            }
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(key: Vec<u8>, value: Vec<u8>) {
            let _either_way = parse(&key, &value);
        }
    }

    #[test]
    fn carried_entries_change_their_position_and_nothing_else() {
        let kv = written(&[3, 200, 1]);
        let mut batch = Batch::default();
        let all = [2, 3, 4, 150, 203].map(|n| (QueueOffset(n), LogOffset(9000 + n)));
        let mut left = &all[..];
        while !left.is_empty() {
            let done = relocate(&kv, &mut batch, (TopicId(1), QueueId(2)), left).unwrap();
            left = &left[done..];
        }
        kv.write(&batch).unwrap();
        let expected: Vec<_> = (0..204).map(|n| (n, entry(n))).collect();
        let moved = |(n, entry): (u64, Entry)| match all.iter().find(|(offset, _)| offset.0 == n) {
            Some((_, position)) => (n, Entry { position: *position, ..entry }),
            None => (n, entry),
        };
        let expected: Vec<_> = expected.into_iter().map(moved).collect();
        assert_eq!(read(&kv, 0).0, expected);
        let beyond = [(QueueOffset(204), LogOffset(1))];
        assert!(relocate(&kv, &mut batch, (TopicId(1), QueueId(2)), &beyond).is_err());
    }

    #[test]
    fn a_scan_stays_in_its_queue() {
        let kv = written(&[3]);
        let mut batch = Batch::default();
        put(&mut batch, TopicId(1), QueueId(3), QueueOffset(0), [entry(9)].iter());
        kv.write(&batch).unwrap();
        assert_eq!(read(&kv, 1).0, [(1, entry(1)), (2, entry(2))]);
    }

    #[test]
    fn golden() {
        let expected = [0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3];
        assert_eq!(key(TopicId(1), QueueId(2), QueueOffset(3)), expected);
        let mut value = vec![];
        let entry = Entry { position: LogOffset(1), len: 2, tag_hash: 3, visible: Timestamp(4) };
        put_entry(&mut value, &entry);
        let mut expected = vec![0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 2];
        expected.extend([0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4]);
        assert_eq!(value, expected);
    }

    #[test]
    fn golden_with_checksums() {
        let entry = Entry { position: LogOffset(1), len: 2, tag_hash: 3, visible: Timestamp(4) };
        let entries = [(entry, NonZeroU32::new(0xa1b2_c3d4)), (entry, None)];
        let mut batch = Batch::default();
        put_checked(&mut batch, TopicId(1), QueueId(2), QueueOffset(3), &entries);
        let (key, value) = batch.bytes.split_at(16);
        let fields = "00000000000000010000000200000000000000030000000000000004";
        assert_eq!(hex::encode(value), format!("01{fields}a1b2c3d4{fields}00000000"));
        assert!(parse(key, value).unwrap().checked_from(QueueOffset(3)).eq(entries));

        batch.clear();
        put_checked(&mut batch, TopicId(1), QueueId(2), QueueOffset(3), &entries[1..]);
        assert_eq!(hex::encode(&batch.bytes[16..]), fields);
    }
}

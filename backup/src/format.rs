//! The names and contents of a backup's objects.

use std::ops::Range;

use commitlog::{EntryInfo, Spans, position::LogOffset};
use prost::Message;
use proto::{backup_rpc::File, framed::Kind, standby::epoch_of};

pub(crate) const HEAD: &str = "HEAD";
pub(crate) const MANIFESTS: &str = "manifest";
pub(crate) const STATE: &str = "state";
pub(crate) const LOG: &str = "log";

pub(crate) const HEAD_KIND: Kind = Kind { magic: *b"RMQE", version: 1 };
/// Only a manifest with [`Manifest::released`] is written as version 2.
pub(crate) const MANIFEST_KIND: Kind = Kind { magic: *b"RMQG", version: 2 };

/// Size of a state file's parts, and the usual maximum of a log chunk.
pub(crate) const PART_BYTES: u64 = 8 << 20;

/// The index of a backup's contents. Times are log time, in ms since the epoch.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Head {
    #[prost(uint64, tag = "1")]
    pub(crate) started: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) end: End,
    /// Oldest first.
    #[prost(message, repeated, tag = "3")]
    pub(crate) generations: Vec<Generation>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) predecessors: Vec<Predecessor>,
    /// How often a leader rewrites this object, in ms.
    #[prost(uint64, tag = "5")]
    pub(crate) interval: u64,
    /// Until its first snapshot: the backups that hold the start of its log. The first also holds
    /// its generations.
    #[prost(message, repeated, tag = "6")]
    pub(crate) bases: Vec<Base>,
    /// The Raft addresses of the broker group. Earlier releases have them only in manifests.
    #[prost(string, repeated, tag = "7")]
    pub(crate) members: Vec<String>,
    /// The broker group has stored no message since it was restored.
    #[prost(bool, tag = "8")]
    pub(crate) unused: bool,
    /// Backups with entries that this broker group had committed, and has lost.
    #[prost(string, repeated, tag = "9")]
    pub(crate) diverged: Vec<String>,
    /// The failovers before the history that it belongs to.
    #[prost(uint64, tag = "10")]
    pub(crate) epoch: u64,
}

impl Head {
    /// A head that was rebuilt from the manifests has only their terms.
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.max(epoch_of(self.end.entry.term))
    }

    /// How far the log continues after a generation.
    pub(crate) fn end_of(&self, generation: &Generation) -> End {
        let end = generation.gap.unwrap_or(self.end);
        End { time: end.time.max(generation.time), ..end }
    }

    /// The time of the latest restore point.
    pub(crate) fn latest(&self) -> Option<u64> {
        self.generations.last().map(|generation| self.end_of(generation).time)
    }
}

/// The end of a contiguous run of the log.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct End {
    #[prost(message, required, tag = "1")]
    pub(crate) entry: Entry,
    /// Every entry stamped up to this time is included.
    #[prost(uint64, tag = "2")]
    pub(crate) time: u64,
}

/// Identifies an entry, also among logs that diverged after a restore.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) stamp: u64,
    #[prost(fixed32, tag = "4")]
    pub(crate) body_crc: u32,
    /// The log offset after it; 0 if there is no entry.
    #[prost(uint64, tag = "5")]
    pub(crate) end: u64,
}

impl From<EntryInfo> for Entry {
    fn from(EntryInfo { log_id, stamp, body_crc, end, .. }: EntryInfo) -> Self {
        Entry { term: log_id.term.0, index: log_id.index.0, stamp, body_crc, end: end.0 }
    }
}

/// A snapshot of the state, and the log that it refers to.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Generation {
    /// The state is as of this entry, whose term is that of the leader that uploaded it.
    #[prost(message, required, tag = "1")]
    pub(crate) entry: Entry,
    /// Its earliest restore point.
    #[prost(uint64, tag = "2")]
    pub(crate) time: u64,
    /// The base of the first segment that it needs.
    #[prost(uint64, tag = "3")]
    pub(crate) log_start: u64,
    /// Where its log ends, if the following segments were purged before they were uploaded.
    #[prost(message, optional, tag = "4")]
    pub(crate) gap: Option<End>,
}

impl Generation {
    pub(crate) fn manifest_name(&self) -> String {
        format!("{MANIFESTS}/{:020}-{:020}", self.entry.term, self.entry.index)
    }

    /// The names and lengths of a state file's parts.
    pub(crate) fn parts(&self, file: &File) -> impl Iterator<Item = (String, u64)> + use<> {
        let name = format!("{STATE}/{}-{}", self.entry.term, proto::backup::state_name(file));
        let len = file.len;
        (0..len.div_ceil(PART_BYTES))
            .map(move |part| (format!("{name}.{part}"), PART_BYTES.min(len - part * PART_BYTES)))
    }
}

/// A backup whose log equals this one's up to an offset.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Base {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(uint64, tag = "2")]
    pub(crate) end: u64,
}

/// A backup whose last entry is in this group's log, and the time at which it ended.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Predecessor {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(uint64, tag = "2")]
    pub(crate) time: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Manifest {
    #[prost(message, required, tag = "1")]
    pub(crate) generation: Generation,
    /// As in a backup directory, without segments.
    #[prost(message, required, tag = "2")]
    pub(crate) snapshot: proto::backup_rpc::Manifest,
    /// The segments between the generation's `log_start` and its entry that it does not need.
    #[prost(message, repeated, tag = "3")]
    pub(crate) released: Vec<Span>,
}

/// A range of log offsets.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Span {
    #[prost(uint64, tag = "1")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) end: u64,
}

impl Manifest {
    /// The oldest format that can hold it.
    pub(crate) fn kind(&self) -> Kind {
        if self.released.is_empty() { Kind { version: 1, ..MANIFEST_KIND } } else { MANIFEST_KIND }
    }

    /// The offsets that a restore from this generation never reads.
    pub(crate) fn unneeded(&self) -> Spans {
        let released = self.released.iter().map(|span| span.start..span.end);
        let ranges = std::iter::once(0..self.generation.log_start).chain(released);
        ranges.map(|range| offsets(&range)).collect()
    }
}

pub(crate) fn offsets(range: &Range<u64>) -> Range<LogOffset> {
    LogOffset(range.start)..LogOffset(range.end)
}

pub(crate) fn chunk_name(range: &Range<u64>) -> String {
    format!("{LOG}/{:020}-{:020}", range.start, range.end)
}

pub(crate) fn chunk_range(name: &str) -> Option<Range<u64>> {
    let (start, end) = name.split_once('/')?.1.split_once('-')?;
    let range = start.parse().ok()?..end.parse().ok()?;
    (!range.is_empty() && chunk_name(&range) == name).then_some(range)
}

/// The term in which a manifest or a part of a state file was uploaded.
pub(crate) fn term_of(name: &str) -> Option<u64> {
    name.split_once('/')?.1.split_once('-')?.0.parse().ok()
}

/// The group id in a backup id, which is `GROUP-ID` or `GROUP-ID-N`.
pub(crate) fn group_of(id: &str) -> Option<&str> {
    let group = id.split('-').next()?;
    (group.len() == 32 && group.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        const ENTRY: &[u8] = b"\x0a\x0d\x08\x01\x10\x02\x18\x03\x25\x04\0\0\0\x28\x05";
        let entry = Entry { term: 1, index: 2, stamp: 3, body_crc: 4, end: 5 };
        let end = End { entry, time: 6 };
        let generation = Generation { entry, time: 7, log_start: 8, gap: Some(end) };
        let generation_bytes = [ENTRY, b"\x10\x07\x18\x08\x22\x11", ENTRY, b"\x10\x06"].concat();

        let predecessors = vec![Predecessor { id: "a".into(), time: 10 }];
        let head = Head {
            started: 9,
            end,
            generations: vec![generation],
            predecessors,
            interval: 11,
            ..Head::default()
        };
        let bytes = HEAD_KIND.encode(&head);
        let rest = b"\x22\x05\x0a\x01a\x10\x0a\x28\x0b";
        let expected = [b"\x08\x09\x12\x11", ENTRY, b"\x10\x06\x1a\x26", &generation_bytes, rest];
        assert_eq!(
            (&bytes[..4], bytes[8], &bytes[16..]),
            (&b"RMQE"[..], 1, &expected.concat()[..])
        );

        let bases = vec![Base { id: "b".into(), end: 12 }];
        let members = vec!["c".into()];
        let head = Head { bases, members, unused: true, diverged: vec!["d".into()], ..head };
        let added = b"\x32\x05\x0a\x01b\x10\x0c\x3a\x01c\x40\x01\x4a\x01d";
        assert_eq!(&HEAD_KIND.encode(&head)[bytes.len()..], added);

        let manifest = Manifest { generation, ..Manifest::default() };
        let bytes = manifest.kind().encode(&manifest);
        let expected = [b"\x0a\x26", &generation_bytes[..], b"\x12\0"].concat();
        assert_eq!((&bytes[..4], bytes[8], &bytes[16..]), (&b"RMQG"[..], 1, &expected[..]));

        let manifest = Manifest { released: vec![Span { start: 13, end: 14 }], ..manifest };
        let bytes = manifest.kind().encode(&manifest);
        let expected = [&expected[..], b"\x1a\x04\x08\x0d\x10\x0e"].concat();
        assert_eq!((bytes[8], &bytes[16..]), (2, &expected[..]));

        let name = "manifest/00000000000000000001-00000000000000000002";
        assert_eq!(generation.manifest_name(), name);
        assert_eq!(chunk_name(&(8..72)), "log/00000000000000000008-00000000000000000072");
        let file = File { name: "7.sst".into(), len: (8 << 20) + 1, crc: 255 };
        let last = ("state/1-000000ff-8388609-7.sst.1".to_owned(), 1);
        assert_eq!(generation.parts(&file).last(), Some(last));
    }
}

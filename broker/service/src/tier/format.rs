//! The bytes of an object. See `docs/protocol/tier-format.md`.
//!
//! The record in the state has the checksum of the index, and the index those of all other parts.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use crc32fast::Hasher;
use prost::Message;
use proto::framed::Kind;
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::QueueEntry;
use crate::machine::tier::ObjectRecord;

const INDEX: Kind = Kind { magic: *b"RMQT", version: 1 };
/// The size of a block, unless one message is larger.
pub(super) const BLOCK_BYTES: u32 = 256 << 10;
/// Length 4, tag hash 8, time 8.
pub(super) const MESSAGE_HEADER: usize = 20;
/// Hash 8, ordinal 4.
const KEY_BYTES: usize = 12;
const KEYS_PER_PAGE: usize = 1024;

/// A range of an object, with its checksum.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Part {
    #[prost(uint32, tag = "1")]
    start: u32,
    #[prost(uint32, tag = "2")]
    pub(super) len: u32,
    #[prost(fixed32, tag = "3")]
    crc: u32,
}

impl Part {
    pub(super) fn index_of(record: &ObjectRecord) -> Self {
        Self { start: record.size - record.index_len, len: record.index_len, crc: record.index_crc }
    }

    pub(super) fn range(self) -> Range<u64> {
        self.start.into()..u64::from(self.start) + u64::from(self.len)
    }

    pub(super) fn matches(self, bytes: &[u8]) -> bool {
        crc32fast::hash(bytes) == self.crc
    }

    /// Its bytes in a whole object, if they are intact.
    pub(super) fn within(self, object: &[u8]) -> Option<&[u8]> {
        object
            .get(self.start as usize..)?
            .get(..self.len as usize)
            .filter(|bytes| self.matches(bytes))
    }
}

/// Consecutive messages of one queue.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct BlockInfo {
    #[prost(message, required, tag = "1")]
    pub(super) part: Part,
    #[prost(uint32, tag = "2")]
    pub(super) queue: u32,
    #[prost(uint64, tag = "3")]
    first_offset: u64,
    #[prost(uint32, tag = "4")]
    pub(super) count: u32,
    /// The number of messages in the blocks before it.
    #[prost(uint32, tag = "5")]
    pub(super) ordinal: u32,
    #[prost(uint64, tag = "6")]
    pub(super) last_time: u64,
}

impl BlockInfo {
    pub(super) fn offsets(&self) -> Range<QueueOffset> {
        QueueOffset(self.first_offset)..QueueOffset(self.first_offset + u64::from(self.count))
    }

    /// The memory of the decoded block.
    pub(super) fn memory(&self) -> usize {
        self.part.len as usize + self.count as usize * size_of::<(QueueEntry, Bytes)>()
    }
}

/// Sorted hashes of keys and ids, each with the ordinal of its message.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct KeyPage {
    #[prost(message, required, tag = "1")]
    pub(super) part: Part,
    #[prost(fixed64, tag = "2")]
    pub(super) first_hash: u64,
    #[prost(fixed64, tag = "3")]
    pub(super) last_hash: u64,
}

/// The ordinals in a key page that have this hash.
pub(super) fn ordinals(page: &[u8], hash: u64) -> impl Iterator<Item = u32> {
    let entries = page.as_chunks::<KEY_BYTES>().0.iter().map(<[u8; _]>::as_slice);
    let keys = entries.map(|mut key| (key.get_u64(), key.get_u32()));
    keys.filter(move |key| key.0 == hash).map(|(_, ordinal)| ordinal)
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Index {
    /// For a reader that lacks the state.
    #[prost(string, tag = "1")]
    pub(super) topic: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) blocks: Vec<BlockInfo>,
    #[prost(message, repeated, tag = "3")]
    pub(super) pages: Vec<KeyPage>,
}

impl Index {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        INDEX.decode(bytes.split_last_chunk::<4>()?.0).ok()
    }

    /// Stands in for an unreadable index: a block without bytes for each queue.
    pub(super) fn lost(record: &ObjectRecord) -> Self {
        let mut index = Self::default();
        let mut ordinal = 0;
        for (queue, (&first_offset, &count)) in (0..).zip(record.starts.iter().zip(&record.counts))
        {
            let part = Part::default();
            let last_time = record.last_time;
            let block = BlockInfo { part, queue, first_offset, count, ordinal, last_time };
            index.blocks.extend((count > 0).then_some(block));
            ordinal += count;
        }
        index
    }

    /// The blocks of a queue, from the one that holds `offset` on.
    pub(super) fn blocks_from(
        &self,
        queue: QueueId,
        offset: QueueOffset,
    ) -> impl Iterator<Item = BlockInfo> {
        let first = self
            .blocks
            .partition_point(|block| (block.queue, block.offsets().end) <= (queue.0, offset));
        self.blocks[first..].iter().copied().take_while(move |block| block.queue == queue.0)
    }
}

/// Checks an object as it arrives, and keeps only its index.
pub(super) struct Verifier {
    index: Part,
    index_bytes: Vec<u8>,
    /// The checksum of the bytes before the index, and how many of them are still to come.
    crc: Hasher,
    left: usize,
}

impl Verifier {
    pub(super) fn new(record: &ObjectRecord) -> Self {
        let index = Part::index_of(record);
        Self { index, index_bytes: Vec::new(), crc: Hasher::new(), left: index.start as usize }
    }

    pub(super) fn update(&mut self, chunk: &[u8]) {
        let (parts, index) = chunk.split_at(self.left.min(chunk.len()));
        self.crc.update(parts);
        self.left -= parts.len();
        self.index_bytes.extend_from_slice(index);
    }

    pub(super) fn is_intact(&self) -> bool {
        let bytes = Some(&self.index_bytes[..]).filter(|bytes| self.index.matches(bytes));
        let Some(Index { blocks, pages, .. }) = bytes.and_then(Index::parse) else { return false };
        let mut expected = Hasher::new();
        for part in blocks.iter().map(|block| block.part).chain(pages.iter().map(|page| page.part))
        {
            expected.combine(&Hasher::new_with_initial_len(part.crc, part.len.into()));
        }
        expected.finalize() == self.crc.clone().finalize()
    }
}

/// A decoded block. The cache keeps it at least as long as a reader does.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) queue: QueueId,
    /// Not empty. A lost message has no bytes.
    pub(crate) messages: Vec<(QueueEntry, Bytes)>,
}

impl Block {
    /// Without `bytes`, all its messages are lost. A message's position is the same on every read.
    pub(super) fn parse(serial: u64, info: &BlockInfo, mut bytes: Option<Bytes>) -> Option<Self> {
        let first = serial * ObjectRecord::MAX_MESSAGES + u64::from(info.ordinal);
        let mut messages = Vec::with_capacity(info.count as usize);
        for number in 0..u64::from(info.count) {
            let (len, tag_hash, time, message) = match &mut bytes {
                Some(rest) => {
                    let mut header = take(rest, MESSAGE_HEADER)?;
                    let len = header.get_u32();
                    (len, header.get_u64(), header.get_u64(), take(rest, len as usize)?)
                }
                None => (0, 0, info.last_time, Bytes::new()),
            };
            let base = if len == 0 { QueueEntry::OFFLOADED_LOST } else { QueueEntry::OFFLOADED };
            let offset = QueueOffset(info.first_offset + number);
            let position = base + (first + number);
            messages.push((
                QueueEntry { offset, position, len, tag_hash, visible: Timestamp(time) },
                message,
            ));
        }
        Some(Self { queue: QueueId(info.queue), messages })
    }

    /// The messages from `offset` on; none unless the block holds that one.
    pub(crate) fn from(&self, offset: QueueOffset) -> &[(QueueEntry, Bytes)] {
        let index = offset.0.checked_sub(self.messages[0].0.offset.0);
        index.and_then(|index| self.messages.get(usize::try_from(index).ok()?..)).unwrap_or(&[])
    }
}

fn take(bytes: &mut Bytes, len: usize) -> Option<Bytes> {
    (len <= bytes.len()).then(|| bytes.split_to(len))
}

/// Writes an object from messages in the order of their queues and offsets.
pub(crate) struct ObjectWriter {
    bytes: Vec<u8>,
    index: Index,
    keys: Vec<(u64, u32)>,
    messages: u32,
}

impl ObjectWriter {
    /// The bytes that an object adds to a message with an id and one key.
    pub(crate) const MESSAGE_OVERHEAD: usize = MESSAGE_HEADER + 2 * KEY_BYTES;

    pub(crate) fn new(topic: &Topic, capacity: usize) -> Self {
        let index = Index { topic: topic.to_string(), ..Index::default() };
        Self { bytes: Vec::with_capacity(capacity), index, keys: Vec::new(), messages: 0 }
    }

    /// `message` is empty if it is lost.
    pub(crate) fn add(
        &mut self,
        queue: QueueId,
        entry: &QueueEntry,
        message: &[u8],
        key_hashes: impl IntoIterator<Item = u64>,
    ) {
        let len = size(MESSAGE_HEADER + message.len());
        let blocks = &mut self.index.blocks;
        if blocks
            .last()
            .is_none_or(|block| block.queue != queue.0 || block.part.len + len > BLOCK_BYTES)
        {
            blocks.push(BlockInfo {
                part: Part { start: size(self.bytes.len()), ..Part::default() },
                queue: queue.0,
                first_offset: entry.offset.0,
                ordinal: self.messages,
                ..BlockInfo::default()
            });
        }
        let block = blocks.last_mut().expect("one was added");
        assert_eq!(block.offsets().end, entry.offset, "a block has no gap");
        block.part.len += len;
        block.count += 1;
        block.last_time = entry.visible.0;
        self.bytes.put_u32(size(message.len()));
        self.bytes.put_u64(entry.tag_hash);
        self.bytes.put_u64(entry.visible.0);
        self.bytes.put_slice(message);
        self.keys.extend(key_hashes.into_iter().map(|hash| (hash, self.messages)));
        self.messages += 1;
    }

    /// Returns the object, and sets its size and checksum in `record`.
    pub(crate) fn finish(self, record: &mut ObjectRecord) -> Bytes {
        let Self { mut bytes, mut index, mut keys, .. } = self;
        for BlockInfo { part, .. } in &mut index.blocks {
            part.crc = crc32fast::hash(&bytes[part.start as usize..][..part.len as usize]);
        }
        keys.sort_unstable();
        keys.dedup();
        for page in keys.chunks(KEYS_PER_PAGE) {
            let start = bytes.len();
            for (hash, ordinal) in page {
                bytes.put_u64(*hash);
                bytes.put_u32(*ordinal);
            }
            let first_hash = page[0].0;
            let last_hash = page[page.len() - 1].0;
            index.pages.push(KeyPage { part: last_part(&bytes, start), first_hash, last_hash });
        }
        let start = bytes.len();
        let index = INDEX.encode(&index);
        bytes.put_slice(&index);
        bytes.put_u32(size(index.len()));
        let part = last_part(&bytes, start);
        record.size = size(bytes.len());
        record.index_len = part.len;
        record.index_crc = part.crc;
        bytes.into()
    }
}

fn last_part(bytes: &[u8], start: usize) -> Part {
    Part {
        start: size(start),
        len: size(bytes.len() - start),
        crc: crc32fast::hash(&bytes[start..]),
    }
}

fn size(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("an object is below 4 GiB")
}

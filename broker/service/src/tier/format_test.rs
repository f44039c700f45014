//! The bytes of objects, and the detection of their corruption.

use bytes::Bytes;
use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp};

use super::damage::corrupt_blocks;
use super::format::{Block, Index, ObjectWriter, Part, Verifier, ordinals};
use crate::machine::QueueEntry;
use crate::machine::tier::ObjectRecord;

/// Two queues with these messages each, from offset 5 on. A message's key is its offset.
fn object(messages: &[&[u8]]) -> (ObjectRecord, Bytes) {
    let mut writer = ObjectWriter::new(&"t".parse().unwrap(), 0);
    for queue in [0, 1].map(QueueId) {
        for (at, message) in (5..).zip(messages) {
            let offset = QueueOffset(at);
            let position = LogOffset(0);
            let visible = Timestamp(at);
            writer.add(
                queue,
                &QueueEntry { offset, position, len: 0, tag_hash: 3, visible },
                message,
                [at],
            );
        }
    }
    let counts = vec![messages.len().try_into().unwrap(); 2];
    let mut record = ObjectRecord { starts: vec![5; 2], counts, ..ObjectRecord::default() };
    let bytes = writer.finish(&mut record);
    (record, bytes)
}

fn verifies(record: &ObjectRecord, bytes: &[u8], chunk_len: usize) -> bool {
    let mut verifier = Verifier::new(record);
    bytes.chunks(chunk_len).for_each(|chunk| verifier.update(chunk));
    verifier.is_intact()
}

#[test]
fn an_intact_object_verifies_in_chunks_of_any_length() {
    let (record, bytes) = object(&vec![&[7; 300][..]; 1500]);
    for chunk_len in [1, 7, 4096, bytes.len() - 1, bytes.len()] {
        assert!(verifies(&record, &bytes, chunk_len), "{chunk_len}");
    }
}

#[test]
fn every_message_is_found_by_offset_and_by_key() {
    let messages: [&[u8]; 4] = [b"small", &vec![7; 300_000], b"", b"last"];
    let (record, bytes) = object(&messages);
    let index = Index::parse(Part::index_of(&record).within(&bytes).unwrap()).unwrap();
    assert_eq!(index.blocks.len(), 6);
    for (number, expected) in (0..).zip(messages) {
        let offset = QueueOffset(u64::from(5 + number));
        let info = index.blocks_from(QueueId(1), offset).next().unwrap();
        let block =
            Block::parse(9, &info, info.part.within(&bytes).map(Bytes::copy_from_slice)).unwrap();
        let (entry, message) = &block.from(offset)[0];
        assert_eq!((entry.offset, entry.visible.0, &message[..]), (offset, offset.0, expected));
        assert_eq!(entry.position >= QueueEntry::OFFLOADED_LOST, expected.is_empty());
        let page = index.pages[0].part.within(&bytes).unwrap();
        assert_eq!(Vec::from_iter(ordinals(page, offset.0)), [number, 4 + number]);
    }
}

#[test]
fn every_flipped_bit_and_truncation_is_found() {
    let (record, bytes) = object(&[b"one", b"two"]);
    assert_eq!(corrupt_blocks(&record, &bytes), None);
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let queues: Vec<_> =
            corrupt_blocks(&record, &flipped).unwrap().iter().map(|block| block.queue).collect();
        let expected: &[u32] = match bit / 8 {
            0..46 => &[0],
            46..92 => &[1],
            92..140 => &[],
            _ => &[0, 1],
        };
        assert_eq!(queues, expected, "bit {bit}");
        assert!(
            !verifies(&record, &flipped, 9) && !verifies(&record, &bytes[..bit / 8], 9),
            "bit {bit}"
        );
        assert!(corrupt_blocks(&record, &bytes[..bit / 8]).is_some());
    }
    assert!(corrupt_blocks(&record, &object(&[b"two", b"one"]).1).is_some(), "another object");
}

#[test]
fn golden_object() {
    let expected = [
        "00000001 0000000000000003 0000000000000005 6d",
        "00000001 0000000000000003 0000000000000005 6d",
        "0000000000000005 00000000 0000000000000005 00000001",
        "524d5154 6c94766e 01000000 4a000000 0a0174",
        "120f 0a0710151dc921150b 1805 2001 3005",
        "1215 0a09081510151dc921150b 1001 1805 2001 2801 3005",
        "1a1d 0a09082a10181d4a9988e8 110500000000000000 190500000000000000",
        "0000005a",
    ];
    assert_eq!(hex::encode(object(&[b"m"]).1), expected.concat().replace(' ', ""));
}

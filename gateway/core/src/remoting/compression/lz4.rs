//! The LZ4 frame format around lz4_flex's block decoder. Its frame decoder takes a frame that is
//! truncated between blocks for a complete one, and clears up to 4 MiB for each frame.

use bytes::Buf;
use lz4_flex::block::decompress_into_with_dict;
use twox_hash::XxHash32;

use super::Output;

const MAGIC: u32 = 0x184D_2204;
/// The flags of a frame descriptor.
const VERSION_1: u8 = 0x40;
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
const OPTIONS: u8 = INDEPENDENT_BLOCKS | BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM;
/// In the length of a block.
const UNCOMPRESSED: u32 = 1 << 31;
/// No byte of a block yields more bytes than this.
const MAX_RATIO: usize = 255;

/// Decompresses the frame at the start of `input`. `buffer` is scratch space for one block.
pub(super) fn frame(input: &mut &[u8], buffer: &mut Vec<u8>, out: &mut Output<'_>) -> Option<()> {
    expect(input, MAGIC)?;
    let descriptor = *input;
    let flags = input.try_get_u8().ok().filter(|flags| flags & !OPTIONS == VERSION_1)?;
    let has = |flag: u8| flags & flag != 0;
    let max_block: usize = match input.try_get_u8().ok()? {
        0x40 => 64 << 10,
        0x50 => 256 << 10,
        0x60 => 1 << 20,
        0x70 => 4 << 20,
        _ => return None,
    };
    let size = has(CONTENT_SIZE).then(|| input.try_get_u64_le()).transpose().ok()?;
    let hash = checksum(&descriptor[..descriptor.len() - input.len()]);
    input.try_get_u8().ok().filter(|byte| *byte == hash.to_le_bytes()[1])?;

    let start = out.plain.len();
    while let header @ 1.. = input.try_get_u32_le().ok()? {
        let length = (header & !UNCOMPRESSED) as usize;
        let block = input.split_off(..length).filter(|_| length <= max_block)?;
        if has(BLOCK_CHECKSUMS) {
            expect(input, checksum(block))?;
        }
        if header & UNCOMPRESSED != 0 {
            out.append(block)?;
            continue;
        }
        let room = max_block.min(length * MAX_RATIO);
        buffer.resize(room.max(buffer.len()), 0);
        let earlier = if has(INDEPENDENT_BLOCKS) { &[][..] } else { &out.plain[start..] };
        let Ok(length) = decompress_into_with_dict(block, &mut buffer[..room], earlier) else {
            // It may have cost as much.
            return out.count(room).and(None);
        };
        out.append(&buffer[..length])?;
    }
    let content = &out.plain[start..];
    if has(CONTENT_CHECKSUM) {
        expect(input, checksum(content))?;
    }
    size.is_none_or(|size| size == content.len() as u64).then_some(())
}

fn expect(input: &mut &[u8], word: u32) -> Option<()> {
    (input.try_get_u32_le().ok()? == word).then_some(())
}

fn checksum(bytes: &[u8]) -> u32 {
    XxHash32::oneshot(0, bytes)
}

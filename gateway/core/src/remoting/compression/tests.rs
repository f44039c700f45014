use std::{io::Write, time::Duration};

use flate2::bufread::{GzEncoder, ZlibEncoder};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::{Compression::*, *};

const FORMATS: [Compression; 4] = [Zlib, Lz4, Zstd, Gzip];

fn compress(format: Compression, plain: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    let level = flate2::Compression::fast();
    match format {
        Zlib => ZlibEncoder::new(plain, level).read_to_end(&mut packed).unwrap(),
        Gzip => GzEncoder::new(plain, level).read_to_end(&mut packed).unwrap(),
        Lz4 => return lz4_frame(FrameInfo::new().content_checksum(true), plain),
        Zstd => return compress_to_vec(plain, CompressionLevel::Fastest),
    };
    packed
}

fn lz4_frame(info: FrameInfo, plain: &[u8]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

/// A zstd frame with a window of 128 MiB, and `blocks` runs of `length` sevens.
fn wide_frame(blocks: usize, length: u32) -> Vec<u8> {
    let mut frame = vec![0x28, 0xB5, 0x2F, 0xFD, 0, 17 << 3];
    for block in 1..=blocks {
        let header = length << 3 | 1 << 1 | u32::from(block == blocks);
        frame.extend(&header.to_le_bytes()[..3]);
        frame.push(7);
    }
    frame
}

fn text(lines: usize) -> Vec<u8> {
    (0..lines).flat_map(|line| format!("line {}\n", line % 5000).into_bytes()).collect()
}

/// The result, and the bytes that were counted for it.
fn counted(format: Compression, body: &[u8], max: usize) -> (Option<Vec<u8>>, usize) {
    let mut sum = 0;
    let plain = format.decompress(body, &mut |bytes| {
        sum += bytes;
        sum <= max
    });
    (plain, sum)
}

fn plain(format: Compression, body: &[u8]) -> Option<Vec<u8>> {
    counted(format, body, usize::MAX).0
}

fn decompress(sys_flag: i32, body: &[u8]) -> Option<Vec<u8>> {
    Compression::of_sys_flag(sys_flag)?.decompress(body, &mut |_| true)
}

#[test]
fn only_an_intact_body_within_the_limit_is_decompressed() {
    let zlib = |plain: &[u8]| compress(Zlib, plain);
    let largest = vec![7; CLASSIC_BODY_BYTES];
    assert!(decompress(0x301, &zlib(&largest)) == Some(largest));
    assert_eq!(decompress(0x1, &zlib(&vec![7; CLASSIC_BODY_BYTES + 1])), None);
    assert_eq!(decompress(0x300, &zlib(b"hi")), None);
    for flag in [0x1, 0x101, 0x201, 0x701] {
        assert_eq!(decompress(flag, b"not compressed at all"), None);
    }
}

#[test]
fn the_output_is_counted_and_ends_when_it_is_refused() {
    let text = text(30_000);
    for format in FORMATS {
        let packed = compress(format, &text);
        assert!(counted(format, &packed, text.len()) == (Some(text.clone()), text.len()));
        assert!(counted(format, &packed, text.len() - 1).0.is_none(), "{format:?}");
    }
}

#[test]
fn concatenated_frames_are_one_body() {
    for format in [Lz4, Zstd, Gzip] {
        let parts = ["one ", "", "two"].map(|part| compress(format, part.as_bytes()));
        assert_eq!(plain(format, &parts.concat()).as_deref(), Some(&b"one two"[..]), "{format:?}");
    }
    let skippable = [0x5A, 0x2A, 0x4D, 0x18, 2, 0, 0, 0, 9, 9];
    for format in [Lz4, Zstd] {
        let body = [&skippable[..], &compress(format, b"one"), &skippable].concat();
        assert_eq!(plain(format, &body).as_deref(), Some(&b"one"[..]), "{format:?}");
        assert_eq!(plain(format, &body[..body.len() - 1]), None, "{format:?}");
    }
}

#[test]
fn a_truncated_extended_or_changed_body_is_not_decompressed() {
    let text = text(20);
    for format in FORMATS {
        let packed = compress(format, &text);
        for length in 0..packed.len() {
            assert_eq!(plain(format, &packed[..length]), None, "{format:?}, {length} bytes");
            let extended = [&packed[..], &packed[..length.max(1)]].concat();
            assert_eq!(plain(format, &extended), None, "{format:?}, {length} bytes more");
            let mut changed = packed.clone();
            changed[length] ^= 1;
            assert!(
                plain(format, &changed).is_none_or(|decoded| decoded == text),
                "{format:?}, {length}"
            );
        }
    }
}

#[test]
fn lz4_frames_are_read_with_every_option() {
    // The second is stored in uncompressed blocks.
    for body in [text(30_000), b"short".to_vec()] {
        for mode in [BlockMode::Independent, BlockMode::Linked] {
            for checked in [false, true] {
                let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(mode);
                let info = info.block_checksums(checked).content_checksum(checked);
                let info = info.content_size(checked.then_some(body.len() as u64));
                assert!(plain(Lz4, &lz4_frame(info, &body)).as_ref() == Some(&body));
            }
        }
    }
    let zeros = vec![0; 4 << 20];
    let densest = lz4_frame(FrameInfo::new().block_size(BlockSize::Max4MB), &zeros);
    assert!(plain(Lz4, &densest) == Some(zeros));
}

#[test]
fn a_zstd_window_costs_what_the_body_yields() {
    const BLOCK: u32 = 128 << 10;
    assert_eq!(counted(Zstd, &wide_frame(1, 3).repeat(1000), 3000), (Some(vec![7; 3000]), 3000));
    let largest = wide_frame(CLASSIC_BODY_BYTES / ZSTD_BLOCK_BYTES, BLOCK);
    assert!(plain(Zstd, &largest) == Some(vec![7; CLASSIC_BODY_BYTES]));
    assert_eq!(plain(Zstd, &[largest, wide_frame(1, 1)].concat()), None);

    let bomb = wide_frame(8192, BLOCK);
    assert_eq!(counted(Zstd, &bomb, usize::MAX), (None, CLASSIC_BODY_BYTES + 1));
    assert_eq!(counted(Zstd, &bomb, 0), (None, ZSTD_BLOCK_BYTES));
}

#[test]
fn empty_deflate_blocks_cost_little() {
    // Four empty blocks with the fixed codes, whose tables a decoder may build for each of them.
    let blocks = [0x02, 0x08, 0x20, 0x80, 0x00].repeat(CLASSIC_BODY_BYTES / 5);
    let body = [&[0x78, 0x9C][..], &blocks, &[0x03, 0, 0, 0, 0, 1]].concat();
    assert_eq!(plain(Zlib, &body), Some(Vec::new()));
    // This thread's CPU time, in ticks of 10 ms: other load does not add to it.
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let ticks = stat.rsplit(')').next().unwrap().split_whitespace().nth(11).unwrap();
    let used = Duration::from_millis(10) * ticks.parse().unwrap();
    assert!(used < Duration::from_secs(10), "{used:?}");
}

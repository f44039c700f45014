//! Decompresses a body for a reader of the other protocol. Time and memory follow from the bytes
//! that a body yields, not from the sizes that its headers declare.
//!
//! The fuzz target `proto/fuzz/grpc.rs` includes this module, so it must not use `crate::`.

mod lz4;
#[cfg(test)]
mod tests;

use std::io::Read;

use bytes::Buf;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use proto::limits::CLASSIC_BODY_BYTES;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The compression bit of a sysFlag.
const COMPRESSED: i32 = 1;
const FORMAT_SHIFT: u32 = 8;
/// The compression formats in a sysFlag.
const UNSPECIFIED: i32 = 0;
const LZ4: i32 = 1;
const ZSTD: i32 = 2;
const ZLIB: i32 = 3;

/// Bytes that are inflated at a time.
const INFLATE_BYTES: usize = 16 << 10;
/// The largest block of a zstd frame.
const ZSTD_BLOCK_BYTES: usize = 128 << 10;
/// The magic number of a skippable LZ4 or zstd frame, whose last four bits are free.
const SKIPPABLE: u32 = 0x184D_2A50;

/// The format of a compressed body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// One zlib stream, from a classic producer.
    Zlib,
    /// LZ4 frames, from a classic producer.
    Lz4,
    /// Zstandard frames, from a classic producer.
    Zstd,
    /// GZIP members, from a gRPC producer. Some write a zlib stream instead.
    Gzip,
}

impl Compression {
    /// The format in the sysFlag of a classic producer; `None` if there is none, or it is unknown.
    pub fn of_sys_flag(sys_flag: i32) -> Option<Self> {
        if sys_flag & COMPRESSED == 0 {
            return None;
        }
        match sys_flag >> FORMAT_SHIFT {
            UNSPECIFIED | ZLIB => Some(Self::Zlib),
            LZ4 => Some(Self::Lz4),
            ZSTD => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Decompresses all of `body`. `admit` is called with the size of each part of the output, and
    /// ends the work by returning false; its arguments add up to the length of the result.
    ///
    /// `None` if `admit` refuses, or if the body is corrupt, is truncated, has trailing bytes, or
    /// would exceed [`CLASSIC_BODY_BYTES`].
    pub fn decompress(
        self,
        mut body: &[u8],
        admit: &mut dyn FnMut(usize) -> bool,
    ) -> Option<Vec<u8>> {
        let mut out = Output { plain: Vec::new(), counted: 0, admit };
        match self {
            Self::Gzip if body.starts_with(&[0x1f, 0x8b]) => {
                inflate(MultiGzDecoder::new(&mut body), &mut out)?;
            }
            Self::Gzip | Self::Zlib => inflate(ZlibDecoder::new(&mut body), &mut out)?,
            Self::Zstd => frames(&mut body, |input| zstd_frame(input, &mut out))?,
            Self::Lz4 => {
                let mut buffer = Vec::new();
                frames(&mut body, |input| lz4::frame(input, &mut buffer, &mut out))?;
            }
        }
        body.is_empty().then_some(out.plain)
    }
}

/// Decompresses the GZIP of a gRPC producer. `None` if it is corrupt, or would exceed
/// [`CLASSIC_BODY_BYTES`].
pub fn gunzip(body: &[u8]) -> Option<Vec<u8>> {
    Compression::Gzip.decompress(body, &mut |_| true)
}

/// The decompressed bytes so far.
struct Output<'a> {
    plain: Vec<u8>,
    /// Includes the bytes that a decoder still holds.
    counted: usize,
    admit: &'a mut dyn FnMut(usize) -> bool,
}

impl Output<'_> {
    /// Counts decompressed bytes; `None` if the work must end.
    fn count(&mut self, bytes: usize) -> Option<()> {
        self.counted += bytes;
        ((self.admit)(bytes) && self.counted <= CLASSIC_BODY_BYTES).then_some(())
    }

    fn append(&mut self, part: &[u8]) -> Option<()> {
        self.count(part.len()).map(|()| self.plain.extend_from_slice(part))
    }
}

fn inflate(mut decoder: impl Read, out: &mut Output<'_>) -> Option<()> {
    let mut buffer = [0; INFLATE_BYTES];
    loop {
        match decoder.read(&mut buffer).ok()? {
            0 => return Some(()),
            length => out.append(&buffer[..length])?,
        }
    }
}

/// Reads one or more frames up to the end of `input`, passing over skippable ones.
fn frames(input: &mut &[u8], mut frame: impl FnMut(&mut &[u8]) -> Option<()>) -> Option<()> {
    loop {
        if u32::from_le_bytes(*input.first_chunk()?) & !0xF == SKIPPABLE {
            input.advance(size_of::<u32>());
            let length = input.try_get_u32_le().ok()?;
            input.split_off(..length as usize)?;
        } else {
            frame(input)?;
        }
        if input.is_empty() {
            return Some(());
        }
    }
}

/// ruzstd's streaming decoder yields nothing until it has filled the frame's window, so this one is
/// driven by the amount that it has decoded.
fn zstd_frame(input: &mut &[u8], out: &mut Output<'_>) -> Option<()> {
    // A decoder that is used again allocates the whole window.
    let mut decoder = FrameDecoder::new();
    decoder.init(&mut *input).ok()?;
    let mut counted = 0;
    loop {
        // A step may overshoot by a block. Doubling keeps the steps few.
        let step = ZSTD_BLOCK_BYTES.max(counted).min(CLASSIC_BODY_BYTES + 1 - out.counted);
        let finished = decoder.decode_blocks(&mut *input, BlockDecodingStrategy::UptoBytes(step));
        if matches!(finished, Ok(true)) {
            break;
        }
        // A step that failed may have cost as much.
        out.count(step)?;
        finished.ok()?;
        counted += step;
    }
    let length = decoder.can_collect();
    out.count(length - counted)?;
    out.plain.reserve(length);
    decoder.collect_to_writer(&mut out.plain).ok()?;
    let checksum = decoder.get_checksum_from_data();
    let is_intact = checksum.is_none() || checksum == decoder.get_calculated_checksum();
    (is_intact && [0, length as u64].contains(&decoder.content_size())).then_some(())
}

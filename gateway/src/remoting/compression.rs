//! Decompresses a body for a reader of the other protocol.

use std::io::Read;

use proto::limits::CLASSIC_BODY_BYTES;

/// The compression bit of a sysFlag.
const COMPRESSED: i32 = 1;
const FORMAT_SHIFT: u32 = 8;
/// The compression formats in a sysFlag.
const UNSPECIFIED: i32 = 0;
const LZ4: i32 = 1;
const ZSTD: i32 = 2;
const ZLIB: i32 = 3;

/// Decompresses a body according to the sysFlag of a classic producer. `None` if it is not
/// compressed, is corrupt, or would exceed [`CLASSIC_BODY_BYTES`].
pub fn decompress(sys_flag: i32, body: &[u8]) -> Option<Vec<u8>> {
    if sys_flag & COMPRESSED == 0 {
        return None;
    }
    match sys_flag >> FORMAT_SHIFT {
        UNSPECIFIED | ZLIB => read(flate2::bufread::ZlibDecoder::new(body)),
        LZ4 => read(lz4_flex::frame::FrameDecoder::new(body)),
        ZSTD => read(ruzstd::decoding::StreamingDecoder::new(body).ok()?),
        _ => None,
    }
}

/// Like [`decompress`], for the GZIP of gRPC producers.
pub fn gunzip(body: &[u8]) -> Option<Vec<u8>> {
    read(flate2::bufread::GzDecoder::new(body))
}

fn read(decoder: impl Read) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    let length = decoder.take(CLASSIC_BODY_BYTES as u64 + 1).read_to_end(&mut plain).ok()?;
    (length <= CLASSIC_BODY_BYTES).then_some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zlib(plain: &[u8]) -> Vec<u8> {
        let mut packed = Vec::new();
        let mut encoder = flate2::bufread::ZlibEncoder::new(plain, flate2::Compression::fast());
        encoder.read_to_end(&mut packed).unwrap();
        packed
    }

    #[test]
    fn only_an_intact_body_within_the_limit_is_decompressed() {
        let largest = vec![7; CLASSIC_BODY_BYTES];
        assert!(decompress(0x301, &zlib(&largest)) == Some(largest));
        assert_eq!(decompress(0x1, &zlib(&vec![7; CLASSIC_BODY_BYTES + 1])), None);
        assert_eq!(decompress(0x300, &zlib(b"hi")), None);
        for flag in [0x1, 0x101, 0x201, 0x701] {
            assert_eq!(decompress(flag, b"not compressed at all"), None);
        }
    }
}

//! Body compression with gzip.

use std::{
    io::{self, Read, Write},
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use flate2::{
    Compression,
    bufread::{MultiGzDecoder, ZlibDecoder},
    write::GzEncoder,
};
use proto::limits;

/// Maximum size of a decompressed body, against decompression bombs.
const MAX_DECOMPRESSED_BYTES: u64 = 16 * limits::BODY_BYTES as u64;
/// A body that grows by a larger factor, and beyond [`EAGER_BYTES`], stays compressed until it is
/// read. This bounds the memory of a response and of a consumer's prefetched messages.
const EAGER_RATIO: u64 = 16;
const EAGER_BYTES: u64 = 64 << 10;
/// Favours speed over size (RocketMQ uses level 5): the network is rarely the bottleneck.
const LEVEL: u32 = 3;

pub(crate) fn compress(body: &[u8]) -> Bytes {
    let mut packed = GzEncoder::new(Vec::with_capacity(body.len() / 2), Compression::new(LEVEL));
    packed.write_all(body).expect("writing to a Vec cannot fail");
    packed.finish().expect("writing to a Vec cannot fail").into()
}

/// Some official clients mark a zlib stream as GZIP.
fn decoder(body: &[u8]) -> Box<dyn Read + '_> {
    if body.starts_with(&[0x1f, 0x8b]) {
        Box::new(MultiGzDecoder::new(body))
    } else {
        Box::new(ZlibDecoder::new(body))
    }
}

/// The body of a received message.
#[derive(Clone)]
pub(crate) enum Body {
    Plain(Bytes),
    /// Verified, and decompressed when it is first read.
    Deferred {
        gzip: Bytes,
        plain: Arc<OnceLock<Bytes>>,
    },
}

impl Body {
    /// `None` if `gzip` is corrupt, is truncated, has trailing bytes, or is too large.
    pub(crate) fn from_gzip(gzip: Bytes) -> Option<Self> {
        let eager = EAGER_BYTES.max(EAGER_RATIO * gzip.len() as u64);
        let mut decoder = decoder(&gzip).take(MAX_DECOMPRESSED_BYTES + 1);
        let mut plain = Vec::with_capacity(gzip.len() * 2);
        decoder.by_ref().take(eager).read_to_end(&mut plain).ok()?;
        let rest = io::copy(&mut decoder, &mut io::sink()).ok()?;
        if decoder.limit() == 0 {
            return None;
        }
        drop(decoder);
        Some(match rest {
            0 => Self::Plain(plain.into()),
            _ => Self::Deferred { gzip, plain: Arc::default() },
        })
    }

    pub(crate) fn get(&self) -> &Bytes {
        match self {
            Self::Plain(plain) => plain,
            Self::Deferred { gzip, plain } => plain.get_or_init(|| {
                let mut plain = Vec::new();
                decoder(gzip).read_to_end(&mut plain).expect("it was verified");
                plain.into()
            }),
        }
    }
}

impl PartialEq for Body {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zlib_that_is_marked_as_gzip_is_read() {
        let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), Compression::fast());
        zlib.write_all(b"plain").unwrap();
        assert_eq!(Body::from_gzip(zlib.finish().unwrap().into()).unwrap().get(), "plain");
    }

    #[test]
    fn all_members_are_read_and_nothing_else_is_accepted() {
        for first in [b"short ".to_vec(), vec![7; 1 << 20]] {
            let gzip = Bytes::from([compress(&first), compress(b"end")].concat());
            let body = Body::from_gzip(gzip.clone()).unwrap();
            assert!(*body.get() == [&first[..], b"end"].concat());
            assert!(Body::from_gzip(gzip.slice(..gzip.len() - 1)).is_none());
            assert!(Body::from_gzip([&gzip[..], b"x"].concat().into()).is_none());
        }
    }

    #[test]
    fn a_dense_body_takes_no_memory_until_it_is_read() {
        let mebibyte = compress(&vec![7; 1 << 20]);
        let largest = Body::from_gzip(mebibyte.repeat(64).into()).unwrap();
        assert!(matches!(largest, Body::Deferred { plain, .. } if plain.get().is_none()));
        assert!(Body::from_gzip(mebibyte.repeat(65).into()).is_none());
    }
}

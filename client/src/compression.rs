//! Body compression with gzip.

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};

/// Favours speed over size (RocketMQ uses level 5): the network is rarely the bottleneck.
const LEVEL: u32 = 3;

pub(crate) fn compress(body: &[u8]) -> Bytes {
    let mut packed = GzEncoder::new(Vec::with_capacity(body.len() / 2), Compression::new(LEVEL));
    packed.write_all(body).expect("writing to a Vec cannot fail");
    packed.finish().expect("writing to a Vec cannot fail").into()
}

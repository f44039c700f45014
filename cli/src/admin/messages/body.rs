//! The body of a message in reports and exports.

use std::io::Read as _;

use flate2::read::MultiGzDecoder;
use proto::{
    limits::GRPC_BYTES,
    v2::{self, Encoding},
};

/// Characters of a body in a table.
const PREVIEW_CHARS: usize = 60;

/// Decompresses the GZIP of a gRPC producer. Returns false if the body stays compressed.
pub(super) fn decompress(message: &mut v2::Message) -> bool {
    let system = message.system_properties.get_or_insert_default();
    if system.body_encoding() != Encoding::Gzip {
        return true;
    }
    let mut plain = Vec::new();
    let read =
        MultiGzDecoder::new(&message.body[..]).take(GRPC_BYTES as u64).read_to_end(&mut plain);
    let is_whole = read.is_ok_and(|bytes| bytes < GRPC_BYTES);
    if is_whole {
        system.set_body_encoding(Encoding::Identity);
        message.body = plain.into();
    }
    is_whole
}

/// The start of a body, for a table.
pub(super) fn preview(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let end = text.char_indices().nth(PREVIEW_CHARS).map(|(at, _)| at);
    end.map_or_else(|| text.to_string(), |end| format!("{}...", &text[..end]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_body_is_cut_between_characters() {
        assert_eq!(preview(b"short"), "short");
        let long = "ä".repeat(PREVIEW_CHARS + 1);
        assert_eq!(preview(long.as_bytes()), format!("{}...", "ä".repeat(PREVIEW_CHARS)));
    }
}

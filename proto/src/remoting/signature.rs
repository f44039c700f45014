//! Signatures: Base64 of the HMAC-SHA1 of a request's field values, by name, and its body.
//!
//! They cover neither the request code nor a time, so only TLS prevents replay.

use base64::{Engine, engine::general_purpose::STANDARD};

use super::Frame;

/// The field that names the user.
pub const ACCESS_KEY: &str = "AccessKey";
/// The field that holds the signature.
pub const SIGNATURE: &str = "Signature";
/// The ordinal of Java 4.9.3.
const LAST_WITH_UNSIGNED_QUERY_FLAG: i32 = 399;

/// The request's HMAC; `None` if it is missing or malformed.
pub fn code(request: &Frame) -> Option<Vec<u8>> {
    STANDARD.decode(request.field(SIGNATURE)?).ok()
}

/// The signed content, in parts.
pub fn content(request: &Frame) -> Vec<&[u8]> {
    let is_signed = |name: &str| match name {
        SIGNATURE => false,
        "SecurityToken" => request.language != "GO",
        "_UNIQUE_KEY_QUERY" => request.version > LAST_WITH_UNSIGNED_QUERY_FLAG,
        _ => true,
    };
    let fields = request.fields.iter().filter(|(name, _)| is_signed(name));
    fields.map(|(_, value)| value.as_bytes()).chain([&request.body[..]]).collect()
}

//! Signatures: Base64 of the HMAC-SHA1 of a request's field values, by name, and its body.
//!
//! They cover neither the request code nor a time, so only TLS prevents replay.

use base64::{Engine, engine::general_purpose::STANDARD};

use super::{Frame, Header};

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
    let fields = request.fields.iter().map(|(name, value)| (&**name, &**value));
    signed_parts(&request.language, request.version, fields, &request.body)
}

/// The [`code`] and the [`content`] of the request with this header and body.
pub fn of_header<'a>(header: &'a Header, body: &'a [u8]) -> Option<(Vec<u8>, Vec<&'a [u8]>)> {
    let code = STANDARD.decode(header.field(SIGNATURE)?).ok()?;
    // Reversed, so that the last value of a repeated name stays.
    let mut fields = Vec::from_iter(header.pairs().rev());
    fields.sort_by_key(|(name, _)| *name);
    fields.dedup_by_key(|(name, _)| *name);
    Some((code, signed_parts(header.language, header.version, fields.into_iter(), body)))
}

fn signed_parts<'a>(
    language: &str,
    version: i32,
    fields: impl Iterator<Item = (&'a str, &'a str)>,
    body: &'a [u8],
) -> Vec<&'a [u8]> {
    let is_signed = |name: &str| match name {
        SIGNATURE => false,
        "SecurityToken" => language != "GO",
        "_UNIQUE_KEY_QUERY" => version > LAST_WITH_UNSIGNED_QUERY_FLAG,
        _ => true,
    };
    let fields = fields.filter(|(name, _)| is_signed(name));
    fields.map(|(_, value)| value.as_bytes()).chain([body]).collect()
}

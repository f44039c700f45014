//! Encodes stored messages as the body of a frame.

use std::net::SocketAddr;

use bytes::Bytes;
use prost::Message as _;
use proto::{
    classic::{Message, Stored},
    remoting::record::{self, Delivery},
    v2::Encoding,
};

use super::compression::gunzip;
use crate::status::remoting::Rejection;

/// Bytes of the records of one frame, unless the first alone is larger. A pop has no more.
const BODY_BYTES: usize = 8 << 20;

/// A record is usually at most this much longer than the stored message.
const RECORD_OVERHEAD: usize = 192;

/// Decodes a stored message. An older leader leaves a gRPC producer's GZIP body to be decompressed
/// here.
pub(super) fn decode(stored: Bytes) -> Result<Message, Rejection> {
    let mut message = Message::decode(stored).map_err(Rejection::failed)?;
    let system = message.system_properties.as_ref();
    if system.is_some_and(|system| system.body_encoding() == Encoding::Gzip)
        && let Some(plain) = gunzip(&message.body)
    {
        message.body = plain.into();
    }
    Ok(message)
}

/// The records of as many `messages` as fit a frame, and the queue offset of the first one that
/// was left out.
pub(super) fn write(
    messages: Vec<Stored>,
    store_host: SocketAddr,
    cluster: &str,
) -> Result<(Vec<u8>, Option<i64>), Rejection> {
    let bytes = messages.iter().map(|stored| stored.message.len() + RECORD_OVERHEAD);
    let mut out = Vec::with_capacity(bytes.sum());
    for Stored { message, ticket } in messages {
        let message = decode(message)?;
        if !append(&message, Delivery { ticket, store_host, cluster, half: false }, &mut out)? {
            return Ok((out, Some(message.system_properties.unwrap_or_default().queue_offset())));
        }
    }
    Ok((out, None))
}

/// Appends a record if it is the first, or fits.
fn append(message: &Message, delivery: Delivery<'_>, out: &mut Vec<u8>) -> Result<bool, Rejection> {
    let before = out.len();
    record::write(message, delivery, out).map_err(Rejection::failed)?;
    let fits = before == 0 || out.len() <= BODY_BYTES;
    if !fits {
        out.truncate(before);
    }
    Ok(fits)
}

/// The records of popped messages, each changed by `stamp`. Only an older leader grants more than
/// fit; the rest then come back after their invisible duration.
pub(super) fn popped(
    messages: Vec<Stored>,
    store_host: SocketAddr,
    cluster: &str,
    stamp: impl Fn(&mut Message) -> Option<()>,
) -> Result<Vec<u8>, Rejection> {
    let mut out = Vec::new();
    for Stored { message, ticket } in messages {
        let mut message = decode(message)?;
        stamp(&mut message).ok_or_else(|| Rejection::failed("a popped message has no handle"))?;
        if !append(&message, Delivery { ticket, store_host, cluster, half: false }, &mut out)? {
            break;
        }
    }
    Ok(out)
}

/// The record in a transaction check.
pub(super) fn half(
    message: &Message,
    ticket: u64,
    store_host: SocketAddr,
    cluster: &str,
) -> Result<Vec<u8>, Rejection> {
    let (delivery, mut out) = (Delivery { ticket, store_host, cluster, half: true }, Vec::new());
    record::write(message, delivery, &mut out).map_err(Rejection::failed)?;
    Ok(out)
}

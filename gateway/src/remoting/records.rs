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

/// No record is added once a body has this many bytes. With one more record it still fits a frame.
const BODY_BYTES: usize = 8 << 20;

/// A record is usually at most this much longer than the stored message.
const RECORD_OVERHEAD: usize = 192;

/// Decodes a stored message, and decompresses a gRPC producer's GZIP body if possible.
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
        if out.len() >= BODY_BYTES {
            return Ok((out, Some(message.system_properties.unwrap_or_default().queue_offset())));
        }
        let delivery = Delivery { ticket, store_host, cluster, half: false };
        record::write(&message, delivery, &mut out).map_err(Rejection::failed)?;
    }
    Ok((out, None))
}

/// The records of popped messages, each changed by `stamp`. Those that do not fit a frame once they
/// are decompressed are left out, and come back after their invisible duration.
pub(super) fn popped(
    messages: Vec<Stored>,
    store_host: SocketAddr,
    cluster: &str,
    stamp: impl Fn(&mut Message) -> Option<()>,
) -> Result<Vec<u8>, Rejection> {
    let mut out = Vec::new();
    for Stored { message, ticket } in messages {
        if out.len() >= BODY_BYTES {
            break;
        }
        let mut message = decode(message)?;
        stamp(&mut message).ok_or_else(|| Rejection::failed("a popped message has no handle"))?;
        let delivery = Delivery { ticket, store_host, cluster, half: false };
        record::write(&message, delivery, &mut out).map_err(Rejection::failed)?;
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

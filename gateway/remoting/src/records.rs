//! Encodes stored messages as the body of a frame.

use std::net::SocketAddr;

use bytes::Bytes;
use gateway_core::{remoting::gunzip, status::remoting::Rejection};
use prost::Message as _;
use proto::{
    QueueOffset, Topic,
    classic::{Message, Stored},
    encoded_message::borrowed::BorrowedMessage,
    remoting::record::{self, Delivery, transcoder::Transcoder},
    v2::Encoding,
};

/// Bytes of the records of one frame, unless the first alone is larger. A pop has no more.
const BODY_BYTES: usize = 8 << 20;

/// Decodes a stored message. A half message arrives as it was sent, so a gRPC producer's GZIP body
/// is decompressed here.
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
    topic: &Topic,
    store_host: SocketAddr,
    cluster: &str,
) -> Result<(Vec<u8>, Option<QueueOffset>), Rejection> {
    let bytes = messages.iter().map(|stored| stored.message.len() + record::USUAL_OVERHEAD);
    let mut out = Vec::with_capacity(bytes.sum());
    let mut transcoder = Transcoder::new(topic, store_host, cluster);
    for Stored { message, ticket } in messages {
        let borrowed = BorrowedMessage::read(&message).map_err(Rejection::failed)?;
        let start = out.len();
        let location @ (_, offset, _) = borrowed.location();
        if !transcoder.append(&borrowed, location, ticket, &mut out) {
            let delivery = Delivery { ticket, store_host, cluster, half: false };
            record::write(&decode(message)?, delivery, &mut out).map_err(Rejection::failed)?;
        }
        if !keep_last(&mut out, start) {
            return Ok((out, Some(offset)));
        }
    }
    Ok((out, None))
}

/// Removes the record at `start` and returns false, unless it is the first, or fits.
fn keep_last(out: &mut Vec<u8>, start: usize) -> bool {
    let fits = start == 0 || out.len() <= BODY_BYTES;
    if !fits {
        out.truncate(start);
    }
    fits
}

/// The records of popped messages, each changed by `stamp`. The leader limits its grant; any that
/// still do not fit the frame come back after their invisible duration.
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
        let start = out.len();
        let delivery = Delivery { ticket, store_host, cluster, half: false };
        record::write(&message, delivery, &mut out).map_err(Rejection::failed)?;
        if !keep_last(&mut out, start) {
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
    let delivery = Delivery { ticket, store_host, cluster, half: true };
    let mut out = Vec::new();
    record::write(message, delivery, &mut out).map_err(Rejection::failed)?;
    Ok(out)
}

//! Decompresses requests ahead of the scanner, so that the limits and every service see plain
//! messages. tonic would decompress them only after the limits.

use std::io::Read;

use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;
use futures::stream;
use http::HeaderMap;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tonic::{Status, body::Body};

use super::{
    arriving::Reservation,
    scanner::{Exceeded, PREFIX_BYTES},
};

pub(super) const ENCODING: &str = "grpc-encoding";
/// After this much output, the limits are checked and other tasks may run.
const STEP_BYTES: usize = 256 << 10;

/// Whether the request is compressed with gzip. If so, removes the header, which neither tonic nor
/// the next node must see.
pub(super) fn take_header(headers: &mut HeaderMap) -> bool {
    headers.get(ENCODING).is_some_and(|encoding| encoding == "gzip")
        && headers.remove(ENCODING).is_some()
}

/// The same messages, uncompressed. Fails if one has more than `max` bytes in either form.
pub(super) fn decompressed(body: Body, max: usize, reservation: Reservation) -> Body {
    let messages = Messages { body, unread: Bytes::new(), max, reservation };
    Body::new(StreamBody::new(stream::try_unfold(messages, |mut messages| async move {
        let message = messages.next().await?;
        Ok::<_, Status>(message.map(|bytes| (Frame::data(Bytes::from(bytes)), messages)))
    })))
}

struct Messages {
    body: Body,
    unread: Bytes,
    max: usize,
    /// Covers the largest message until the request ends, because its reader keeps a buffer of
    /// that size. Otherwise a few KiB on the wire would hold MiB that nothing counts.
    reservation: Reservation,
}

impl Messages {
    /// The next message with its prefix.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        if !self.has_more().await? {
            return Ok(None);
        }
        let mut message = Vec::new();
        self.fill(&mut message, PREFIX_BYTES).await?;
        let found = (&message[1..]).get_u32() as usize;
        let max = self.max;
        if found > max {
            return Err(Exceeded::Bytes { found, max }.into());
        }
        self.fill(&mut message, PREFIX_BYTES + found).await?;
        // Each message of the call is compressed or not.
        if message[0] == 1 {
            message = self.decompress(&message[PREFIX_BYTES..]).await?;
        }
        Ok(Some(message))
    }

    async fn has_more(&mut self) -> Result<bool, Status> {
        while self.unread.is_empty() {
            let Some(frame) = self.body.frame().await else { return Ok(false) };
            self.unread = frame?.into_data().unwrap_or_default();
        }
        Ok(true)
    }

    async fn fill(&mut self, message: &mut Vec<u8>, length: usize) -> Result<(), Status> {
        while message.len() < length {
            if !self.has_more().await? {
                return Err(Status::internal("the request message is truncated"));
            }
            let part = self.unread.split_to(self.unread.len().min(length - message.len()));
            self.reservation.grow(message.len() + part.len())?;
            message.extend_from_slice(&part);
        }
        Ok(())
    }

    async fn decompress(&mut self, compressed: &[u8]) -> Result<Vec<u8>, Status> {
        let corrupt = |error| Status::internal(format!("the request is not valid gzip: {error}"));
        let mut decoder = GzDecoder::new(compressed).take(self.max as u64 + 1);
        let mut message = vec![0; PREFIX_BYTES];
        loop {
            let step = (&mut decoder).take(STEP_BYTES as u64).read_to_end(&mut message);
            self.reservation.grow(compressed.len() + message.len())?;
            if step.map_err(corrupt)? < STEP_BYTES {
                break;
            }
            tokio::task::yield_now().await;
        }
        if decoder.limit() == 0 {
            return Err(Exceeded::Decompressed { max: self.max }.into());
        }
        if !decoder.get_ref().get_ref().is_empty() {
            return Err(Status::internal("the request has data after its first gzip member"));
        }
        let length = u32::try_from(message.len() - PREFIX_BYTES).expect("limits are below 4 GiB");
        message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        Ok(message)
    }
}

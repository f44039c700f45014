//! Builds the message that a consumer receives from the stored one.

use bytes::Bytes;
use commitlog::position::LogOffset;
use gateway_core::remoting::Compression;
use md5::{Digest, Md5};
use prost::Message as _;
use proto::clock::to_wire;
use proto::encoded_message::{Malformed, borrowed::BorrowedMessage};
use proto::receipt_handle::group_hash;
use proto::remoting::{self, properties};
use proto::{
    EncodedMessage, Filter, QueueId, QueueOffset, ReceiptHandle, TagFilter, Timestamp, Topic,
    classic, v2,
};

use super::{MessageOps, file_parts::FileParts, request::ReceiveRequest, stored::StoredMessage};
use crate::machine::{Granted, MessageRef, QueueEntry, Transaction};
use crate::replica::{Error, ResponseSize};

/// An encoded message, ready to send.
#[derive(Debug)]
pub struct Packed {
    /// The [`v2::Message`], encoded.
    pub bytes: Bytes,
    /// Bytes of its body.
    pub body: usize,
}

/// How to deliver a body that a classic producer compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Body {
    /// For gRPC clients, which do not know its formats.
    Decompressed,
    /// Decompressed, for a client that accepts a CRC-32 digest.
    DecompressedWithCrc32,
    /// For classic clients, which do not know the GZIP of gRPC producers: only that is decompressed.
    AsSent,
}

/// Encodes the message with `known` and the digest of the body that it is delivered with; `None` if
/// it does not fit the response. A body that cannot be decompressed is delivered as stored.
fn pack(
    message: &EncodedMessage<'_>,
    topic: &Topic,
    known: v2::SystemProperties,
    digest: fn(&[u8]) -> v2::Digest,
    body: Body,
    size: &mut ResponseSize,
) -> Result<Option<Packed>, Malformed> {
    let format = match body {
        Body::AsSent => message.is_gzip().then_some(Compression::Gzip),
        Body::Decompressed | Body::DecompressedWithCrc32 => {
            Compression::of_sys_flag(message.classic_compression())
        }
    };
    if format.is_none() && message.is_gzip() {
        // The client decompresses it.
        size.add_declared(declared_growth(message.body()));
    }
    let plain = format.and_then(|format| size.decompress(format, message.body()));
    if size.reached().is_some() {
        return Ok(None);
    }
    let replaced = plain.as_deref().map(|plain| message.with_plain_body(plain));
    let message = replaced.as_ref().unwrap_or(message);
    // A classic record has a checksum of its own.
    let body_digest = (body != Body::AsSent).then(|| digest(message.body()));
    let known = v2::SystemProperties { body_digest, ..known };
    Ok(Some(Packed { bytes: message.with(topic, known)?, body: message.body().len() }))
}

/// The bytes that decompression adds to a GZIP body, according to the length in its trailer. Some
/// clients mark zlib as GZIP, which declares no length.
fn declared_growth(gzip: &[u8]) -> u64 {
    let trailer = gzip.last_chunk().filter(|_| gzip.starts_with(&[0x1f, 0x8b]));
    let length = trailer.map_or(0, |length| u32::from_le_bytes(*length));
    u64::from(length).saturating_sub(gzip.len() as u64)
}

/// Adds the server's properties of the message and of this delivery. Everything else stays as the
/// producer sent it. `None` if the message does not fit the response.
pub(crate) fn assemble(
    ops: &MessageOps,
    poll: &ReceiveRequest,
    granted: &Granted,
    stamp: Option<Timestamp>,
    message: &EncodedMessage<'_>,
    body: Body,
    size: &mut ResponseSize,
) -> Result<Option<Packed>, Malformed> {
    if !size.add_message(granted.len) {
        return Ok(None);
    }
    let handle = ReceiptHandle {
        broker: ops.replica.name().clone(),
        topic: poll.topic.clone(),
        queue: granted.queue,
        offset: granted.offset,
        delivery: granted.delivery,
        group_hash: group_hash(&poll.group),
    };
    let known = v2::SystemProperties {
        receipt_handle: Some(handle.to_string()),
        invisible_duration: Some(to_wire(poll.invisible)),
        delivery_attempt: Some(i32::try_from(granted.attempt).unwrap_or(i32::MAX)),
        ..ops.location_properties(granted.queue, granted.offset, stamp)
    };
    let digest = if body == Body::Decompressed { md5 } else { crc32 };
    pack(message, &poll.topic, known, digest, body, size)
}

impl MessageOps {
    /// A queue's message without delivery properties; `None` if it is no longer retained, is not
    /// wanted, or does not fit the response.
    pub(crate) fn stored(
        &self,
        topic: &Topic,
        queue: QueueId,
        entry: &QueueEntry,
        wants: impl Fn(&BorrowedMessage<'_>) -> bool,
        body: Body,
        size: &mut ResponseSize,
    ) -> Result<Option<Packed>, Error> {
        let at = MessageRef::new(queue, entry);
        let Some(bytes) = self.view.read_message(topic, at)? else {
            return Ok(None);
        };

        let stored = StoredMessage { topic, at, bytes: &bytes };
        if !wants(&stored.borrow()?) {
            return Ok(None);
        }
        self.pack_stored(stored, entry.visible, &Filter::Tags(TagFilter::ALL), body, size)
    }

    /// Like [`Self::stored`], for a message that has been read. It entered its queue at `visible`.
    pub(crate) fn pack_stored(
        &self,
        stored: StoredMessage<'_>,
        visible: Timestamp,
        filter: &Filter,
        body: Body,
        size: &mut ResponseSize,
    ) -> Result<Option<Packed>, Error> {
        let MessageRef { queue, offset, len, .. } = stored.at;
        let wanted = self.read_matching(filter, stored)?;
        let Some(message) = wanted.filter(|_| size.add_message(len)) else { return Ok(None) };
        let known = self.location_properties(queue, offset, Some(visible));
        let packed = pack(&message, stored.topic, known, crc32, body, size);
        match packed.map_err(|error| stored.unreadable(error))? {
            Some(packed) if body == Body::AsSent => self.with_retry(stored, packed),
            packed => Ok(packed),
        }
    }

    /// Like [`Self::pack_stored`], but decoded and unfiltered, for scans and exports.
    pub(crate) fn with_file_parts(
        &self,
        stored: StoredMessage<'_>,
        visible: Timestamp,
        size: &mut ResponseSize,
    ) -> Result<Option<(v2::Message, FileParts)>, Error> {
        let all = Filter::Tags(TagFilter::ALL);
        let packed = self.pack_stored(stored, visible, &all, Body::Decompressed, size)?;

        let split = packed.map(|packed| FileParts::split(packed.bytes, stored.bytes)).transpose();
        split.map_err(|error| stored.unreadable(error))
    }

    /// Like [`Self::stored`], but decoded, for operators.
    pub(crate) fn decoded_if(
        &self,
        topic: &Topic,
        queue: QueueId,
        entry: &QueueEntry,
        wants: impl Fn(&BorrowedMessage<'_>) -> bool,
        size: &mut ResponseSize,
    ) -> Result<Option<v2::Message>, Error> {
        let stored = self.stored(topic, queue, entry, wants, Body::Decompressed, size)?;
        let decoded = stored.map(|stored| v2::Message::decode(stored.bytes)).transpose();
        decoded.map_err(|error| Error::unreadable(entry.position, entry.len, &error))
    }

    /// `None` if it is no longer retained.
    pub(crate) fn decoded_message(
        &self,
        topic: &Topic,
        queue: QueueId,
        entry: &QueueEntry,
    ) -> Result<Option<v2::Message>, Error> {
        self.decoded_if(topic, queue, entry, |_| true, &mut ResponseSize::unlimited())
    }

    /// Like [`Self::decoded_message`], for a consumer's listener. It has no receipt handle.
    pub(crate) fn for_listener(
        &self,
        topic: &Topic,
        queue: QueueId,
        entry: &QueueEntry,
    ) -> Result<Option<v2::Message>, Error> {
        let message = self.decoded_message(topic, queue, entry)?;
        Ok(message.map(|mut message| {
            let system = message.system_properties.get_or_insert_default();
            system.body_digest = Some(md5(&message.body));
            system.delivery_attempt = Some(1);
            message
        }))
    }

    /// A half or delayed message for operators, with its body decompressed.
    pub(crate) fn unqueued(
        &self,
        topic: &Topic,
        position: LogOffset,
        len: u32,
    ) -> Result<(v2::Message, FileParts), Error> {
        let stored = self.view.read_bytes(position, len)?;
        let show = || {
            let message = EncodedMessage::read(&stored)?;
            let body = if message.is_gzip() { Body::AsSent } else { Body::Decompressed };
            let size = &mut ResponseSize::unlimited();
            let packed = pack(&message, topic, Default::default(), crc32, body, size)?;
            FileParts::split(packed.ok_or(Malformed)?.bytes, &stored)
        };
        show().map_err(|error: Malformed| Error::unreadable(position, len, &error))
    }

    /// A half message, which is in no queue, as sent to its producer in a transaction check.
    pub(crate) fn half(
        &self,
        half: &Transaction,
        transaction_id: &str,
    ) -> Result<v2::Message, Error> {
        let stored = self.view.read_bytes(half.position, half.len)?;
        let show = || {
            let message = EncodedMessage::read(&stored)?;
            let known = v2::SystemProperties {
                body_digest: Some(md5(message.body())),
                // There is no delivery, but some clients require these fields and an offset.
                delivery_attempt: Some(1),
                receipt_handle: Some(transaction_id.to_owned()),
                ..self.location_properties(half.queue, QueueOffset(0), Some(half.born))
            };
            Ok(v2::Message::decode(message.with(&half.topic, known)?)?)
        };
        show().map_err(|error: Malformed| Error::unreadable(half.position, half.len, &error))
    }

    /// Like [`Self::half`], for a classic producer, with the properties of RocketMQ's check.
    pub(crate) fn half_as_sent(&self, half: &Transaction) -> Result<Bytes, Error> {
        let stored = self.view.read_bytes(half.position, half.len)?;
        let known = self.location_properties(half.queue, QueueOffset(0), Some(half.born));
        let show = || {
            let packed = EncodedMessage::read(&stored)?.with(&half.topic, known)?;
            let mut message = classic::Message::decode(packed)?;
            let added = [
                (properties::REAL_TOPIC, remoting::topic_name(half.topic.as_str()).to_owned()),
                (properties::REAL_QID, half.queue.to_string()),
                (properties::WAIT, false.to_string()),
                ("TRANSACTION_CHECK_TIMES", (u64::from(half.checks) + 1).to_string()),
            ];
            let reserved = &mut message.classic.get_or_insert_default().properties;
            reserved.extend(added.map(|(name, value)| (name.to_owned(), value)));
            Ok(message.encode_to_vec().into())
        };
        show().map_err(|error: Malformed| Error::unreadable(half.position, half.len, &error))
    }

    /// The system properties for a message's queue, offset and store time.
    fn location_properties(
        &self,
        queue: QueueId,
        offset: QueueOffset,
        stamp: Option<Timestamp>,
    ) -> v2::SystemProperties {
        v2::SystemProperties {
            store_timestamp: stamp.map(Into::into),
            store_host: self.replica.settings.advertised.clone(),
            queue_id: i32::try_from(queue.0).unwrap_or(i32::MAX),
            queue_offset: Some(i64::try_from(offset.0).unwrap_or(i64::MAX)),
            ..Default::default()
        }
    }
}

/// The only digest that all official clients support. It is the largest cost of a delivery.
fn md5(body: &[u8]) -> v2::Digest {
    let checksum = hex::encode_upper(Md5::digest(body));
    v2::Digest { r#type: v2::DigestType::Md5.into(), checksum }
}

/// For calls that no official client makes. Costs a twentieth of MD5.
fn crc32(body: &[u8]) -> v2::Digest {
    let checksum = hex::encode_upper(crc32fast::hash(body).to_be_bytes());
    v2::Digest { r#type: v2::DigestType::Crc32.into(), checksum }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_32_upper_case_digits() {
        let digest = md5(b"hello").checksum;
        assert_eq!(digest, "5D41402ABC4B2A76B9719D911017C592");
    }
}

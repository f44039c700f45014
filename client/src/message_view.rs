//! Received messages.

use std::{
    collections::HashMap,
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use prost::Message as _;
use proto::{Timestamp, encoded_message::batch, v2};

use crate::{Error, MessageQueue, address::Address, compression::Body};

/// A received message. Cloning it does not copy the body.
#[derive(Clone, PartialEq)]
pub struct MessageView {
    body: Body,
    properties: HashMap<String, String>,
    system: Box<v2::SystemProperties>,
    queue: MessageQueue,
    /// The address that delivered it, which is tried first for its acknowledgement.
    pub(crate) address: Address,
}

/// A [`v2::Message`] without its topic, which is that of the queue.
#[derive(prost::Message)]
struct StoredMessage {
    #[prost(map = "string, string", tag = "2")]
    properties: HashMap<String, String>,
    #[prost(message, required, boxed, tag = "3")]
    system: Box<v2::SystemProperties>,
    #[prost(bytes = "bytes", tag = "4")]
    body: Bytes,
}

impl MessageView {
    /// Verifies a batch of stored messages of `queue`, and appends them. None is compressed or a
    /// dead letter.
    pub(crate) fn decode_batch(
        wire: &Bytes,
        queue: &MessageQueue,
        address: &Address,
        messages: &mut Vec<Self>,
    ) -> Result<(), Error> {
        let malformed =
            || Error::Malformed { address: address.to_string(), missing: "an intact batch" };
        for (offset, stored, message) in batch::read(wire).map_err(|_| malformed())? {
            let StoredMessage { properties, mut system, body } =
                StoredMessage::decode(message).map_err(|_| malformed())?;
            // These are the server's to set, whatever the producer sent.
            system.queue_offset = Some(offset.0.try_into().map_err(|_| malformed())?);
            system.born_timestamp.get_or_insert_with(|| stored.into());
            system.receipt_handle = None;
            system.delivery_attempt = None;
            system.dead_letter_queue = None;
            let body = Body::Plain(body);
            let queue = queue.clone();
            let address = address.clone();
            messages.push(Self { body, properties, system, queue, address });
        }
        Ok(())
    }

    /// Like [`Self::from_wire`], for an encoded message.
    pub(crate) fn decode(wire: Bytes, broker_name: &str, address: &Address) -> Result<Self, Error> {
        let malformed =
            |_| Error::Malformed { address: address.to_string(), missing: "a whole message" };
        let wire = v2::Message::decode(wire).map_err(malformed)?;
        Self::from_wire(wire, broker_name, address)
    }

    /// Verifies the checksum and decompresses the body.
    pub(crate) fn from_wire(
        wire: v2::Message,
        broker_name: &str,
        address: &Address,
    ) -> Result<Self, Error> {
        let malformed =
            |missing| Error::Malformed { address: address.as_str().to_owned(), missing };
        let topic = wire.topic.ok_or_else(|| malformed("the topic of a message"))?.name;
        let system =
            wire.system_properties.ok_or_else(|| malformed("a message's system properties"))?;
        let corrupt = || Error::Corrupt { message_id: system.message_id.clone() };
        if !checksum_matches(&wire.body, system.body_digest.as_ref()) {
            return Err(corrupt());
        }
        let body = match system.body_encoding() {
            v2::Encoding::Gzip => Body::from_gzip(wire.body).ok_or_else(corrupt)?,
            v2::Encoding::Identity | v2::Encoding::Unspecified => Body::Plain(wire.body),
        };
        // RaftMQ may serve a receive from a broker group other than the requested one.
        let handle = system
            .receipt_handle
            .as_ref()
            .and_then(|text| text.parse::<proto::ReceiptHandle>().ok());
        let broker_name = handle.as_ref().map_or(broker_name, |handle| handle.broker.as_str());
        let queue = MessageQueue::new(&topic, broker_name, system.queue_id);
        let properties = wire.user_properties;
        let address = address.clone();
        Ok(Self { body, properties, system, queue, address })
    }

    /// The topic, without the namespace.
    #[must_use]
    pub fn topic(&self) -> &str {
        self.queue.topic()
    }

    /// The id that the producer assigned. It is the same in every delivery.
    #[must_use]
    pub fn message_id(&self) -> &str {
        &self.system.message_id
    }

    /// The body, decompressed.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        self.body.get()
    }

    /// The tag.
    #[must_use]
    pub fn tag(&self) -> Option<&str> {
        self.system.tag.as_deref()
    }

    /// The keys.
    #[must_use]
    pub fn keys(&self) -> &[String] {
        &self.system.keys
    }

    /// The value of a property.
    #[must_use]
    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    /// All properties.
    #[must_use]
    pub fn properties(&self) -> &HashMap<String, String> {
        &self.properties
    }

    /// The message group of an ordered message.
    #[must_use]
    pub fn message_group(&self) -> Option<&str> {
        self.system.message_group.as_deref().filter(|group| !group.is_empty())
    }

    /// The lite topic that it was sent to.
    #[must_use]
    pub fn lite_topic(&self) -> Option<&str> {
        self.system.lite_topic.as_deref().filter(|name| !name.is_empty())
    }

    /// The priority that it was sent with.
    #[must_use]
    pub fn priority(&self) -> Option<u32> {
        self.system.priority.and_then(|priority| u32::try_from(priority).ok())
    }

    /// The number of deliveries to this consumer group, including this one: 1 for the first.
    #[must_use]
    pub fn delivery_attempt(&self) -> u32 {
        u32::try_from(self.system.delivery_attempt()).unwrap_or(1).max(1)
    }

    /// When the producer sent the message, by the producer's clock.
    #[must_use]
    pub fn born_at(&self) -> Option<SystemTime> {
        self.system.born_timestamp.as_ref().map(system_time)
    }

    /// The delivery time of a delayed message.
    #[must_use]
    pub fn deliver_at(&self) -> Option<SystemTime> {
        self.system.delivery_timestamp.as_ref().map(system_time)
    }

    /// The queue that holds the message.
    #[must_use]
    pub fn queue(&self) -> &MessageQueue {
        &self.queue
    }

    /// The offset in its queue.
    #[must_use]
    pub fn offset(&self) -> i64 {
        self.system.queue_offset()
    }

    /// The W3C `traceparent` that the producer attached.
    #[must_use]
    pub fn trace_context(&self) -> Option<&str> {
        self.system.trace_context.as_deref().filter(|context| !context.is_empty())
    }

    /// The original topic and message id of a dead letter.
    #[must_use]
    pub fn dead_letter_of(&self) -> Option<(&str, &str)> {
        let origin = self.system.dead_letter_queue.as_ref()?;
        Some((&origin.topic, &origin.message_id))
    }

    pub(crate) fn receipt_handle(&self) -> &str {
        self.system.receipt_handle()
    }

    pub(crate) fn set_receipt_handle(&mut self, handle: String) {
        self.system.receipt_handle = Some(handle);
    }
}

fn system_time(wire: &prost_types::Timestamp) -> SystemTime {
    let time = UNIX_EPOCH.checked_add(Duration::from_millis(Timestamp::from(wire).0));
    time.unwrap_or(UNIX_EPOCH)
}

/// Verifies only CRC-32 digests, which are cheap and which servers that support pulls send.
fn checksum_matches(body: &[u8], digest: Option<&v2::Digest>) -> bool {
    match digest {
        Some(digest) if digest.r#type() == v2::DigestType::Crc32 => {
            u32::from_str_radix(&digest.checksum, 16) == Ok(crc32fast::hash(body))
        }
        _ => true,
    }
}

impl fmt::Debug for MessageView {
    /// Omits the body.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageView")
            .field("message_id", &self.system.message_id)
            .field("queue", &self.queue.to_string())
            .field("offset", &self.offset())
            .field("delivery_attempt", &self.delivery_attempt())
            .field("bytes", &self.body.get().len())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compression::compress;

    fn wire(body: Bytes, encoding: v2::Encoding) -> v2::Message {
        let system = v2::SystemProperties {
            message_id: "m".into(),
            body_encoding: encoding.into(),
            ..Default::default()
        };
        let topic = Some(v2::Resource { resource_namespace: "ns".into(), name: "t".into() });
        v2::Message { topic, body, system_properties: Some(Box::new(system)), ..Default::default() }
    }

    fn view(wire: v2::Message) -> Result<MessageView, Error> {
        MessageView::from_wire(wire, "a", &"h:1".parse().unwrap())
    }

    #[test]
    fn a_producer_cannot_set_the_servers_fields_of_a_batched_message() {
        let mut sent = wire("x".into(), v2::Encoding::Identity);
        let system = sent.system_properties.as_mut().unwrap();
        system.queue_offset = Some(99);
        system.delivery_attempt = Some(5);
        system.receipt_handle = Some("handle".into());
        system.dead_letter_queue = Some(v2::DeadLetterQueue::default());
        let mut part = Vec::new();
        let mut views = Vec::new();
        batch::append(&mut part, proto::QueueOffset(7), Timestamp(9), &sent.encode_to_vec());
        batch::finish(&mut part);
        let queue = MessageQueue::new("t", "a", 2);
        let address = "h:1".parse().unwrap();
        MessageView::decode_batch(&part.into(), &queue, &address, &mut views).unwrap();
        let [view] = &views[..] else { panic!("{views:?}") };
        assert_eq!((view.message_id(), &view.body()[..], view.queue()), ("m", &b"x"[..], &queue));
        assert_eq!((view.offset(), view.delivery_attempt()), (7, 1));
        assert_eq!((view.receipt_handle(), view.dead_letter_of()), ("", None));
        assert_eq!(view.born_at(), Some(UNIX_EPOCH + Duration::from_millis(9)));
    }

    #[test]
    fn a_compressed_body_is_seen_plain() {
        let plain = Bytes::from("abc ".repeat(5000));
        let packed = compress(&plain);
        assert!(packed.len() < plain.len() / 4);
        assert_eq!(view(wire(packed, v2::Encoding::Gzip)).unwrap().body(), &plain);
    }

    #[test]
    fn a_body_that_only_claims_to_be_compressed_is_an_error() {
        let end = view(wire(Bytes::from_static(b"plain"), v2::Encoding::Gzip));
        assert!(matches!(end, Err(Error::Corrupt { message_id }) if message_id == "m"));
    }

    #[test]
    fn a_damaged_body_is_an_error() {
        let checked = |body: &'static [u8]| {
            let mut wire = wire(Bytes::from_static(body), v2::Encoding::Identity);
            let checksum = "CBF43926".to_owned();
            let digest = v2::Digest { r#type: v2::DigestType::Crc32.into(), checksum };
            wire.system_properties.as_mut().unwrap().body_digest = Some(digest);
            view(wire)
        };
        assert_eq!(checked(b"123456789").unwrap().body(), &b"123456789"[..]);
        assert!(matches!(checked(b"123456788"), Err(Error::Corrupt { .. })));
    }

    #[test]
    fn an_incomplete_message_is_an_error_and_not_a_panic() {
        assert!(view(v2::Message::default()).is_err());
        let bare = view(wire(Bytes::from_static(b"x"), v2::Encoding::Unspecified)).unwrap();
        assert_eq!((bare.delivery_attempt(), bare.offset(), bare.tag()), (1, 0, None));
    }
}

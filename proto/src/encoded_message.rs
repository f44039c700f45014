//! Prepares a stored message for delivery without decoding it.
//!
//! The log holds the bytes that the producer sent. A consumer gets them plus the fields that the
//! server sets. Decoding and re-encoding would dominate the cost of a response, and would drop
//! fields that this version does not know.

pub mod batch;
pub mod borrowed;

use std::str::from_utf8;

use bytes::Bytes;
use prost::{
    DecodeError, Message, decode_length_delimiter as varint,
    encode_length_delimiter as write_varint,
    encoding::{DecodeContext, WireType, skip_field},
    length_delimiter_len as varint_len,
};
use thiserror::Error;

use crate::{Topic, classic::Classic, type_hints::TypeHints, v2};

/// Fields of [`v2::Message`].
mod field {
    pub(super) const TOPIC: u32 = 1;
    pub(super) const USER_PROPERTIES: u32 = 2;
    pub(super) const SYSTEM_PROPERTIES: u32 = 3;
    pub(super) const BODY: u32 = 4;
    /// A field of [`crate::classic::Message`].
    pub(super) const CLASSIC: u32 = 1000;
}

/// Fields of [`v2::SystemProperties`].
mod system {
    pub(super) const TAG: u32 = 1;
    pub(super) const KEYS: u32 = 2;
    pub(super) const MESSAGE_ID: u32 = 3;
    pub(super) const BODY_DIGEST: u32 = 4;
    pub(super) const BODY_ENCODING: u32 = 5;
    pub(super) const MESSAGE_TYPE: u32 = 6;
    pub(super) const BORN_TIMESTAMP: u32 = 7;
    pub(super) const BORN_HOST: u32 = 8;
    pub(super) const STORE_TIMESTAMP: u32 = 9;
    pub(super) const STORE_HOST: u32 = 10;
    pub(super) const DELIVERY_TIMESTAMP: u32 = 11;
    pub(super) const RECEIPT_HANDLE: u32 = 12;
    pub(super) const QUEUE_ID: u32 = 13;
    pub(super) const QUEUE_OFFSET: u32 = 14;
    pub(super) const INVISIBLE_DURATION: u32 = 15;
    pub(super) const DELIVERY_ATTEMPT: u32 = 16;
    pub(super) const MESSAGE_GROUP: u32 = 17;
    pub(super) const TRACE_CONTEXT: u32 = 18;
    pub(super) const DEAD_LETTER_QUEUE: u32 = 20;
    pub(super) const LITE_TOPIC: u32 = 21;
    pub(super) const PRIORITY: u32 = 22;
}

/// The bytes are not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the bytes are not a message")]
pub struct Malformed;

impl From<DecodeError> for Malformed {
    fn from(_: DecodeError) -> Self {
        Malformed
    }
}

/// An encoded [`v2::Message`], parsed only as far as the server needs.
#[derive(Debug)]
pub struct EncodedMessage<'a> {
    topic: &'a [u8],
    tag: &'a str,
    message_id: &'a str,
    body: &'a [u8],
    body_encoding: i32,
    classic: &'a [u8],
    has_born_timestamp: bool,
    hints: TypeHints,
    /// The encoded system properties that the producer controls.
    system: Vec<u8>,
    /// The encoded fields that are passed through unparsed.
    others: Vec<u8>,
}

impl<'a> EncodedMessage<'a> {
    /// Parses the fields that the server needs.
    ///
    /// # Errors
    /// The bytes are not a valid message. Not every malformed message is detected.
    pub fn read(mut bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut message = Self {
            topic: &[],
            tag: "",
            message_id: "",
            body: &[],
            body_encoding: 0,
            classic: &[],
            has_born_timestamp: false,
            hints: TypeHints::default(),
            system: Vec::with_capacity(256),
            others: Vec::new(),
        };
        while let Some(field) = Field::next(&mut bytes)? {
            match field.number {
                field::TOPIC => message.topic = field.value,
                field::SYSTEM_PROPERTIES => message.read_system(field.value)?,
                field::BODY => message.body = field.value,
                field::CLASSIC => {
                    message.classic = field.value;
                    message.others.extend_from_slice(field.encoded);
                }
                _ => message.others.extend_from_slice(field.encoded),
            }
        }
        Ok(message)
    }

    fn read_system(&mut self, mut rest: &'a [u8]) -> Result<(), Malformed> {
        while let Some(field) = Field::next(&mut rest)? {
            let Field { number, value, encoded } = field;
            match number {
                system::TAG => self.tag = from_utf8(value).map_err(|_| Malformed)?,
                system::MESSAGE_ID => self.message_id = from_utf8(value).map_err(|_| Malformed)?,
                system::BORN_TIMESTAMP => self.has_born_timestamp = true,
                system::DELIVERY_TIMESTAMP => self.hints.has_delivery_time = true,
                system::MESSAGE_GROUP => self.hints.has_group = !value.is_empty(),
                system::LITE_TOPIC => self.hints.has_lite_topic = !value.is_empty(),
                system::PRIORITY => self.hints.has_priority = true,
                system::BODY_ENCODING => {
                    self.body_encoding = enum_value(value)?;
                    continue;
                }
                system::MESSAGE_TYPE => {
                    self.hints.declared = enum_value(value)?;
                    continue;
                }
                // The server sets these, whatever the producer sent.
                system::BODY_DIGEST
                | system::STORE_TIMESTAMP
                | system::STORE_HOST
                | system::RECEIPT_HANDLE
                | system::QUEUE_ID
                | system::QUEUE_OFFSET
                | system::INVISIBLE_DURATION
                | system::DELIVERY_ATTEMPT
                | system::DEAD_LETTER_QUEUE => continue,
                _ => {}
            }
            self.system.extend_from_slice(encoded);
        }
        Ok(())
    }

    /// The stored body, which may be compressed.
    pub fn body(&self) -> &'a [u8] {
        self.body
    }

    /// The compression bits of a classic producer's sysFlag; 0 if there are none.
    pub fn classic_compression(&self) -> i32 {
        if self.classic.is_empty() {
            return 0;
        }
        Classic::decode(self.classic).map_or(0, |classic| classic.compression)
    }

    /// Whether a gRPC producer compressed the body.
    pub fn is_gzip(&self) -> bool {
        self.body_encoding == i32::from(v2::Encoding::Gzip)
    }

    /// The same message with another body, which is not GZIP.
    pub fn with_plain_body<'b>(&'b self, body: &'b [u8]) -> EncodedMessage<'b> {
        EncodedMessage { body_encoding: v2::Encoding::Identity.into(), ..self.with_body(body) }
    }

    /// The same message with another body.
    pub fn with_body<'b>(&'b self, body: &'b [u8]) -> EncodedMessage<'b> {
        EncodedMessage { body, system: self.system.clone(), others: self.others.clone(), ..*self }
    }

    /// The tag; `None` if it is empty.
    pub fn tag(&self) -> Option<&'a str> {
        (!self.tag.is_empty()).then_some(self.tag)
    }

    /// Encodes the message for delivery from a queue of `topic`, with the system properties in
    /// `server_fields`. Derived properties are added here: the message type, the body encoding, the
    /// born time, and a dead letter's original topic.
    ///
    /// # Errors
    /// The message is a dead letter whose original topic cannot be decoded.
    pub fn with(
        &self,
        topic: &Topic,
        mut server_fields: v2::SystemProperties,
    ) -> Result<Bytes, Malformed> {
        if topic.is_dead_letters() {
            let topic = v2::Resource::decode(self.topic)?.name;
            let message_id = self.message_id;
            let message_id = message_id.to_owned();
            server_fields.dead_letter_queue = Some(v2::DeadLetterQueue { topic, message_id });
        }
        server_fields.message_type = self.hints.message_type().into();
        server_fields.body_encoding = match self.body_encoding {
            0 => v2::Encoding::Identity.into(),
            declared => declared,
        };
        if !self.has_born_timestamp {
            server_fields.born_timestamp = server_fields.store_timestamp;
        }
        let topic = topic.to_resource();
        let topic_len = topic.encoded_len();
        let server_len = server_fields.encoded_len();
        let system_len = self.system.len() + server_len;
        let parts = [topic_len, system_len, self.body.len()];
        let len =
            self.others.len() + parts.map(|len| 1 + varint_len(len) + len).iter().sum::<usize>();
        let mut out = Vec::with_capacity(len);
        write_key(field::TOPIC, topic_len, &mut out);
        topic.encode(&mut out).expect("a vector grows");
        out.extend_from_slice(&self.others);
        write_key(field::SYSTEM_PROPERTIES, system_len, &mut out);
        out.extend_from_slice(&self.system);
        server_fields.encode(&mut out).expect("a vector grows");
        write_key(field::BODY, self.body.len(), &mut out);
        out.extend_from_slice(self.body);
        assert_eq!(out.len(), len);
        Ok(out.into())
    }
}

/// A copy of an encoded message, whose classic part is changed. Only that part is decoded.
///
/// # Errors
/// The bytes are not a valid message.
pub fn with_classic_part(
    mut message: &[u8],
    change: impl FnOnce(&mut Classic),
) -> Result<Bytes, Malformed> {
    const USUAL_GROWTH: usize = 256;
    let mut out = Vec::with_capacity(message.len() + USUAL_GROWTH);
    let mut classic = Classic::default();
    while let Some(Field { number, value, encoded }) = Field::next(&mut message)? {
        if number == field::CLASSIC {
            classic.merge(value)?;
        } else {
            out.extend_from_slice(encoded);
        }
    }

    change(&mut classic);
    prost::encoding::message::encode(field::CLASSIC, &classic, &mut out);
    Ok(out.into())
}

/// Checks what decoding a gRPC producer's message does not, and would make its delivery fail.
pub(crate) fn check_fields(mut message: &[u8]) -> Result<(), Malformed> {
    while let Some(Field { number, encoded, .. }) = Field::next(&mut message)? {
        // prost reads a map whatever its wire type says; other decoders do not.
        let is_mistyped =
            number == field::USER_PROPERTIES && encoded[0] & 7 != WireType::LengthDelimited as u8;
        // Only an access point adds that one, for a classic producer.
        if is_mistyped || number == field::CLASSIC {
            return Err(Malformed);
        }
    }
    Ok(())
}

/// One field of an encoded message.
struct Field<'a> {
    number: u32,
    /// The value, without any length prefix.
    value: &'a [u8],
    /// The entire field, including its key.
    encoded: &'a [u8],
}

/// The bits of a key that hold the wire type.
const KIND_BITS: u32 = 3;

impl<'a> Field<'a> {
    /// Splits the first field off `rest`.
    #[inline]
    fn next(rest: &mut &'a [u8]) -> Result<Option<Self>, Malformed> {
        if rest.is_empty() {
            return Ok(None);
        }
        let start = *rest;
        // Most fields are length-delimited, with a key and a length of one byte each.
        if let [key @ ..0x80, len @ ..0x80, ..] = *start
            && key & 7 == WireType::LengthDelimited as u8
        {
            let encoded = rest.split_off(..2 + usize::from(len)).ok_or(Malformed)?;
            let number = u32::from(key) >> KIND_BITS;
            return Ok(Some(Field { number, value: &encoded[2..], encoded }));
        }
        Self::next_of_any_kind(rest)
    }

    fn next_of_any_kind(rest: &mut &'a [u8]) -> Result<Option<Self>, Malformed> {
        let start = *rest;
        let key = varint(&mut *rest)?;
        let number = u32::try_from(key >> KIND_BITS).map_err(|_| Malformed)?;
        let mut value = *rest;
        let len = match key & ((1 << KIND_BITS) - 1) {
            0 => {
                let mut after = value;
                varint(&mut after)?;
                value.len() - after.len()
            }
            1 => 8,
            2 => {
                let len = varint(&mut value)?;
                *rest = value;
                len
            }
            // No field is a group, but every decoder accepts one as an unknown field.
            3 => {
                let mut after = value;
                skip_field(WireType::StartGroup, number, &mut after, DecodeContext::default())?;
                value.len() - after.len()
            }
            5 => 4,
            _ => return Err(Malformed),
        };
        let (value, after) = rest.split_at_checked(len).ok_or(Malformed)?;
        *rest = after;
        let encoded = &start[..start.len() - after.len()];
        Ok(Some(Field { number, value, encoded }))
    }
}

/// Decodes an enum field: the low 32 bits of its varint, as in every implementation.
fn enum_value(mut value: &[u8]) -> Result<i32, Malformed> {
    let [a, b, c, d, ..] = (varint(&mut value)? as u64).to_le_bytes();
    Ok(i32::from_le_bytes([a, b, c, d]))
}

/// Writes the key and length of a length-delimited field. `number` must be below 16.
fn write_key(number: u32, len: usize, out: &mut Vec<u8>) {
    const LENGTH_DELIMITED: u32 = 2;
    let key = number << 3 | LENGTH_DELIMITED;
    out.push(u8::try_from(key).expect("such numbers are small"));
    write_varint(len, out).expect("a vector grows");
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::{collection, option, prelude::*};

    use super::*;
    use crate::message::message_type;

    fn text() -> impl Strategy<Value = String> {
        "[a-zé]{0,9}"
    }

    fn time() -> impl Strategy<Value = prost_types::Timestamp> {
        (0..1_i64 << 40, 0..1_000_000_000)
            .prop_map(|(seconds, nanos)| prost_types::Timestamp { seconds, nanos })
    }

    prop_compose! {
        /// Any properties that a producer can send, including those it should not set.
        fn system()(
            (tag, message_group, lite_topic) in
                (option::of(text()), option::of(text()), option::of(text())),
            (keys, message_id, store_host) in (collection::vec(text(), 0..3), text(), text()),
            (message_type, body_encoding, queue_id) in (-1..6, 0..3, any::<i32>()),
            (born_timestamp, store_timestamp, delivery_timestamp) in
                (option::of(time()), option::of(time()), option::of(time())),
            (priority, delivery_attempt) in (option::of(any::<i32>()), option::of(any::<i32>())),
            trace_context in option::of(text()),
        ) -> v2::SystemProperties {
            v2::SystemProperties {
                tag, keys, message_id, message_type, body_encoding, born_timestamp, store_host,
                store_timestamp, delivery_timestamp, queue_id, delivery_attempt, message_group,
                trace_context, lite_topic, priority, ..Default::default()
            }
        }
    }

    prop_compose! {
        fn message()(
            system in option::of(system()),
            user_properties in collection::hash_map(text(), text(), 0..4),
            body in collection::vec(any::<u8>(), 0..300),
        ) -> v2::Message {
            v2::Message {
                topic: Some(v2::Resource { resource_namespace: "ns".into(), name: "old".into() }),
                user_properties,
                system_properties: system.map(Box::new),
                body: body.into(),
            }
        }
    }

    /// The properties that a server may set.
    fn server_fields() -> v2::SystemProperties {
        v2::SystemProperties {
            body_digest: Some(v2::Digest { r#type: 1, checksum: "AB".into() }),
            store_timestamp: Some(prost_types::Timestamp { seconds: 7, nanos: 0 }),
            store_host: "host".into(),
            queue_id: 3,
            queue_offset: Some(0),
            receipt_handle: Some("handle".into()),
            ..Default::default()
        }
    }

    /// The reference result, built from the decoded message.
    fn expected(mut message: v2::Message, topic: &Topic) -> v2::Message {
        let kind = message_type(&message);
        let server_fields = server_fields();
        let system = message.system_properties.get_or_insert_default();
        system.body_digest = server_fields.body_digest;
        system.store_timestamp = server_fields.store_timestamp;
        system.store_host = server_fields.store_host;
        system.queue_id = server_fields.queue_id;
        system.queue_offset = server_fields.queue_offset;
        system.receipt_handle = server_fields.receipt_handle;
        system.delivery_attempt = None;
        system.message_type = kind.into();
        system.body_encoding = system.body_encoding.max(v2::Encoding::Identity.into());
        system.born_timestamp = system.born_timestamp.or(system.store_timestamp);
        if topic.is_dead_letters() {
            let topic = "old".into();
            let message_id = system.message_id.clone();
            system.dead_letter_queue = Some(v2::DeadLetterQueue { topic, message_id });
        }
        message.topic = Some(topic.to_resource());
        message
    }

    proptest! {
        #[test]
        fn it_is_what_decoding_and_encoding_would_make(
            message in message(),
            topic in prop_oneof![Just("ns%orders"), Just("%DLQ%billing")],
        ) {
            let topic = topic.parse::<Topic>().expect("valid");
            let bytes = message.encode_to_vec();
            let encoded = EncodedMessage::read(&bytes).expect("a message");
            let system = message.system_properties.clone().unwrap_or_default();
            prop_assert_eq!(encoded.tag(), system.tag.as_deref().filter(|tag| !tag.is_empty()));
            prop_assert_eq!(encoded.body(), &message.body);
            let sent = encoded.with(&topic, server_fields()).expect("a message");
            let sent = v2::Message::decode(sent).expect("a message");
            prop_assert_eq!(sent, expected(message, &topic));
        }

        #[test]
        fn no_bytes_make_it_panic(bytes in collection::vec(any::<u8>(), 0..40)) {
            let topic = "%DLQ%billing".parse().expect("valid");
            if let Ok(message) = EncodedMessage::read(&bytes) {
                let _ = message.with(&topic, server_fields());
            }
        }
    }

    #[test]
    fn an_unknown_group_is_passed_through() {
        // Group 7 holds a field 4, which is not the body.
        let group = [0x3b, 0x22, 1, b'x', 0x3c];
        let bytes = [&[0x22, 1, b'a'][..], &group].concat();
        let message = EncodedMessage::read(&bytes).expect("a message");
        let sent = message.with(&"orders".parse().expect("valid"), server_fields()).expect("valid");
        assert!(sent.windows(group.len()).any(|bytes| bytes == group));
        assert_eq!(v2::Message::decode(sent).expect("a message").body, "a");
        assert_eq!(EncodedMessage::read(&bytes[..bytes.len() - 1]).err(), Some(Malformed));
    }

    #[test]
    fn fields_that_are_not_known_stay() {
        let message = v2::Message {
            system_properties: Some(Box::default()),
            user_properties: HashMap::from([("a".into(), "b".into())]),
            ..Default::default()
        };
        // A field 100 of a later version, with one byte in it.
        let unknown = [0xa2, 0x06, 1, b'x'];
        let mut bytes = message.encode_to_vec();
        bytes.extend(unknown);
        // And one in the system properties, which may come in two parts.
        bytes.extend([0x1a, 4]);
        bytes.extend(unknown);
        let message = EncodedMessage::read(&bytes).expect("a message");
        let sent =
            message.with(&"orders".parse().expect("valid"), server_fields()).expect("a message");
        assert_eq!(sent.windows(4).filter(|bytes| **bytes == unknown).count(), 2);
    }
}

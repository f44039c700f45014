//! One line of an export. `docs/operations/message-files.md` describes its fields.
//!
//! Lines are written and parsed here, and not in `mqadmin`, whose own code is optimised less.

use std::{borrow::Cow, collections::BTreeMap, str::from_utf8};

use base64::{DecodeError, Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{
    Timestamp, Topic,
    admin::{BrowsedMessage, CompressedBody},
    classic::{Classic, Message},
    encoded_message::{Malformed, borrowed::BorrowedMessage},
    v2::{Encoding, SystemProperties},
};

type Properties<'a> = BTreeMap<Cow<'a, str>, Cow<'a, str>>;

/// Why a line is no message.
#[derive(Debug, Error)]
pub enum InvalidRecord {
    #[error("it must have either body or body_base64")]
    Body,
    #[error("{0} is not Base64")]
    Base64(&'static str, #[source] DecodeError),
}

/// The console's export of dead letters has the same keys.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a JSON object")]
pub struct Record<'a> {
    #[serde(skip_serializing_if = "is_default")]
    pub id: Option<String>,
    /// Of a dead letter: the topic that it was first sent to.
    topic: Cow<'a, str>,
    pub broker: Cow<'a, str>,
    pub queue: Option<u32>,
    offset: u64,
    stored_ms: u64,
    /// These three are only in dead letters.
    #[serde(skip_serializing_if = "is_default")]
    group: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    attempts: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    resent: Option<bool>,

    #[serde(skip_serializing_if = "is_default")]
    born_ms: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    born_host: String,
    #[serde(skip_serializing_if = "is_default")]
    tag: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    keys: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    message_group: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    lite_topic: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    priority: Option<i32>,
    #[serde(skip_serializing_if = "is_default")]
    delivery_ms: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    trace_context: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    properties: Properties<'a>,
    #[serde(skip_serializing_if = "is_default")]
    reserved_properties: Properties<'a>,
    #[serde(skip_serializing_if = "is_default")]
    flag: i32,
    /// The body is marked as GZIP, but is none that can be decompressed here.
    #[serde(skip_serializing_if = "is_default")]
    gzip: bool,
    #[serde(skip_serializing_if = "is_default")]
    body: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "is_default")]
    body_base64: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    compressed: Option<Compressed>,
}

/// The body as its producer sent it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Compressed {
    /// As in [`CompressedBody`].
    sys_flag: i32,
    /// The checksum of the decompressed body. A mismatch means that the body was edited.
    body_crc32: u32,
    base64: String,
}

impl Compressed {
    fn of(stored: &CompressedBody, plain: &[u8]) -> Self {
        Self {
            sys_flag: stored.sys_flag,
            body_crc32: crc32fast::hash(plain),
            base64: STANDARD.encode(&stored.body),
        }
    }
}

/// The parts of a message that its producer has set.
#[derive(Default)]
struct Content<'a> {
    system: SystemProperties,
    properties: Properties<'a>,
    reserved_properties: Properties<'a>,
    flag: i32,
    body: &'a [u8],
}

impl<'a> Content<'a> {
    fn of(browsed: &'a BrowsedMessage) -> Result<Self, Malformed> {
        let Some(stored) = &browsed.stored else { return Ok(Self::default()) };
        if let Some(encoded) = &browsed.encoded {
            return Self::of_encoded(encoded, Timestamp(stored.stored_ms));
        }

        let Some(message) = &stored.message else { return Ok(Self::default()) };
        let borrow = |(name, value): (&'a String, &'a String)| (name.into(), value.into());
        Ok(Self {
            system: message.system_properties.as_deref().cloned().unwrap_or_default(),
            properties: message.user_properties.iter().map(borrow).collect(),
            reserved_properties: browsed.reserved_properties.iter().map(borrow).collect(),
            flag: browsed.flag,
            body: &message.body,
        })
    }

    fn of_encoded(encoded: &'a [u8], stored: Timestamp) -> Result<Self, Malformed> {
        let message = BorrowedMessage::read(encoded)?;
        let mut system = message.system_properties()?;
        // As in a delivery.
        system.born_timestamp.get_or_insert_with(|| stored.into());

        Ok(Self {
            system,
            properties: texts(message.user_properties())?,
            reserved_properties: texts(message.reserved_properties())?,
            flag: message.flag,
            body: message.body(),
        })
    }
}

fn texts<'a>(
    entries: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) -> Result<Properties<'a>, Malformed> {
    let text = |bytes| from_utf8(bytes).map(Cow::Borrowed).map_err(|_| Malformed);
    let mut properties = Properties::new();
    for (name, value) in entries {
        properties.insert(text(name)?, text(value)?);
    }
    Ok(properties)
}

/// Appends the line of a message of `topic`. The caller decompresses a GZIP body first, if it can.
///
/// # Errors
/// The encoded message is not valid.
pub fn write_line(
    topic: &Topic,
    browsed: &BrowsedMessage,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    serde_json::to_writer(&mut *out, &Record::of(topic, browsed)?).map_err(|_| Malformed)?;
    out.push(b'\n');
    Ok(())
}

impl<'a> Record<'a> {
    /// # Errors
    /// The line is no record.
    pub fn parse(line: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(line)
    }

    fn of(topic: &'a Topic, browsed: &'a BrowsedMessage) -> Result<Self, Malformed> {
        let Content { system, properties, reserved_properties, flag, body } = Content::of(browsed)?;
        let stored = browsed.stored.as_ref();
        let letter = browsed.dead_letter.as_ref();
        let text = from_utf8(body).ok();

        Ok(Self {
            gzip: system.body_encoding() == Encoding::Gzip,
            id: Some(system.message_id),
            topic: letter.map_or(topic.as_str(), |letter| &letter.origin_topic).into(),
            broker: stored.map_or("", |stored| &stored.broker_name).into(),
            queue: Some(stored.map_or(0, |stored| stored.queue_id)),
            offset: stored.map_or(0, |stored| stored.offset),
            stored_ms: stored.map_or(0, |stored| stored.stored_ms),
            group: letter.and(crate::name::owning_group(topic.as_str())).map(Into::into),
            attempts: letter.map(|letter| letter.attempts),
            resent: letter.map(|letter| letter.resent),
            born_ms: system.born_timestamp.map(|time| Timestamp::from(&time).0),
            born_host: system.born_host,
            tag: system.tag,
            keys: system.keys,
            message_group: system.message_group,
            lite_topic: system.lite_topic,
            priority: system.priority,
            delivery_ms: system.delivery_timestamp.map(|time| Timestamp::from(&time).0),
            trace_context: system.trace_context,
            properties,
            reserved_properties,
            flag,
            body: text.map(Cow::Borrowed),
            body_base64: text.is_none().then(|| STANDARD.encode(body)),
            compressed: browsed.compressed.as_ref().map(|stored| Compressed::of(stored, body)),
        })
    }

    pub fn has_body(&self) -> bool {
        self.body.is_some() || self.body_base64.is_some()
    }

    /// The message for `topic`. `id` is for a record that has none.
    ///
    /// # Errors
    /// See [`InvalidRecord`].
    pub fn into_message(self, topic: &Topic, id: String) -> Result<Message, InvalidRecord> {
        let decode = |field, text: String| {
            STANDARD.decode(text).map_err(|error| InvalidRecord::Base64(field, error))
        };
        let mut body = match (self.body, self.body_base64) {
            (Some(text), None) => text.into_owned().into_bytes(),
            (None, Some(text)) => decode("body_base64", text)?,
            _ => return Err(InvalidRecord::Body),
        };

        let mut is_gzip = self.gzip;
        let mut compression = 0;
        if let Some(stored) = self.compressed.filter(|it| it.body_crc32 == crc32fast::hash(&body)) {
            body = decode("compressed.base64", stored.base64)?;
            compression = stored.sys_flag;
            is_gzip = compression == 0;
        }

        let encoding = if is_gzip { Encoding::Gzip } else { Encoding::Identity };
        let system = SystemProperties {
            message_id: self.id.unwrap_or(id),
            body_encoding: encoding.into(),
            born_timestamp: self.born_ms.map(|ms| Timestamp(ms).into()),
            born_host: self.born_host,
            tag: self.tag,
            keys: self.keys,
            message_group: self.message_group,
            lite_topic: self.lite_topic,
            priority: self.priority,
            delivery_timestamp: self.delivery_ms.map(|ms| Timestamp(ms).into()),
            trace_context: self.trace_context,
            ..SystemProperties::default()
        };
        let properties = owned(self.reserved_properties).collect();
        let classic = Classic { flag: self.flag, compression, properties, ..Classic::default() };
        Ok(Message {
            topic: Some(topic.to_resource()),
            user_properties: owned(self.properties).collect(),
            system_properties: Some(system),
            body: body.into(),
            classic: Some(classic).filter(|classic| !is_default(classic)),
        })
    }
}

/// The message for a plain line.
pub fn plain_message(topic: &Topic, id: String, body: &[u8]) -> Message {
    let system = SystemProperties {
        message_id: id,
        body_encoding: Encoding::Identity.into(),
        ..SystemProperties::default()
    };
    Message {
        topic: Some(topic.to_resource()),
        system_properties: Some(system),
        body: body.to_vec().into(),
        ..Message::default()
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn owned(properties: Properties<'_>) -> impl Iterator<Item = (String, String)> {
    properties.into_iter().map(|(name, value)| (name.into_owned(), value.into_owned()))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::{EncodedMessage, admin::StoredMessage, v2};

    #[test]
    fn a_message_has_the_same_line_as_stored_and_as_delivered() {
        let topic: Topic = "orders".parse().unwrap();
        let line = br#"{"id":"A","tag":"","keys":["k"],"priority":0,"flag":3,"body":"a\"b",
            "properties":{"z":"1","a":""},"reserved_properties":{"WAIT":"true"}}"#;
        let message = Record::parse(line).unwrap().into_message(&topic, String::new()).unwrap();
        let encoded = message.encode_to_vec();

        let place = StoredMessage { broker_name: "a".into(), stored_ms: 7, ..Default::default() };
        let known =
            SystemProperties { store_timestamp: Some(Timestamp(7).into()), ..Default::default() };
        let packed = EncodedMessage::read(&encoded).unwrap().with(&topic, known).unwrap();
        let delivered = BrowsedMessage {
            stored: Some(StoredMessage {
                message: Some(v2::Message::decode(packed).unwrap()),
                ..place.clone()
            }),
            flag: 3,
            reserved_properties: message.classic.unwrap().properties,
            ..Default::default()
        };
        let as_stored = BrowsedMessage {
            stored: Some(place),
            encoded: Some(encoded.into()),
            ..Default::default()
        };

        for browsed in [delivered, as_stored] {
            let mut line = Vec::new();
            write_line(&topic, &browsed, &mut line).unwrap();
            let expected = concat!(
                r#"{"id":"A","topic":"orders","broker":"a","queue":0,"offset":0,"stored_ms":7,"#,
                r#""born_ms":7,"tag":"","keys":["k"],"priority":0,"properties":{"a":"","z":"1"},"#,
                r#""reserved_properties":{"WAIT":"true"},"flag":3,"body":"a\"b"}"#,
                "\n"
            );
            assert_eq!(from_utf8(&line), Ok(expected));
        }
    }
}

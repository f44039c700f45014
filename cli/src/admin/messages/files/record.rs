//! One line of an export. `docs/operations/message-files.md` describes its fields.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use proto::{
    Timestamp, Topic,
    admin::{BrowsedMessage, CompressedBody},
    classic::{Classic, Message},
    v2::{Encoding, SystemProperties},
};
use serde::{Deserialize, Serialize};

use crate::admin::messages::{body, fields::is_default};

/// The console's export of dead letters has the same keys.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a JSON object")]
pub(crate) struct Record {
    #[serde(skip_serializing_if = "is_default")]
    pub(super) id: Option<String>,
    /// Of a dead letter: the topic that it was first sent to.
    topic: String,
    pub(super) broker: String,
    pub(super) queue: Option<u32>,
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
    properties: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    reserved_properties: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    flag: i32,
    /// The body is marked as GZIP, but is none that can be decompressed here.
    #[serde(skip_serializing_if = "is_default")]
    gzip: bool,
    #[serde(skip_serializing_if = "is_default")]
    body: Option<String>,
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

impl Record {
    pub(crate) fn of(topic: &Topic, browsed: BrowsedMessage) -> Self {
        let stored = browsed.stored.unwrap_or_default();
        let mut message = stored.message.unwrap_or_default();
        let is_plain = body::decompress(&mut message);
        let system = *message.system_properties.unwrap_or_default();
        let letter = browsed.dead_letter;
        let compressed = browsed.compressed.map(|stored| Compressed::of(&stored, &message.body));
        let (body, body_base64) = match str::from_utf8(&message.body) {
            Ok(text) => (Some(text.to_owned()), None),
            Err(_) => (None, Some(STANDARD.encode(&message.body))),
        };
        Self {
            id: Some(system.message_id),
            topic: letter.as_ref().map_or(topic.as_str(), |letter| &letter.origin_topic).to_owned(),
            broker: stored.broker_name,
            queue: Some(stored.queue_id),
            offset: stored.offset,
            stored_ms: stored.stored_ms,
            group: letter.as_ref().and(proto::name::owning_group(topic.as_str())).map(Into::into),
            attempts: letter.as_ref().map(|letter| letter.attempts),
            resent: letter.as_ref().map(|letter| letter.resent),
            born_ms: system.born_timestamp.map(|time| Timestamp::from(&time).0),
            born_host: system.born_host,
            tag: system.tag,
            keys: system.keys,
            message_group: system.message_group,
            lite_topic: system.lite_topic,
            priority: system.priority,
            delivery_ms: system.delivery_timestamp.map(|time| Timestamp::from(&time).0),
            trace_context: system.trace_context,
            properties: message.user_properties.into_iter().collect(),
            reserved_properties: browsed.reserved_properties.into_iter().collect(),
            flag: browsed.flag,
            gzip: !is_plain,
            body,
            body_base64,
            compressed,
        }
    }

    pub(super) fn has_body(&self) -> bool {
        self.body.is_some() || self.body_base64.is_some()
    }

    /// The message for `topic`. `id` is for a record that has none.
    pub(super) fn into_message(self, topic: &Topic, id: String) -> Result<Message> {
        let mut body = match (self.body, self.body_base64) {
            (Some(text), None) => text.into_bytes(),
            (None, Some(text)) => STANDARD.decode(text).context("body_base64 is not Base64")?,
            _ => bail!("it must have either body or body_base64"),
        };

        let mut is_gzip = self.gzip;
        let mut compression = 0;
        if let Some(stored) = self.compressed.filter(|it| it.body_crc32 == crc32fast::hash(&body)) {
            body = STANDARD.decode(stored.base64).context("compressed.base64 is not Base64")?;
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
        let properties = self.reserved_properties.into_iter().collect();
        let classic = Classic { flag: self.flag, compression, properties, ..Classic::default() };
        Ok(Message {
            topic: Some(topic.to_resource()),
            user_properties: self.properties.into_iter().collect(),
            system_properties: Some(system),
            body: body.into(),
            classic: Some(classic).filter(|classic| !is_default(classic)),
        })
    }
}

/// The message for a plain line.
pub(super) fn plain_message(topic: &Topic, id: String, body: &[u8]) -> Message {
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

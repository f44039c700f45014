//! A message as an application builds it, and its form in each protocol.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use proto::remoting::properties;
use proto::v2;
use serde_json::{Value, json};

use super::catalog::{DedupKey, KEY_PROPERTY, TAGS, Topic};
use crate::client::body;
use crate::client::message::{id_of, normal_message, timestamp};
use crate::history::{Message, Queue, Resolution};

const BODY_BYTES: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Normal,
    /// Over gRPC, it has its producer's message group.
    Ordered,
    /// The time is in milliseconds since the epoch.
    Delayed {
        due_ms: u64,
    },
    /// A half message, with the decision that its producer is going to make.
    Half(Resolution),
    /// A classic batch without message ids, as the Go client sends it.
    BatchWithoutIds,
}

#[derive(Debug, Clone)]
pub(super) struct Draft {
    /// Identifies the body.
    pub(super) id: Message,
    pub(super) message_id: String,
    /// They are also the value of the property that a topic may deduplicate by.
    /// Classic clients split keys at spaces.
    pub(super) keys: Vec<String>,
    pub(super) tag: &'static str,
    pub(super) kind: Kind,
}

impl Draft {
    /// A message whose id, key and body are its own.
    pub(super) fn new(id: Message, kind: Kind) -> Self {
        let tag = TAGS[id.count().count_ones() as usize % TAGS.len()];
        Self { id, message_id: id_of(id), keys: vec![format!("key-{id}")], tag, kind }
    }

    pub(super) fn body(&self) -> Bytes {
        body::of(self.id, BODY_BYTES)
    }

    fn joined_keys(&self) -> String {
        self.keys.join(" ")
    }

    /// The key by which the topic may take this message for a repeat of another.
    pub(super) fn dedup_key(&self, topic: Topic) -> Option<String> {
        match topic.key {
            DedupKey::Id if self.kind == Kind::BatchWithoutIds => None,
            DedupKey::Id => Some(format!("{} with body {}", self.message_id, self.id)),
            DedupKey::Keys | DedupKey::Property => Some(self.joined_keys()),
        }
    }

    pub(super) fn decision(&self) -> Option<Resolution> {
        let Kind::Half(decision) = self.kind else { return None };
        Some(decision)
    }

    pub(super) fn grpc_message(&self, topic: Topic, queue: &Queue) -> v2::Message {
        let mut message = normal_message(&queue.topic, self.id, self.body());
        if topic.key == DedupKey::Property {
            message.user_properties.insert(KEY_PROPERTY.to_owned(), self.joined_keys());
        }

        let system = message.system_properties.get_or_insert_default();
        system.message_id.clone_from(&self.message_id);
        system.keys.clone_from(&self.keys);
        system.tag = Some(self.tag.to_owned());
        system.queue_id = queue.id.cast_signed();

        match self.kind {
            Kind::Normal => {}
            Kind::Ordered => {
                system.set_message_type(v2::MessageType::Fifo);
                system.message_group = Some(format!("account-{}", self.id.sender()));
            }
            Kind::Delayed { due_ms } => {
                system.set_message_type(v2::MessageType::Delay);
                system.delivery_timestamp = Some(timestamp(due_ms));
            }
            Kind::Half(_) => system.set_message_type(v2::MessageType::Transaction),
            Kind::BatchWithoutIds => unreachable!("only classic producers omit the id"),
        }
        message
    }

    pub(super) fn classic_properties(&self, topic: Topic) -> String {
        let mut text = String::new();
        properties::push(&mut text, properties::KEYS, &self.joined_keys());
        properties::push(&mut text, properties::TAGS, self.tag);

        if topic.key == DedupKey::Property {
            properties::push(&mut text, KEY_PROPERTY, &self.joined_keys());
        }
        if self.kind != Kind::BatchWithoutIds {
            properties::push(&mut text, properties::UNIQ_KEY, &self.message_id);
        }
        if let Kind::Delayed { due_ms } = self.kind {
            properties::push(&mut text, "TIMER_DELIVER_MS", &due_ms.to_string());
        }
        text
    }

    /// A normal message as a line for `importMessages`.
    pub(super) fn import_record(&self) -> Value {
        json!({
            "id": self.message_id,
            "keys": self.keys,
            "tag": self.tag,
            "body_base64": STANDARD.encode(self.body()),
        })
    }
}

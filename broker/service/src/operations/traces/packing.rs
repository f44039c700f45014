//! Packs records into trace messages.

use std::collections::BTreeSet;

use prost::Message as _;
use proto::admin::TraceRecord;
use proto::trace::{self, Summary};
use proto::v2::{self, MessageType};
use proto::{Timestamp, tag_hash};

use crate::machine::NewMessage;
use crate::operations::messages::key_index;

/// A query reads whole trace messages, so none takes a further record beyond this size.
const MAX_BODY_BYTES: usize = 64 << 10;
/// Classic tools get all keys in one property, and the properties of a message end at 32 KiB.
const MAX_KEY_BYTES: usize = 16 << 10;
/// One hash of the index is the trace message's own id.
const MAX_KEYS: usize = NewMessage::MAX_KEYS - 1;

/// The trace messages of one batch.
pub(super) struct Packer {
    host: String,
    now: Timestamp,
    body: String,
    keys: BTreeSet<String>,
    key_bytes: usize,
    finished: Vec<NewMessage>,
}

impl Packer {
    pub(super) fn new(host: String, now: Timestamp) -> Self {
        let keys = BTreeSet::new();
        Self { host, now, body: String::new(), keys, key_bytes: 0, finished: Vec::new() }
    }

    /// With the `message` that the record names, RocketMQ's line for it is added too.
    pub(super) fn add(&mut self, record: &TraceRecord, message: Option<&Summary>) {
        let keys = trace::index_keys(record);
        let key_bytes: usize = keys.iter().map(|key| key.len() + 1).sum();

        let is_full = self.body.len() >= MAX_BODY_BYTES
            || self.keys.len() + keys.len() > MAX_KEYS
            || self.key_bytes + key_bytes > MAX_KEY_BYTES;
        if is_full {
            self.end_message();
        }

        trace::push_record(&mut self.body, record);
        if let (Some(event), Some(message)) = (&record.event, message) {
            trace::push_rocketmq_line(&mut self.body, event, message, &self.host);
        }
        self.keys.extend(keys);
        self.key_bytes += key_bytes;
    }

    pub(super) fn finish(mut self) -> Vec<NewMessage> {
        self.end_message();
        self.finished
    }

    fn end_message(&mut self) {
        if self.body.is_empty() {
            return;
        }

        let body = std::mem::take(&mut self.body);
        let system = v2::SystemProperties {
            message_id: format!("{:016X}{:016X}", self.now.0, tag_hash(&body)),
            keys: std::mem::take(&mut self.keys).into_iter().collect(),
            message_type: MessageType::Normal.into(),
            born_timestamp: Some(self.now.into()),
            born_host: self.host.clone(),
            ..Default::default()
        };
        self.key_bytes = 0;

        let key_hashes = key_index::hashes(Some(&system));
        let message = v2::Message {
            topic: Some(trace::trace_topic().to_resource()),
            system_properties: Some(Box::new(system)),
            body: body.into(),
            ..Default::default()
        };
        let bytes = message.encode_to_vec().into();
        self.finished.push(NewMessage { tag_hash: tag_hash(""), key_hashes, dedupe: None, bytes });
    }
}

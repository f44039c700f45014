//! Recall handles in the form that classic clients parse: URL-safe Base64 of
//! `v1 TOPIC BROKER TIME MESSAGE_ID`. They pass `TIME` on unread, so it carries the timer's number.

use base64::{Engine, engine::general_purpose::URL_SAFE};

use crate::{RecallHandle, recall_handle::parse_classic};

/// In place of a timer's number, between nodes: the timers with the handle's message id.
pub const BY_MESSAGE_ID: u64 = u64::MAX;

/// The handle that clients of both protocols can use.
pub fn encode(handle: &RecallHandle) -> String {
    let RecallHandle { broker, topic, due, number, message_id } = handle;
    URL_SAFE.encode(format!("v1 {topic} {broker} {}.{number} {message_id}", due.0))
}

/// `None` if the text is not from [`encode`].
pub fn decode(text: &str) -> Option<RecallHandle> {
    parse_classic(text)
}

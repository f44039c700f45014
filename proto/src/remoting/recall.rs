//! Recall handles in the form that classic clients parse: URL-safe Base64 of
//! `v1 TOPIC BROKER TIME MESSAGE_ID`. They pass `TIME` on unread, so it carries the timer's number.

use base64::{Engine, engine::general_purpose::URL_SAFE};

use crate::{RecallHandle, Timestamp};

/// The handle for a classic client.
pub fn encode(handle: &RecallHandle) -> String {
    let RecallHandle { broker, topic, due, number, message_id } = handle;
    URL_SAFE.encode(format!("v1 {topic} {broker} {}.{number} {message_id}", due.0))
}

/// `None` if the text is not from [`encode`].
pub fn decode(text: &str) -> Option<RecallHandle> {
    let text = String::from_utf8(URL_SAFE.decode(text).ok()?).ok()?;
    let mut words = text.strip_prefix("v1 ")?.splitn(4, ' ');
    let (topic, broker) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let (due, number) = words.next()?.split_once('.')?;
    let (due, number) = (Timestamp(due.parse().ok()?), number.parse().ok()?);
    Some(RecallHandle { broker, topic, due, number, message_id: words.next()?.parse().ok()? })
}

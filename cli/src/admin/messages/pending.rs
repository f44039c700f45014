//! The keys and bodies of half messages and of delayed messages that are not due yet.

use proto::admin::{PendingMessage, ReadPendingRequest};
use serde::Serialize;

use super::{body, fields::Content};
use crate::{admin::session::Session, failure::Failure, terminal};

/// Bytes of each body in a listing of several messages.
pub(super) const LISTED_BYTES: u32 = 4096;
/// Items in one request.
const BATCH: usize = 1000;

/// One for each item of the request. A failure is a warning, and leaves the rest empty: the listing
/// that they belong to is useful without them.
pub(super) async fn read(
    session: &Session,
    mut request: ReadPendingRequest,
) -> Vec<PendingMessage> {
    let mut ids = std::mem::take(&mut request.transaction_ids);
    let mut timers = std::mem::take(&mut request.timers);
    let count = ids.len() + timers.len();
    let mut messages = Vec::new();
    while messages.len() < count {
        request.transaction_ids = ids.iter().take(BATCH).cloned().collect();
        request.timers = timers.iter().take(BATCH).copied().collect();
        let read = session.partial(request.clone()).await;
        match read.and_then(|read| Failure::of(read.error).map(|()| read.messages)) {
            Ok(read) if read.is_empty() => break,
            Ok(read) => {
                ids.drain(..read.len().min(ids.len()));
                timers.drain(..read.len().min(timers.len()));
                messages.extend(read);
            }
            Err(failure) => {
                terminal::warn(&format!(
                    "keys and bodies of {} are not shown: {failure}",
                    request.topic
                ));
                break;
            }
        }
    }
    messages.resize(count, PendingMessage::default());
    messages
}

/// The keys and the start of the body, for a table.
pub(super) fn cells(pending: &PendingMessage) -> [String; 2] {
    let Some(message) = &pending.message else { return ["-".to_owned(), "-".to_owned()] };
    let keys = message.system_properties.as_ref().map(|system| system.keys.join(" "));
    [keys.unwrap_or_default(), body::preview(&message.body)]
}

/// The fields that a listing has only for a message that could be read.
#[derive(Serialize)]
pub(super) struct Excerpt {
    #[serde(flatten)]
    content: Content,
    body_bytes: u32,
    body_truncated: bool,
}

impl Excerpt {
    pub(super) fn of(pending: &PendingMessage) -> Option<Self> {
        let message = pending.message.as_ref()?;
        let body_truncated = message.body.len() < pending.body_bytes as usize;
        Some(Self { content: Content::of(message), body_bytes: pending.body_bytes, body_truncated })
    }
}

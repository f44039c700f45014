//! A message as it was read from the log or the tier, before delivery changes it.

use bytes::Bytes;
use proto::encoded_message::{Malformed, borrowed::BorrowedMessage};
use proto::{QueueId, Topic};

use crate::machine::{MessageRef, QueueEntry};
use crate::replica::Error;

/// The encoded message of a queue entry, with its location.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredMessage<'a> {
    /// The topic of the queue. A retry or a dead letter names another one in its bytes.
    pub(crate) topic: &'a Topic,
    pub(crate) at: MessageRef,
    pub(crate) bytes: &'a Bytes,
}

impl<'a> StoredMessage<'a> {
    pub(crate) fn new(
        topic: &'a Topic,
        queue: QueueId,
        entry: &QueueEntry,
        bytes: &'a Bytes,
    ) -> Self {
        Self { topic, at: MessageRef::new(queue, entry), bytes }
    }

    pub(crate) fn borrow(&self) -> Result<BorrowedMessage<'a>, Error> {
        BorrowedMessage::read(self.bytes).map_err(|error| self.unreadable(error))
    }

    pub(crate) fn unreadable(&self, error: Malformed) -> Error {
        Error::unreadable(self.at.position, self.at.len, &error)
    }
}

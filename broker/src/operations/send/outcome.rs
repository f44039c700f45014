//! The result of a classic send.

use proto::{BrokerName, QueueId, classic};

use crate::replica::Error;

pub(crate) type SendOutcome = Result<StoredSend, Error>;

pub(crate) struct StoredSend {
    pub(crate) result: classic::SendResult,
    /// The queue that it went to.
    pub(crate) queue: QueueId,
    /// The broker group of each ticket; empty if all are of this one.
    pub(crate) brokers: Vec<BrokerName>,
}

impl StoredSend {
    pub(super) fn here(result: classic::SendResult, queue: QueueId) -> Self {
        Self { result, queue, brokers: Vec::new() }
    }
}

//! Send receipts.

use proto::v2;

use crate::{Error, error::check};

/// Confirms that a message is stored, with the durability that the cluster is configured for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendReceipt {
    message_id: String,
    offset: i64,
    transaction_id: String,
    recall_handle: Option<String>,
}

impl SendReceipt {
    /// The message id, which consumers also see. For a repeat in a topic that deduplicates, it is
    /// that of the first message.
    #[must_use]
    pub fn message_id(&self) -> &str {
        &self.message_id
    }

    /// The offset in its queue; 0 for delayed and transactional messages, which are not in a queue
    /// yet.
    #[must_use]
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// The handle of a delayed message for [`Producer::recall`](crate::Producer::recall).
    #[must_use]
    pub fn recall_handle(&self) -> Option<&str> {
        self.recall_handle.as_deref()
    }

    pub(crate) fn transaction_id(&self) -> &str {
        &self.transaction_id
    }
}

/// Converts the server's result for one message.
pub(crate) fn receipt(
    address: &str,
    message_id: String,
    entry: v2::SendResultEntry,
) -> Result<SendReceipt, Error> {
    check(address, entry.status.as_ref())?;
    let recall_handle = Some(entry.recall_handle).filter(|handle| !handle.is_empty());
    Ok(SendReceipt {
        message_id: if entry.message_id.is_empty() { message_id } else { entry.message_id },
        offset: entry.offset,
        transaction_id: entry.transaction_id,
        recall_handle,
    })
}

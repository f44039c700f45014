//! Gives a consumer group a position in a topic when its first receive call finds no message.

use proto::{ErrorChain, Timestamp};
use tracing::debug;

use crate::machine::Subscribe;
use crate::operations::delivery::DeliveryOps;
use crate::operations::messages::ReceiveRequest;

impl DeliveryOps {
    /// A delivery stores an offset. Without one, the messages that arrive after the consumers have
    /// stopped would expire unread.
    pub(super) async fn ensure_position(&self, poll: &ReceiveRequest) {
        let ReceiveRequest { group, topic, .. } = poll;
        if self.view.read(|state| state.has_position(group, topic)) {
            return;
        }

        let subscribe =
            Subscribe { group: group.clone(), topic: topic.clone(), since: Timestamp(0) };
        if let Err(error) = Box::pin(self.catalog.keep_unread(vec![subscribe], poll.deadline)).await
        {
            // The call can wait for messages all the same, and the next one tries again.
            debug!(%group, %topic, error = %ErrorChain(&error), "failed to store a position");
        }
    }
}

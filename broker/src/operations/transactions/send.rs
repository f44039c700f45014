//! Stores half messages, which are invisible until their transaction is committed.

use std::time::{Duration, Instant};

use proto::clock::{duration, millis};
use proto::v2::{self, MessageType};
use proto::{ClientId, QueueId, Topic, TransactionId};

use super::TransactionOps;
use crate::machine::{AppendHalf, Command, NewMessage, Outcome};
use crate::operations::messages::Sent;
use crate::replica::{Error, unexpected};

impl TransactionOps {
    /// Stores a validated half message.
    pub(crate) async fn send_half(
        &self,
        client: Option<&ClientId>,
        (topic, queue): (Topic, QueueId),
        message: &v2::Message,
        new: NewMessage,
        sends: usize,
        deadline: Instant,
    ) -> Result<Sent, Error> {
        // Transaction checks need a client to be sent to.
        let client = client.ok_or(Error::NoClientId)?.clone();
        let system = message.system_properties.clone().unwrap_or_default();
        let asked = system.orphaned_transaction_recovery_duration.as_ref().and_then(duration);
        let first_check_delay = asked
            .filter(|asked| *asked > Duration::ZERO)
            .unwrap_or(self.replica.tunables().transactions.timeout);
        let bytes = new.bytes.len();
        let command = Command::AppendHalf(AppendHalf {
            topic: topic.clone(),
            queue,
            client,
            first_check_ms: millis(first_check_delay),
            message: new,
        });
        let parts = command.encode();
        drop(command);
        let number = match self.replica.submit_sends(parts, sends, deadline).await? {
            Outcome::HalfAppended { transaction, .. } => transaction,
            other => unexpected(&other),
        };
        let bodies = std::iter::once(message.body.len());
        self.replica.metrics.sent((&topic, MessageType::Transaction), bytes, bodies);
        let broker = self.replica.name().clone();
        Ok(Sent {
            message_id: system.message_id,
            offset: None,
            transaction: Some(TransactionId { broker, number }),
            recall: None,
        })
    }
}

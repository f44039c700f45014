//! Stores half messages, which are invisible until their transaction is committed.

use std::time::{Duration, Instant};

use proto::clock::{duration, millis};
use proto::v2::{self, MessageType};
use proto::{ClientId, Queue, TransactionId};

use super::TransactionOps;
use crate::machine::{AppendHalf, Command, NewMessage, Outcome};
use crate::operations::messages::{Sent, id_of};
use crate::replica::{Error, unexpected};

impl TransactionOps {
    /// The command for a validated half message.
    pub(crate) fn half_command(
        &self,
        client: Option<&ClientId>,
        Queue { topic, id }: Queue,
        message: &v2::Message,
        new: NewMessage,
    ) -> Result<AppendHalf, Error> {
        // Transaction checks need a client to be sent to.
        let client = client.ok_or(Error::NoClientId)?.clone();
        let system = message.system_properties.as_ref();
        let asked =
            system.and_then(|it| duration(it.orphaned_transaction_recovery_duration.as_ref()?));
        let first_check_delay = asked
            .filter(|asked| *asked > Duration::ZERO)
            .unwrap_or(self.replica.tunables().transactions.timeout);
        let first_check_ms = millis(first_check_delay);
        Ok(AppendHalf { topic, queue: id, client, first_check_ms, message: new })
    }

    pub(crate) async fn send_half(
        &self,
        half: AppendHalf,
        message: v2::Message,
        sends: usize,
        deadline: Instant,
    ) -> Result<Sent, Error> {
        let topic = half.topic.clone();
        let bytes = half.message.bytes.len();
        let command = Command::AppendHalf(half);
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
            message_id: id_of(message),
            offset: None,
            transaction: Some(TransactionId { broker, number }),
            recall: None,
        })
    }
}

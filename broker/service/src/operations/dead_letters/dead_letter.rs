//! Moves messages to the dead-letter queue.

use std::time::Instant;

use proto::{ConsumerGroup, Topic};

use super::DeadLetterOps;
use crate::machine::dead_letters::FailureCommand;
use crate::machine::{DeadLetter, Outcome, Rejection};
use crate::replica::{Error, SubscriptionKey, unexpected};

impl DeadLetterOps {
    /// Moves a delivered message to the consumer group's dead-letter queue. Idempotent.
    pub(crate) async fn dead_letter(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        handle: &str,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.leading()?;
        let handle = self.delivery.handle(handle, &group, &topic)?;
        let subscription = SubscriptionKey { group: group.clone(), topic: topic.clone() };
        let command = FailureCommand::DeadLetter(DeadLetter { group, topic, handle });
        match self.propose_failure(command, deadline).await {
            Ok(Outcome::DeadLettered) => {
                self.delivery.wake_if_available(&subscription);
                Ok(())
            }
            Ok(other) => unexpected(&other),
            Err(Error::Rejected(Rejection::InvalidHandle)) => Err(Error::StaleHandle),
            Err(error) => Err(error),
        }
    }
}

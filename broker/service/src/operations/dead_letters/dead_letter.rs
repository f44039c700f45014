//! Moves messages to the dead-letter queue, and redrives them.

use std::{collections::BTreeSet, time::Instant};

use proto::{ConsumerGroup, Topic};

use super::DeadLetterOps;
use crate::machine::dead_letters::FailureCommand;
use crate::machine::{
    Command, DeadLetter, Outcome, Redrive, RedriveToGroup, Rejection, dead_letter_topic,
};
use crate::replica::error::store;
use crate::replica::{Error, SubscriptionKey, unexpected};

/// Maximum messages redriven per command.
const REDRIVE_BATCH: u32 = 512;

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

    /// Moves up to `max` dead letters of a consumer group back into their queues; 0 means all
    /// current ones. Each is redriven once, even by repeated or concurrent calls. With `group_only`,
    /// they are for that group alone. Returns their number, and the other consumer groups that
    /// receive them.
    pub(crate) async fn redrive(
        &self,
        group: &ConsumerGroup,
        group_only: bool,
        max: u64,
        deadline: Instant,
    ) -> Result<(u64, BTreeSet<ConsumerGroup>), Error> {
        self.replica.catch_up(deadline).await?;
        let mut others = BTreeSet::new();
        let topic = dead_letter_topic(group);
        let most = if max == 0 { u64::MAX } else { max };
        let mut count = 0;
        for (queue, _, end) in self.view.queue_ends(&topic) {
            loop {
                let from = self.view.redriven_to(&topic, queue);
                let left = end.0.saturating_sub(from.0).min(most - count);
                let at_once = u32::try_from(left).unwrap_or(u32::MAX).min(REDRIVE_BATCH);
                if at_once == 0 {
                    break;
                }
                let topic = topic.clone();
                let redrive = Redrive { topic, queue, from, count: at_once };
                let command = if group_only {
                    Command::RedriveToGroup(RedriveToGroup { group: group.clone(), redrive })
                } else {
                    let recipients = self.view.read(|state| state.redrive_recipients(&redrive));
                    others.extend(recipients.map_err(|error| store(&error))?);
                    Command::Redrive(redrive)
                };
                match self.replica.propose(&command, deadline).await {
                    Ok(Outcome::Redriven { count: more, .. }) => count += u64::from(more),
                    Ok(other) => unexpected(&other),
                    // A concurrent call redrove them: continue after it.
                    Err(Error::Rejected(Rejection::StaleRedrive { .. })) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        tracing::info!(%group, count, "dead letters redriven");
        others.remove(group);
        Ok((count, others))
    }
}

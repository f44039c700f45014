//! Describes individual dead letters, and resends them and other messages.

use std::time::Instant;

use proto::{ConsumerGroup, Queue, QueueOffset, Topic, admin::DeadLetterInfo, queues};

use super::DeadLetterOps;
use crate::machine::dead_letters::{FailureCommand, ResendMessage};
use crate::machine::{Command, Outcome, ResendDeadLetters, dead_letter_topic};
use crate::replica::error::store;
use crate::replica::{Error, unexpected};

/// Dead letters in one call.
const RESEND_BATCH: usize = 512;
/// Individually resent dead letters of a consumer group that no redrive has passed. Replicas keep
/// their offsets in memory.
const MAX_RESENT: u64 = 100_000;

impl DeadLetterOps {
    /// Delivers dead letters again, each once and to their consumer group alone. Returns how many.
    pub(crate) async fn resend_dead_letters(
        &self,
        group: ConsumerGroup,
        offsets: &[u64],
        deadline: Instant,
    ) -> Result<u64, Error> {
        if !(1..=RESEND_BATCH).contains(&offsets.len()) {
            return Err(Error::BadSetting { field: "offsets", why: "must have 1 to 512 items" });
        }
        let resent = self.view.read(|state| state.resent_dead_letters(&dead_letter_topic(&group)));
        if resent >= MAX_RESENT {
            let why = "the limit of 100,000 individually resent dead letters is reached; redrive the rest";
            return Err(Error::BadSetting { field: "offsets", why });
        }
        let mut offsets: Vec<_> = offsets.iter().copied().map(QueueOffset).collect();
        offsets.sort_unstable();
        let resend = ResendDeadLetters { group: group.clone(), offsets };
        match self.replica.propose(&Command::ResendDeadLetters(resend), deadline).await? {
            Outcome::Redriven { count, .. } => {
                tracing::info!(%group, count, "dead letters resent");
                Ok(count.into())
            }
            other => unexpected(&other),
        }
    }

    /// Delivers a stored message again, to one of its topic's consumer groups.
    pub(crate) async fn resend_message(
        &self,
        resend: ResendMessage,
        deadline: Instant,
    ) -> Result<(), Error> {
        let ResendMessage { group, topic, queue, offset } = resend.clone();
        if queues::is_internal(&topic) {
            let why = "holds retries or dead letters; use ResendDeadLetters for the latter";
            return Err(Error::BadSetting { field: "topic", why });
        }
        self.replica.leading()?;
        self.catalog.existing_topic(&topic, deadline).await?;
        self.replica.catch_up(deadline).await?;
        let is_reader = self.view.read(|state| {
            state.subscribed_since(&group, &topic).is_some()
                || state.bound_topic(&group) == Some(&topic)
        });
        if !is_reader {
            let why = "has never consumed this topic, and so would not get the message";
            return Err(Error::BadSetting { field: "consumer group", why });
        }
        self.propose_failure(FailureCommand::Resend(resend), deadline).await?;
        tracing::info!(%group, %topic, %queue, %offset, "message resent");
        Ok(())
    }

    /// `None` unless the entry is a retained dead letter.
    pub(crate) fn dead_letter_info(
        &self,
        queue: &Queue,
        offset: QueueOffset,
    ) -> Result<Option<DeadLetterInfo>, Error> {
        if !queue.topic.is_dead_letters() {
            return Ok(None);
        }
        let status =
            self.view.read(|state| state.dead_letter_status(&queue.topic, queue.id, offset));
        Ok(status.map_err(|error| store(&error))?.map(|(attempts, resent)| {
            let mut info = DeadLetterInfo { attempts, resent, ..Default::default() };
            info.origin_topic
                .extend(self.messages.first_topic(queue, offset).as_ref().map(Topic::as_str));
            info
        }))
    }
}

//! Finds where dead letters return to, and returns them.

use std::time::Instant;

use proto::remoting::retry_topic;
use proto::{ConsumerGroup, Queue, QueueOffset, Topic};

use super::DeadLetterOps;
use crate::machine::dead_letters::commands::DEAD_LETTER_QUEUE;
use crate::machine::dead_letters::{ReturnDeadLetters, ReturnedLetter};
use crate::machine::{Command, Outcome, ReturnTarget, dead_letter_topic};
use crate::replica::error::store;
use crate::replica::{Error, unexpected};

/// Resent dead letters of a consumer group that lie behind a pending one. Replicas keep their
/// offsets in memory.
const MAX_RESENT: u64 = 100_000;

/// A dead letter that was neither resent nor redriven.
#[derive(Debug)]
pub(crate) struct PendingLetter {
    pub(crate) offset: QueueOffset,
    /// The topic that it was first sent to; `None` if its message cannot be read.
    pub(crate) first_topic: Option<Topic>,
    /// The topic that takes it: that one, or the retry topic. `None` if it cannot return.
    pub(crate) destination: Option<Topic>,
}

impl DeadLetterOps {
    /// A dead letter of a deleted topic returns to a new topic of that name once its consumer group
    /// reads it. Until then, that topic may be another tenant's. Blocks while it reads the log.
    pub(crate) fn pending_letter(
        &self,
        group: &ConsumerGroup,
        offset: QueueOffset,
    ) -> Result<PendingLetter, Error> {
        let queue = Queue { topic: dead_letter_topic(group), id: DEAD_LETTER_QUEUE };
        let target = self.view.read(|state| state.return_target(&queue.topic, offset));
        let target = target.map_err(|error| store(&error))?;

        let first_topic = match &target {
            ReturnTarget::Topic(topic) if *topic != retry_topic(group) => Some(topic.clone()),
            _ => self.messages.first_topic(&queue, offset),
        };
        let destination = match target {
            ReturnTarget::Topic(topic) => Some(topic),
            ReturnTarget::DeletedTopic => first_topic.clone().filter(|topic| {
                self.view.read(|state| state.subscribed_since(group, topic).is_some())
            }),
            ReturnTarget::Nowhere => None,
        };
        Ok(PendingLetter { offset, first_topic, destination })
    }

    /// Returns how many it has delivered again. A concurrent call may have taken the others.
    pub(crate) async fn return_letters(
        &self,
        group: &ConsumerGroup,
        to_all: bool,
        target: &Topic,
        offsets: &[QueueOffset],
        deadline: Instant,
    ) -> Result<u64, Error> {
        let name = dead_letter_topic(group);
        let (resent, oldest) = self.view.read(|state| {
            let oldest = state.first_pending_dead_letters(&name, QueueOffset(0), 1).pop();
            (state.resent_dead_letters(&name), oldest)
        });
        if resent >= MAX_RESENT && oldest.as_ref() != offsets.first() {
            let why = "100,000 were resent past an older one, which is the limit; redrive or discard the oldest first";
            return Err(Error::BadSetting { field: "dead letters", why });
        }

        let returned = |offset: &QueueOffset| ReturnedLetter {
            offset: *offset,
            successor: Some(target.clone()),
        };
        let letters = offsets.iter().map(returned).collect();
        let command = ReturnDeadLetters { group: group.clone(), to_all, letters };
        match self.replica.propose(&Command::ReturnDeadLetters(command), deadline).await? {
            Outcome::Redriven { count, .. } => Ok(count.into()),
            other => unexpected(&other),
        }
    }
}

//! Describes individual dead letters, and resends stored messages.

use std::time::Instant;

use proto::{ConsumerGroup, Filter, Queue, QueueOffset, Topic, admin::DeadLetterInfo, queues};

use super::DeadLetterOps;
use crate::machine::MessageRef;
use crate::machine::dead_letters::{FailureCommand, ResendMessage};
use crate::operations::messages::StoredMessage;
use crate::replica::Error;
use crate::replica::error::store;

impl DeadLetterOps {
    /// Fails unless the consumer group would get the messages that are resent in the topic.
    pub(crate) async fn check_resend(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        if queues::is_internal(topic) {
            let why = "holds retries or dead letters; redrive the latter";
            return Err(Error::BadSetting { field: "topic", why });
        }
        self.catalog.existing_topic(topic, deadline).await?;
        self.replica.catch_up(deadline).await?;

        let is_reader = self.view.read(|state| {
            state.subscribed_since(group, topic).is_some()
                || state.bound_topic(group) == Some(topic)
        });
        if !is_reader {
            let why = "has never consumed this topic, and so would not get the message";
            return Err(Error::BadSetting { field: "consumer group", why });
        }
        Ok(())
    }

    /// Delivers a stored message again, to a consumer group that [`Self::check_resend`] accepts.
    pub(crate) async fn resend_message(
        &self,
        resend: ResendMessage,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.propose_failure(FailureCommand::Resend(resend), deadline).await.map(drop)
    }

    /// Whether all of `filters` would reject the message if it were in `target`. One that cannot be
    /// read now is not rejected. Blocks while it reads the log.
    pub(crate) fn is_rejected(
        &self,
        filters: &[Filter],
        target: &Topic,
        queue: &Queue,
        offset: QueueOffset,
    ) -> bool {
        let Ok(Some(entry)) = self.view.queue_entry(&queue.topic, queue.id, offset) else {
            return false;
        };
        let at = MessageRef::new(queue.id, &entry);
        let Ok(Some(bytes)) = self.view.read_message(&queue.topic, at) else { return false };

        let stored = StoredMessage { topic: target, at, bytes: &bytes };
        filters.iter().all(|filter| matches!(self.messages.matches(filter, stored), Ok(false)))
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

//! Recalls delayed messages.

use std::time::Instant;

use proto::remoting::recall;
use proto::v2::MessageType;
use proto::{RecallHandle, Topic};

use super::TimerOps;
use crate::machine::base::trace::{Event, Kind, Subject};
use crate::machine::{Command, Outcome, Recall, RecallOutcome, TimerId};
use crate::replica::{Error, unexpected};

impl TimerOps {
    /// Cancels a delayed message before it is delivered, and returns its message id. Idempotent.
    pub(crate) async fn recall(
        &self,
        topic: &Topic,
        handle: &str,
        deadline: Instant,
    ) -> Result<String, Error> {
        self.replica.leading()?;
        let handle = self.own_recall_handle(topic, handle)?;
        let config = self.catalog.topic(topic, deadline).await?;
        match self.recall_timer(&handle, deadline).await {
            // Classic producers set timers in a topic of any type.
            Err(Error::NothingToRecall) if !config.accepts.contains(&MessageType::Delay) => {
                Err(proto::InvalidMessage::Type { found: MessageType::Delay }.into())
            }
            result => result,
        }
    }

    fn own_recall_handle(&self, topic: &Topic, handle: &str) -> Result<RecallHandle, Error> {
        let handle: RecallHandle = handle.parse()?;
        if handle.broker != self.replica.settings.name {
            return Err(Error::ForeignRecallHandle("broker"));
        }
        if handle.topic != *topic {
            return Err(Error::ForeignRecallHandle("topic"));
        }
        Ok(handle)
    }

    pub(super) async fn recall_timer(
        &self,
        handle: &RecallHandle,
        deadline: Instant,
    ) -> Result<String, Error> {
        let timer = TimerId { due: handle.due, number: handle.number };
        let command = Command::Recall(Recall { topic: handle.topic.clone(), timer });
        let outcome = match self.replica.propose(&command, deadline).await? {
            Outcome::Recalled(outcome) => outcome,
            other => unexpected(&other),
        };
        self.replica.metrics.recalled(outcome);
        if outcome == RecallOutcome::Done && self.view.may_hold_traced(&handle.topic) {
            let subject = Subject::Id(handle.message_id.to_string());
            let event = Event::new(Kind::Recalled, self.view.now(), &handle.topic, subject);
            self.view.traces().add(event);
        }

        match outcome {
            RecallOutcome::Done => Ok(handle.message_id.to_string()),
            RecallOutcome::Delivered => Err(Error::AlreadyDelivered),
            RecallOutcome::Unknown => Err(Error::NothingToRecall),
        }
    }

    /// Recalls a delayed message, whatever types its topic accepts from gRPC clients.
    pub(crate) async fn classic_recall(
        &self,
        topic: &Topic,
        handle: &str,
        deadline: Instant,
    ) -> Result<(), Error> {
        let handle: RecallHandle = self.own_recall_handle(topic, handle)?;
        if handle.number == recall::BY_MESSAGE_ID {
            return self.cancel_timers(&handle, deadline).await;
        }
        self.recall_timer(&handle, deadline).await.map(drop)
    }
}

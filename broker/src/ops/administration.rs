//! Admin operations that delete topics and groups, enable or disable groups, and set quotas and
//! retention.

use std::time::Instant;

use proto::Topic;

use super::{Broker, unexpected};
use crate::{
    Error,
    command::{administration::DeleteTopic, outcome::Outcome},
    state::table::Command,
};

impl Broker {
    /// Removes the topic with everything in it.
    pub async fn delete_topic(&self, topic: Topic, deadline: Instant) -> Result<(), Error> {
        self.administer(&Command::DeleteTopic(DeleteTopic { topic: topic.clone() }), deadline)
            .await?;
        tracing::info!(%topic, "topic deleted");
        Ok(())
    }

    /// Removes the topic from this broker group, where it must be drained.
    pub async fn retire_topic(&self, topic: Topic, deadline: Instant) -> Result<(), Error> {
        self.remove_drained_topic(topic, deadline).await.map_err(|failure| failure.to_released())
    }

    pub(crate) async fn administer(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.leading()?;
        match self.propose(command, deadline).await? {
            Outcome::Done => Ok(()),
            other => unexpected(&other),
        }
    }
}

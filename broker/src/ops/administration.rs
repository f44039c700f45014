//! Admin operations that delete topics and groups, enable or disable groups, and set quotas and
//! retention.

use std::time::Instant;

use proto::{ConsumerGroup, Topic};

use super::{Broker, unexpected};
use crate::{
    Error,
    command::{
        administration::{DeleteGroup, DeleteTopic, SwitchGroup},
        outcome::Outcome,
    },
    settings::commands::Setting,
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

    /// Removes the consumer group with its progress.
    pub async fn delete_group(&self, group: ConsumerGroup, deadline: Instant) -> Result<(), Error> {
        self.administer(&Command::DeleteGroup(DeleteGroup { group: group.clone() }), deadline)
            .await?;
        tracing::info!(%group, "consumer group deleted");
        Ok(())
    }

    /// Enables or disables consumption for a consumer group. For `version`, here and in the other
    /// setters, see `GroupSpec::version`.
    ///
    /// [`GroupSpec::version`]: super::GroupSpec::version
    pub async fn switch_group(
        &self,
        group: ConsumerGroup,
        enabled: bool,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        let switch = SwitchGroup { group: group.clone(), enabled };
        self.set(version, Setting::Switch(switch), deadline).await?;
        tracing::info!(%group, enabled, "consumer group switched");
        Ok(())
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

//! Looks up topics, and creates them on first use if that is enabled.

use std::time::Instant;

use proto::queues::is_internal;
use proto::v2::{MessageType, Permission};
use proto::{Queue, Topic};

use super::CatalogOps;
use crate::machine::TopicConfig;
use crate::machine::base::level;
use crate::replica::Error;

/// The message types that an auto-created topic accepts.
const ANY: [MessageType; 4] =
    [MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction];
/// The queues that classic producers ask for by default. The route of a future topic must have as many
/// as the topic gets, or a queue selector would move its keys at the next refresh.
pub(crate) const CLASSIC_QUEUES: u32 = 4;
/// Low enough for an administrator's first change to supersede it.
pub(crate) const AUTO_CREATED_VERSION: u64 = 1;

impl CatalogOps {
    /// The topic's settings. Reports a missing topic only after a read barrier.
    pub(crate) async fn topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<TopicConfig, Error> {
        self.find_topic(topic, deadline).await?.ok_or_else(|| Error::TopicNotFound(topic.clone()))
    }

    /// Like [`Self::topic`], but never creates the topic; `None` if this broker group does not have
    /// it.
    pub(crate) async fn look_up_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<Option<TopicConfig>, Error> {
        if let Some(config) = self.view.topic(topic) {
            return Ok(Some(config));
        }
        Box::pin(self.replica.catch_up(deadline)).await?;
        Ok(self.view.topic(topic))
    }

    /// Like [`Self::look_up_topic`], but creates the topic if auto-creation is enabled.
    pub(crate) async fn find_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<Option<TopicConfig>, Error> {
        let found = self.look_up_topic(topic, deadline).await?;
        // A dead-letter topic is created by its first dead letter.
        let creates = self.replica.tunables().auto_create_topics && !topic.is_dead_letters();
        if found.is_some() || !creates {
            return Ok(found);
        }
        Box::pin(self.create_on_use(topic, self.replica.tunables().auto_create_queues, deadline))
            .await?;
        Ok(self.view.topic(topic))
    }

    pub(crate) async fn create_on_use(
        &self,
        topic: &Topic,
        queues: u32,
        deadline: Instant,
    ) -> Result<(), Error> {
        let config = TopicConfig {
            queues,
            permission: Permission::ReadWrite,
            accepts: ANY.to_vec(),
            placement: vec![(self.replica.name().clone(), queues)],
            version: AUTO_CREATED_VERSION,
        };
        if self.create_if_absent(topic, &config, deadline).await? {
            tracing::info!(%topic, queues, "topic created on use");
        }
        Ok(())
    }

    pub(crate) async fn existing_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<TopicConfig, Error> {
        let found = self.look_up_topic(topic, deadline).await?;
        found.ok_or_else(|| Error::TopicNotFound(topic.clone()))
    }

    /// Whether this is the queue of a retry or dead-letter topic that has not been needed yet. It
    /// counts as empty.
    pub(crate) fn is_future_queue(&self, queue: &Queue) -> bool {
        queue.id.0 == 0 && is_internal(&queue.topic) && self.view.topic(&queue.topic).is_none()
    }

    /// The queues with which a classic consumer would create a missing topic; 0 if it may not.
    pub(crate) fn future_queues(&self, topic: &Topic) -> u32 {
        // Such a broker gets the heartbeats for RocketMQ's topics too.
        let has_joined = !self.replica.effective_config().config.rocketmq.namesrv.is_empty();
        // Consumers that keep running must not bring it back.
        let was_deleted =
            self.view.read(|state| state.catalog.tombstones.has_topic(topic.as_str()));

        if has_joined || was_deleted || self.view.level() < level::FUTURE_TOPICS {
            return 0;
        }
        self.auto_create_queues().min(CLASSIC_QUEUES)
    }

    pub(crate) async fn create_future_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        match self.future_queues(topic) {
            0 => Ok(()),
            queues => self.create_on_use(topic, queues, deadline).await,
        }
    }

    /// Maximum queues of an auto-created topic; 0 if auto-creation is disabled.
    pub fn auto_create_queues(&self) -> u32 {
        let tunables = self.replica.tunables();
        if tunables.auto_create_topics { tunables.auto_create_queues } else { 0 }
    }
}

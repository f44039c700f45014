//! Validates, lists, describes and deletes topics.

use std::{collections::BTreeSet, time::Instant};

use proto::v2::{MessageType, Permission};
use proto::{BrokerName, QueueId, QueueOffset, Topic};

use super::CatalogOps;
use crate::machine::base::limits;
use crate::machine::{Command, DeleteTopic, Rejection, TopicConfig};
use crate::replica::Error;
use crate::replica::propose::next_version;

/// Maximum number of broker groups that host one topic.
const MAX_HOSTS: usize = 1024;
const _: () = assert!(MAX_HOSTS <= TopicConfig::MAX_PLACEMENT);

/// The requested configuration of a topic.
#[derive(Debug, Clone)]
pub struct TopicSpec {
    /// Its name.
    pub topic: Topic,
    /// Queues in this broker group. 0 closes the topic here, which requires that another group is
    /// open.
    pub queues: u32,
    /// Never unspecified.
    pub permission: Permission,
    /// The message types it accepts. Not empty.
    pub accepts: Vec<MessageType>,
    /// The same in all broker groups; 0 lets this group choose one.
    pub version: u64,
    /// Queues per broker group; empty means this group only.
    pub placement: Vec<(BrokerName, u32)>,
}

/// A queue and its range of offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueRange {
    /// Its identifier.
    pub queue: QueueId,
    /// Its first offset.
    pub min: QueueOffset,
    /// The offset of its next message.
    pub max: QueueOffset,
}

impl CatalogOps {
    pub(crate) fn topic_config(&self, spec: &TopicSpec) -> Result<TopicConfig, Error> {
        let bad = |field, why| Err(Error::BadSetting { field, why });
        if spec.permission == Permission::Unspecified {
            return bad("permission", "must be none, read, write or both");
        }
        let accepts: BTreeSet<MessageType> = spec.accepts.iter().copied().collect();
        if accepts.is_empty() || accepts.contains(&MessageType::Unspecified) {
            return bad("accepts", "must list the message types that the topic accepts");
        }
        if spec.placement.len() > MAX_HOSTS {
            return bad("placement", "must name at most 1024 broker groups");
        }
        // Access points build routes from the counts of all hosts.
        if spec.placement.iter().any(|(_, queues)| *queues > limits::QUEUES) {
            return Err(Rejection::TooManyQueues { max: limits::QUEUES }.into());
        }
        let mut placement = spec.placement.clone();
        if placement.is_empty() {
            placement.push((self.replica.name().clone(), spec.queues));
        }
        placement.sort();
        if placement.iter().all(|(_, queues)| *queues == 0) {
            return bad("queues", "a topic has at least one");
        }
        let own = (self.replica.name().clone(), spec.queues);
        if !placement.contains(&own) {
            return bad("placement", "must hold this broker group with its number of queues");
        }
        if placement.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return bad("placement", "names a broker group twice");
        }
        let current = self.view.topic(&spec.topic).map_or(0, |config| config.version);
        Ok(TopicConfig {
            queues: spec.queues,
            permission: spec.permission,
            accepts: accepts.into_iter().collect(),
            placement,
            version: next_version(spec.version, current),
        })
    }

    /// All topics of this broker group.
    pub async fn list_topics(&self, deadline: Instant) -> Result<Vec<(Topic, TopicConfig)>, Error> {
        self.select_topics(None, deadline).await
    }

    /// All topics, or `only` that one if it exists.
    pub(crate) async fn select_topics(
        &self,
        only: Option<Topic>,
        deadline: Instant,
    ) -> Result<Vec<(Topic, TopicConfig)>, Error> {
        self.replica.catch_up(deadline).await?;
        Ok(match only {
            Some(topic) => Vec::from_iter(self.view.topic(&topic).map(|config| (topic, config))),
            None => self.view.topics(),
        })
    }

    /// A topic's configuration and the offset ranges of its queues.
    pub(crate) async fn describe_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(TopicConfig, Vec<QueueRange>), Error> {
        self.replica.catch_up(deadline).await?;
        let config = self.view.topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
        let range = |(queue, min, max)| QueueRange { queue, min, max };
        Ok((config, self.view.queue_ends(topic).into_iter().map(range).collect()))
    }

    /// Removes the topic with everything in it.
    pub(crate) async fn delete_topic(&self, topic: Topic, deadline: Instant) -> Result<(), Error> {
        self.replica
            .administer(&Command::DeleteTopic(DeleteTopic { topic: topic.clone() }), deadline)
            .await?;
        tracing::info!(%topic, "topic deleted");
        Ok(())
    }
}

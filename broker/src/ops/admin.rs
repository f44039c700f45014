//! Admin operations that create, change and list topics and consumer groups.

use std::{collections::BTreeSet, time::Instant};

use proto::{
    BrokerName, ConsumerGroup, QueueId, QueueOffset, Topic,
    clock::wall_now,
    v2::{MessageType, Permission},
};

use super::Broker;
use crate::{
    Error,
    command::{Backoff, GroupConfig, PutGroup, TopicConfig},
    settings::commands::Setting,
};

/// Upper limit of a consumer group's `max_attempts`.
const MAX_ATTEMPTS: u32 = 1000;
/// The log encodes the count in one byte.
const MAX_BACKOFF_STEPS: usize = 255;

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
    /// Leaves an existing topic unchanged.
    pub create_only: bool,
    /// The same in all broker groups; 0 lets this group choose one.
    pub version: u64,
    /// Queues per broker group; empty means this group only.
    pub placement: Vec<(BrokerName, u32)>,
}

/// The requested configuration of a consumer group.
#[derive(Debug, Clone)]
pub struct GroupSpec {
    /// Its name.
    pub group: ConsumerGroup,
    /// Deliver in order.
    pub fifo: bool,
    /// 0 for the default.
    pub max_attempts: u32,
    /// Delays before each retry; `None` for the default.
    pub backoff: Option<Backoff>,
    /// The same in all broker groups; 0 lets this group choose one.
    pub version: u64,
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

impl Broker {
    /// Creates or changes a topic, and returns its resulting configuration.
    pub async fn put_topic(
        &self,
        spec: TopicSpec,
        deadline: Instant,
    ) -> Result<TopicConfig, Error> {
        self.put_queues(spec, None, deadline).await
    }

    pub(super) fn topic_config(&self, spec: &TopicSpec) -> Result<TopicConfig, Error> {
        let bad = |field, why| Err(Error::BadSetting { field, why });
        if spec.permission == Permission::Unspecified {
            return bad("permission", "must be none, read, write or both");
        }
        let accepts: BTreeSet<MessageType> = spec.accepts.iter().copied().collect();
        if accepts.is_empty() || accepts.contains(&MessageType::Unspecified) {
            return bad("accepts", "must list the message types that the topic accepts");
        }
        let mut placement = spec.placement.clone();
        if placement.is_empty() {
            placement.push((self.settings.name.clone(), spec.queues));
        }
        placement.sort();
        if placement.iter().all(|(_, queues)| *queues == 0) {
            return bad("queues", "a topic has at least one");
        }
        let own = (self.settings.name.clone(), spec.queues);
        if !placement.contains(&own) {
            return bad("placement", "must hold this broker group with its number of queues");
        }
        if placement.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return bad("placement", "names a broker group twice");
        }
        Ok(TopicConfig {
            queues: spec.queues,
            permission: spec.permission,
            accepts: accepts.into_iter().collect(),
            placement,
            version: self.version_for(spec),
        })
    }

    /// Uses Unix milliseconds, which increase and are similar on all nodes. A clock that is behind
    /// must not prevent a topic from being changed.
    fn version_for(&self, spec: &TopicSpec) -> u64 {
        if spec.version > 0 {
            return spec.version;
        }
        let current = self.view.topic(&spec.topic).map_or(0, |config| config.version);
        wall_now().0.max(current + 1)
    }

    /// All topics of this broker group.
    pub async fn list_topics(&self, deadline: Instant) -> Result<Vec<(Topic, TopicConfig)>, Error> {
        self.catch_up(deadline).await?;
        Ok(self.view.topics())
    }

    /// A topic's configuration and the offset ranges of its queues.
    pub async fn describe_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(TopicConfig, Vec<QueueRange>), Error> {
        self.catch_up(deadline).await?;
        let config = self.view.topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
        let range = |(queue, min, max)| QueueRange { queue, min, max };
        Ok((config, self.view.queue_ends(topic).into_iter().map(range).collect()))
    }

    /// Creates or changes a consumer group.
    pub async fn put_group(&self, spec: GroupSpec, deadline: Instant) -> Result<(), Error> {
        self.leading()?;
        if spec.max_attempts > MAX_ATTEMPTS {
            let why = "must be at most 1000";
            return Err(Error::BadSetting { field: "max_attempts", why });
        }
        spec.backoff.as_ref().map_or(Ok(()), check_backoff)?;
        let GroupSpec { group, fifo, max_attempts, backoff, version } = spec;
        let default = GroupConfig::default();
        let config = GroupConfig {
            fifo,
            max_attempts: if max_attempts == 0 { default.max_attempts } else { max_attempts },
            backoff: backoff.unwrap_or(default.backoff),
        };
        let put = Setting::Group(PutGroup { group: group.clone(), config });
        self.set(version, put, deadline).await?;
        tracing::info!(%group, "consumer group set");
        Ok(())
    }

    /// All consumer groups of this broker group.
    pub async fn list_groups(
        &self,
        deadline: Instant,
    ) -> Result<Vec<(ConsumerGroup, GroupConfig)>, Error> {
        self.catch_up(deadline).await?;
        Ok(self.view.consumer_groups())
    }

    /// One entry of [`Self::list_groups`].
    pub(crate) async fn find_group(
        &self,
        group: ConsumerGroup,
        deadline: Instant,
    ) -> Result<Option<(ConsumerGroup, GroupConfig)>, Error> {
        self.catch_up(deadline).await?;
        Ok(self.view.consumer_group(&group).map(|config| (group, config)))
    }
}

fn check_backoff(backoff: &Backoff) -> Result<(), Error> {
    let bad = |why| Err(Error::BadSetting { field: "backoff", why });
    match backoff {
        Backoff::Customized { steps_ms } if steps_ms.is_empty() => bad("must have a step"),
        Backoff::Customized { steps_ms } if steps_ms.len() > MAX_BACKOFF_STEPS => {
            bad("must have at most 255 steps")
        }
        Backoff::Customized { .. } => Ok(()),
        Backoff::Exponential { initial_ms, max_ms, multiplier } => {
            if *initial_ms == 0 || max_ms < initial_ms || *multiplier == 0 {
                return bad("needs an initial delay, a maximum not below it, and a multiplier");
            }
            Ok(())
        }
    }
}

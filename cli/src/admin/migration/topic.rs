//! One topic as both clusters have it now.

use std::sync::Arc;

use anyhow::{Result, anyhow, bail};
use futures::future::join_all;
use proto::{
    admin::{MoveSource, QueueConfig, TopicMove, topic_move::Stage},
    remoting::routes::{READ, WRITE},
};

use super::{
    raftmq::NewCluster,
    rocketmq::{
        broker::{OldBroker, TopicConfig},
        cluster::OldCluster,
        consumers::Group,
    },
};

const UNKNOWN_ORDER: &str = "cannot tell whether it is ordered (give --ordered true or false)";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Order {
    Ordered,
    Unordered,
    /// With the reason.
    Unknown(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    RocketMq,
    RaftMq,
}

/// What RocketMQ's brokers allow, within the topic's original permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Original,
    ReadOnly,
    WriteOnly,
    Neither,
    /// Without queues. RocketMQ ignores the permission in a send, but refuses an unknown queue.
    Closed,
}

pub(super) struct Source<'a> {
    pub(super) broker: &'a OldBroker<'a>,
    pub(super) config: &'a TopicConfig,
    pub(super) original: MoveSource,
}

impl Source<'_> {
    pub(super) fn config_for(&self, access: Access) -> TopicConfig {
        let mut config = self.config.clone();
        let original = &self.original;
        config.perm = original.perm
            & !match access {
                Access::Original => 0,
                Access::ReadOnly => WRITE,
                Access::WriteOnly => READ,
                Access::Neither | Access::Closed => READ | WRITE,
            };
        if access == Access::Closed {
            config.read_queue_nums = 0;
            config.write_queue_nums = 0;
        } else if config.queues() == 0 {
            config.read_queue_nums = original.read_queues;
            config.write_queue_nums = original.write_queues;
        }
        config
    }
}

pub(super) struct Topic<'a> {
    pub(super) name: &'a str,
    pub(super) old: &'a OldCluster<'a>,
    pub(super) new: &'a NewCluster<'a>,
    /// As stored, with the sources brought up to date.
    pub(super) record: TopicMove,
    /// The RocketMQ brokers that have it and are available.
    pub(super) sources: Vec<Source<'a>>,
    pub(super) hosts: &'a [QueueConfig],
    /// The consumer groups of `--skipGroup`.
    pub(super) skipped: &'a [String],
}

impl<'a> Topic<'a> {
    pub(super) fn new(
        name: &'a str,
        old: &'a OldCluster<'a>,
        new: &'a NewCluster<'a>,
        skipped: &'a [String],
    ) -> Self {
        let mut record = new.record(name);
        let mut sources = Vec::new();
        let is_untouched = record.stage() <= Stage::Announced;
        for (broker, config) in old.hosts(name) {
            let known = record.sources.iter().find(|source| source.broker_name == broker.name);
            let original = known.filter(|_| !is_untouched).cloned().unwrap_or_else(|| MoveSource {
                broker_name: broker.name.clone(),
                perm: config.perm,
                read_queues: config.read_queue_nums,
                write_queues: config.write_queue_nums,
            });
            record.sources.retain(|source| source.broker_name != broker.name);
            record.sources.push(original.clone());
            sources.push(Source { broker, config, original });
        }
        record.sources.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        Self { name, old, new, record, sources, hosts: new.hosts(name), skipped }
    }

    /// A broker that is down may have messages, and is writable when it returns.
    pub(super) fn require_all_sources(&self) -> Result<()> {
        for MoveSource { broker_name: name, .. } in &self.record.sources {
            if let Some(reason) = self.old.unavailable.get(name).or(self.old.missing.get(name)) {
                bail!("{reason}");
            }
        }
        Ok(())
    }

    /// Its consumer groups in RocketMQ, without the skipped ones.
    pub(super) async fn groups(&self) -> Result<Vec<Arc<Group>>> {
        let mut groups = self.old.groups_of(self.name).await?;
        groups.retain(|group| !self.skipped.contains(&group.name));
        Ok(groups)
    }

    /// Whether its settings or its consumers ask for order. Fails if that depends on a consumer that
    /// does not report its state, as a Go client may not for some seconds.
    pub(super) async fn order(&self) -> Result<Order> {
        let is_fifo = |config: &TopicConfig| {
            config.order || config.attributes.get("message.type").is_some_and(|kind| kind == "FIFO")
        };
        if self.record.ordered || self.sources.iter().any(|source| is_fifo(source.config)) {
            return Ok(Order::Ordered);
        }
        let mut found = Ok(Order::Unordered);
        for group in self.groups().await? {
            let mut settings =
                self.sources.iter().map(|source| &source.broker.groups["subscriptionGroupTable"]);
            if settings.any(|table| table[&group.name]["consumeMessageOrderly"] == true) {
                return Ok(Order::Ordered);
            }
            let Some(member) = group.members(self.name).first() else {
                let why = format!("{UNKNOWN_ORDER}: group {} {}", group.name, group.absence());
                found = found.and(Ok(Order::Unknown(why)));
                continue;
            };
            match group.running_info(self.old.client, member).await {
                Ok(info) if info.is_orderly() => return Ok(Order::Ordered),
                Ok(_) => {}
                Err(error) => found = Err(anyhow!("{UNKNOWN_ORDER}: {error}")),
            }
        }
        found
    }

    pub(super) fn has_access(&self, access: Access) -> bool {
        self.sources.iter().all(|source| source.config_for(access) == *source.config)
    }

    pub(super) fn is_finished(&self) -> bool {
        self.record.stage() == Stage::Finished && self.has_access(Access::Closed)
    }

    /// Updates all sources at once, also those that would not change.
    pub(super) async fn put_access(&self, access: Access) -> Result<()> {
        let puts =
            self.sources.iter().map(|source| source.broker.put_topic(source.config_for(access)));
        join_all(Vec::from_iter(puts)).await.into_iter().collect()
    }
}

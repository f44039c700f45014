//! Creates a topic and its consumer groups in RaftMQ, from their settings in RocketMQ.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use proto::{
    admin::{AddSubscriptionsRequest, Subscription},
    queues::SUBSCRIPTIONS_PER_REQUEST,
};
use serde::Serialize;
use serde_json::Value;

use super::{
    raftmq::recording,
    rocketmq::broker::TopicConfig,
    topic::{Access, Topic},
};
use crate::{
    admin::{
        metadata::{file::Metadata, import_plan::import},
        topics::lookup,
    },
    failure::Failure,
    terminal,
};

/// One topic's part of the file that RocketMQ's exportMetadata writes.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Export<'a> {
    topic_config_table: BTreeMap<&'a str, TopicConfig>,
    subscription_group_table: BTreeMap<&'a str, &'a Value>,
    forbidden_table: BTreeMap<&'a str, &'a Value>,
}

impl Topic<'_> {
    /// As in an export of the cluster: queue counts are sums over its brokers.
    pub(super) async fn metadata(&self) -> Result<Metadata> {
        let groups = self.old.groups_of(self.name).await?;
        let configs = self.sources.iter().map(|source| source.config_for(Access::Original));
        let merged = configs.reduce(|mut all, one| {
            all.read_queue_nums = all.read_queue_nums.saturating_add(one.read_queue_nums);
            all.write_queue_nums = all.write_queue_nums.saturating_add(one.write_queue_nums);
            all.perm |= one.perm;
            all.attributes.extend(one.attributes);
            all
        });
        let merged = merged.context("no RocketMQ broker has the topic")?;

        let entries = |table: &str| {
            let found = groups.iter().filter_map(|group| {
                let mut tables = self.sources.iter().map(|source| &source.broker.groups[table]);
                Some((group.name.as_str(), tables.find_map(|table| table.get(&group.name))?))
            });
            found.collect()
        };
        let export = Export {
            topic_config_table: BTreeMap::from([(self.name, merged)]),
            subscription_group_table: entries("subscriptionGroupTable"),
            forbidden_table: entries("forbiddenTable"),
        };
        Metadata::of_rocketmq(&serde_json::to_string(&export)?)
    }

    /// Creates the topic together with its record, so that no route ever has it as writable.
    /// `load` has the number of queues on each broker group.
    pub(super) async fn create(&self, load: &mut BTreeMap<String, u32>) -> Result<()> {
        if !self.hosts.is_empty() {
            self.warn_of_other_retention().await?;
            return self.new.update(recording(self.name, self.record.clone())).await;
        }
        let mut brokers: Vec<_> = load.keys().cloned().collect();
        // Producers drop the queues of a broker group during its election. With several groups,
        // that would map ordering keys to other queues.
        if self.record.ordered {
            brokers.sort_by_key(|name| load[name]);
            brokers.truncate(1);
        }
        let mut metadata = self.metadata().await?;
        metadata.place(&brokers)?;
        let topic = metadata.topics.last().context("the topic cannot be imported")?;
        let mut change = metadata.topic_spec(topic);
        for host in &mut change.hosts {
            *load.entry(host.broker_name.clone()).or_default() += host.write_queues();
            host.options.get_or_insert_default().migration = Some(self.record.clone());
        }
        self.new.update(change).await
    }

    /// A topic that was created here before its move keeps its settings.
    async fn warn_of_other_retention(&self) -> Result<()> {
        let metadata = self.metadata().await?;
        let old = metadata.topics.last().and_then(|topic| metadata.topic_spec(topic).retention_ms);
        let Some(ms) = old else { return Ok(()) };
        let name = self.name;
        let info = lookup::find(self.new.session, &name.parse()?).await?;
        if info.is_some_and(|info| info.retention_ms != ms) {
            terminal::warn(&format!(
                "topic {name} keeps the retention that it has here; for RocketMQ's, run updateTopic \
                 -t {name} --retentionMs {ms}"
            ));
        }
        Ok(())
    }

    /// Repeats [`Self::import_groups`] if a consumer group has appeared in RocketMQ since.
    pub(super) async fn import_new_groups(&self) -> Result<()> {
        let is_known = |name: &str| {
            self.hosts.iter().all(|host| host.subscriptions.iter().any(|known| known.group == name))
        };
        let groups = self.old.groups_of(self.name).await?;
        let has_new = groups.iter().any(|group| !group.broadcasts() && !is_known(&group.name));
        if has_new { self.import_groups().await } else { Ok(()) }
    }

    /// Imports the consumer groups, and makes each start at the topic's first message here,
    /// also one that is offline.
    pub(super) async fn import_groups(&self) -> Result<()> {
        let session = self.new.session;
        let mut subscriptions = Vec::new();
        import(session, &self.metadata().await?).await?;
        for group in self.old.groups_of(self.name).await?.iter().filter(|group| !group.broadcasts())
        {
            let subscription = Subscription {
                topic: self.name.to_owned(),
                group: group.name.clone(),
                ..Default::default()
            };
            subscriptions.push(subscription);
        }
        for host in self.hosts {
            for chunk in subscriptions.chunks(SUBSCRIPTIONS_PER_REQUEST) {
                let request = AddSubscriptionsRequest {
                    broker_name: host.broker_name.clone(),
                    subscriptions: chunk.to_vec(),
                };
                Failure::of(session.partial(request).await?.error)?;
            }
        }
        Ok(())
    }
}

//! The file of our own `mqadmin exportMetadata`.

use anyhow::{Context, Result, bail, ensure};
use proto::{
    ClientId, ConsumerGroup, Topic,
    admin::{Deduplication, GroupConfig, LimitedKind, Placement, Quota, TopicConfig},
    lite::{AllGroupAttributes, AttributeMap, TopicAttributes},
    placement::DedupRule,
    v2::Permission,
};
use serde::{Deserialize, Serialize};

use super::{
    file::{ImportedTopic, Metadata},
    rocketmq_metadata::{MAX_RETRIES, is_system_topic},
};
use crate::admin::consumers::lanes::LaneSettings;
use crate::admin::{brokers::quotas::QuotaEntry, consumers::backoff, topics::attributes};

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    topics: Vec<TopicEntry>,
    #[serde(default)]
    groups: Vec<GroupEntry>,
    #[serde(default)]
    quotas: Vec<QuotaEntry>,
}

#[derive(Deserialize)]
#[serde(expecting = "the settings of a topic")]
struct TopicEntry {
    name: String,
    message_type: String,
    permission: String,
    queues_per_broker: u32,
    placement: Vec<Share>,
    #[serde(default)]
    retention_ms: u64,
    #[serde(default)]
    retention_bytes: u64,
    #[serde(default)]
    expire_unread: bool,
    #[serde(default)]
    attributes: AttributeMap,
    dedup: Option<DedupEntry>,
}

#[derive(Deserialize)]
#[serde(expecting = "the deduplication of a topic")]
struct DedupEntry {
    key: String,
    window_ms: u64,
    max_keys: u64,
    refuse_conflicts: Option<bool>,
    #[serde(default)]
    spread: bool,
}

#[derive(Deserialize)]
#[serde(expecting = "a broker group with its queues")]
struct Share {
    broker: String,
    queues: u32,
}

#[derive(Deserialize)]
#[serde(expecting = "the settings of a consumer group")]
struct GroupEntry {
    group: String,
    consume_broadcast_enable: Option<bool>,
    notify_consumer_ids_changed_enable: Option<bool>,
    retry_enable: Option<bool>,
    #[serde(default)]
    expire_unread: bool,
    #[serde(default)]
    ignore_order: bool,
    lane: Option<LaneSettings>,
    #[serde(default)]
    pop_topics: Vec<String>,
    #[serde(default)]
    pull_topics: Vec<String>,
    consume_enable: bool,
    consume_message_orderly: bool,
    retry_max_times: u32,
    retry_policy: RetryPolicy,
    #[serde(default)]
    attributes: AttributeMap,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a list of delays, or initial_ms, max_ms and multiplier")]
enum RetryPolicy {
    Delays(Vec<u64>),
    Exponential { initial_ms: u64, max_ms: u64, multiplier: u32 },
}

/// A retry policy in RocketMQ's JSON, which is the form that `backoff` validates.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "UPPERCASE", rename_all_fields = "camelCase")]
enum RocketMqPolicy {
    Customized { customized_retry_policy: Parameters },
    Exponential { exponential_retry_policy: Parameters },
}

#[derive(Serialize)]
#[serde(untagged)]
enum Parameters {
    Delays { next: Vec<u64> },
    Growth { initial: u64, max: u64, multiplier: u32 },
}

impl Metadata {
    pub(super) fn of_raftmq(text: &str) -> Result<Self> {
        let file: File = serde_json::from_str(text)?;
        let mut this = Self::default();
        let mut errors = Vec::new();
        for entry in file.topics {
            let name = format!("topic {:?}", entry.name);
            errors.extend(this.own_topic(entry).err().map(|e| format!("{name}: {e:#}")));
        }
        for entry in file.groups {
            let name = format!("group {:?}", entry.group);
            errors.extend(this.own_group(entry).err().map(|e| format!("{name}: {e:#}")));
        }
        for entry in file.quotas {
            let name = format!("quota of {:?}", entry.name);
            errors.extend(this.quota(entry).err().map(|e| format!("{name}: {e:#}")));
        }
        this.check(errors)?;
        Ok(this)
    }

    fn own_topic(&mut self, entry: TopicEntry) -> Result<()> {
        let TopicEntry { name, retention_ms, retention_bytes, expire_unread, .. } = entry;
        if is_system_topic(&name)? {
            self.system.push(name);
            return Ok(());
        }
        let permission = Permission::from_str_name(&entry.permission)
            .with_context(|| format!("{:?} is not a permission", entry.permission))?;
        let mut accepts = Vec::new();
        for kind in entry.message_type.split('+') {
            accepts.extend(attributes::types(kind)?.into_iter().map(i32::from));
        }
        // A broker group without queues only drains.
        let shares = entry.placement.into_iter().filter(|share| share.queues > 0);
        let placement: Vec<_> = shares
            .map(|share| Placement { broker_name: share.broker, queues: share.queues })
            .collect();
        let sum = placement.iter().fold(0, |sum: u32, share| sum.saturating_add(share.queues));
        let queues = if sum > 0 { sum } else { entry.queues_per_broker };
        if queues == 0 {
            self.not_imported.push(format!("topic {name}: it has no queues"));
            return Ok(());
        }
        let values = TopicAttributes::parse(&entry.attributes)?.to_map();
        self.add_attributes(LimitedKind::Topic, &name, values);
        if let Some(DedupEntry { key, window_ms, max_keys, refuse_conflicts, spread }) = entry.dedup
        {
            DedupRule::parse(&key)?;
            let mut settings = Deduplication {
                key,
                window_ms,
                max_keys,
                refuse_conflicts,
                spread,
                keeps_queue: false,
            };
            settings.refuse_conflicts = Some(settings.refuses_conflicts());
            self.deduplication.insert(name.clone(), settings);
        }
        let config = TopicConfig { topic: name, queues, permission: permission.into(), accepts };
        self.topics.push(ImportedTopic {
            config,
            retention_ms,
            retention_bytes,
            expire_unread,
            placement,
        });
        Ok(())
    }

    fn own_group(&mut self, entry: GroupEntry) -> Result<()> {
        entry.group.parse::<ConsumerGroup>()?;
        ensure!(entry.retry_max_times <= MAX_RETRIES, "retry_max_times is over {MAX_RETRIES}");
        let policy = match entry.retry_policy {
            RetryPolicy::Delays(next) => {
                let next = if next.is_empty() { backoff::DEFAULT_MS.to_vec() } else { next };
                RocketMqPolicy::Customized { customized_retry_policy: Parameters::Delays { next } }
            }
            RetryPolicy::Exponential { initial_ms, max_ms, multiplier } => {
                let growth = Parameters::Growth { initial: initial_ms, max: max_ms, multiplier };
                RocketMqPolicy::Exponential { exponential_retry_policy: growth }
            }
        };
        let (backoff_ms, exponential_backoff) = backoff::parse(&serde_json::to_string(&policy)?)?;
        let values = AllGroupAttributes::parse(&entry.attributes)?.to_map();
        self.add_attributes(LimitedKind::Group, &entry.group, values);
        let enabled = [
            entry.consume_broadcast_enable,
            entry.notify_consumer_ids_changed_enable,
            entry.retry_enable,
        ];
        entry
            .pop_topics
            .iter()
            .chain(&entry.pull_topics)
            .try_for_each(|name| Topic::check(name))?;
        self.add_group_options(&entry.group, enabled, [entry.pop_topics, entry.pull_topics]);
        if entry.expire_unread || entry.ignore_order || entry.lane.is_some() {
            let options = self.group_options.entry(entry.group.clone()).or_default();
            options.group.clone_from(&entry.group);
            options.expire_unread = entry.expire_unread;
            options.ignore_order = entry.ignore_order;
            options.lane = entry.lane.map(Into::into);
        }
        self.groups.push(GroupConfig {
            group: entry.group,
            fifo: entry.consume_message_orderly,
            max_attempts: entry.retry_max_times + 1,
            backoff_ms,
            exponential_backoff,
            disabled: !entry.consume_enable,
            ..GroupConfig::default()
        });
        Ok(())
    }

    fn quota(&mut self, entry: QuotaEntry) -> Result<()> {
        let QuotaEntry { of, name, messages_per_second, bytes_per_second } = entry;
        let kind = match of.as_str() {
            "topic" => name.parse::<Topic>().map(|_| LimitedKind::Topic)?,
            "consumer group" => name.parse::<ConsumerGroup>().map(|_| LimitedKind::Group)?,
            "client" => name.parse::<ClientId>().map(|_| LimitedKind::Client)?,
            "user" => proto::acl::check_user_name(&name).map(|()| LimitedKind::User)?,
            _ => bail!("{of:?} is not topic, consumer group, client or user"),
        };
        let kind = kind.into();
        self.quotas.push(Quota { kind, name, messages_per_second, bytes_per_second, version: 0 });
        Ok(())
    }
}

//! The files of Apache's `mqadmin exportMetadata`: `metadata.json`, `topic.json` and
//! `subscriptionGroup.json`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use proto::{
    ConsumerGroup, Topic,
    admin::{GroupConfig, LimitedKind, TopicConfig},
    lite::{AllGroupAttributes, AttributeMap, TopicAttributes},
    name::{InvalidName, owning_group},
    remoting::routes::{INHERIT, READ, REPLY_SUFFIX, WRITE},
    text::InvalidText,
    v2::Permission,
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

use super::file::{ImportedTopic, Metadata};
use crate::admin::{
    consumers::{backoff, consumer_group::DEFAULT_RETRIES},
    topics::attributes,
};

/// Brokers allow 1,000 attempts.
pub(crate) const MAX_RETRIES: u32 = 999;
const SYSTEM_TOPIC_PREFIX: &str = "RMQ_SYS_";
/// RocketMQ's own topics, besides those with reserved names.
const SYSTEM_TOPICS: [&str; 1] = ["DefaultHeartBeatSyncerTopic"];
/// The groups that every RocketMQ broker defines, besides those with a reserved prefix.
const SYSTEM_GROUPS: [&str; 14] = [
    "DEFAULT_PRODUCER",
    "CLIENT_INNER_PRODUCER",
    "SELF_TEST_P_GROUP",
    "DEFAULT_CONSUMER",
    "TOOLS_CONSUMER",
    "SCHEDULE_CONSUMER",
    "FILTERSRV_CONSUMER",
    "__MONITOR_CONSUMER",
    "SELF_TEST_C_GROUP",
    "CID_ONS-HTTP-PROXY",
    "CID_ONSAPI_PERMISSION",
    "CID_ONSAPI_OWNER",
    "CID_ONSAPI_PULL",
    "CID_DefaultHeartBeatSyncerTopic",
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "the JSON object of exportMetadata")]
struct File {
    topic_config_table: Option<BTreeMap<String, TopicEntry>>,
    subscription_group_table: Option<BTreeMap<String, GroupEntry>>,
    forbidden_table: Option<BTreeMap<String, IgnoredAny>>,
    /// Only in the export of one broker.
    data_version: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "the settings of a topic")]
struct TopicEntry {
    topic_name: String,
    read_queue_nums: u32,
    write_queue_nums: u32,
    perm: u32,
    attributes: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "the settings of a consumer group")]
struct GroupEntry {
    group_name: String,
    consume_enable: Option<bool>,
    consume_message_orderly: Option<bool>,
    consume_broadcast_enable: Option<bool>,
    notify_consumer_ids_changed_enable: Option<bool>,
    retry_queue_nums: Option<i32>,
    retry_max_times: Option<u32>,
    group_retry_policy: Option<RetryPolicy>,
    attributes: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "a retry policy")]
struct RetryPolicy {
    r#type: Option<String>,
    customized_retry_policy: Option<Value>,
    exponential_retry_policy: Option<Value>,
}

impl Metadata {
    pub(crate) fn of_rocketmq(text: &str) -> Result<Self> {
        let file: File = serde_json::from_str(text)?;
        ensure!(
            file.topic_config_table.is_some() || file.subscription_group_table.is_some(),
            "it has neither topicConfigTable nor subscriptionGroupTable; expected a file written \
             by mqadmin exportMetadata"
        );
        let mut this = Self { per_broker: file.data_version.is_some(), ..Self::default() };
        let mut errors = Vec::new();
        let topics = file.topic_config_table.unwrap_or_default();
        let internal = named_after_servers(&topics);
        for (name, entry) in topics {
            if internal.contains(&name) {
                this.system.push(name);
                continue;
            }
            errors.extend(this.topic(&name, entry).err().map(|e| format!("topic {name:?}: {e:#}")));
        }
        for (name, entry) in file.subscription_group_table.unwrap_or_default() {
            errors.extend(this.group(&name, entry).err().map(|e| format!("group {name:?}: {e:#}")));
        }
        this.check(errors)?;
        let forbidden = file.forbidden_table.unwrap_or_default().into_keys();
        this.not_imported.extend(
            forbidden.map(|name| format!("group {name}: its forbidden topics; use createAcl")),
        );
        Ok(this)
    }

    fn topic(&mut self, name: &str, entry: TopicEntry) -> Result<()> {
        const ALL_BITS: u32 = 15;
        ensure!(entry.topic_name == name, "its topicName is {:?}", entry.topic_name);
        if is_system_topic(name)? {
            self.system.push(name.to_owned());
            return Ok(());
        }
        let TopicEntry { read_queue_nums: read, write_queue_nums: write, perm, .. } = entry;
        ensure!(perm <= ALL_BITS, "perm {perm} is invalid; 2 is write, 4 is read, 6 is both");
        let mut notes = Vec::new();
        let mut lite = AttributeMap::new();
        // In RocketMQ, a topic without a type accepts every type.
        let mut kind = "MIXED".to_owned();
        let mut retention_ms = 0;
        for (key, value) in entry.attributes.unwrap_or_default() {
            match (key.as_str(), value.as_str()) {
                ("cleanup.policy", "COMPACTION") => {
                    self.not_imported.push(format!("topic {name}: {key}={value} is not supported"));
                    return Ok(());
                }
                ("message.type", "UNSPECIFIED")
                | ("cleanup.policy", "DELETE")
                | ("queue.type", "SimpleCQ") => {}
                ("message.type", _) => kind = value,
                ("reserve.time", hours) => retention_ms = attributes::parse_reserve_time(hours)?,
                (key, _) if TopicAttributes::NAMES.contains(&key) => {
                    drop(lite.insert(key.to_owned(), value));
                }
                _ => notes.push(format!("the attribute {key}={value} of topic {name}")),
            }
        }
        let queues = if write == 0 { read } else { write };
        if queues == 0 {
            self.not_imported.push(format!("topic {name}: it has no queues"));
            return Ok(());
        }
        if read != queues {
            notes.push(format!("readQueueNums {read} of topic {name}: it gets the write count"));
        }
        let permission = match (perm & READ != 0 && read > 0, perm & WRITE != 0 && write > 0) {
            (true, true) => Permission::ReadWrite,
            (true, false) => Permission::Read,
            (false, true) => Permission::Write,
            (false, false) => Permission::None,
        };
        let accepts = attributes::types(&kind)?.into_iter().map(Into::into).collect();
        let config =
            TopicConfig { topic: name.to_owned(), queues, permission: permission.into(), accepts };
        self.topics.push(ImportedTopic { config, retention_ms, ..ImportedTopic::default() });
        self.not_imported.append(&mut notes);
        self.add_attributes(LimitedKind::Topic, name, TopicAttributes::parse(&lite)?.to_map());
        Ok(())
    }

    fn group(&mut self, name: &str, entry: GroupEntry) -> Result<()> {
        ensure!(entry.group_name == name, "its groupName is {:?}", entry.group_name);
        if is_system_group(name)? {
            self.system.push(name.to_owned());
            return Ok(());
        }
        let retries = entry.retry_max_times.unwrap_or(DEFAULT_RETRIES);
        if retries > MAX_RETRIES {
            let note = format!("retryMaxTimes {retries} of group {name}: it gets {MAX_RETRIES}");
            self.not_imported.push(note);
        }
        if let Some(queues @ 2..) = entry.retry_queue_nums {
            self.not_imported.push(format!("retryQueueNums {queues} of group {name}: it gets 1"));
        }
        let retry = entry.retry_queue_nums.map(|queues| queues > 0);
        self.add_group_options(
            name,
            [entry.consume_broadcast_enable, entry.notify_consumer_ids_changed_enable, retry],
            Default::default(),
        );
        let mut attributes = AttributeMap::new();
        for (key, value) in entry.attributes.unwrap_or_default() {
            let one = AttributeMap::from([(key.clone(), value.clone())]);
            match AllGroupAttributes::parse(&one) {
                Ok(_) => attributes.extend(one),
                Err(_) => {
                    self.not_imported.push(format!("the attribute {key}={value} of group {name}"));
                }
            }
        }
        self.add_attributes(
            LimitedKind::Group,
            name,
            AllGroupAttributes::parse(&attributes)?.to_map(),
        );
        let policy = entry.group_retry_policy.map(RetryPolicy::backoff).transpose();
        let (backoff_ms, exponential_backoff) = (policy.context("groupRetryPolicy")?.flatten())
            .unwrap_or_else(|| (backoff::DEFAULT_MS.to_vec(), None));
        self.groups.push(GroupConfig {
            group: name.to_owned(),
            fifo: entry.consume_message_orderly.unwrap_or(false),
            max_attempts: retries.min(MAX_RETRIES) + 1,
            backoff_ms,
            exponential_backoff,
            disabled: entry.consume_enable == Some(false),
            ..GroupConfig::default()
        });
        Ok(())
    }
}

impl RetryPolicy {
    /// `None` for the default, which RocketMQ also uses for a type without parameters.
    fn backoff(self) -> Result<Option<backoff::Backoff>> {
        let kind = self.r#type.as_deref().unwrap_or("CUSTOMIZED");
        let (key, parameters) = match kind {
            "CUSTOMIZED" => ("customizedRetryPolicy", self.customized_retry_policy),
            "EXPONENTIAL" => ("exponentialRetryPolicy", self.exponential_retry_policy),
            _ => bail!("the type {kind:?} is neither CUSTOMIZED nor EXPONENTIAL"),
        };
        let policy = parameters.map(|parameters| json!({ "type": kind, key: parameters }));
        policy.map(|policy| backoff::parse(&policy.to_string())).transpose()
    }
}

pub(crate) fn is_system_group(name: &str) -> Result<bool> {
    Ok(SYSTEM_GROUPS.contains(&name) || is_reserved(name.parse::<ConsumerGroup>())?)
}

/// Whether a topic is one of RocketMQ's own, or holds retries or dead letters.
pub(crate) fn is_system_topic(name: &str) -> Result<bool> {
    Ok(owning_group(name).is_some()
        || name.starts_with(SYSTEM_TOPIC_PREFIX)
        || SYSTEM_TOPICS.contains(&name)
        || is_reserved(name.parse::<Topic>())?)
}

/// The topics that a broker creates for its cluster and for itself. The file does not name either,
/// but other topics do; and only these topics are templates, with the inherit bit in their `perm`.
fn named_after_servers(topics: &BTreeMap<String, TopicEntry>) -> BTreeSet<String> {
    let has = |name: String| topics.contains_key(&name);
    let templates = || topics.iter().filter(|(_, topic)| topic.perm & INHERIT != 0);
    let mut clusters: BTreeSet<&str> = templates()
        .map(|(name, _)| name.as_str())
        .filter(|name| {
            *name == "DefaultCluster"
                || has(format!("{name}{REPLY_SUFFIX}"))
                || has(format!("rmq_sys_REVIVE_LOG_{name}"))
        })
        .collect();
    // Before 5.0 only its one queue tells a broker's topic.
    let brokers = templates().filter(|(name, topic)| {
        has(format!("rmq_sys_SYNC_BROKER_MEMBER_{name}"))
            || !clusters.is_empty() && topic.write_queue_nums == 1
    });
    let mut names: BTreeSet<String> = brokers.map(|(name, _)| name.clone()).collect();
    names.extend(clusters.iter().map(|name| (*name).to_owned()));
    clusters.insert("DefaultCluster");
    names.extend(clusters.iter().map(|name| format!("{name}{REPLY_SUFFIX}")));
    names
}

/// Whether a name is one of RocketMQ's own; an error if it is invalid otherwise.
fn is_reserved<T>(parsed: Result<T, InvalidName>) -> Result<bool> {
    match parsed {
        Ok(_) => Ok(false),
        Err(error) if error.flaw == InvalidText::Reserved => Ok(true),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = include_str!("../../../tests/metadata.json");

    fn edited(from: &str, to: &str) -> Result<Metadata> {
        assert!(SAMPLE.contains(from), "{from}");
        Metadata::of_rocketmq(&SAMPLE.replace(from, to))
    }

    #[test]
    fn what_has_no_equivalent_is_reported() {
        for (from, to, note) in [
            (r#""message.type":"FIFO""#, r#""cleanup.policy":"COMPACTION""#, "topic ledger: clean"),
            (r#""message.type":"FIFO""#, r#""queue.type":"BatchCQ""#, "queue.type=BatchCQ"),
            (r#""readQueueNums":4"#, r#""readQueueNums":9"#, "readQueueNums 9"),
            (r#""retryMaxTimes":3"#, r#""retryMaxTimes":2147483647"#, "it gets 999"),
            (r#""retryQueueNums":1"#, r#""retryQueueNums":4"#, "retryQueueNums 4"),
        ] {
            let notes = edited(from, to).unwrap().not_imported;
            assert!(notes.iter().any(|text| text.contains(note)), "{to}: {notes:?}");
        }
        assert!(Metadata::of_rocketmq(SAMPLE).unwrap().not_imported.is_empty());
    }

    #[test]
    fn a_group_that_may_not_broadcast_keeps_that_option() {
        assert!(Metadata::of_rocketmq(SAMPLE).unwrap().group_options.is_empty());
        let file = edited(r#"BroadcastEnable":true"#, r#"BroadcastEnable":false"#).unwrap();
        let disabled = file
            .group_options
            .values()
            .filter(|options| options.broadcast_disabled && !options.retries_disabled);
        assert_eq!(
            disabled.map(|options| options.group.as_str()).collect::<Vec<_>>(),
            ["audit", "billing"]
        );
    }

    #[test]
    fn errors_name_the_entry_or_the_line() {
        for (from, to, expected) in [
            (r#""ledger""#, r#""led ger""#, r#"topic "led ger""#),
            (r#""topicName":"ledger""#, r#""topicName":"other""#, "its topicName"),
            (r#""FIFO""#, r#""LIFO""#, "LIFO"),
            (r#""perm":6"#, r#""perm":66"#, "perm 66"),
            (r#""perm":6"#, r#""perm":"6""#, "at line"),
            (r#""writeQueueNums":4"#, r#""writeQueueNums":-4"#, "at line"),
            (r#""writeQueueNums":4"#, r#""writeQueueNums":4000000"#, "the limit is"),
            (r#""multiplier":2"#, r#""multiplier":0"#, r#"group "audit": groupRetryPolicy"#),
            ("Table", "", "exportMetadata"),
        ] {
            let error = format!("{:#}", edited(from, to).unwrap_err());
            assert!(error.contains(expected), "{to}: {error}");
        }
    }

    #[test]
    fn the_topics_of_the_cluster_and_its_brokers_are_skipped() {
        let internal = [
            ("DefaultHeartBeatSyncerTopic", 1, 6),
            ("broker-a", 1, 7),
            ("east", 16, 7),
            ("east_REPLY_TOPIC", 1, 6),
        ];
        let own = [("orders", 8, 7), ("single", 1, 6), ("single_REPLY_TOPIC", 1, 6)];
        let entry = |(name, queues, perm): &(&str, u32, u32)| {
            let topic = json!({ "topicName": name, "readQueueNums": queues, "writeQueueNums": queues, "perm": perm });
            ((*name).to_owned(), topic)
        };
        let table: BTreeMap<_, _> = internal.iter().chain(&own).map(entry).collect();
        let file =
            Metadata::of_rocketmq(&json!({ "topicConfigTable": table }).to_string()).unwrap();
        assert_eq!(file.system, internal.map(|(name, ..)| name));
        assert_eq!(file.topics.len(), own.len());
    }

    #[test]
    fn only_a_brokers_own_export_has_counts_per_broker() {
        assert!(!Metadata::of_rocketmq(SAMPLE).unwrap().per_broker);
        assert!(edited("exportTime", "dataVersion").unwrap().per_broker);
    }
}

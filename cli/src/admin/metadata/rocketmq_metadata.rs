//! The files of Apache's `mqadmin exportMetadata`: `metadata.json`, `topic.json` and
//! `subscriptionGroup.json`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use proto::{
    ConsumerGroup, Topic,
    admin::{Attributes, GroupConfig, LimitedKind, TopicConfig},
    lite::{AttributeMap, GroupAttributes, TopicAttributes},
    name::{InvalidName, owning_group},
    text::InvalidText,
    v2::Permission,
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

use crate::admin::{
    consumers::{backoff, consumer_group::DEFAULT_RETRIES},
    topics::attributes,
};

/// Brokers allow 1,000 attempts.
const MAX_RETRIES: u32 = 999;
/// Maximum number of queues in a broker group.
const MAX_QUEUES: u64 = 1_000_000;
/// Maximum number of invalid entries that an error lists.
const MAX_ERRORS_SHOWN: usize = 20;
const SYSTEM_TOPIC_PREFIX: &str = "RMQ_SYS_";
/// The groups that every RocketMQ broker defines, besides those with a reserved prefix.
const SYSTEM_GROUPS: [&str; 11] = [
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

#[derive(Debug)]
pub(crate) struct ImportedTopic {
    pub(crate) config: TopicConfig,
    /// 0 means the brokers' default.
    pub(crate) retention_ms: u64,
}

/// A validated file, sorted by name.
#[derive(Debug, Default)]
pub(crate) struct Metadata {
    pub(crate) topics: Vec<ImportedTopic>,
    pub(crate) groups: Vec<GroupConfig>,
    /// The lite and priority attributes of both.
    pub(crate) attributes: Vec<Attributes>,
    /// Queue counts are those of one broker (`-b`), not sums over a cluster (`-c`).
    pub(crate) per_broker: bool,
    /// RocketMQ's own topics and groups, and those of retries and dead letters.
    pub(crate) system: Vec<String>,
    pub(crate) not_imported: Vec<String>,
}

impl Metadata {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        ensure!(!text.trim().is_empty(), "the file is empty");
        ensure!(!text.contains('\0'), "the file has a NUL byte; save it as UTF-8");
        let file: File = serde_json::from_str(text)?;
        ensure!(
            file.topic_config_table.is_some() || file.subscription_group_table.is_some(),
            "it has neither topicConfigTable nor subscriptionGroupTable; expected a file written \
             by RocketMQ's mqadmin exportMetadata"
        );
        let mut this = Self { per_broker: file.data_version.is_some(), ..Self::default() };
        let mut errors = Vec::new();
        for (name, entry) in file.topic_config_table.unwrap_or_default() {
            errors.extend(this.topic(&name, entry).err().map(|e| format!("topic {name:?}: {e:#}")));
        }
        for (name, entry) in file.subscription_group_table.unwrap_or_default() {
            errors.extend(this.group(&name, entry).err().map(|e| format!("group {name:?}: {e:#}")));
        }
        if !errors.is_empty() {
            let count = errors.len();
            errors.truncate(MAX_ERRORS_SHOWN);
            bail!("invalid entries ({count}); correct or remove them:\n{}", errors.join("\n"));
        }
        let queues: u64 = this.topics.iter().map(|topic| u64::from(topic.config.queues)).sum();
        ensure!(queues <= MAX_QUEUES, "its topics have {queues} queues; the limit is {MAX_QUEUES}");
        let forbidden = file.forbidden_table.unwrap_or_default().into_keys();
        this.not_imported.extend(
            forbidden.map(|name| format!("group {name}: its forbidden topics; use createAcl")),
        );
        Ok(this)
    }

    fn topic(&mut self, name: &str, entry: TopicEntry) -> Result<()> {
        const READ: u32 = 4;
        const WRITE: u32 = 2;
        const ALL_BITS: u32 = 15;
        ensure!(entry.topic_name == name, "its topicName is {:?}", entry.topic_name);
        if owning_group(name).is_some()
            || name.starts_with(SYSTEM_TOPIC_PREFIX)
            || is_reserved(name.parse::<Topic>())?
        {
            self.system.push(name.to_owned());
            return Ok(());
        }
        let TopicEntry { read_queue_nums: read, write_queue_nums: write, perm, .. } = entry;
        ensure!(perm <= ALL_BITS, "perm {perm} is invalid; 2 is write, 4 is read, 6 is both");
        let (mut notes, mut lite) = (Vec::new(), AttributeMap::new());
        // In RocketMQ, a topic without a type accepts every type.
        let (mut kind, mut retention_ms) = ("MIXED".to_owned(), 0);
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
        self.topics.push(ImportedTopic { config, retention_ms });
        self.not_imported.append(&mut notes);
        self.add_attributes(LimitedKind::Topic, name, TopicAttributes::parse(&lite)?.to_map());
        Ok(())
    }

    fn add_attributes(&mut self, kind: LimitedKind, name: &str, values: AttributeMap) {
        if !values.is_empty() {
            self.attributes.push(Attributes {
                kind: kind.into(),
                name: name.to_owned(),
                values,
                version: 0,
            });
        }
    }

    fn group(&mut self, name: &str, entry: GroupEntry) -> Result<()> {
        ensure!(entry.group_name == name, "its groupName is {:?}", entry.group_name);
        if SYSTEM_GROUPS.contains(&name) || is_reserved(name.parse::<ConsumerGroup>())? {
            self.system.push(name.to_owned());
            return Ok(());
        }
        let retries = entry.retry_max_times.unwrap_or(DEFAULT_RETRIES);
        if retries > MAX_RETRIES {
            let note = format!("retryMaxTimes {retries} of group {name}: it gets {MAX_RETRIES}");
            self.not_imported.push(note);
        }
        let mut attributes = AttributeMap::new();
        for (key, value) in entry.attributes.unwrap_or_default() {
            let one = AttributeMap::from([(key.clone(), value.clone())]);
            match GroupAttributes::parse(&one) {
                Ok(_) => attributes.extend(one),
                Err(_) => {
                    self.not_imported.push(format!("the attribute {key}={value} of group {name}"));
                }
            }
        }
        self.add_attributes(
            LimitedKind::Group,
            name,
            GroupAttributes::parse(&attributes)?.to_map(),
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
        Metadata::parse(&SAMPLE.replace(from, to))
    }

    #[test]
    fn what_has_no_equivalent_is_reported() {
        for (from, to, note) in [
            (r#""message.type":"FIFO""#, r#""cleanup.policy":"COMPACTION""#, "topic ledger: clean"),
            (r#""message.type":"FIFO""#, r#""queue.type":"BatchCQ""#, "queue.type=BatchCQ"),
            (r#""readQueueNums":4"#, r#""readQueueNums":9"#, "readQueueNums 9"),
            (r#""retryMaxTimes":3"#, r#""retryMaxTimes":2147483647"#, "it gets 999"),
        ] {
            let notes = edited(from, to).unwrap().not_imported;
            assert!(notes.iter().any(|it| it.contains(note)), "{to}: {notes:?}");
        }
        assert!(Metadata::parse(SAMPLE).unwrap().not_imported.is_empty());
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
    fn only_a_brokers_own_export_has_counts_per_broker() {
        assert!(!Metadata::parse(SAMPLE).unwrap().per_broker);
        assert!(edited("exportTime", "dataVersion").unwrap().per_broker);
    }
}

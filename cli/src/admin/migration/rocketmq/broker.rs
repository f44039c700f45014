//! The master of one RocketMQ broker: its topics, consumer groups, offsets and settings.

use std::{collections::BTreeMap, ops::Range};

use anyhow::{Context, Result};
use proto::remoting::{
    Frame,
    json::{self, MessageQueue},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::client::Client;

const UPDATE_AND_CREATE_TOPIC: i32 = 17;
const GET_ALL_TOPIC_CONFIG: i32 = 21;
pub(crate) const GET_BROKER_CONFIG: i32 = 26;
const GET_BROKER_RUNTIME_INFO: i32 = 28;
const GET_MAX_OFFSET: i32 = 30;
const GET_MIN_OFFSET: i32 = 31;
const GET_ALL_CONSUMER_OFFSET: i32 = 43;
const GET_ALL_SUBSCRIPTIONGROUP_CONFIG: i32 = 201;
const GET_TOPIC_STATS_INFO: i32 = 202;

pub(crate) type Settings = BTreeMap<String, String>;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TopicConfig {
    pub(crate) topic_name: String,
    pub(crate) read_queue_nums: u32,
    pub(crate) write_queue_nums: u32,
    pub(crate) perm: u32,
    pub(crate) order: bool,
    pub(crate) topic_sys_flag: i32,
    topic_filter_type: String,
    #[serde(default)]
    pub(crate) attributes: Settings,
}

impl TopicConfig {
    pub(crate) fn queues(&self) -> u32 {
        self.read_queue_nums.max(self.write_queue_nums)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Topics {
    topic_config_table: BTreeMap<String, TopicConfig>,
    #[serde(default)]
    topic_queue_mapping_detail_map: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct OffsetTable<T> {
    offset_table: BTreeMap<String, T>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QueueStats {
    min_offset: u64,
    max_offset: u64,
}

#[derive(Deserialize)]
struct RuntimeInfo {
    table: Settings,
}

/// Consumer offsets are read here, then the progress of delays, and the ends of queues last. So a
/// message that moves from one queue to another is seen in at least one.
pub(crate) struct OldBroker<'a> {
    pub(crate) client: &'a Client,
    pub(crate) name: String,
    pub(crate) cluster: String,
    pub(crate) address: String,
    pub(crate) settings: Settings,
    /// In the format of `subscriptionGroup.json`.
    pub(crate) groups: Value,
    topics: Topics,
    /// By `topic@group` and queue id.
    offsets: OffsetTable<BTreeMap<String, i64>>,
}

impl<'a> OldBroker<'a> {
    pub(super) async fn read(
        client: &'a Client,
        cluster: &str,
        name: &str,
        address: &str,
    ) -> Result<Self> {
        // Before the topics, so that these include the retry topics of all that is committed.
        let offsets = client.query(address, Frame::new(GET_ALL_CONSUMER_OFFSET)).await?;
        Ok(Self {
            client,
            name: name.to_owned(),
            cluster: cluster.to_owned(),
            address: address.to_owned(),
            settings: parse_settings(&client.call(address, Frame::new(GET_BROKER_CONFIG)).await?),
            groups: client.query(address, Frame::new(GET_ALL_SUBSCRIPTIONGROUP_CONFIG)).await?,
            topics: client.query(address, Frame::new(GET_ALL_TOPIC_CONFIG)).await?,
            offsets,
        })
    }

    pub(crate) async fn query<T: DeserializeOwned>(&self, request: Frame) -> Result<T> {
        self.client.query(&self.address, request).await
    }

    /// Expensive: RocketMQ 5 sums up its whole timer wheel for it.
    pub(super) async fn runtime(&self) -> Result<Settings> {
        Ok(self.query::<RuntimeInfo>(Frame::new(GET_BROKER_RUNTIME_INFO)).await?.table)
    }

    pub(crate) fn topics(&self) -> &BTreeMap<String, TopicConfig> {
        &self.topics.topic_config_table
    }

    pub(crate) fn is_static(&self, topic: &str) -> bool {
        self.topics.topic_queue_mapping_detail_map.contains_key(topic)
    }

    pub(crate) fn is_enabled(&self, setting: &str) -> bool {
        self.settings.get(setting).is_some_and(|value| value == "true")
    }

    pub(crate) fn has_acls(&self) -> bool {
        self.is_enabled("authenticationEnabled") || self.is_enabled("aclEnable")
    }

    pub(crate) fn committed(&self, group: &str, topic: &str, queue: u32) -> Option<u64> {
        let queues = self.offsets.offset_table.get(&format!("{topic}@{group}"))?;
        u64::try_from(*queues.get(&queue.to_string())?).ok()
    }

    /// The consumer groups that have offsets in the topic.
    pub(crate) fn readers(&self, topic: &str) -> Vec<&str> {
        let prefix = format!("{topic}@");
        let keys = self.offsets.offset_table.range(prefix.clone()..);
        keys.map_while(|(key, _)| key.strip_prefix(&prefix)).collect()
    }

    /// The offsets that a queue holds.
    pub(super) async fn range(&self, topic: &str, queue: u32) -> Result<Range<u64>> {
        let mut offsets = [0; 2];
        for (offset, code) in offsets.iter_mut().zip([GET_MIN_OFFSET, GET_MAX_OFFSET]) {
            let request = Frame::new(code).with("topic", topic).with("queueId", queue);
            let response = self.client.call(&self.address, request).await?;
            let found: i64 =
                response.field("offset").context("a response has no offset")?.parse()?;
            *offset = found.max(0).unsigned_abs();
        }
        Ok(offsets[0]..offsets[1])
    }

    /// The same for the first `queues` queues of a topic, by id.
    pub(crate) async fn ranges(
        &self,
        topic: &str,
        queues: u32,
    ) -> Result<BTreeMap<u32, Range<u64>>> {
        let stats: OffsetTable<QueueStats> =
            self.query(Frame::new(GET_TOPIC_STATS_INFO).with("topic", topic)).await?;
        let mut ranges = BTreeMap::new();
        for (queue, stats) in stats.offset_table {
            let queue: MessageQueue = json::parse(queue.as_bytes())?;
            ranges.insert(queue.queue_id, stats.min_offset..stats.max_offset);
        }
        // The statistics may have only the write queues.
        for queue in u32::try_from(ranges.len())?..queues {
            ranges.insert(queue, self.range(topic, queue).await?);
        }
        Ok(ranges)
    }

    /// The topic keeps its attributes.
    pub(crate) async fn put_topic(&self, config: TopicConfig) -> Result<()> {
        let request = Frame::new(UPDATE_AND_CREATE_TOPIC)
            .with("topic", config.topic_name)
            .with("defaultTopic", proto::remoting::routes::TEMPLATE_TOPIC)
            .with("readQueueNums", config.read_queue_nums)
            .with("writeQueueNums", config.write_queue_nums)
            .with("perm", config.perm)
            .with("topicFilterType", config.topic_filter_type)
            .with("topicSysFlag", config.topic_sys_flag)
            .with("order", config.order);
        self.client.call(&self.address, request).await.map(drop)
    }
}

/// Parses the response to [`GET_BROKER_CONFIG`].
pub(crate) fn parse_settings(response: &Frame) -> Settings {
    let text = String::from_utf8_lossy(&response.body);
    let entries = text.lines().filter_map(|line| line.split_once('='));
    entries.map(|(key, value)| (key.to_owned(), value.trim().to_owned())).collect()
}

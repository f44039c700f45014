//! The members of a consumer group, and what they report about themselves.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use proto::remoting::{
    Frame,
    json::{self, MessageQueue},
};
use serde::Deserialize;
use serde_json::Value;

use super::{
    client::{Client, refusal_code},
    pull::Filter,
};

const GET_CONSUMER_CONNECTION_LIST: i32 = 203;
const GET_CONSUMER_RUNNING_INFO: i32 = 307;
const CONSUMER_NOT_ONLINE: i32 = 206;

/// A connected producer or consumer.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Member {
    pub(crate) client_id: String,
    pub(crate) language: String,
    pub(crate) version: i32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Group {
    #[serde(skip)]
    pub(crate) name: String,
    /// The address of the broker that reported the members.
    #[serde(skip)]
    broker: String,
    connection_set: Vec<Member>,
    consume_type: String,
    message_model: String,
    subscription_table: BTreeMap<String, Filter>,
}

impl Group {
    pub(crate) fn request(name: &str) -> Frame {
        Frame::new(GET_CONSUMER_CONNECTION_LIST).with("consumerGroup", name)
    }

    /// Parses the response to [`Self::request`] of the broker at this address.
    pub(crate) fn parse(name: &str, broker: &str, response: Result<Frame>) -> Result<Self> {
        let group = match response {
            Err(error) if refusal_code(&error) == Some(CONSUMER_NOT_ONLINE) => Self::default(),
            response => json::parse(&response?.body)?,
        };
        Ok(Self { name: name.to_owned(), broker: broker.to_owned(), ..group })
    }

    /// Empty if the group is offline, or no longer subscribes to the topic.
    pub(crate) fn members(&self, topic: &str) -> &[Member] {
        if self.subscription_table.contains_key(topic) { &self.connection_set } else { &[] }
    }

    pub(crate) fn is_online(&self) -> bool {
        !self.connection_set.is_empty()
    }

    /// Why it has no members for a topic.
    pub(crate) fn absence(&self) -> &'static str {
        if self.is_online() {
            "reports no subscription, so its queues and filter are unknown"
        } else {
            "is offline"
        }
    }

    /// Matches all messages if the group reports no subscription.
    pub(crate) fn filter(&self, topic: &str) -> Filter {
        self.subscription_table.get(topic).cloned().unwrap_or_default()
    }

    pub(crate) fn broadcasts(&self) -> bool {
        self.message_model == "BROADCASTING"
    }

    pub(crate) fn pops(&self) -> bool {
        self.consume_type == "CONSUME_POP"
    }

    /// Its members, if they are pull consumers.
    pub(super) fn pulling_members(&self) -> &[Member] {
        if self.consume_type == "CONSUME_ACTIVELY" { &self.connection_set } else { &[] }
    }

    pub(crate) async fn running_info(
        &self,
        client: &Client,
        member: &Member,
    ) -> Result<RunningInfo> {
        let request = Frame::new(GET_CONSUMER_RUNNING_INFO)
            .with("consumerGroup", &self.name)
            .with("clientId", &member.client_id)
            .with("jstackEnable", false);
        client.query(&self.broker, request).await.with_context(|| {
            format!(
                "consumer {} of group {} does not report its state",
                member.client_id, self.name
            )
        })
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RunningInfo {
    properties: BTreeMap<String, Value>,
    mq_table: BTreeMap<String, QueueInfo>,
    subscription_set: Vec<Subscription>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Subscription {
    topic: String,
}

/// A connected pull consumer.
#[derive(Debug)]
pub(crate) struct Puller {
    pub(crate) group: String,
    pub(crate) client_id: String,
    /// The error says why it does not report its state.
    pub(crate) info: Result<RunningInfo, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct QueueInfo {
    commit_offset: i64,
}

impl RunningInfo {
    pub(crate) fn is_orderly(&self) -> bool {
        self.properties.get("PROP_CONSUMEORDERLY").is_some_and(|value| value == "true")
    }

    /// Whether it follows the topic's queues. A consumer that assigns them itself may report a
    /// subscription too, which Java then lists among its settings.
    pub(crate) fn subscribes_to(&self, topic: &str) -> bool {
        let only_reported =
            self.properties.get("subscriptionsForHeartbeat").and_then(Value::as_str);
        self.subscription_set.iter().any(|subscription| subscription.topic == topic)
            && !only_reported.is_some_and(|reported| reported.contains(&format!("topic={topic},")))
    }

    /// Whether a broker assigns its queues.
    pub(crate) fn pops(&self) -> bool {
        self.properties.get("clientRebalance").is_some_and(|value| value == "false")
    }

    /// Its offset in each queue of the topic that it reads, by broker name and queue id.
    pub(crate) fn offsets(&self, topic: &str) -> BTreeMap<(String, u32), u64> {
        let offsets = self.mq_table.iter().filter_map(|(queue, info)| {
            let queue: MessageQueue = json::parse(queue.as_bytes()).ok()?;
            let offset = info.commit_offset.max(0).unsigned_abs();
            (queue.topic == topic).then_some(((queue.broker_name, queue.queue_id), offset))
        });
        offsets.collect()
    }
}

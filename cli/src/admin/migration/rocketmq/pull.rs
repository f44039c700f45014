//! Pulls that look into a queue and commit nothing. Both clusters serve them.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use proto::remoting::{Frame, client::require_success, properties, record};
use serde::Deserialize;

const PULL_MESSAGE: i32 = 11;
/// In a pull's sysFlag: the request has its own subscription.
const WITH_SUBSCRIPTION: u32 = 4;
/// The response codes for the queue's end, no match, and an offset that has expired.
const NO_MESSAGES: [i32; 3] = [19, 20, 21];
pub(crate) const PULL_BATCH: u32 = 32;
/// How long a scan may pull in one poll. It continues in the next.
pub(crate) const SCAN_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Filter {
    sub_string: String,
    expression_type: String,
}

impl Default for Filter {
    fn default() -> Self {
        Self { sub_string: "*".to_owned(), expression_type: "TAG".to_owned() }
    }
}

impl Filter {
    pub(crate) fn matches_all(&self) -> bool {
        matches!(self.sub_string.trim(), "" | "*")
    }
}

pub(crate) struct Message {
    pub(crate) offset: u64,
    pub(crate) stored_ms: u64,
    pub(super) body: Bytes,
    properties: BTreeMap<String, String>,
}

impl Message {
    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }
}

pub(crate) struct Batch {
    pub(crate) messages: Vec<Message>,
    /// Always beyond the offset of the pull.
    pub(crate) next: u64,
}

/// A pull from an offset below the queue's end.
pub(crate) struct Pull<'a> {
    pub(crate) offset: u64,
    pub(crate) max: u32,
    pub(crate) filter: &'a Filter,
}

impl Pull<'_> {
    pub(crate) fn request(&self, topic: &str, queue: u32) -> Frame {
        Frame::new(PULL_MESSAGE)
            .with("consumerGroup", "TOOLS_CONSUMER")
            .with("topic", topic)
            .with("queueId", queue)
            .with("queueOffset", self.offset)
            .with("maxMsgNums", self.max)
            .with("sysFlag", WITH_SUBSCRIPTION)
            .with("commitOffset", 0)
            .with("suspendTimeoutMillis", 0)
            .with("subscription", &self.filter.sub_string)
            .with("subVersion", 0)
            .with("expressionType", &self.filter.expression_type)
    }

    pub(crate) fn parse(&self, mut response: Frame) -> Result<Batch> {
        if !NO_MESSAGES.contains(&response.code) {
            response = require_success(response).context("pull as TOOLS_CONSUMER")?;
        }
        let next =
            response.field("nextBeginOffset").context("a pull has no next offset")?.parse()?;
        ensure!(self.offset < next, "a pull found nothing at offset {}", self.offset);
        let mut records = &response.body[..];
        let mut messages = Vec::new();
        while !records.is_empty() {
            let parts = record::split(&mut records).context("a pulled message is truncated")?;
            let text = String::from_utf8_lossy(parts.properties);
            messages.push(Message {
                offset: parts.offset,
                stored_ms: parts.stored.0,
                body: response.body.slice_ref(parts.body),
                properties: properties::parse(&text)
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .collect(),
            });
        }
        Ok(Batch { messages, next })
    }
}

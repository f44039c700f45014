//! The requests to a consumer: the report of its queues (307), and the call to rebalance (40).

use std::{collections::HashMap, time::Duration};

use gateway_core::status::remoting::ResponseStatus;
use proto::{
    BrokerName, ConsumerGroup, Queue, QueueId,
    remoting::{self, Frame, json::MessageQueue},
};
use serde::Deserialize;

use crate::{
    connection::Connection,
    request_code::{GET_CONSUMER_RUNNING_INFO, NOTIFY_CONSUMER_IDS_CHANGED},
};

pub(super) const PUSH_CONSUMER: &str = "CONSUME_PASSIVELY";
/// The start of Go's remark. All its errors have the same code.
const GO_UNKNOWN_ID: &str = "Can't find specified client instance";
/// Go may ask a broker for an offset first, and waits 3 s for that.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum bytes of a report, which is enough for about 10,000 queues.
const MAX_REPORT_BYTES: usize = 4 << 20;

/// The clients whose reports and rebalances are known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Library {
    Java,
    Go,
}

impl Library {
    pub(super) fn of(language: &str) -> Option<Self> {
        match language {
            "JAVA" => Some(Self::Java),
            "GO" => Some(Self::Go),
            _ => None,
        }
    }
}

/// A consumer's report on one consumer group.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) is_push_consumer: bool,
    pub(super) is_orderly: bool,
    /// The pause after each pull. Only Java reports it.
    pub(super) pull_interval: Duration,
    pub(super) queues: HashMap<(BrokerName, Queue), HeldQueue>,
}

impl Report {
    /// Whether any message of an earlier report is still unfinished, in any broker group.
    pub(super) fn has_work_from(&self, earlier: &Self) -> bool {
        self.queues.iter().filter(|(_, held)| !held.dropped).any(|(queue, held)| {
            let then = earlier.queues.get(queue).and_then(HeldQueue::unfinished);
            held.unfinished().zip(then).is_some_and(|((lowest, _), (_, highest))| lowest <= highest)
        })
    }
}

/// A queue that the consumer holds.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct HeldQueue {
    pub(super) commit_offset: i64,
    /// By the client's clock. It also advances when the client decides not to pull yet.
    pub(super) last_pull_timestamp: i64,
    /// The messages that were pulled, and are not consumed yet.
    pub(super) cached_msg_count: u64,
    pub(super) cached_msg_min_offset: i64,
    pub(super) cached_msg_max_offset: i64,
    /// The messages that an orderly listener is handling.
    pub(super) transaction_msg_count: u64,
    pub(super) transaction_msg_min_offset: i64,
    pub(super) transaction_msg_max_offset: i64,
    pub(super) locked: bool,
    /// The client has stopped consuming the queue. Java misspells the name.
    #[serde(alias = "droped")]
    pub(super) dropped: bool,
}

impl HeldQueue {
    /// Whether neither the client nor its broker has an offset to resume at.
    pub(super) fn lacks_offset(&self) -> bool {
        self.commit_offset == -1
    }

    /// The lowest and the highest offset of the messages that are buffered, or are being handled.
    fn unfinished(&self) -> Option<(i64, i64)> {
        let buffered = (self.cached_msg_count > 0)
            .then_some((self.cached_msg_min_offset, self.cached_msg_max_offset));
        let handled = (self.transaction_msg_count > 0)
            .then_some((self.transaction_msg_min_offset, self.transaction_msg_max_offset));

        let ranges = buffered.into_iter().chain(handled);
        ranges.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Body {
    properties: Properties,
    /// Each key is the JSON of a [`MessageQueue`].
    mq_table: HashMap<String, HeldQueue>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Properties {
    #[serde(rename = "PROP_CONSUME_TYPE")]
    consume_type: String,
    #[serde(rename = "PROP_CONSUMEORDERLY")]
    is_orderly: bool,
    #[serde(rename = "pullInterval")]
    pull_interval_ms: u64,
}

/// Why there is no report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoReport {
    /// A Go client has another id than the one that was named.
    UnknownId,
    /// The client has no such consumer group, or has failed to encode its report.
    Refused,
    /// The client has not responded, or its response is invalid.
    Failed,
}

/// Java ignores `client_id`.
pub(super) async fn request_report(
    connection: &Connection,
    group: &ConsumerGroup,
    client_id: &str,
) -> Result<Report, NoReport> {
    let request = Frame::new(GET_CONSUMER_RUNNING_INFO)
        .with("consumerGroup", group)
        .with("clientId", client_id)
        .with("jstackEnable", false);
    let response = connection.request(request, REPORT_TIMEOUT).await.ok_or(NoReport::Failed)?;

    if response.remark.starts_with(GO_UNKNOWN_ID) {
        return Err(NoReport::UnknownId);
    }
    // Go reports success even if it has failed to encode its report.
    if response.code != ResponseStatus::Success.code() || response.body.is_empty() {
        return Err(NoReport::Refused);
    }
    parse(&response.body).ok_or(NoReport::Failed)
}

fn parse(body: &[u8]) -> Option<Report> {
    if body.len() > MAX_REPORT_BYTES {
        return None;
    }
    let Body { properties, mq_table } = remoting::json::parse(body).ok()?;

    let mut queues = HashMap::new();
    for (key, held) in mq_table {
        let named: MessageQueue = remoting::json::parse(key.as_bytes()).ok()?;
        let topic = remoting::topic(&named.topic).ok()?;
        let queue = Queue { topic, id: QueueId(named.queue_id) };
        queues.insert((named.broker_name.parse().ok()?, queue), held);
    }

    Some(Report {
        is_push_consumer: properties.consume_type == PUSH_CONSUMER,
        is_orderly: properties.is_orderly,
        pull_interval: Duration::from_millis(properties.pull_interval_ms),
        queues,
    })
}

pub(super) fn rebalance_notification(group: &str) -> Frame {
    Frame::new(NOTIFY_CONSUMER_IDS_CHANGED).with("consumerGroup", group).one_way()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reports_of_java_and_go_are_read() {
        let java = r#"{"mqTable":{{"brokerName":"a","queueId":3,"topic":"t"}:{"cachedMsgCount":2,
            "droped":true,"lastPullTimestamp":17,"locked":true,"transactionMsgCount":1}},
            "properties":{"PROP_CONSUME_TYPE":"CONSUME_PASSIVELY","PROP_CONSUMEORDERLY":"true"}}"#;
        let go = java.replace("droped", "dropped");

        for body in [java, &go] {
            let report = parse(body.as_bytes()).unwrap();
            let queue = Queue { topic: "t".parse().unwrap(), id: QueueId(3) };
            let held = report.queues[&("a".parse().unwrap(), queue)];

            assert!(report.is_push_consumer && report.is_orderly && held.dropped && held.locked);
            assert_eq!(held.last_pull_timestamp, 17);
            assert_eq!((held.cached_msg_count, held.transaction_msg_count), (2, 1));
        }
    }
}

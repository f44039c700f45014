//! Reads the current value of a change's subject from the leaders.

use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use proto::{
    BrokerName, TransactionId,
    admin::{
        GetConfigRequest, ListAttributesRequest, ListGroupOptionsRequest, ListGroupsRequest,
        ListQueueConfigsRequest, ListTopicsRequest, ListTransactionsRequest, RaftStatusRequest,
        RaftStatusResponse,
    },
};
use serde_json::{Value, json};

use super::{
    changes::{Change, Subject},
    json::to_json,
    record::UNKNOWN,
};
use crate::{
    Caller,
    admin::{AdminFanout, calls},
};

const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// A read takes at most one part in this many of the caller's remaining time.
const TIMEOUT_SHARE: u32 = 4;

/// The value in each broker group: `null` where the subject does not exist, and [`UNKNOWN`] where it
/// could not be read.
pub(super) fn read<'a>(
    fanout: &'a AdminFanout,
    caller: &Caller,
    change: &'a Change,
) -> BoxFuture<'a, Value> {
    let now = Instant::now();
    // As this node, because a caller may be allowed to change what it may not read.
    let mut node = Caller::this_node(now + READ_TIMEOUT.min(caller.remaining(now) / TIMEOUT_SHARE));
    node.scope.cluster.clone_from(&caller.scope.cluster);
    node.scope.topic = change.name.parse().ok();
    node.scope.group = change.name.parse().ok();
    Box::pin(async move {
        let Ok(mut groups) = fanout.groups(&node).await else { return UNKNOWN.into() };
        groups.retain(|group| {
            change.brokers.is_empty() || change.brokers.contains(&group.to_string())
        });
        let reads = groups.iter().map(|group| {
            let reader = Reader { fanout, node: &node, group, name: &change.name };
            // A broker group that is down must not delay every change of the others.
            let is_awaited = groups.len() == 1
                || fanout
                    .forwarder
                    .directory
                    .group(group)
                    .is_some_and(|view| view.leader.is_some());
            async move {
                let value = if is_awaited { reader.value(&change.subject).await } else { None };
                (group.to_string(), value.unwrap_or_else(|| UNKNOWN.into()))
            }
        });
        join_all(reads.collect::<Vec<_>>()).await.into_iter().collect()
    })
}

/// Reads from one leader. Each method returns `None` if that fails.
struct Reader<'a> {
    fanout: &'a AdminFanout,
    node: &'a Caller,
    group: &'a BrokerName,
    name: &'a str,
}

macro_rules! call {
    ($reader:ident, $rpc:ident, $request:expr) => {{
        let Reader { fanout, node, group, .. } = $reader;
        let response = fanout.call::<calls::$rpc>(node, group, $request).await;
        response.ok().filter(|response| response.error.is_none())?
    }};
}

impl Reader<'_> {
    async fn value(&self, subject: &Subject) -> Option<Value> {
        let name = self.name;
        let found = match *subject {
            Subject::Topic => return self.topic().await,
            Subject::Group => {
                let all = call!(self, ListGroups, ListGroupsRequest {}).groups;
                all.iter()
                    .find(|config| config.group == name)
                    .map(|config| to_json("GroupConfig", config))
            }
            Subject::GroupOptions => {
                let request = ListGroupOptionsRequest { group: name.to_owned() };
                let all = call!(self, ListGroupOptions, request).options;
                all.iter()
                    .find(|options| options.group == name)
                    .map(|options| to_json("GroupOptions", options))
            }
            Subject::Attributes(kind) => {
                let request = ListAttributesRequest { kind: kind.into(), name: name.to_owned() };
                let all = call!(self, ListAttributes, request).attributes;
                all.iter()
                    .find(|attributes| attributes.name == name)
                    .map(|attributes| json!(attributes.values))
            }
            Subject::Quota(kind) => {
                let quota =
                    self.fanout.stored_quota(self.node, self.group, kind, name).await.ok()?;
                quota.map(|quota| to_json("Quota", &quota))
            }
            Subject::Setting => {
                let all = call!(self, GetConfig, GetConfigRequest {}).entries;
                let entry = all.iter().find(|entry| entry.live && entry.key == name);
                entry.map(|entry| json!({ "value": entry.value, "origin": entry.origin }))
            }
            Subject::Transaction => {
                let id: TransactionId = name.parse().ok()?;
                let after = TransactionId { number: id.number.saturating_sub(1), ..id }.to_string();
                let request = ListTransactionsRequest { after, ..Default::default() };
                let all = call!(self, ListTransactions, request).transactions;
                all.iter()
                    .find(|transaction| transaction.transaction_id == name)
                    .map(|transaction| to_json("Transaction", transaction))
            }
            Subject::Members => {
                let nodes = self.raft().await?.members.into_iter().filter_map(|member| member.node);
                Some(nodes.map(|node| to_json("NodeStatus", &node)).collect())
            }
            Subject::Leader => {
                let leader_id = self.raft().await?.leader_id;
                Some(json!({ "leader_id": leader_id }))
            }
            Subject::Drain { node_id, .. } => {
                let mut all = self.raft().await?.members.into_iter();
                let peer = all.find(|member| {
                    member.node.as_ref().is_some_and(|node| node.node_id == node_id)
                });
                peer.map(|peer| json!({ "drained": peer.drained }))
            }
            Subject::Offsets | Subject::Task => return None,
        };
        Some(found.unwrap_or_default())
    }

    async fn topic(&self) -> Option<Value> {
        let Some(name) = &self.node.scope.topic else { return Some(Value::Null) };
        let request = ListQueueConfigsRequest { topic: name.to_string(), ..Default::default() };
        let (topics, queues) = tokio::join!(
            async { Some(call!(self, ListTopics, ListTopicsRequest {}).topics) },
            async { Some(call!(self, ListQueueConfigs, request).queues) },
        );
        let mut topics = topics?.into_iter();
        let info = topics
            .find(|info| info.config.as_ref().is_some_and(|config| config.topic == name.as_str()));
        let Some(info) = info else { return Some(Value::Null) };
        let mut queues = queues?.pop()?;
        let deduplication = queues.keys.take().and_then(|keys| keys.deduplication);
        let queues = to_json("QueueConfig", &queues);
        let mut value = json!({
            "read_queues": queues["read_queues"],
            "write_queues": queues["write_queues"],
            "permission": queues["permission"],
            "options": queues["options"],
            "accepts": to_json("TopicConfig", &info.config?)["accepts"],
            "retention_ms": info.retention_ms,
            "retention_bytes": info.retention_bytes,
        });
        if let Some(settings) = deduplication {
            value["deduplication"] = to_json("Deduplication", &settings);
        }
        Some(value)
    }

    async fn raft(&self) -> Option<RaftStatusResponse> {
        Some(call!(self, RaftStatus, RaftStatusRequest { broker_name: self.group.to_string() }))
    }
}

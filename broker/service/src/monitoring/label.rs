//! The labels that several metrics share.

use std::fmt::{self, Write as _};

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::registry::Registry;
use proto::{ConsumerGroup, Topic};

use super::named_family::Named;

/// A name as a label's value.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Name<T>(pub(crate) T);

impl<T: AsRef<str>> EncodeLabelValue for Name<T> {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(self.0.as_ref())
    }
}

/// A client library, as reported by the client.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientLibrary {
    /// The library's language.
    pub language: String,
    /// The library's version.
    pub version: String,
}

/// RPCs that are timed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Rpc {
    /// SendMessage.
    Send,
    /// ReceiveMessage, including the long-polling wait.
    Receive,
    /// AckMessage.
    Ack,
    /// ChangeInvisibleDuration.
    ChangeInvisible,
    /// ForwardMessageToDeadLetterQueue.
    ForwardToDeadLetterQueue,
    /// PullMessage, including the long-polling wait.
    Pull,
    /// UpdateOffset.
    UpdateOffset,
    /// EndTransaction.
    EndTransaction,
    /// RecallMessage.
    Recall,
    /// RaftMQ's QueryMessages, when this node serves it.
    Query,
}

impl Rpc {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Rpc::Send => "send",
            Rpc::Receive => "receive",
            Rpc::Ack => "ack",
            Rpc::ChangeInvisible => "change_invisible",
            Rpc::ForwardToDeadLetterQueue => "forward_to_dead_letter_queue",
            Rpc::Pull => "pull",
            Rpc::UpdateOffset => "update_offset",
            Rpc::EndTransaction => "end_transaction",
            Rpc::Recall => "recall",
            Rpc::Query => "query",
        }
    }

    /// The request that RocketMQ's proxy makes of this call.
    pub(super) fn request_code(self) -> &'static str {
        match self {
            Rpc::Send => "send_message_v2",
            Rpc::Receive => "pop_message",
            Rpc::Ack => "ack_message",
            Rpc::ChangeInvisible => "change_message_invisibletime",
            Rpc::ForwardToDeadLetterQueue => "consumer_send_msg_back",
            Rpc::Pull => "pull_message",
            Rpc::UpdateOffset => "update_consumer_offset",
            Rpc::EndTransaction => "end_transaction",
            Rpc::Recall => "recall_message",
            Rpc::Query => "query_message",
        }
    }
}

pub(crate) fn count(value: usize) -> u64 {
    u64::try_from(value).unwrap_or(u64::MAX)
}

/// Value of an `is_retry` label. Classic consumers get their retries from a topic of their own.
pub(super) fn is_retry(topic: &Topic, is_redelivery: bool) -> &'static str {
    if is_redelivery || proto::remoting::retrying_group(topic).is_some() { "true" } else { "false" }
}

/// Value of every `is_system` label: RaftMQ has no system topics or groups.
pub(super) const NOT_SYSTEM: &str = "false";
pub(super) const GRPC: &str = "grpc";
pub(crate) const REMOTING: &str = "remoting";

/// The labels that distinguish this node's metrics from those of other nodes.
#[derive(Debug, Clone, Default)]
pub struct NodeLabels {
    /// The cluster's name.
    pub cluster: String,
    /// The broker group's name, as in RocketMQ.
    pub node_id: String,
}

impl NodeLabels {
    /// An empty registry for RocketMQ's names.
    pub fn registry(&self) -> Registry {
        self.prefixed("rocketmq")
    }

    /// An empty registry whose metrics carry these labels.
    pub(super) fn prefixed(&self, prefix: &str) -> Registry {
        let labels = [
            ("cluster", self.cluster.clone()),
            ("node_type", "broker".to_owned()),
            ("node_id", self.node_id.clone()),
        ];
        let labels = labels.map(|(name, value)| (name.into(), value.into()));
        Registry::with_prefix_and_labels(prefix, labels.into_iter())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct OfTopic {
    pub(crate) topic: Name<Topic>,
}

impl Named for OfTopic {
    fn names(&self) -> (&Topic, Option<&ConsumerGroup>) {
        (&self.topic.0, None)
    }
}

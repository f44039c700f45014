//! Resolves the namespace of the topics and consumer groups that a gRPC client names.
//!
//! One rule covers every RPC of RocketMQ's protocol: a resource without a namespace of its own is in
//! that of the `x-mq-namespace` header. The C++ client leaves it out of its first settings, and the
//! consumers of Node.js out of every request. The access point applies the rule before it authorizes
//! a request, so permissions, routing and leaders see only complete names.

use bytes::{Bytes, BytesMut};
use prost::Message;
use proto::{
    SendMessageRequest, header, hop,
    v2::{self, Resource, settings::PubSub},
};
use tonic::{Request, metadata::MetadataMap};

/// The namespace in a client's metadata; empty if it has none.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Namespace<'a>(pub(crate) &'a str);

impl<'a> Namespace<'a> {
    /// A forwarded request has none. It was authorized under the names that it has now.
    pub(crate) fn of(metadata: &'a MetadataMap) -> Self {
        let header = metadata.get(header::NAMESPACE).filter(|_| !metadata.contains_key(hop::HOP));
        Self(header.and_then(|value| value.to_str().ok()).unwrap_or_default())
    }

    /// Completes the names of a request.
    pub(crate) fn apply(self, request: &mut impl Named) {
        if !self.0.is_empty() {
            request.complete_names(self);
        }
    }
}

/// The request, with its names completed from its own metadata.
pub(crate) fn resolved<T: Named>(request: Request<T>) -> Request<T> {
    let (metadata, extensions, mut message) = request.into_parts();
    Namespace::of(&metadata).apply(&mut message);
    Request::from_parts(metadata, extensions, message)
}

/// A request that names topics or consumer groups.
pub(crate) trait Named {
    /// Gives this namespace to every resource that has none.
    fn complete_names(&mut self, namespace: Namespace<'_>);
}

/// Implements [`Named`] for requests, given their fields that hold names.
macro_rules! named {
    ($($request:ident: $($field:ident),+;)*) => {$(
        impl Named for v2::$request {
            fn complete_names(&mut self, namespace: Namespace<'_>) {
                $(self.$field.complete_names(namespace);)+
            }
        }
    )*};
}

named! {
    MessageQueue: topic;
    SubscriptionEntry: topic;
    Subscription: group, subscriptions;
    Publishing: topics;

    QueryRouteRequest: topic;
    HeartbeatRequest: group;
    NotifyClientTerminationRequest: group;
    EndTransactionRequest: topic;
    RecallMessageRequest: topic;
    QueryAssignmentRequest: group, topic;
    ReceiveMessageRequest: group, message_queue;
    PullMessageRequest: group, message_queue;
    AckMessageRequest: group, topic;
    ChangeInvisibleDurationRequest: group, topic;
    ForwardMessageToDeadLetterQueueRequest: group, topic;
    SyncLiteSubscriptionRequest: group, topic;
    UpdateOffsetRequest: group, message_queue;
    GetOffsetRequest: group, message_queue;
    QueryOffsetRequest: message_queue;

    DescribeTopicStatusRequest: topic;
    ListSubscriptionRequest: group, topic;
    DescribeGroupAccumulationRequest: group, topics;
    ListConsumerConnectionRequest: group, topic;
    ResetGroupOffsetRequest: group, topic;
    ListMessageRequest: topic;
}

impl<T: Named> Named for Option<T> {
    fn complete_names(&mut self, namespace: Namespace<'_>) {
        if let Some(part) = self {
            part.complete_names(namespace);
        }
    }
}

impl<T: Named> Named for Vec<T> {
    fn complete_names(&mut self, namespace: Namespace<'_>) {
        for part in self {
            part.complete_names(namespace);
        }
    }
}

impl Named for Resource {
    fn complete_names(&mut self, namespace: Namespace<'_>) {
        if self.resource_namespace.is_empty() {
            namespace.0.clone_into(&mut self.resource_namespace);
        }
    }
}

impl Named for v2::Settings {
    fn complete_names(&mut self, namespace: Namespace<'_>) {
        match &mut self.pub_sub {
            Some(PubSub::Publishing(publishing)) => publishing.complete_names(namespace),
            Some(PubSub::Subscription(subscription)) => subscription.complete_names(namespace),
            None => {}
        }
    }
}

/// `v2.Message` without the other fields.
#[derive(Message)]
pub(crate) struct TopicOnly {
    #[prost(message, optional, tag = "1")]
    pub(crate) topic: Option<Resource>,
}

impl Named for SendMessageRequest {
    fn complete_names(&mut self, namespace: Namespace<'_>) {
        for message in &mut self.messages {
            if let Some(completed) = with_namespace(message, namespace) {
                *message = completed;
            }
        }
    }
}

/// Appends the complete topic to an encoded message, because the last value of a field counts. The
/// other fields stay as they were sent. `None` if the message needs no change, or is invalid and
/// will be refused.
fn with_namespace(message: &Bytes, namespace: Namespace<'_>) -> Option<Bytes> {
    let mut head = TopicOnly::decode(message.clone()).ok()?;
    let topic = head.topic.as_mut().filter(|topic| topic.resource_namespace.is_empty())?;
    topic.complete_names(namespace);

    let mut completed = BytesMut::with_capacity(message.len() + head.encoded_len());
    completed.extend_from_slice(message);
    head.encode(&mut completed).expect("the buffer grows");
    Some(completed.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resource(namespace: &str, name: &str) -> Option<Resource> {
        Some(Resource { resource_namespace: namespace.into(), name: name.into() })
    }

    fn in_namespace_a<T>(message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(header::NAMESPACE, "a".parse().unwrap());
        request
    }

    #[test]
    fn the_header_completes_only_names_without_a_namespace() {
        let ack = |group, topic| v2::AckMessageRequest { group, topic, entries: Vec::new() };
        let request = in_namespace_a(ack(resource("", "g"), resource("b", "t")));
        assert_eq!(resolved(request).into_inner(), ack(resource("a", "g"), resource("b", "t")));
    }

    #[test]
    fn a_forwarded_request_keeps_the_names_that_were_authorized() {
        let heartbeat = v2::HeartbeatRequest { group: resource("", "g"), client_type: 0 };
        let mut request = in_namespace_a(heartbeat.clone());
        hop::mark(request.metadata_mut(), &"broker-a".parse().unwrap());
        assert_eq!(resolved(request).into_inner(), heartbeat);
    }

    #[test]
    fn every_message_of_a_send_is_completed_and_keeps_its_content() {
        let message = |topic| v2::Message { topic, body: "body".into(), ..Default::default() };
        let sent = [resource("a", "t"), resource("", "t")].map(message);
        let messages =
            resolved(in_namespace_a(SendMessageRequest::of(&sent))).into_inner().messages;

        assert_eq!(messages[0], sent[0].encode_to_vec());
        assert_eq!(v2::Message::decode(messages[1].clone()).unwrap(), sent[0]);
    }
}

//! Routes a receive call to the broker group that it names and, while that has no messages, to the
//! other groups of the topic. A simple consumer makes one call at a time, and would otherwise wait
//! out a long poll at each empty group.

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt,
    stream::{self, FuturesUnordered},
};
use proto::{
    BrokerName, Topic, clock, limits,
    v2::{ReceiveMessageRequest, receive_message_response::Content},
};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;

use crate::{
    Caller, Gateway, ReceiveStream,
    capacity::account::Account,
    forward::{
        forwarder::ForwardContext,
        operation::{ReceiveMessage, ReceiveRequest},
        retry::Retry,
    },
    routing::route::group_of,
    status::{self, Refusal},
};

/// How long only the named broker group is polled.
const FAN_OUT_DELAY: Duration = Duration::from_millis(100);

impl Gateway {
    pub(crate) async fn receive(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: ReceiveMessageRequest,
        account: &Arc<Account>,
    ) -> Result<ReceiveStream, Refusal> {
        let group = self.receiving_group(caller, &request).await?;
        // A push consumer polls every broker group by itself.
        if request.auto_renew {
            return Box::pin(self.receive_from(caller, metadata, &group, request, account)).await;
        }
        let mut named =
            Box::pin(self.receive_from(caller, metadata, &group, request.clone(), account));
        if let Ok(response) = timeout(FAN_OUT_DELAY, &mut named).await {
            return response;
        }
        let elsewhere = || self.receive_elsewhere(caller, metadata, &group, request, account);
        // A call that loses the race is dropped, which releases whatever it was granted.
        tokio::select! {
            biased;
            response = named => response,
            Some(messages) = Box::pin(elsewhere()) => Ok(messages),
        }
    }

    /// The first response with messages from any other broker group of the topic.
    async fn receive_elsewhere(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        named: &BrokerName,
        mut request: ReceiveMessageRequest,
        account: &Arc<Account>,
    ) -> Option<ReceiveStream> {
        let topic = Topic::from_resource(request.message_queue.as_ref()?.topic.as_ref()).ok()?;
        let route = self.topic_to_consume(caller, &topic, false).await.ok()?;
        // The poll of the named group decides when the call ends.
        request.long_polling_timeout = None;
        let mut polls = FuturesUnordered::new();
        for (group, _) in &route.placement {
            if group != named {
                polls.push(self.receive_from(caller, metadata, group, request.clone(), account));
            }
        }
        while let Some(response) = polls.next().await {
            if let Ok(mut rest) = response
                && let Some(Ok(first)) = rest.next().await
                && matches!(&first.content, Some(Content::Status(status)) if status.code == status::ok().code)
            {
                return Some(Box::pin(stream::iter([Ok(first)]).chain(rest)));
            }
        }
        None
    }

    async fn receive_from(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        group: &BrokerName,
        request: ReceiveMessageRequest,
        account: &Arc<Account>,
    ) -> Result<ReceiveStream, Refusal> {
        // A poll may wait for a leader as long as it may wait for messages.
        let poll = request.long_polling_timeout.as_ref().and_then(clock::duration);
        let poll = poll.unwrap_or(limits::LONG_POLL_MAX).min(limits::LONG_POLL_MAX);
        let hold = poll.max(self.inner.config.hold);
        let context = ForwardContext {
            caller,
            metadata,
            group,
            retry: Retry::Idempotent,
            hold,
            can_reroute: false,
        };
        let request = ReceiveRequest {
            message: request,
            group: group.clone(),
            account: Arc::clone(account),
            reports: Arc::clone(&self.inner.reports),
        };
        self.poll::<ReceiveMessage>(&context, request, |request| {
            request.message.long_polling_timeout = Some(prost_types::Duration::default());
        })
        .await
    }

    /// The broker group of the client's queue. An unknown name (some clients invent one) means any
    /// group of the topic.
    async fn receiving_group(
        &self,
        caller: &Caller,
        request: &ReceiveMessageRequest,
    ) -> Result<BrokerName, Refusal> {
        let queue = request.message_queue.as_ref();
        let named = queue.and_then(|queue| queue.broker.as_ref());
        let named = named.and_then(|broker| group_of(&broker.name));
        let topic = Topic::from_resource(queue.and_then(|queue| queue.topic.as_ref()));
        // The client's route may still name a group that the topic has left.
        let has_left = |name: &BrokerName| {
            let route = topic.as_ref().ok().and_then(|topic| self.directory().topic(topic));
            route.is_some_and(|route| route.placement.iter().all(|(host, _)| host != name))
        };
        if let Some(name) = &named
            && !has_left(name)
            && (self.local().broker_name() == Some(name) || self.directory().group(name).is_some())
        {
            return Ok(name.clone());
        }
        let route = self.topic_to_consume(caller, &topic?, false).await?;
        let placed = |name: &BrokerName| route.placement.iter().any(|(placed, _)| placed == name);
        match named {
            Some(name) if placed(&name) => Ok(name),
            Some(_) | None => {
                let all: Vec<_> = route.placement.iter().map(|(name, _)| name).collect();
                let groups = self.rotate(&all, "", "");
                Ok(groups.first().expect("a topic has queues").0.clone())
            }
        }
    }
}

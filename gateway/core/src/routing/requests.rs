//! Routes client RPCs to broker groups.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::future::join_all;
use proto::{
    BrokerName, ConsumerGroup, RecallHandle, ReceiptHandle, Topic, TransactionId,
    acl::Actions,
    users::Permission,
    v2::{
        AckMessageRequest, AckMessageResponse, ChangeInvisibleDurationRequest,
        ChangeInvisibleDurationResponse, EndTransactionRequest, EndTransactionResponse,
        ForwardMessageToDeadLetterQueueRequest, ForwardMessageToDeadLetterQueueResponse,
        QueryAssignmentRequest, QueryAssignmentResponse, QueryRouteRequest, QueryRouteResponse,
        RecallMessageRequest, RecallMessageResponse, Resource,
    },
};
use tonic::metadata::MetadataMap;

use crate::{
    Caller, Gateway, RouteMode, TopicRoute,
    forward::{
        forwarder::ForwardContext,
        operation::{
            AckMessage, ChangeInvisibleDuration, EndTransaction, ForwardToDeadLetterQueue,
            Operation, RecallMessage,
        },
        retry::Retry,
    },
    routing::{
        acks,
        endpoints::{self, DialledAuthority},
        placement::{rotation, turn_of},
        route::RouteContext,
    },
    status::{self, Refusal},
};

/// How long QueryAssignment waits to learn whether a consumer group is FIFO.
const GROUP_SETTINGS_TIMEOUT: Duration = Duration::from_millis(1500);

impl Gateway {
    pub(crate) async fn route(
        &self,
        caller: &Caller,
        authority: Option<&DialledAuthority>,
        request: QueryRouteRequest,
    ) -> Result<QueryRouteResponse, Refusal> {
        let topic = Topic::from_resource(request.topic.as_ref())?;
        // A user with only `Get` permission creates no topic on use, nor does a tool that sets
        // `Scope::topic`. Both see only the dead-letter topics that exist.
        let is_client = caller.scope.topic.is_none()
            && caller.may(&Permission::topic(topic.as_str(), Actions::PUB.or(Actions::SUB)));
        let route = if is_client {
            self.topic_to_consume(caller, &topic, true).await?
        } else {
            self.topic(caller, &topic, false).await?
        };
        let dialled = endpoints::of_caller(caller, request.endpoints.as_ref(), authority);
        let read_counts = self.inner.queue_configs.read_counts(&self.inner.forwarder, &route).await;
        let group = |name: &BrokerName| self.directory().group(name);
        let route_context = self.route_context(caller, dialled, request.topic, &group);
        let mut message_queues = route_context.queues(&route);
        message_queues.extend(route_context.surplus_queues(&route, &read_counts));
        Ok(QueryRouteResponse { status: Some(status::ok()), message_queues })
    }

    pub(crate) async fn assignments(
        &self,
        caller: &Caller,
        authority: Option<&DialledAuthority>,
        request: QueryAssignmentRequest,
    ) -> Result<QueryAssignmentResponse, Refusal> {
        let topic = Topic::from_resource(request.topic.as_ref())?;
        let consumers = ConsumerGroup::from_resource(request.group.as_ref())?;
        let route = self.topic_to_consume(caller, &topic, false).await?;
        let inner = &self.inner;
        let share = self.share(caller, &consumers, &route).await?;
        let settings = inner
            .forwarder
            .group_settings(&inner.consumer_groups, &consumers, GROUP_SETTINGS_TIMEOUT)
            .await;
        // One poll at each broker group covers all lite topics.
        let lite = route.accepts.contains(&proto::v2::MessageType::Lite);
        let fifo = !lite && settings.is_some_and(|settings| settings.fifo);
        let dialled = endpoints::of_caller(caller, request.endpoints.as_ref(), authority);
        let group = |name: &BrokerName| self.directory().group(name);
        let route_context = self.route_context(caller, dialled, request.topic, &group);
        let assignments = match share {
            Some(share) => route_context.shared(&route, &share),
            None => route_context.assignments(&route, fifo),
        };
        let assignments = assignments.ok_or(Refusal::NoReadableQueue)?;
        Ok(QueryAssignmentResponse { status: Some(status::ok()), assignments })
    }

    fn route_context<'a>(
        &self,
        caller: &Caller,
        dialled: proto::v2::Endpoints,
        topic: Option<Resource>,
        group: &'a dyn Fn(&BrokerName) -> Option<Arc<crate::GroupView>>,
    ) -> RouteContext<'a> {
        RouteContext {
            mode: self.inner.config.route_mode,
            language: caller.language,
            dialled,
            listener: caller.listener,
            topic: topic.unwrap_or_default(),
            group,
        }
    }

    /// The topic's route, or [`Refusal::TopicNotFound`].
    pub async fn topic(
        &self,
        caller: &Caller,
        topic: &Topic,
        create: bool,
    ) -> Result<Arc<TopicRoute>, Refusal> {
        let inner = &self.inner;
        let hold = inner.config.hold;
        let found = inner.forwarder.find_topic(&inner.topics, caller, topic, create, hold).await?;
        found.ok_or_else(|| Refusal::TopicNotFound(topic.clone()))
    }

    /// Whether the group has a leader and is not suspected of being down.
    fn is_reachable(&self, name: &BrokerName, is_home: bool) -> bool {
        let suspects = &self.inner.suspects;
        self.directory().group(name).is_some_and(|view| {
            let led = view.leader.is_some();
            led && !suspects.should_skip(name, view.term, is_home, Instant::now())
        })
    }

    /// Marks a group that did not respond, so that others are tried first for a while.
    pub(super) fn suspect(&self, name: &BrokerName) {
        if let Some(view) = self.directory().group(name) {
            self.inner.suspects.add(name, view.term, Instant::now());
        }
    }

    /// Orders the broker groups for a request that may go to any. The client's choice comes first:
    /// the group that it names or, if routes carry node addresses, the group of this node.
    pub(crate) fn rotate<'a>(
        &self,
        names: &[&'a BrokerName],
        wanted: &str,
        message_id: &str,
    ) -> Vec<(&'a BrokerName, bool)> {
        let preferred = match self.inner.config.route_mode {
            RouteMode::AccessPoint => None,
            RouteMode::Split | RouteMode::Direct => self.local().broker_name(),
        };
        let wanted = names.iter().find(|name| name.as_str() == wanted);
        let preferred = wanted.copied().or(preferred);
        let turn = match message_id {
            "" => self.inner.turn.fetch_add(1, Ordering::Relaxed),
            id => turn_of(id),
        };
        rotation(names, turn, preferred, |name, is_home| self.is_reachable(name, is_home))
    }

    pub(crate) async fn ack(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: AckMessageRequest,
    ) -> Result<AckMessageResponse, Refusal> {
        if caller.client_id.is_none() {
            return Err(Refusal::ClientIdRequired);
        }
        if let Some(group) = acks::only_group(&request, self.local().broker_name()) {
            return self.forward_idempotent::<AckMessage>(caller, metadata, &group, request).await;
        }
        let split = acks::split(acks::with_short_names(request)?);
        let parts = split.parts.iter().map(|(group, part)| {
            self.forward_idempotent::<AckMessage>(caller, metadata, group, part.request.clone())
        });
        let responses = join_all(parts).await;
        split.join(responses)
    }

    pub(crate) async fn change_invisible(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: ChangeInvisibleDurationRequest,
    ) -> Result<ChangeInvisibleDurationResponse, Refusal> {
        if caller.client_id.is_none() {
            return Err(Refusal::ClientIdRequired);
        }
        let handle: ReceiptHandle =
            request.receipt_handle.parse().map_err(|_invalid| Refusal::ReceiptHandle)?;
        self.forward_idempotent::<ChangeInvisibleDuration>(
            caller,
            metadata,
            &handle.broker,
            request,
        )
        .await
    }

    /// Recalling a message is idempotent.
    pub(crate) async fn recall(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: RecallMessageRequest,
    ) -> Result<RecallMessageResponse, Refusal> {
        Topic::from_resource(request.topic.as_ref())?;
        let handle: RecallHandle = request.recall_handle.parse()?;
        self.forward_idempotent::<RecallMessage>(caller, metadata, &handle.broker, request).await
    }

    /// Resolving a transaction is idempotent.
    pub(crate) async fn end(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: EndTransactionRequest,
    ) -> Result<EndTransactionResponse, Refusal> {
        Topic::from_resource(request.topic.as_ref())?;
        let id: TransactionId = request.transaction_id.parse()?;
        self.forward_idempotent::<EndTransaction>(caller, metadata, &id.broker, request).await
    }

    pub(crate) async fn dead_letter(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: ForwardMessageToDeadLetterQueueRequest,
    ) -> Result<ForwardMessageToDeadLetterQueueResponse, Refusal> {
        if caller.client_id.is_none() {
            return Err(Refusal::ClientIdRequired);
        }
        let handle: ReceiptHandle =
            request.receipt_handle.parse().map_err(|_invalid| Refusal::ReceiptHandle)?;
        self.forward_idempotent::<ForwardToDeadLetterQueue>(
            caller,
            metadata,
            &handle.broker,
            request,
        )
        .await
    }

    /// Forwards a request that is safe to retry.
    pub(crate) async fn forward_idempotent<O: Operation>(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        group: &BrokerName,
        request: O::Request,
    ) -> Result<O::Response, Refusal> {
        let hold = self.inner.config.hold;
        let context = ForwardContext {
            caller,
            metadata,
            group,
            retry: Retry::Idempotent,
            hold,
            can_reroute: false,
        };
        self.inner.forwarder.call::<O>(&context, request).await
    }
}

//! The adapter's interface to the directory and to the leaders of broker groups.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{FutureExt, future::BoxFuture};
use gateway_core::{
    Caller, Directory, Gateway, Local, TopicRoute,
    forward::{
        forwarder::ForwardContext,
        operation::{
            classic::{Classic, StoreRound},
            group_options::ListGroupOptions,
        },
        retry::Retry,
    },
    routing::topic_keys::Keys,
    status::{Refusal, remoting::Rejection},
};
use proto::{
    BrokerName, ConsumerGroup, Topic,
    admin::{ListGroupOptionsRequest, QueueConfig},
    classic::{Request, Response, request::Operation},
    hop_rpc::{Reader, ReaderRequest, Round, RoundResult},
    remoting,
};
use tonic::metadata::MetadataMap;

/// The part of a request's timeout that is reserved for the response when no leader is found.
const RESPONSE_RESERVE: Duration = Duration::from_millis(300);

pub(super) struct Leaders(pub(super) Gateway);

impl Leaders {
    /// The broker group of this node; `None` on a NameServer.
    pub(super) fn own_group(&self) -> Option<&BrokerName> {
        self.0.local().broker_name()
    }

    pub(super) fn boot_id(&self) -> u64 {
        self.0.inner.config.boot_id
    }

    /// This node's broker, if it is a replica of the group.
    pub(super) fn replica_of(&self, group: &BrokerName) -> Option<&dyn Local> {
        (self.own_group() == Some(group)).then(|| self.0.local())
    }

    pub(super) fn view(&self) -> &dyn Directory {
        self.0.directory()
    }

    /// The broker groups, waiting until one is known; never empty.
    pub(super) async fn groups(&self, caller: &Caller) -> Result<Vec<BrokerName>, Refusal> {
        self.0.inner.forwarder.await_groups(caller, self.0.inner.config.hold).await
    }

    /// Whether a broker group has a leader, or enough live voters to elect one.
    pub(super) fn is_available(&self, group: &BrokerName) -> bool {
        self.view().group(group).is_some_and(|view| {
            let voters = || view.members.iter().filter(|member| member.voter);
            let alive =
                voters().filter(|member| member.alive && !member.client_address.is_empty()).count();
            view.leader.is_some() || 2 * alive > voters().count()
        })
    }

    /// Looks up a topic. Never creates it.
    pub(super) async fn find_topic(
        &self,
        caller: &Caller,
        topic: &Topic,
    ) -> Result<Arc<TopicRoute>, Refusal> {
        self.0.topic(caller, topic, false).await
    }

    /// The queue configuration on each broker group of the route, where it is known.
    pub(super) async fn queue_configs_of(&self, route: &TopicRoute) -> Vec<Option<QueueConfig>> {
        self.0.inner.queue_configs.get_all(&self.0.inner.forwarder, route).await
    }

    /// The keys of the topic's current version, if they were fetched already.
    pub(super) fn cached_keys(&self, topic: &Topic) -> Keys {
        self.0.inner.topic_keys.cached(self.view(), topic)
    }

    /// The keys of the topic's current version, if it is known to have any.
    pub(super) async fn current_keys(&self, topic: &Topic) -> Keys {
        let route = self.view().topic(topic)?;
        self.0.inner.topic_keys.current_if_known(&self.0.inner.forwarder, &route).await
    }

    /// Fetches the topic's keys: from the broker group that has refused a send, or else from any.
    pub(super) async fn refresh_keys(&self, topic: &Topic, refuser: Option<&BrokerName>) -> Keys {
        let caller = Caller::this_node(Instant::now() + RESPONSE_RESERVE);
        let route = self.find_topic(&caller, topic).await.ok()?;
        Box::pin(self.0.inner.topic_keys.refresh(&self.0.inner.forwarder, &route, refuser)).await
    }

    /// Whether a leader has a consumer group pop a topic. Asks as this node, because a consumer may
    /// not read its group's settings.
    pub(super) async fn is_pop_mode(
        &self,
        deadline: Instant,
        broker: &BrokerName,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<bool, Rejection> {
        let context = ForwardContext {
            caller: &Caller::this_node(deadline),
            metadata: &MetadataMap::new(),
            group: broker,
            retry: Retry::Idempotent,
            hold: self.0.inner.config.hold,
            can_reroute: false,
        };
        let request = ListGroupOptionsRequest { group: group.to_string() };
        let listed =
            Box::pin(self.0.inner.forwarder.call::<ListGroupOptions>(&context, request)).await?;
        match listed.error {
            Some(error) => Err(error.into()),
            None => {
                Ok(remoting::is_pop_mode(listed.options.first(), topic, !listed.pulls_by_default))
            }
        }
    }

    /// Runs an operation on a group's leader, waiting for a leader until the caller's deadline.
    /// Boxed, so that the futures of the handlers stay small.
    pub(super) fn call<'a>(
        &'a self,
        caller: &'a Caller,
        group: &'a BrokerName,
        operation: Operation,
    ) -> BoxFuture<'a, Result<Response, Rejection>> {
        Box::pin(self.forward(caller, group, operation, None).map(checked))
    }

    /// Like [`Self::call`], for a pull, a commit or an offset lookup. The result must be [`checked`].
    pub(super) fn call_as_reader<'a>(
        &'a self,
        caller: &'a Caller,
        group: &'a BrokerName,
        operation: Operation,
        reader: Reader,
    ) -> BoxFuture<'a, Result<Response, Rejection>> {
        Box::pin(self.forward(caller, group, operation, Some(reader)))
    }

    /// Sends a round to the node that is known to lead, without waiting for an election. It was
    /// certainly not stored only after [`Refusal::NoLeader`].
    pub(super) async fn forward_round(
        &self,
        group: &BrokerName,
        round: Round,
        deadline: Instant,
    ) -> Result<RoundResult, Refusal> {
        let context = ForwardContext {
            caller: &Caller::this_node(deadline),
            metadata: &MetadataMap::new(),
            group,
            retry: Retry::Idempotent,
            hold: Duration::ZERO,
            can_reroute: false,
        };
        let forwarder = &self.0.inner.forwarder;
        let result = Box::pin(forwarder.call::<StoreRound>(&context, Arc::new(round))).await?;
        forwarder.hops.add(result.batches.iter().map(|batch| batch.sends.len()).sum());
        Ok(result)
    }

    async fn forward(
        &self,
        caller: &Caller,
        group: &BrokerName,
        operation: Operation,
        reader: Option<Reader>,
    ) -> Result<Response, Rejection> {
        let bulk = matches!(
            operation,
            Operation::Pull(_) | Operation::Pop(_) | Operation::Query(_) | Operation::Watch(_)
        );
        let hold = caller.remaining(Instant::now()).saturating_sub(RESPONSE_RESERVE);
        let hold = hold.max(RESPONSE_RESERVE);
        let metadata = &MetadataMap::new();
        let context = ForwardContext {
            caller,
            metadata,
            group,
            retry: Retry::Idempotent,
            hold,
            can_reroute: false,
        };
        let forwarder = &self.0.inner.forwarder;
        let request =
            ReaderRequest { request: Some(Request { operation: Some(operation) }), reader };

        if bulk {
            Ok(forwarder.call::<Classic<true>>(&context, request).await?)
        } else {
            Ok(forwarder.call::<Classic<false>>(&context, request).await?)
        }
    }
}

/// Turns a response whose status is not OK into its rejection.
pub(super) fn checked(result: Result<Response, Rejection>) -> Result<Response, Rejection> {
    let mut response = result?;
    Rejection::check(response.status.take())?;
    Ok(response)
}

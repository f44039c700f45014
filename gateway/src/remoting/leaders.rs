//! The adapter's interface to a gateway, without the gateway's type parameters.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    BrokerName, Topic,
    admin::QueueConfig,
    classic::{Request, Response, request::Operation},
};
use tonic::metadata::MetadataMap;

use crate::{
    Caller, Directory, Gateway, Local, TopicRoute,
    forward::{forwarder::Passage, operation::classic::Classic, retry::Repeat},
    status::{Refusal, remoting::Rejection},
};

/// Of a request's time, what is left for the response when no leader was found.
const RESPONSE_RESERVE: Duration = Duration::from_millis(300);

#[tonic::async_trait]
pub(super) trait Leaders: Send + Sync {
    /// The broker group of this node; none on a NameServer.
    fn own_group(&self) -> Option<&BrokerName>;

    fn boot_id(&self) -> u64;

    fn view(&self) -> &dyn Directory;

    /// The broker groups, once there is one; never empty.
    async fn groups(&self, caller: &Caller) -> Result<Vec<BrokerName>, Refusal>;

    /// Never creates the topic.
    async fn find_topic(&self, caller: &Caller, topic: &Topic) -> Result<Arc<TopicRoute>, Refusal>;

    /// See [`Gateway::queue_configs`].
    async fn queue_configs_of(&self, route: &TopicRoute) -> Vec<Option<QueueConfig>>;

    /// Runs an operation on a group's leader, and waits for one as long as the caller does.
    async fn call(
        &self,
        caller: &Caller,
        group: &BrokerName,
        operation: Operation,
    ) -> Result<Response, Rejection>;
}

#[tonic::async_trait]
impl<L: Local, D: Directory> Leaders for Gateway<L, D> {
    fn own_group(&self) -> Option<&BrokerName> {
        self.local().broker_name()
    }

    fn boot_id(&self) -> u64 {
        self.inner.config.boot_id
    }

    fn view(&self) -> &dyn Directory {
        self.directory()
    }

    async fn groups(&self, caller: &Caller) -> Result<Vec<BrokerName>, Refusal> {
        self.inner.forwarder.some_groups(caller, self.inner.config.hold).await
    }

    async fn find_topic(&self, caller: &Caller, topic: &Topic) -> Result<Arc<TopicRoute>, Refusal> {
        self.topic(caller, topic, false).await
    }

    async fn queue_configs_of(&self, route: &TopicRoute) -> Vec<Option<QueueConfig>> {
        self.queue_configs(route).await
    }

    async fn call(
        &self,
        caller: &Caller,
        group: &BrokerName,
        operation: Operation,
    ) -> Result<Response, Rejection> {
        let bulk = matches!(
            operation,
            Operation::Pull(_) | Operation::Pop(_) | Operation::Query(_) | Operation::Watch(_)
        );
        let hold = caller.remaining(Instant::now()).saturating_sub(RESPONSE_RESERVE);
        let hold = hold.max(RESPONSE_RESERVE);
        let metadata = &MetadataMap::new();
        let passage =
            Passage { caller, metadata, group, repeat: Repeat::Safe, hold, elsewhere: false };
        let (forwarder, request) = (&self.inner.forwarder, Request { operation: Some(operation) });
        let mut response = match bulk {
            true => forwarder.call::<Classic<true>>(&passage, request).await?,
            false => forwarder.call::<Classic<false>>(&passage, request).await?,
        };
        Rejection::check(response.status.take())?;
        Ok(response)
    }
}

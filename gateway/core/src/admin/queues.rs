//! Read and write counts, and the consumer groups of a topic, across all broker groups.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use proto::{
    BrokerName, Topic,
    admin::{
        AddSubscriptionsRequest, AddSubscriptionsResponse, Error, GroupProgressRequest,
        GroupProgressResponse, ListPendingRequest, ListPendingResponse, ListQueueConfigsRequest,
        ListQueueConfigsResponse, QueueConfig,
    },
    queues::SUBSCRIPTIONS_PER_REQUEST,
};

use super::{AdminFanout, calls, merge, merge::Responses};
use crate::{Caller, forward::operation::queues::QueueConfigs};

impl AdminFanout {
    pub(super) async fn queue_configs(
        &self,
        caller: &Caller,
        request: ListQueueConfigsRequest,
    ) -> Result<ListQueueConfigsResponse, Error> {
        let responses = self.call_all::<QueueConfigs>(caller, request, |a| a.error.take()).await?;
        let mut response = ListQueueConfigsResponse {
            error: responses.error(),
            queues: responses.succeeded.into_iter().flat_map(|list| list.queues).collect(),
            ..Default::default()
        };
        response.queues.sort_by(|a, b| (&a.topic, &a.broker_name).cmp(&(&b.topic, &b.broker_name)));
        Ok(response)
    }

    /// A consumer group's progress on every broker group of its topics, including those that do not
    /// know the consumer group yet.
    pub(super) async fn progress(
        &self,
        caller: &Caller,
        request: GroupProgressRequest,
    ) -> Result<GroupProgressResponse, Error> {
        let group = request.group.clone();
        let of_all_topics = request.topic.is_empty();
        let responses =
            self.call_all::<calls::GroupProgress>(caller, request, |a| a.error.take()).await?;
        let error = responses.error_unless_known();
        let mut queues: Vec<_> = responses.succeeded.into_iter().flat_map(|a| a.queues).collect();
        if of_all_topics && error.is_none() {
            let groups = self.groups(caller).await?;
            let seen: BTreeSet<_> =
                queues.iter().map(|queue| (&*queue.topic, &*queue.broker_name)).collect();
            let topics: BTreeSet<_> = seen.iter().map(|(topic, _)| *topic).collect();
            let calls = topics.into_iter().map(|topic| {
                let mut hosts = self.hosts_of(topic);
                hosts.retain(|host| {
                    groups.contains(host) && !seen.contains(&(topic, host.as_str()))
                });
                let request =
                    GroupProgressRequest { group: group.clone(), topic: topic.to_owned() };
                self.call_each::<calls::GroupProgress>(caller, hosts, request)
            });
            let responses = join_all(calls).await.into_iter().flatten().collect();
            let responses = Responses::of(responses, |response| response.error.take());
            responses.error().map_or(Ok(()), Err)?;
            queues.extend(responses.succeeded.into_iter().flat_map(|response| response.queues));
        }
        Ok(GroupProgressResponse { error, queues: merge::progress(queues) })
    }

    pub(super) async fn add_subscriptions(
        &self,
        caller: &Caller,
        request: AddSubscriptionsRequest,
    ) -> Result<AddSubscriptionsResponse, Error> {
        let group = self.one_group(caller, &request.broker_name).await?;
        let added = self.call::<calls::AddSubscriptions>(caller, &group, request);
        added.await?.error.map_or(Ok(AddSubscriptionsResponse::default()), Err)
    }

    pub(super) async fn pending(
        &self,
        caller: &Caller,
        request: ListPendingRequest,
    ) -> Result<ListPendingResponse, Error> {
        let group = self.one_group(caller, &request.broker_name).await?;
        self.copy_subscriptions(caller, None, self.groups(caller).await?, &group).await?;
        self.call::<calls::ListPending>(caller, &group, request).await
    }

    /// Copies to the broker group `to` the subscriptions that the other groups have for its topics,
    /// or for `topic` only. Leaders sync them on their own within seconds, but a removal cannot
    /// rely on that.
    pub(super) async fn copy_subscriptions(
        &self,
        caller: &Caller,
        topic: Option<&Topic>,
        groups: Vec<BrokerName>,
        to: &BrokerName,
    ) -> Result<(), Error> {
        let request = ListQueueConfigsRequest {
            topic: topic.map(Topic::to_string).unwrap_or_default(),
            with_subscriptions: true,
        };
        let groups =
            groups.into_iter().filter(|group| self.cluster_of(group) == self.cluster_of(to));
        let responses = self.call_each::<QueueConfigs>(caller, groups.collect(), request).await;
        let responses = Responses::of(responses, |response| response.error.take());
        responses.error().map_or(Ok(()), Err)?;

        let configs = responses.succeeded.into_iter().flat_map(|list| list.queues);
        let (here, elsewhere): (Vec<QueueConfig>, Vec<_>) =
            configs.partition(|config| config.broker_name == to.as_str());
        let mut known: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for config in here {
            known.insert(
                config.topic,
                config.subscriptions.into_iter().map(|subscription| subscription.group).collect(),
            );
        }
        let mut missing: Vec<_> =
            elsewhere.into_iter().flat_map(|config| config.subscriptions).collect();
        missing.retain(|subscription| {
            known
                .get_mut(&subscription.topic)
                .is_some_and(|all| all.insert(subscription.group.clone()))
        });
        for chunk in missing.chunks(SUBSCRIPTIONS_PER_REQUEST) {
            let request = AddSubscriptionsRequest {
                broker_name: to.to_string(),
                subscriptions: chunk.to_vec(),
            };
            self.add_subscriptions(caller, request).await?;
        }
        Ok(())
    }
}

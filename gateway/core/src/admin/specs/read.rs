//! Reads the stored parts of specifications from the leaders.

use futures::future::{BoxFuture, join_all};
use proto::{
    BrokerName, Topic,
    admin::{
        Error, LimitedKind, ListAttributesRequest, ListGroupOptionsRequest, ListGroupsRequest,
        ListQueueConfigsRequest, ListQuotasRequest, ListSpecsRequest, ListSpecsResponse,
        ListTopicsRequest, Placement, Quota, SpecListing,
    },
    queues::is_internal,
    spec::{CATCH_UP_LEVEL, Catalog, StoredGroup, StoredTopic},
};

use crate::{
    Caller,
    admin::{Fanout, calls, fanout::rejected, merge::Responses, newer_calls::IfKnown},
    forward::operation::{group_options::ListGroupOptions, queues::QueueConfigs},
};

/// The value of a response whose error field is empty.
fn unless<T>(error: Option<Error>, value: T) -> Result<T, Error> {
    error.map_or(Ok(value), Err)
}

impl Fanout {
    /// The newest parts of all broker groups. With an error, those of the ones that responded.
    pub(in crate::admin) async fn specs(
        &self,
        caller: &Caller,
        request: ListSpecsRequest,
    ) -> Result<ListSpecsResponse, Error> {
        if !request.placed_on.is_empty() || request.known_stamp.is_some() || request.with_quotas {
            let why = "placed_on, known_stamp and with_quotas are only for brokers";
            return Err(rejected(why.to_owned()));
        }

        let groups = self.groups(caller).await?;
        let catalogs = Responses::of(self.catalogs(caller, &groups, &request).await, |_| None);
        let mut merged = Catalog::default();
        catalogs.succeeded.iter().for_each(|catalog| merged.merge(catalog));
        merged.topics.values_mut().for_each(add_separate_hosts);
        let mut response = ListSpecsResponse {
            error: catalogs.error(),
            topics: merged.topics.values().map(StoredTopic::spec).collect(),
            groups: merged.groups.values().map(StoredGroup::spec).collect(),
            ..Default::default()
        };

        if request.with_lagging && response.error.is_none() {
            let catalogs: Vec<_> = groups.into_iter().zip(catalogs.succeeded).collect();
            response.lagging = self.lagging(caller, &catalogs, &merged).await?;
        }
        Ok(response)
    }

    /// The quotas of each broker group. From feature level 10 on, the lifted ones are among them.
    pub(in crate::admin) async fn stored_quotas(
        &self,
        caller: &Caller,
        groups: &[BrokerName],
    ) -> Vec<(BrokerName, Result<Vec<Quota>, Error>)> {
        let all = |group| self.quotas_of(caller, group, ListSpecsRequest::default());
        let calls: Vec<_> = groups.iter().map(all).collect();
        groups.iter().cloned().zip(join_all(calls).await).collect()
    }

    /// The quota of this name in one broker group, if it sets a limit. No request can name a client,
    /// so for a client the leader lists all quotas. Leaders of older releases always do.
    pub(in crate::admin) async fn stored_quota(
        &self,
        caller: &Caller,
        group: &BrokerName,
        kind: LimitedKind,
        name: &str,
    ) -> Result<Option<Quota>, Error> {
        let mut request = ListSpecsRequest::default();
        match kind {
            LimitedKind::Topic => name.clone_into(&mut request.topic),
            LimitedKind::Group => name.clone_into(&mut request.group),
            LimitedKind::Client | LimitedKind::Unspecified => {}
        }

        let mut quotas = self.quotas_of(caller, group, request).await?.into_iter();
        let quota = quotas.find(|quota| quota.kind() == kind && quota.name == name);
        Ok(quota.filter(|quota| quota.messages_per_second > 0 || quota.bytes_per_second > 0))
    }

    async fn quotas_of(
        &self,
        caller: &Caller,
        group: &BrokerName,
        mut request: ListSpecsRequest,
    ) -> Result<Vec<Quota>, Error> {
        request.with_quotas = true;
        let catalog = self.catalog(caller, group, &request).await?;
        if catalog.feature_level >= CATCH_UP_LEVEL {
            return Ok(catalog.quotas);
        }

        let listed = self.call::<calls::ListQuotas>(caller, group, ListQuotasRequest {}).await?;
        unless(listed.error, listed.quotas)
    }

    pub(super) async fn catalogs(
        &self,
        caller: &Caller,
        groups: &[BrokerName],
        request: &ListSpecsRequest,
    ) -> Vec<(BrokerName, Result<Catalog, Error>)> {
        let calls = groups.iter().map(|group| self.catalog(caller, group, request));
        groups.iter().cloned().zip(join_all(calls.collect::<Vec<_>>()).await).collect()
    }

    /// Boxed, so that it is compiled here and not in the broker.
    pub(in crate::admin) fn catalog<'a>(
        &'a self,
        caller: &'a Caller,
        group: &'a BrokerName,
        request: &'a ListSpecsRequest,
    ) -> BoxFuture<'a, Result<Catalog, Error>> {
        Box::pin(async move {
            let call = self.call::<IfKnown<calls::ListSpecs>>(caller, group, request.clone());
            match call.await? {
                Some(response) => {
                    unless(response.error, response.listing.unwrap_or_default().into())
                }
                None => self.catalog_of_older_release(caller, group, request).await,
            }
        })
    }

    async fn catalog_of_older_release(
        &self,
        caller: &Caller,
        group: &BrokerName,
        request: &ListSpecsRequest,
    ) -> Result<Catalog, Error> {
        let only = |name: &str, all: bool| if all { String::new() } else { name.to_owned() };
        let topic = only(&request.topic, request.all_topics);
        let consumers = only(&request.group, request.all_groups);
        let mut caller = caller.clone();
        caller.scope.topic = topic.parse().ok();
        caller.scope.group = consumers.parse().ok();
        let caller = &caller;
        let mut listing = SpecListing::default();

        if request.all_topics || !topic.is_empty() {
            let topics = self.call::<calls::ListTopics>(caller, group, ListTopicsRequest {});
            listing.topics =
                topics.await.and_then(|response| unless(response.error, response.topics))?;
            let mut list = ListQueueConfigsRequest::default();
            list.topic.clone_from(&topic);
            let queues = self.call::<QueueConfigs>(caller, group, list).await?;
            listing.feature_level = queues.feature_level;
            listing.queues = unless(queues.error, queues.queues)?;
        }
        if request.all_groups || !consumers.is_empty() {
            let groups = self.call::<calls::ListGroups>(caller, group, ListGroupsRequest {});
            listing.groups =
                groups.await.and_then(|response| unless(response.error, response.groups))?;
            let mut list = ListGroupOptionsRequest::default();
            list.group.clone_from(&consumers);
            let options = self.call::<ListGroupOptions>(caller, group, list);
            listing.options =
                options.await.and_then(|response| unless(response.error, response.options))?;
        }
        if !listing.topics.is_empty() || !listing.groups.is_empty() {
            let (kind, name) = match (listing.topics.is_empty(), listing.groups.is_empty()) {
                (false, true) if !topic.is_empty() => (LimitedKind::Topic, topic.clone()),
                (true, false) if !consumers.is_empty() => (LimitedKind::Group, consumers.clone()),
                _ => (LimitedKind::Unspecified, String::new()),
            };
            let list = ListAttributesRequest { kind: kind.into(), name };
            let attributes = self.call::<IfKnown<calls::ListAttributes>>(caller, group, list);
            let attributes = attributes.await?.unwrap_or_default();
            listing.attributes = unless(attributes.error, attributes.attributes)?;
        }
        // The first releases ignore the scope.
        let mut catalog = Catalog::from(listing);
        catalog.topics.retain(|name, _| topic.is_empty() || *name == topic);
        catalog.groups.retain(|name, _| consumers.is_empty() || *name == consumers);
        Ok(catalog)
    }
}

/// Each broker group creates its retry and dead-letter topics by itself, with a placement of its own.
fn add_separate_hosts(topic: &mut StoredTopic) {
    if topic.name().parse::<Topic>().is_ok_and(|name| is_internal(&name)) {
        let place = |(name, queues): (&String, &proto::admin::QueueConfig)| Placement {
            broker_name: name.clone(),
            queues: queues.write_queues,
        };
        if !topic.queues.is_empty() {
            topic.info.placement = topic.queues.iter().map(place).collect();
        }
    }
}

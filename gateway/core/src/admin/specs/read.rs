//! Reads the stored parts of specifications from the leaders.

use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use proto::{
    BrokerName, Topic,
    admin::{Error, LimitedKind, ListSpecsRequest, ListSpecsResponse, Placement, Quota},
    queues::is_internal,
    spec::{Catalog, StoredGroup, StoredTopic},
};

use crate::{
    Caller,
    admin::{AdminFanout, calls, fanout::rejected, merge::Responses},
};

impl AdminFanout {
    /// The newest parts of all broker groups. With an error, those of the ones that responded.
    pub(in crate::admin) async fn specs(
        &self,
        caller: &Caller,
        request: ListSpecsRequest,
    ) -> Result<ListSpecsResponse, Error> {
        let names_quotas = request.with_quotas || !request.quota_client.is_empty();
        if !request.placed_on.is_empty() || request.known_stamp.is_some() || names_quotas {
            let why = "placed_on, known_stamp, with_quotas and quota_client are only for brokers";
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

    /// The quotas of each broker group, with the lifted ones.
    pub(in crate::admin) async fn stored_quotas(
        &self,
        caller: &Caller,
        groups: &[BrokerName],
    ) -> Vec<(BrokerName, Result<Vec<Quota>, Error>)> {
        let all = |group| self.quotas_of(caller, group, ListSpecsRequest::default());
        let calls: Vec<_> = groups.iter().map(all).collect();
        groups.iter().cloned().zip(join_all(calls).await).collect()
    }

    /// The quota of this name in one broker group, if it sets a limit.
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
            LimitedKind::Client | LimitedKind::User => name.clone_into(&mut request.quota_client),
            LimitedKind::Unspecified => {}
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
        Ok(self.catalog(caller, group, &request).await?.quotas)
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

    /// The specifications that one broker group stores.
    ///
    /// # Errors
    /// Its leader did not respond in time.
    pub fn catalog_of<'a>(
        &'a self,
        group: &'a BrokerName,
        request: ListSpecsRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Catalog, Error>> {
        Box::pin(async move {
            self.catalog(&Caller::this_node(Instant::now() + timeout), group, &request).await
        })
    }

    async fn catalog(
        &self,
        caller: &Caller,
        group: &BrokerName,
        request: &ListSpecsRequest,
    ) -> Result<Catalog, Error> {
        let response = self.call::<calls::ListSpecs>(caller, group, request.clone()).await?;
        response.error.map_or(Ok(response.listing.unwrap_or_default().into()), Err)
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

//! The topics, consumer groups, quotas and connections of all broker groups, merged.

use proto::admin::{
    DescribeTopicRequest, DescribeTopicResponse, Error, ListConnectionsRequest,
    ListConnectionsResponse, ListGroupsRequest, ListGroupsResponse, ListQuotasRequest,
    ListQuotasResponse, ListTopicsRequest, ListTopicsResponse,
};

use super::{AdminFanout, calls, merge};
use crate::Caller;

impl AdminFanout {
    pub(super) async fn list_topics(
        &self,
        caller: &Caller,
        request: ListTopicsRequest,
    ) -> Result<ListTopicsResponse, Error> {
        let responses =
            self.call_all::<calls::ListTopics>(caller, request, |a| a.error.take()).await?;
        Ok(ListTopicsResponse {
            error: responses.error(),
            topics: merge::topics(responses.succeeded.into_iter().flat_map(|list| list.topics)),
        })
    }

    pub(super) async fn describe_topic(
        &self,
        caller: &Caller,
        request: DescribeTopicRequest,
    ) -> Result<DescribeTopicResponse, Error> {
        let responses =
            self.call_all::<calls::DescribeTopic>(caller, request, |a| a.error.take()).await?;
        let error = responses.error_unless_known();
        let infos = responses.succeeded.iter().filter_map(|response| response.topic.clone());
        Ok(DescribeTopicResponse {
            error,
            topic: merge::topics(infos).into_iter().next(),
            queues: merge::queues(responses.succeeded.into_iter().flat_map(|a| a.queues)),
        })
    }

    pub(super) async fn list_groups(
        &self,
        caller: &Caller,
        request: ListGroupsRequest,
    ) -> Result<ListGroupsResponse, Error> {
        let responses =
            self.call_all::<calls::ListGroups>(caller, request, |a| a.error.take()).await?;
        Ok(ListGroupsResponse {
            error: responses.error(),
            groups: merge::groups(responses.succeeded.into_iter().flat_map(|list| list.groups)),
        })
    }

    pub(super) async fn list_quotas(
        &self,
        caller: &Caller,
        request: ListQuotasRequest,
    ) -> Result<ListQuotasResponse, Error> {
        let responses =
            self.call_all::<calls::ListQuotas>(caller, request, |a| a.error.take()).await?;
        Ok(ListQuotasResponse {
            error: responses.error(),
            quotas: merge::quotas(responses.succeeded.into_iter().flat_map(|list| list.quotas)),
        })
    }

    pub(super) async fn list_connections(
        &self,
        caller: &Caller,
        request: ListConnectionsRequest,
    ) -> Result<ListConnectionsResponse, Error> {
        let responses =
            self.call_all::<calls::ListConnections>(caller, request, |a| a.error.take()).await?;
        let error = responses.error();
        let mut conflicts: Vec<_> =
            responses.succeeded.iter().flat_map(|response| response.conflicts.clone()).collect();
        conflicts.sort();
        conflicts.dedup();
        let connections = responses.succeeded.into_iter().flat_map(|a| a.connections);
        let connections = merge::connections(connections);
        Ok(ListConnectionsResponse { error, connections, conflicts })
    }
}

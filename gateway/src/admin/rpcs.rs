//! The admin RPCs of an access point: the broker groups that each goes to, and its merged response.

use proto::{
    BrokerName,
    admin::{
        AddSubscriptionsRequest, AddSubscriptionsResponse, AdoptTierObjectsRequest,
        AdoptTierObjectsResponse, AlterSpecRequest, AlterSpecResponse, BrokerStatsRequest,
        BrokerStatsResponse, BrowseMessagesRequest, BrowseMessagesResponse,
        ChangeMembershipRequest, ChangeMembershipResponse, ChangeRequest, ChangeResponse,
        ClusterStatusRequest, ClusterStatusResponse, DescribeClientsRequest,
        DescribeClientsResponse, DescribeReplicasRequest, DescribeReplicasResponse,
        DescribeTopicRequest, DescribeTopicResponse, DigestRequest, DigestResponse, DrainRequest,
        DrainResponse, GetConfigRequest, GetConfigResponse, GetTrafficRequest, GetTrafficResponse,
        GroupProgressRequest, GroupProgressResponse, GroupStatus, ImportMessagesRequest,
        ImportMessagesResponse, ListAttributesRequest, ListAttributesResponse,
        ListConnectionsRequest, ListConnectionsResponse, ListGroupOptionsRequest,
        ListGroupOptionsResponse, ListGroupsRequest, ListGroupsResponse, ListHandoversRequest,
        ListHandoversResponse, ListInFlightRequest, ListInFlightResponse, ListLiteTopicsRequest,
        ListLiteTopicsResponse, ListPendingRequest, ListPendingResponse, ListQueueConfigsRequest,
        ListQueueConfigsResponse, ListQuotasRequest, ListQuotasResponse, ListSpecsRequest,
        ListSpecsResponse, ListStatsRequest, ListStatsResponse, ListTimersRequest,
        ListTimersResponse, ListTopicsRequest, ListTopicsResponse, ListTransactionsRequest,
        ListTransactionsResponse, MakeSnapshotRequest, MakeSnapshotResponse, NodeStatus,
        PreviewRetentionRequest, PreviewRetentionResponse, PurgeMessagesRequest,
        PurgeMessagesResponse, PutAttributesRequest, PutAttributesResponse, PutGroupOptionsRequest,
        PutGroupOptionsResponse, PutGroupRequest, PutGroupResponse, PutTopicRequest,
        PutTopicResponse, QueryMessagesRequest, QueryMessagesResponse, RaftStatusRequest,
        RaftStatusResponse, ReadPendingRequest, ReadPendingResponse, RedriveDeadLettersRequest,
        RedriveDeadLettersResponse, ReleaseHandoverRequest, ReleaseHandoverResponse,
        ResendDeadLettersRequest, ResendDeadLettersResponse, ResendMessageRequest,
        ResendMessageResponse, ResetOffsetsRequest, ResetOffsetsResponse,
        ResolveTransactionRequest, ResolveTransactionResponse, ScanMessagesRequest,
        ScanMessagesResponse, SearchTierRequest, SearchTierResponse, SkipTierObjectRequest,
        SkipTierObjectResponse, TierStatusRequest, TierStatusResponse, TrackMessageRequest,
        TrackMessageResponse, TrackRetriesRequest, TrackRetriesResponse, TransferLeaderRequest,
        TransferLeaderResponse, UpdateTopicRequest, UpdateTopicResponse, VerifyTierRequest,
        VerifyTierResponse, admin_server::Admin,
    },
};
use tonic::{Request, Response, Status};

use super::{
    Fanout, calls,
    fanout::{STORE_TIMEOUT, caller, caller_within, chosen, rejected, transaction_group},
    merge,
};
use crate::{Caller, GroupView, forward::retry::Retry};

fn group_status(group: &GroupView, listener: usize) -> GroupStatus {
    let members = group.members.iter().map(|member| NodeStatus {
        node_id: member.node_id,
        raft_address: member.raft_address.clone(),
        client_address: member.address_at(listener).to_owned(),
        voter: member.voter,
    });
    GroupStatus {
        cluster: group.cluster.clone(),
        broker_name: group.broker_name.to_string(),
        group_id: group.group_id.clone(),
        term: group.term,
        leader_id: group.leader_id.unwrap_or(0),
        members: members.collect(),
        flush: String::new(),
        down_node_ids: group.members.iter().filter(|m| !m.alive).map(|m| m.node_id).collect(),
    }
}

/// Puts an error into the `error` field of the response.
macro_rules! respond {
    ($response:ident, $result:expr) => {
        Ok(Response::new($result.unwrap_or_else(|error| {
            let mut response = <$response>::default();
            response.error.replace(error);
            response
        })))
    };
}

#[tonic::async_trait]
impl Admin for Fanout {
    async fn put_topic(
        &self,
        request: Request<PutTopicRequest>,
    ) -> Result<Response<PutTopicResponse>, Status> {
        let caller = caller(&request);
        respond!(PutTopicResponse, self.put(&caller, request.into_inner()).await)
    }

    async fn update_topic(
        &self,
        request: Request<UpdateTopicRequest>,
    ) -> Result<Response<UpdateTopicResponse>, Status> {
        let caller = caller(&request);
        respond!(UpdateTopicResponse, self.update(&caller, request.into_inner()).await)
    }

    async fn list_queue_configs(
        &self,
        request: Request<ListQueueConfigsRequest>,
    ) -> Result<Response<ListQueueConfigsResponse>, Status> {
        let caller = caller(&request);
        respond!(ListQueueConfigsResponse, self.queue_configs(&caller, request.into_inner()).await)
    }

    async fn add_subscriptions(
        &self,
        request: Request<AddSubscriptionsRequest>,
    ) -> Result<Response<AddSubscriptionsResponse>, Status> {
        let caller = caller(&request);
        let added = self.add_subscriptions_at(&caller, request.into_inner()).await;
        respond!(AddSubscriptionsResponse, added.map(|()| AddSubscriptionsResponse::default()))
    }

    async fn list_pending(
        &self,
        request: Request<ListPendingRequest>,
    ) -> Result<Response<ListPendingResponse>, Status> {
        let caller = caller(&request);
        respond!(ListPendingResponse, self.pending(&caller, request.into_inner()).await)
    }

    async fn list_topics(
        &self,
        request: Request<ListTopicsRequest>,
    ) -> Result<Response<ListTopicsResponse>, Status> {
        let caller = caller(&request);
        let responses =
            self.call_all::<calls::ListTopics>(&caller, request.into_inner(), |a| a.error.take());
        respond!(
            ListTopicsResponse,
            responses.await.map(|responses| ListTopicsResponse {
                error: responses.error(),
                topics: merge::topics(responses.succeeded.into_iter().flat_map(|list| list.topics)),
            })
        )
    }

    async fn describe_topic(
        &self,
        request: Request<DescribeTopicRequest>,
    ) -> Result<Response<DescribeTopicResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let responses = self.call_all::<calls::DescribeTopic>(&caller, request, |a| a.error.take());
        respond!(
            DescribeTopicResponse,
            responses.await.map(|responses| {
                let error = responses.error_unless_known();
                let infos =
                    responses.succeeded.iter().filter_map(|response| response.topic.clone());
                DescribeTopicResponse {
                    error,
                    topic: merge::topics(infos).into_iter().next(),
                    queues: merge::queues(responses.succeeded.into_iter().flat_map(|a| a.queues)),
                }
            })
        )
    }

    async fn put_group(
        &self,
        request: Request<PutGroupRequest>,
    ) -> Result<Response<PutGroupResponse>, Status> {
        let caller = caller(&request);
        let config = request.into_inner().config.unwrap_or_default();
        let put = self.set_group_config(&caller, config).await;
        Ok(Response::new(PutGroupResponse { error: put.err() }))
    }

    async fn list_groups(
        &self,
        request: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        let caller = caller(&request);
        let responses =
            self.call_all::<calls::ListGroups>(&caller, request.into_inner(), |a| a.error.take());
        respond!(
            ListGroupsResponse,
            responses.await.map(|responses| ListGroupsResponse {
                error: responses.error(),
                groups: merge::groups(responses.succeeded.into_iter().flat_map(|list| list.groups)),
            })
        )
    }

    async fn put_group_options(
        &self,
        request: Request<PutGroupOptionsRequest>,
    ) -> Result<Response<PutGroupOptionsResponse>, Status> {
        let caller = caller(&request);
        let set = self.set_group_options(&caller, request.into_inner()).await;
        respond!(PutGroupOptionsResponse, set.map(|()| PutGroupOptionsResponse::default()))
    }

    async fn list_group_options(
        &self,
        request: Request<ListGroupOptionsRequest>,
    ) -> Result<Response<ListGroupOptionsResponse>, Status> {
        let caller = caller(&request);
        respond!(ListGroupOptionsResponse, self.group_options(&caller, request.into_inner()).await)
    }

    async fn group_progress(
        &self,
        request: Request<GroupProgressRequest>,
    ) -> Result<Response<GroupProgressResponse>, Status> {
        let caller = caller(&request);
        respond!(GroupProgressResponse, self.progress(&caller, request.into_inner()).await)
    }

    async fn redrive_dead_letters(
        &self,
        request: Request<RedriveDeadLettersRequest>,
    ) -> Result<Response<RedriveDeadLettersResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        // Each dead letter is redriven once, so a retry is safe.
        let responses =
            self.call_all::<calls::RedriveDeadLetters>(&caller, request, |a| a.error.take());
        respond!(
            RedriveDeadLettersResponse,
            responses.await.map(|responses| RedriveDeadLettersResponse {
                error: responses.error(),
                count: responses.succeeded.iter().map(|response| response.count).sum(),
                other_groups: responses
                    .succeeded
                    .iter()
                    .flat_map(|a| a.other_groups.clone())
                    .collect(),
            })
        )
    }

    async fn list_connections(
        &self,
        request: Request<ListConnectionsRequest>,
    ) -> Result<Response<ListConnectionsResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let responses =
            self.call_all::<calls::ListConnections>(&caller, request, |a| a.error.take());
        respond!(
            ListConnectionsResponse,
            responses.await.map(|responses| {
                let error = responses.error();
                let mut conflicts: Vec<_> = responses
                    .succeeded
                    .iter()
                    .flat_map(|response| response.conflicts.clone())
                    .collect();
                conflicts.sort();
                conflicts.dedup();
                let connections = responses.succeeded.into_iter().flat_map(|a| a.connections);
                let connections = merge::connections(connections);
                ListConnectionsResponse { error, connections, conflicts }
            })
        )
    }

    async fn cluster_status(
        &self,
        request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        let listener = Caller::of(&request).listener;
        let directory = &self.forwarder.directory;
        let status = |name: BrokerName| match directory.group(&name) {
            Some(group) => group_status(&group, listener),
            // Known only from the placement that another group reports.
            None => GroupStatus { broker_name: name.to_string(), ..GroupStatus::default() },
        };
        let groups = directory.groups().into_iter().map(status).collect();
        Ok(Response::new(ClusterStatusResponse { error: None, groups }))
    }

    async fn describe_replicas(
        &self,
        request: Request<DescribeReplicasRequest>,
    ) -> Result<Response<DescribeReplicasResponse>, Status> {
        let caller = caller(&request);
        respond!(
            DescribeReplicasResponse,
            self.compare_replicas(&caller, request.into_inner()).await
        )
    }

    async fn digest(&self, _: Request<DigestRequest>) -> Result<Response<DigestResponse>, Status> {
        Err(Status::failed_precondition("this node has no state; send the request to a broker"))
    }

    async fn change(
        &self,
        request: Request<ChangeRequest>,
    ) -> Result<Response<ChangeResponse>, Status> {
        let caller = caller(&request);
        let changed = match request.into_inner().change {
            Some(change) => self.apply_change(&caller, change).await,
            None => Err(rejected("the change is missing".to_owned())),
        };
        respond!(ChangeResponse, changed)
    }

    async fn list_quotas(
        &self,
        request: Request<ListQuotasRequest>,
    ) -> Result<Response<ListQuotasResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let responses = self.call_all::<calls::ListQuotas>(&caller, request, |a| a.error.take());
        respond!(
            ListQuotasResponse,
            responses.await.map(|responses| ListQuotasResponse {
                error: responses.error(),
                quotas: merge::quotas(responses.succeeded.into_iter().flat_map(|list| list.quotas)),
            })
        )
    }

    async fn list_transactions(
        &self,
        request: Request<ListTransactionsRequest>,
    ) -> Result<Response<ListTransactionsResponse>, Status> {
        let caller = caller(&request);
        respond!(ListTransactionsResponse, self.transactions(&caller, request.into_inner()).await)
    }

    async fn resolve_transaction(
        &self,
        request: Request<ResolveTransactionRequest>,
    ) -> Result<Response<ResolveTransactionResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let response = async {
            let group = transaction_group(&request.transaction_id)?;
            // Resolving a transaction is idempotent.
            self.call::<calls::ResolveTransaction>(&caller, &group, Retry::Idempotent, request)
                .await
        };
        Ok(Response::new(
            response
                .await
                .unwrap_or_else(|error| ResolveTransactionResponse { error: Some(error) }),
        ))
    }

    async fn reset_offsets(
        &self,
        request: Request<ResetOffsetsRequest>,
    ) -> Result<Response<ResetOffsetsResponse>, Status> {
        let caller = caller(&request);
        respond!(ResetOffsetsResponse, self.reset(&caller, request.into_inner()).await)
    }

    async fn query_messages(
        &self,
        request: Request<QueryMessagesRequest>,
    ) -> Result<Response<QueryMessagesResponse>, Status> {
        Ok(Response::new(self.query_with_local(request, None).await))
    }

    async fn list_timers(
        &self,
        request: Request<ListTimersRequest>,
    ) -> Result<Response<ListTimersResponse>, Status> {
        let caller = caller(&request);
        respond!(ListTimersResponse, self.timers(&caller, request.into_inner()).await)
    }

    async fn track_message(
        &self,
        request: Request<TrackMessageRequest>,
    ) -> Result<Response<TrackMessageResponse>, Status> {
        let caller = caller(&request);
        respond!(TrackMessageResponse, self.track(&caller, request.into_inner()).await)
    }

    async fn change_membership(
        &self,
        request: Request<ChangeMembershipRequest>,
    ) -> Result<Response<ChangeMembershipResponse>, Status> {
        let caller = caller(&request);
        let changed = self.change_members(&caller, request.into_inner()).await;
        respond!(ChangeMembershipResponse, changed)
    }

    async fn raft_status(
        &self,
        request: Request<RaftStatusRequest>,
    ) -> Result<Response<RaftStatusResponse>, Status> {
        let caller = caller(&request);
        respond!(RaftStatusResponse, self.raft_status_of(&caller, request.into_inner()).await)
    }

    async fn broker_stats(
        &self,
        _: Request<BrokerStatsRequest>,
    ) -> Result<Response<BrokerStatsResponse>, Status> {
        Err(Status::failed_precondition(
            "this node is not a broker; send the request to the broker",
        ))
    }

    async fn get_traffic(
        &self,
        request: Request<GetTrafficRequest>,
    ) -> Result<Response<GetTrafficResponse>, Status> {
        let caller = caller(&request);
        let name = request.get_ref().broker_name.clone();
        let found = self.call_if_known::<calls::GetTraffic>(&caller, &name, request.into_inner());
        respond!(GetTrafficResponse, found.await)
    }

    async fn describe_clients(
        &self,
        request: Request<DescribeClientsRequest>,
    ) -> Result<Response<DescribeClientsResponse>, Status> {
        let caller = caller(&request);
        let name = request.get_ref().broker_name.clone();
        let found =
            self.call_if_known::<calls::DescribeClients>(&caller, &name, request.into_inner());
        respond!(DescribeClientsResponse, found.await)
    }

    async fn list_stats(
        &self,
        request: Request<ListStatsRequest>,
    ) -> Result<Response<ListStatsResponse>, Status> {
        let caller = caller(&request);
        respond!(ListStatsResponse, self.stats(&caller, request.into_inner()).await)
    }

    async fn preview_retention(
        &self,
        request: Request<PreviewRetentionRequest>,
    ) -> Result<Response<PreviewRetentionResponse>, Status> {
        let caller = caller(&request);
        respond!(PreviewRetentionResponse, self.expiring(&caller, request.into_inner()).await)
    }

    async fn browse_messages(
        &self,
        request: Request<BrowseMessagesRequest>,
    ) -> Result<Response<BrowseMessagesResponse>, Status> {
        let caller = caller(&request);
        respond!(BrowseMessagesResponse, self.browse(&caller, request.into_inner()).await)
    }

    async fn alter_spec(
        &self,
        request: Request<AlterSpecRequest>,
    ) -> Result<Response<AlterSpecResponse>, Status> {
        let caller = caller(&request);
        respond!(AlterSpecResponse, self.alter(&caller, request.into_inner()).await)
    }

    async fn list_specs(
        &self,
        request: Request<ListSpecsRequest>,
    ) -> Result<Response<ListSpecsResponse>, Status> {
        let caller = caller(&request);
        respond!(ListSpecsResponse, self.specs(&caller, request.into_inner()).await)
    }

    async fn scan_messages(
        &self,
        request: Request<ScanMessagesRequest>,
    ) -> Result<Response<ScanMessagesResponse>, Status> {
        let caller = caller(&request);
        respond!(ScanMessagesResponse, self.scan(&caller, request.into_inner()).await)
    }

    async fn import_messages(
        &self,
        request: Request<ImportMessagesRequest>,
    ) -> Result<Response<ImportMessagesResponse>, Status> {
        let caller = caller(&request);
        respond!(ImportMessagesResponse, self.import(&caller, request.into_inner()).await)
    }

    async fn resend_message(
        &self,
        request: Request<ResendMessageRequest>,
    ) -> Result<Response<ResendMessageResponse>, Status> {
        let caller = caller(&request);
        respond!(ResendMessageResponse, self.resend(&caller, request.into_inner()).await)
    }

    async fn purge_messages(
        &self,
        request: Request<PurgeMessagesRequest>,
    ) -> Result<Response<PurgeMessagesResponse>, Status> {
        let caller = caller(&request);
        respond!(PurgeMessagesResponse, self.purge(&caller, request.into_inner()).await)
    }

    async fn list_handovers(
        &self,
        request: Request<ListHandoversRequest>,
    ) -> Result<Response<ListHandoversResponse>, Status> {
        let caller = caller(&request);
        respond!(ListHandoversResponse, self.handovers(&caller, request.into_inner()).await)
    }

    async fn release_handover(
        &self,
        request: Request<ReleaseHandoverRequest>,
    ) -> Result<Response<ReleaseHandoverResponse>, Status> {
        let caller = caller(&request);
        respond!(ReleaseHandoverResponse, self.release(&caller, request.into_inner()).await)
    }

    async fn read_pending(
        &self,
        request: Request<ReadPendingRequest>,
    ) -> Result<Response<ReadPendingResponse>, Status> {
        let caller = caller(&request);
        let broker = request.get_ref().broker_name.clone();
        let call = self.call_newer::<calls::ReadPending>(&caller, &broker, request.into_inner());
        respond!(ReadPendingResponse, call.await)
    }

    async fn track_retries(
        &self,
        request: Request<TrackRetriesRequest>,
    ) -> Result<Response<TrackRetriesResponse>, Status> {
        let caller = caller(&request);
        let name = request.get_ref().broker_name.clone();
        let found = self.call_if_known::<calls::TrackRetries>(&caller, &name, request.into_inner());
        respond!(TrackRetriesResponse, found.await)
    }

    async fn resend_dead_letters(
        &self,
        request: Request<ResendDeadLettersRequest>,
    ) -> Result<Response<ResendDeadLettersResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let response = async {
            let group = vec![self.one_group(&caller, &request.broker_name).await?];
            // Each dead letter is resent once, so a retry is safe.
            self.call_each_newer::<calls::ResendDeadLetters>(&caller, group, request)
                .await
                .remove(0)
                .1
        };
        respond!(ResendDeadLettersResponse, response.await)
    }

    async fn get_config(
        &self,
        _: Request<GetConfigRequest>,
    ) -> Result<Response<GetConfigResponse>, Status> {
        Err(Status::failed_precondition(
            "this node is not a broker; send the request to the broker",
        ))
    }

    async fn make_snapshot(
        &self,
        _: Request<MakeSnapshotRequest>,
    ) -> Result<Response<MakeSnapshotResponse>, Status> {
        Err(Status::failed_precondition("this node has no state; send the request to the broker"))
    }

    async fn list_in_flight(
        &self,
        request: Request<ListInFlightRequest>,
    ) -> Result<Response<ListInFlightResponse>, Status> {
        let caller = caller(&request);
        respond!(ListInFlightResponse, self.in_flight(&caller, request.into_inner()).await)
    }

    async fn put_attributes(
        &self,
        request: Request<PutAttributesRequest>,
    ) -> Result<Response<PutAttributesResponse>, Status> {
        let caller = caller(&request);
        let attributes = request.into_inner().attributes.unwrap_or_default();
        let error = self.set_attributes(&caller, attributes).await.err();
        Ok(Response::new(PutAttributesResponse { error }))
    }

    async fn list_attributes(
        &self,
        request: Request<ListAttributesRequest>,
    ) -> Result<Response<ListAttributesResponse>, Status> {
        let caller = caller(&request);
        respond!(ListAttributesResponse, self.attributes(&caller, request.into_inner()).await)
    }

    async fn list_lite_topics(
        &self,
        request: Request<ListLiteTopicsRequest>,
    ) -> Result<Response<ListLiteTopicsResponse>, Status> {
        let caller = caller(&request);
        respond!(ListLiteTopicsResponse, self.lite_topics(&caller, request.into_inner()).await)
    }

    async fn tier_status(
        &self,
        request: Request<TierStatusRequest>,
    ) -> Result<Response<TierStatusResponse>, Status> {
        let caller = caller(&request);
        let broker = request.get_ref().broker_name.clone();
        let call = self.call_newer::<calls::TierStatus>(&caller, &broker, request.into_inner());
        respond!(TierStatusResponse, call.await)
    }

    async fn verify_tier(
        &self,
        request: Request<VerifyTierRequest>,
    ) -> Result<Response<VerifyTierResponse>, Status> {
        let caller = caller_within(&request, STORE_TIMEOUT);
        let broker = request.get_ref().broker_name.clone();
        let call = self.call_newer::<calls::VerifyTier>(&caller, &broker, request.into_inner());
        respond!(VerifyTierResponse, call.await)
    }

    async fn search_tier(
        &self,
        request: Request<SearchTierRequest>,
    ) -> Result<Response<SearchTierResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let broker = request.query.as_ref().map(|it| it.broker_name.clone()).unwrap_or_default();
        let call = self.call_newer::<calls::SearchTier>(&caller, &broker, request);
        respond!(SearchTierResponse, call.await)
    }

    async fn skip_tier_object(
        &self,
        request: Request<SkipTierObjectRequest>,
    ) -> Result<Response<SkipTierObjectResponse>, Status> {
        let caller = caller_within(&request, STORE_TIMEOUT);
        let broker = request.get_ref().broker_name.clone();
        let call = self.call_newer::<calls::SkipTierObject>(&caller, &broker, request.into_inner());
        respond!(SkipTierObjectResponse, call.await)
    }

    async fn adopt_tier_objects(
        &self,
        request: Request<AdoptTierObjectsRequest>,
    ) -> Result<Response<AdoptTierObjectsResponse>, Status> {
        let caller = caller_within(&request, STORE_TIMEOUT);
        let broker = request.get_ref().broker_name.clone();
        let call =
            self.call_newer::<calls::AdoptTierObjects>(&caller, &broker, request.into_inner());
        respond!(AdoptTierObjectsResponse, call.await)
    }

    async fn drain(&self, _: Request<DrainRequest>) -> Result<Response<DrainResponse>, Status> {
        Err(Status::failed_precondition(
            "this node is not a leader; send the request to the broker",
        ))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let response = async {
            let groups = self.groups(&caller).await?;
            let named = [request.broker_name.clone()];
            let [group] = &chosen(&groups, &named)?[..] else {
                unreachable!("one name gives one group");
            };
            // Not retried: a second attempt would depose the new leader.
            let once = Retry::IfNotApplied;
            self.call::<calls::TransferLeader>(&caller, group, once, request.clone()).await
        };
        respond!(TransferLeaderResponse, response.await)
    }
}

//! The admin service of this node's broker group. The gateway routes each call to the right leader.

use std::time::Instant;

use gateway_core::Caller;
use proto::admin::admin_server::Admin;
use proto::admin::error::Fate as WireFate;
// This service implements every RPC, and so names all of their messages.
use proto::admin::{Error as WireError, *};
use proto::{ConsumerGroup, Topic};
use raft::NodeId;
use tonic::{Request, Response, Status};

use super::local::{LocalAdmin, deadline, to_wire_error};
use super::respond::respond;
use super::topics::{describe, placement_to, spec_of, topic_info};
use super::{changes, connections, holds, lite, membership, monitoring, node, queues, stats};
use super::{
    groups, handovers, messages, queries, retries, rollouts, specs, subscriptions, tier, traces,
};
use crate::machine::{self, SettingKey};
use crate::monitoring::Rpc;

#[tonic::async_trait]
impl Admin for LocalAdmin {
    async fn put_topic(
        &self,
        request: Request<PutTopicRequest>,
    ) -> Result<Response<PutTopicResponse>, Status> {
        self.leading()?;
        let outcome = async {
            let spec = spec_of(request.into_inner())?;
            self.broker.catalog.put_topic(spec, deadline()).await
        };
        Ok(Response::new(match outcome.await {
            Ok(config) => PutTopicResponse {
                error: None,
                version: config.version,
                placement: placement_to(&config.placement),
            },
            Err(error) => {
                PutTopicResponse { error: Some(to_wire_error(&error)?), ..Default::default() }
            }
        }))
    }

    async fn update_topic(
        &self,
        request: Request<UpdateTopicRequest>,
    ) -> Result<Response<UpdateTopicResponse>, Status> {
        self.leading()?;
        let outcome = async {
            let request = request.into_inner();
            let counts = queues::counts(&request)?;
            let spec = spec_of(request.route.unwrap_or_default())?;
            let options = request.options.unwrap_or_default();
            self.broker.catalog.put_queues(spec, Some(counts), options, deadline()).await
        };
        Ok(Response::new(UpdateTopicResponse {
            error: outcome.await.err().as_ref().map(to_wire_error).transpose()?,
            ..Default::default()
        }))
    }

    async fn list_queue_configs(
        &self,
        request: Request<ListQueueConfigsRequest>,
    ) -> Result<Response<ListQueueConfigsResponse>, Status> {
        self.leading()?;
        respond!(
            ListQueueConfigsResponse,
            queues::list(&self.broker, request.get_ref(), deadline()).await
        )
    }

    async fn add_subscriptions(
        &self,
        request: Request<AddSubscriptionsRequest>,
    ) -> Result<Response<AddSubscriptionsResponse>, Status> {
        self.leading()?;
        let added = queues::add_subscriptions(&self.broker, request.into_inner(), deadline());
        Ok(Response::new(AddSubscriptionsResponse {
            error: added.await.err().as_ref().map(to_wire_error).transpose()?,
        }))
    }

    async fn list_pending(
        &self,
        _: Request<ListPendingRequest>,
    ) -> Result<Response<ListPendingResponse>, Status> {
        self.leading()?;
        respond!(ListPendingResponse, self.broker.list_pending(deadline()).await)
    }

    async fn list_handovers(
        &self,
        request: Request<ListHandoversRequest>,
    ) -> Result<Response<ListHandoversResponse>, Status> {
        self.leading()?;
        respond!(ListHandoversResponse, handovers::list(&self.broker, request.into_inner()).await)
    }

    async fn release_handover(
        &self,
        request: Request<ReleaseHandoverRequest>,
    ) -> Result<Response<ReleaseHandoverResponse>, Status> {
        self.leading()?;
        let released = handovers::release(&self.broker, request.into_inner()).await;
        respond!(ReleaseHandoverResponse, released)
    }

    async fn release_rollout(
        &self,
        request: Request<ReleaseRolloutRequest>,
    ) -> Result<Response<ReleaseRolloutResponse>, Status> {
        self.leading()?;
        let released = rollouts::release(&self.broker, request.into_inner()).await;
        respond!(ReleaseRolloutResponse, released)
    }

    async fn forget_topic(
        &self,
        request: Request<ForgetTopicRequest>,
    ) -> Result<Response<ForgetTopicResponse>, Status> {
        self.leading()?;
        respond!(ForgetTopicResponse, holds::forget_topic(&self.broker, request.into_inner()).await)
    }

    async fn skip_retries(
        &self,
        request: Request<SkipRetriesRequest>,
    ) -> Result<Response<SkipRetriesResponse>, Status> {
        self.leading()?;
        respond!(SkipRetriesResponse, retries::skip(&self.broker, request.into_inner()).await)
    }

    async fn list_topics(
        &self,
        request: Request<ListTopicsRequest>,
    ) -> Result<Response<ListTopicsResponse>, Status> {
        self.leading()?;
        let only = Caller::of(&request).scope.topic;
        Ok(Response::new(match self.broker.catalog.select_topics(only, deadline()).await {
            Ok(topics) => ListTopicsResponse {
                error: None,
                topics: topics
                    .iter()
                    .map(|(topic, config)| {
                        self.broker.view().read(|state| topic_info(state, topic, config))
                    })
                    .collect(),
            },
            Err(error) => {
                ListTopicsResponse { error: Some(to_wire_error(&error)?), ..Default::default() }
            }
        }))
    }

    async fn describe_topic(
        &self,
        request: Request<DescribeTopicRequest>,
    ) -> Result<Response<DescribeTopicResponse>, Status> {
        self.leading()?;
        respond!(DescribeTopicResponse, describe(&self.broker, request.into_inner()).await)
    }

    async fn put_group(
        &self,
        request: Request<PutGroupRequest>,
    ) -> Result<Response<PutGroupResponse>, Status> {
        self.leading()?;
        let outcome = async {
            let spec = groups::spec_of(request.into_inner().config.unwrap_or_default())?;
            self.broker.catalog.put_group(spec, deadline()).await
        };
        let error = outcome.await.err().as_ref().map(to_wire_error).transpose()?;
        Ok(Response::new(PutGroupResponse { error }))
    }

    async fn list_groups(
        &self,
        request: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        self.leading()?;
        let group = |(group, config)| {
            self.broker.view().read(|state| groups::to_wire(state, &group, config))
        };
        let groups = match Caller::of(&request).scope.group {
            Some(only) => {
                self.broker.catalog.find_group(only, deadline()).await.map(Vec::from_iter)
            }
            None => self.broker.catalog.list_groups(deadline()).await,
        };
        let groups = groups.map(|all| all.into_iter().map(group).collect());
        respond!(
            ListGroupsResponse,
            groups.map(|groups| ListGroupsResponse { error: None, groups })
        )
    }

    async fn put_group_options(
        &self,
        request: Request<PutGroupOptionsRequest>,
    ) -> Result<Response<PutGroupOptionsResponse>, Status> {
        self.leading()?;
        let options = request.into_inner().options.unwrap_or_default();
        let put = self.broker.catalog.put_group_options(&options, deadline()).await;
        Ok(Response::new(PutGroupOptionsResponse {
            error: put.err().as_ref().map(to_wire_error).transpose()?,
        }))
    }

    async fn list_group_options(
        &self,
        request: Request<ListGroupOptionsRequest>,
    ) -> Result<Response<ListGroupOptionsResponse>, Status> {
        self.leading()?;
        let listed = self.broker.catalog.list_group_options(&request.get_ref().group, deadline());
        respond!(ListGroupOptionsResponse, listed.await)
    }

    async fn group_progress(
        &self,
        request: Request<GroupProgressRequest>,
    ) -> Result<Response<GroupProgressResponse>, Status> {
        self.leading()?;
        let outcome = async {
            let GroupProgressRequest { group, topic } = request.into_inner();
            let group: ConsumerGroup = group.parse()?;
            let topic = (!topic.is_empty()).then(|| topic.parse::<Topic>()).transpose()?;
            self.broker.queries.backlog(&group, topic.as_ref(), deadline()).await
        };
        let name = self.broker.name();
        let queue =
            |(topic, backlog): (Topic, machine::Backlog)| queries::progress(name, &topic, &backlog);
        let queues = outcome.await.map(|all| all.into_iter().map(queue).collect());
        respond!(
            GroupProgressResponse,
            queues.map(|queues| GroupProgressResponse { error: None, queues })
        )
    }

    async fn redrive_dead_letters(
        &self,
        request: Request<RedriveDeadLettersRequest>,
    ) -> Result<Response<RedriveDeadLettersResponse>, Status> {
        self.leading()?;
        let redriven = retries::redrive(&self.broker, request.into_inner()).await;
        respond!(RedriveDeadLettersResponse, redriven)
    }

    async fn change(
        &self,
        request: Request<ChangeRequest>,
    ) -> Result<Response<ChangeResponse>, Status> {
        self.leading()?;
        let changed = changes::change(&self.broker, request.into_inner(), deadline());
        Ok(Response::new(match changed.await {
            Ok(changed) => ChangeResponse { error: None, absent: !changed },
            Err(error) => ChangeResponse { error: Some(to_wire_error(&error)?), absent: false },
        }))
    }

    async fn list_quotas(
        &self,
        _: Request<ListQuotasRequest>,
    ) -> Result<Response<ListQuotasResponse>, Status> {
        let versioned = |(of, quota)| {
            let version = self.broker.view().setting_version(&SettingKey::quota(&of));
            changes::quota(of, quota, version)
        };
        Ok(Response::new(match self.broker.quotas.list_quotas(deadline()).await {
            Ok(quotas) => ListQuotasResponse {
                error: None,
                quotas: quotas.into_iter().map(versioned).collect(),
            },
            Err(error) => {
                ListQuotasResponse { error: Some(to_wire_error(&error)?), quotas: vec![] }
            }
        }))
    }

    async fn list_connections(
        &self,
        _: Request<ListConnectionsRequest>,
    ) -> Result<Response<ListConnectionsResponse>, Status> {
        self.leading()?;
        Ok(Response::new(connections::list(&self.broker)))
    }

    async fn list_transactions(
        &self,
        request: Request<ListTransactionsRequest>,
    ) -> Result<Response<ListTransactionsResponse>, Status> {
        self.leading()?;
        respond!(ListTransactionsResponse, self.transactions(request.into_inner()).await)
    }

    async fn resolve_transaction(
        &self,
        request: Request<ResolveTransactionRequest>,
    ) -> Result<Response<ResolveTransactionResponse>, Status> {
        self.leading()?;
        let ResolveTransactionRequest { transaction_id, commit } = request.into_inner();
        let verdict = if commit { machine::Verdict::Commit } else { machine::Verdict::Rollback };
        let outcome = self
            .broker
            .transactions
            .resolve_transaction(&transaction_id, verdict, deadline())
            .await;
        let error = outcome.err().as_ref().map(to_wire_error).transpose()?;
        Ok(Response::new(ResolveTransactionResponse { error }))
    }

    async fn cluster_status(
        &self,
        request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        let group = self.status(Caller::of(&request).listener);
        Ok(Response::new(ClusterStatusResponse { error: None, groups: vec![group] }))
    }

    async fn digest(&self, _: Request<DigestRequest>) -> Result<Response<DigestResponse>, Status> {
        let (applied_index, digest) = self.broker.view().digest();
        Ok(Response::new(DigestResponse {
            broker_name: self.broker.name().to_string(),
            node_id: self.broker.replica.group.status().node_id.0,
            applied_index,
            digest,
        }))
    }

    async fn reset_offsets(
        &self,
        request: Request<ResetOffsetsRequest>,
    ) -> Result<Response<ResetOffsetsResponse>, Status> {
        self.leading()?;
        respond!(ResetOffsetsResponse, self.reset(request.into_inner()).await)
    }

    async fn query_messages(
        &self,
        request: Request<QueryMessagesRequest>,
    ) -> Result<Response<QueryMessagesResponse>, Status> {
        let start = Instant::now();
        let (response, has_failed) = match self.query(request.into_inner()).await {
            Ok(response) => (response, false),
            Err(error) => {
                let error = Some(to_wire_error(&error)?);
                (QueryMessagesResponse { error, ..Default::default() }, true)
            }
        };
        let code = crate::api::status::query_code(has_failed);
        self.broker.replica.metrics.rpc_completed(Rpc::Query, code, start.elapsed());
        Ok(Response::new(response))
    }

    async fn list_timers(
        &self,
        request: Request<ListTimersRequest>,
    ) -> Result<Response<ListTimersResponse>, Status> {
        self.leading()?;
        respond!(ListTimersResponse, self.timers(request.into_inner()).await)
    }

    async fn track_message(
        &self,
        request: Request<TrackMessageRequest>,
    ) -> Result<Response<TrackMessageResponse>, Status> {
        self.leading()?;
        respond!(TrackMessageResponse, self.track(request.into_inner()).await)
    }

    async fn change_membership(
        &self,
        request: Request<ChangeMembershipRequest>,
    ) -> Result<Response<ChangeMembershipResponse>, Status> {
        self.leading()?;
        match membership::change(&self.broker, request.into_inner()).await {
            Ok(response) => Ok(Response::new(response)),
            Err(membership::NotLeaderError) => Err(self.not_leader()),
        }
    }

    async fn raft_status(
        &self,
        _: Request<RaftStatusRequest>,
    ) -> Result<Response<RaftStatusResponse>, Status> {
        self.leading()?;
        membership::status(&self.broker).map(Response::new).ok_or_else(|| self.not_leader())
    }

    async fn drain(
        &self,
        request: Request<DrainRequest>,
    ) -> Result<Response<DrainResponse>, Status> {
        Ok(Response::new(membership::drain(&self.broker, request.into_inner()).await))
    }

    async fn broker_stats(
        &self,
        _: Request<BrokerStatsRequest>,
    ) -> Result<Response<BrokerStatsResponse>, Status> {
        Ok(Response::new(node::stats(&self.broker)))
    }

    async fn get_traffic(
        &self,
        request: Request<GetTrafficRequest>,
    ) -> Result<Response<GetTrafficResponse>, Status> {
        self.leading()?;
        respond!(GetTrafficResponse, monitoring::traffic(&self.broker, request.get_ref()))
    }

    async fn describe_clients(
        &self,
        request: Request<DescribeClientsRequest>,
    ) -> Result<Response<DescribeClientsResponse>, Status> {
        self.leading()?;
        respond!(
            DescribeClientsResponse,
            monitoring::clients(&self.broker, request.get_ref()).await
        )
    }

    async fn list_subscriptions(
        &self,
        request: Request<ListSubscriptionsRequest>,
    ) -> Result<Response<ListSubscriptionsResponse>, Status> {
        self.leading()?;
        let listed = subscriptions::list(&self.broker, request.into_inner()).await;
        respond!(ListSubscriptionsResponse, listed)
    }

    async fn list_stats(
        &self,
        request: Request<ListStatsRequest>,
    ) -> Result<Response<ListStatsResponse>, Status> {
        self.leading()?;
        respond!(ListStatsResponse, stats::list(&self.broker, request.into_inner()).await)
    }

    async fn preview_retention(
        &self,
        request: Request<PreviewRetentionRequest>,
    ) -> Result<Response<PreviewRetentionResponse>, Status> {
        self.leading()?;
        let preview = self.broker.retention.preview_retention(request.into_inner(), deadline());
        respond!(PreviewRetentionResponse, preview.await)
    }

    async fn preview_deletion(
        &self,
        request: Request<PreviewDeletionRequest>,
    ) -> Result<Response<PreviewDeletionResponse>, Status> {
        self.leading()?;
        let request = request.into_inner();
        if let Some(queues) = request.queues {
            let unread = self.broker.unread_in_queues(&request.topic, queues, deadline());
            return respond!(PreviewDeletionResponse, unread.await);
        }

        let preview = self.broker.retention.preview_deletion(request, deadline());
        respond!(PreviewDeletionResponse, preview.await)
    }

    async fn tier_status(
        &self,
        request: Request<TierStatusRequest>,
    ) -> Result<Response<TierStatusResponse>, Status> {
        self.leading()?;
        respond!(TierStatusResponse, tier::status(&self.broker, request.into_inner()).await)
    }

    async fn verify_tier(
        &self,
        request: Request<VerifyTierRequest>,
    ) -> Result<Response<VerifyTierResponse>, Status> {
        self.leading()?;
        respond!(VerifyTierResponse, tier::verify(&self.broker, request.into_inner()).await)
    }

    async fn search_tier(
        &self,
        request: Request<SearchTierRequest>,
    ) -> Result<Response<SearchTierResponse>, Status> {
        self.leading()?;
        respond!(SearchTierResponse, self.search_objects(request.into_inner()).await)
    }

    async fn skip_tier_object(
        &self,
        request: Request<SkipTierObjectRequest>,
    ) -> Result<Response<SkipTierObjectResponse>, Status> {
        self.leading()?;
        respond!(SkipTierObjectResponse, tier::skip(&self.broker, request.into_inner()).await)
    }

    async fn adopt_tier_objects(
        &self,
        _: Request<AdoptTierObjectsRequest>,
    ) -> Result<Response<AdoptTierObjectsResponse>, Status> {
        self.leading()?;
        respond!(AdoptTierObjectsResponse, tier::adopt(&self.broker).await)
    }

    async fn browse_messages(
        &self,
        request: Request<BrowseMessagesRequest>,
    ) -> Result<Response<BrowseMessagesResponse>, Status> {
        self.leading()?;
        respond!(BrowseMessagesResponse, messages::browse(&self.broker, request.into_inner()).await)
    }

    async fn scan_messages(
        &self,
        request: Request<ScanMessagesRequest>,
    ) -> Result<Response<ScanMessagesResponse>, Status> {
        self.leading()?;
        respond!(ScanMessagesResponse, messages::scan(&self.broker, request.into_inner()).await)
    }

    async fn import_messages(
        &self,
        request: Request<ImportMessagesRequest>,
    ) -> Result<Response<ImportMessagesResponse>, Status> {
        self.leading()?;
        respond!(ImportMessagesResponse, messages::import(&self.broker, request.into_inner()).await)
    }

    async fn resend_message(
        &self,
        request: Request<ResendMessageRequest>,
    ) -> Result<Response<ResendMessageResponse>, Status> {
        self.leading()?;
        respond!(ResendMessageResponse, messages::resend(&self.broker, request.into_inner()).await)
    }

    async fn purge_messages(
        &self,
        request: Request<PurgeMessagesRequest>,
    ) -> Result<Response<PurgeMessagesResponse>, Status> {
        self.leading()?;
        respond!(PurgeMessagesResponse, messages::purge(&self.broker, request.into_inner()).await)
    }

    async fn read_pending(
        &self,
        request: Request<ReadPendingRequest>,
    ) -> Result<Response<ReadPendingResponse>, Status> {
        self.leading()?;
        respond!(
            ReadPendingResponse,
            messages::read_pending(&self.broker, request.into_inner()).await
        )
    }

    async fn alter_spec(
        &self,
        request: Request<AlterSpecRequest>,
    ) -> Result<Response<AlterSpecResponse>, Status> {
        self.leading()?;
        respond!(AlterSpecResponse, specs::alter(&self.broker, request.into_inner()).await)
    }

    async fn list_specs(
        &self,
        request: Request<ListSpecsRequest>,
    ) -> Result<Response<ListSpecsResponse>, Status> {
        self.leading()?;
        respond!(ListSpecsResponse, specs::respond(&self.broker, request.into_inner()).await)
    }

    async fn track_retries(
        &self,
        request: Request<TrackRetriesRequest>,
    ) -> Result<Response<TrackRetriesResponse>, Status> {
        self.leading()?;
        respond!(TrackRetriesResponse, self.retries(request.into_inner()).await)
    }

    async fn query_traces(
        &self,
        request: Request<QueryTracesRequest>,
    ) -> Result<Response<QueryTracesResponse>, Status> {
        self.leading()?;
        respond!(QueryTracesResponse, traces::query(self.broker(), request.into_inner()).await)
    }

    async fn resend_dead_letters(
        &self,
        request: Request<ResendDeadLettersRequest>,
    ) -> Result<Response<ResendDeadLettersResponse>, Status> {
        self.leading()?;
        respond!(ResendDeadLettersResponse, self.resend(request.into_inner()).await)
    }

    async fn describe_replicas(
        &self,
        _: Request<DescribeReplicasRequest>,
    ) -> Result<Response<DescribeReplicasResponse>, Status> {
        Ok(Response::new(node::describe(&self.broker)))
    }

    async fn get_config(
        &self,
        _: Request<GetConfigRequest>,
    ) -> Result<Response<GetConfigResponse>, Status> {
        Ok(Response::new(node::config(&self.broker)))
    }

    async fn make_snapshot(
        &self,
        request: Request<MakeSnapshotRequest>,
    ) -> Result<Response<MakeSnapshotResponse>, Status> {
        Ok(Response::new(node::make_snapshot(&self.broker, request.into_inner()).await))
    }

    async fn list_in_flight(
        &self,
        request: Request<ListInFlightRequest>,
    ) -> Result<Response<ListInFlightResponse>, Status> {
        self.leading()?;
        respond!(ListInFlightResponse, self.in_flight(request.into_inner()).await)
    }

    async fn put_attributes(
        &self,
        request: Request<PutAttributesRequest>,
    ) -> Result<Response<PutAttributesResponse>, Status> {
        self.leading()?;
        let attributes = request.into_inner().attributes.unwrap_or_default();
        let outcome = lite::put_attributes(&self.broker, attributes).await;
        let error = outcome.err().as_ref().map(to_wire_error).transpose()?;
        Ok(Response::new(PutAttributesResponse { error }))
    }

    async fn list_attributes(
        &self,
        request: Request<ListAttributesRequest>,
    ) -> Result<Response<ListAttributesResponse>, Status> {
        self.leading()?;
        Ok(Response::new(match lite::list_attributes(&self.broker, request.into_inner()).await {
            Ok(attributes) => ListAttributesResponse { error: None, attributes },
            Err(error) => {
                ListAttributesResponse { error: Some(to_wire_error(&error)?), attributes: vec![] }
            }
        }))
    }

    async fn list_lite_topics(
        &self,
        request: Request<ListLiteTopicsRequest>,
    ) -> Result<Response<ListLiteTopicsResponse>, Status> {
        self.leading()?;
        let subscriber = Caller::of(&request).scope.subscriber;
        let listed = lite::list_lite_topics(&self.broker, request.into_inner(), subscriber).await;
        respond!(ListLiteTopicsResponse, listed)
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        self.leading()?;
        let wanted = request.into_inner().node_id;
        let to = (wanted > 0).then_some(NodeId(wanted));
        self.broker.traffic.record_traffic().await;
        Ok(Response::new(match self.broker.replica.group.pin_leader(to).await {
            Ok(leader) => TransferLeaderResponse { error: None, leader_id: leader.0 },
            Err(error) => {
                let fate = WireFate::NotDone.into();
                let error =
                    Some(WireError { fate, message: error.to_string(), ..Default::default() });
                TransferLeaderResponse { error, leader_id: 0 }
            }
        }))
    }
}

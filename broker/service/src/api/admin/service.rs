//! The admin service of this node's broker group. The gateway routes each call to the right leader.

use std::time::Instant;

use gateway_core::Caller;
use proto::admin::admin_server::Admin;
use proto::admin::error::{Cause, Fate};
// This service implements every RPC, and so names all of their messages.
use proto::admin::{Error as WireError, *};
use proto::{ConsumerGroup, Topic};
use raft::NodeId;
use tonic::{Request, Response, Status};

use super::local::{LocalAdmin, deadline, to_wire_error};
use super::topics::{describe, topic_info};
use super::{changes, connections, lite, membership, monitoring, node, operations, queues, stats};
use super::{groups, handovers, messages, queries, specs, subscriptions, tier, traces};
use crate::machine::{SettingKey, Verdict};
use crate::monitoring::Rpc;
use crate::replica::Error;

/// An access point turns the other changes of a specification into `AlterSpec`.
const ONLY_ALTER_SPEC: Error =
    Error::BadSetting { field: "the request", why: "must reach a leader as AlterSpec" };

/// Implements the service. A row under `on_leader` has a `Result` of the response and an [`Error`],
/// which goes into the response's `error`. A row under `as_is` has the result of the RPC itself.
macro_rules! service {
    (
        |$this:ident, $broker:ident, $request:ident|
        on_leader { $($rpc:ident($input:ident) -> $output:ident = $body:expr;)* }
        as_is { $($raw_rpc:ident($raw_input:ident) -> $raw_output:ident = $raw_body:expr;)* }
    ) => {
        #[tonic::async_trait]
        #[allow(unused_variables, reason = "a row uses only some of the three names")]
        impl Admin for LocalAdmin {
            $(async fn $rpc(&self, $request: Request<$input>) -> Result<Response<$output>, Status> {
                self.leading()?;
                let $this = self;
                let $broker = &self.broker;

                let result: Result<$output, Error> = async move { $body }.await;
                result.map(Response::new).or_else(|error| {
                    let mut response = $output::default();
                    response.error.replace(to_wire_error(&error)?);
                    Ok(Response::new(response))
                })
            })*

            $(async fn $raw_rpc(
                &self,
                $request: Request<$raw_input>,
            ) -> Result<Response<$raw_output>, Status> {
                let $this = self;
                let $broker = &self.broker;
                Ok(Response::new($raw_body))
            })*
        }
    };
}

service! {
    |this, broker, request|
    on_leader {
        alter_spec(AlterSpecRequest) -> AlterSpecResponse =
            specs::alter(broker, request.into_inner()).await;
        list_specs(ListSpecsRequest) -> ListSpecsResponse =
            specs::respond(broker, request.into_inner()).await;
        change(ChangeRequest) -> ChangeResponse = {
            let changed = changes::change(broker, request.into_inner(), deadline()).await?;
            Ok(ChangeResponse { error: None, absent: !changed })
        };
        list_attributes(ListAttributesRequest) -> ListAttributesResponse = {
            let attributes = lite::list_attributes(broker, request.into_inner()).await?;
            Ok(ListAttributesResponse { error: None, attributes })
        };

        put_topic(PutTopicRequest) -> PutTopicResponse = Err(ONLY_ALTER_SPEC);
        update_topic(UpdateTopicRequest) -> UpdateTopicResponse = Err(ONLY_ALTER_SPEC);
        list_topics(ListTopicsRequest) -> ListTopicsResponse =
            this.topics(Caller::of(&request).scope.topic).await;
        describe_topic(DescribeTopicRequest) -> DescribeTopicResponse =
            describe(broker, request.into_inner()).await;
        list_queue_configs(ListQueueConfigsRequest) -> ListQueueConfigsResponse =
            queues::list(broker, request.get_ref(), deadline()).await;
        list_lite_topics(ListLiteTopicsRequest) -> ListLiteTopicsResponse = {
            let subscriber = Caller::of(&request).scope.subscriber;
            lite::list_lite_topics(broker, request.into_inner(), subscriber).await
        };
        list_pending(ListPendingRequest) -> ListPendingResponse =
            broker.list_pending(deadline()).await;
        preview_retention(PreviewRetentionRequest) -> PreviewRetentionResponse =
            broker.retention.preview_retention(request.into_inner(), deadline()).await;
        preview_deletion(PreviewDeletionRequest) -> PreviewDeletionResponse = {
            let request = request.into_inner();
            match request.queues {
                Some(queues) => broker.unread_in_queues(&request.topic, queues, deadline()).await,
                None => broker.retention.preview_deletion(request, deadline()).await,
            }
        };

        list_groups(ListGroupsRequest) -> ListGroupsResponse =
            this.groups(Caller::of(&request).scope.group).await;
        put_group_options(PutGroupOptionsRequest) -> PutGroupOptionsResponse = {
            let options = request.into_inner().options.unwrap_or_default();
            if !options.deleted {
                return Err(ONLY_ALTER_SPEC);
            }

            let group = options.group.parse()?;
            broker.catalog.delete_group_settings(group, options.version, deadline()).await?;
            Ok(PutGroupOptionsResponse::default())
        };
        list_group_options(ListGroupOptionsRequest) -> ListGroupOptionsResponse =
            broker.catalog.list_group_options(&request.get_ref().group, deadline()).await;
        add_subscriptions(AddSubscriptionsRequest) -> AddSubscriptionsResponse = {
            queues::add_subscriptions(broker, request.into_inner(), deadline()).await?;
            Ok(AddSubscriptionsResponse::default())
        };
        list_subscriptions(ListSubscriptionsRequest) -> ListSubscriptionsResponse =
            subscriptions::list(broker, request.into_inner()).await;
        group_progress(GroupProgressRequest) -> GroupProgressResponse =
            this.progress(request.into_inner()).await;
        list_in_flight(ListInFlightRequest) -> ListInFlightResponse =
            this.in_flight(request.into_inner()).await;
        list_handovers(ListHandoversRequest) -> ListHandoversResponse =
            handovers::list(broker, request.into_inner()).await;

        scan_messages(ScanMessagesRequest) -> ScanMessagesResponse =
            messages::scan(broker, request.into_inner()).await;
        import_messages(ImportMessagesRequest) -> ImportMessagesResponse =
            messages::import(broker, request.into_inner()).await;
        read_pending(ReadPendingRequest) -> ReadPendingResponse =
            messages::read_pending(broker, request.into_inner()).await;
        track_message(TrackMessageRequest) -> TrackMessageResponse =
            this.track(request.into_inner()).await;
        track_retries(TrackRetriesRequest) -> TrackRetriesResponse =
            this.retries(request.into_inner()).await;
        query_traces(QueryTracesRequest) -> QueryTracesResponse =
            traces::query(broker, request.into_inner()).await;
        list_timers(ListTimersRequest) -> ListTimersResponse =
            this.timers(request.into_inner()).await;
        list_transactions(ListTransactionsRequest) -> ListTransactionsResponse =
            this.transactions(request.into_inner()).await;
        resolve_transaction(ResolveTransactionRequest) -> ResolveTransactionResponse = {
            let ResolveTransactionRequest { transaction_id, commit } = request.into_inner();
            let verdict = if commit { Verdict::Commit } else { Verdict::Rollback };
            broker.transactions.resolve_transaction(&transaction_id, verdict, deadline()).await?;
            Ok(ResolveTransactionResponse::default())
        };

        list_connections(ListConnectionsRequest) -> ListConnectionsResponse =
            Ok(connections::list(broker));
        describe_clients(DescribeClientsRequest) -> DescribeClientsResponse =
            monitoring::clients(broker, request.get_ref()).await;
        list_stats(ListStatsRequest) -> ListStatsResponse =
            stats::list(broker, request.into_inner()).await;
        get_traffic(GetTrafficRequest) -> GetTrafficResponse =
            monitoring::traffic(broker, request.get_ref());
        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse =
            Ok(this.transfer(request.get_ref().node_id).await);

        tier_status(TierStatusRequest) -> TierStatusResponse =
            tier::status(broker, request.into_inner()).await;
        verify_tier(VerifyTierRequest) -> VerifyTierResponse =
            tier::verify(broker, request.into_inner()).await;
        search_tier(SearchTierRequest) -> SearchTierResponse =
            this.search_objects(request.into_inner()).await;
        skip_tier_object(SkipTierObjectRequest) -> SkipTierObjectResponse =
            tier::skip(broker, request.into_inner()).await;
        adopt_tier_objects(AdoptTierObjectsRequest) -> AdoptTierObjectsResponse =
            tier::adopt(broker).await;
    }
    as_is {
        plan_operation(PlanOperationRequest) -> PlanOperationResponse = {
            this.leading()?;
            let PlanOperationRequest { operation, resume, .. } = request.into_inner();
            let outcome = operations::run(broker, operation, resume, true).await?;
            PlanOperationResponse { error: outcome.error.clone(), outcomes: vec![outcome] }
        };
        apply_operation(ApplyOperationRequest) -> ApplyOperationResponse = {
            this.leading()?;
            let ApplyOperationRequest { operation, resume } = request.into_inner();
            let outcome = operations::run(broker, operation, resume, false).await?;
            ApplyOperationResponse { error: outcome.error.clone(), outcomes: vec![outcome] }
        };
        query_messages(QueryMessagesRequest) -> QueryMessagesResponse =
            this.measured_query(request.into_inner()).await?;
        list_quotas(ListQuotasRequest) -> ListQuotasResponse = this.quotas().await?;

        change_membership(ChangeMembershipRequest) -> ChangeMembershipResponse = {
            this.leading()?;
            let changed = membership::change(broker, request.into_inner()).await;
            changed.map_err(|membership::NotLeaderError| this.not_leader())?
        };
        raft_status(RaftStatusRequest) -> RaftStatusResponse = {
            this.leading()?;
            membership::status(broker).ok_or_else(|| this.not_leader())?
        };
        cluster_status(ClusterStatusRequest) -> ClusterStatusResponse = {
            let group = this.status(Caller::of(&request).listener);
            ClusterStatusResponse { error: None, groups: vec![group] }
        };
        digest(DigestRequest) -> DigestResponse = {
            let (applied_index, digest) = broker.view().digest();
            let node_id = broker.replica.group.status().node_id.0;
            DigestResponse { broker_name: broker.name().to_string(), node_id, applied_index, digest }
        };
        drain(DrainRequest) -> DrainResponse = membership::drain(broker, request.into_inner()).await;
        broker_stats(BrokerStatsRequest) -> BrokerStatsResponse = node::stats(broker);
        describe_replicas(DescribeReplicasRequest) -> DescribeReplicasResponse =
            node::describe(broker);
        get_config(GetConfigRequest) -> GetConfigResponse = node::config(broker);
        make_snapshot(MakeSnapshotRequest) -> MakeSnapshotResponse =
            node::make_snapshot(broker, request.into_inner()).await;
    }
}

impl LocalAdmin {
    async fn topics(&self, only: Option<Topic>) -> Result<ListTopicsResponse, Error> {
        let selected = self.broker.catalog.select_topics(only, deadline()).await?;

        let mut response = ListTopicsResponse::default();
        for (topic, config) in &selected {
            response.topics.push(self.broker.view().read(|state| topic_info(state, topic, config)));
        }
        Ok(response)
    }

    async fn groups(&self, only: Option<ConsumerGroup>) -> Result<ListGroupsResponse, Error> {
        let catalog = &self.broker.catalog;
        let found = match only {
            Some(only) => Vec::from_iter(catalog.find_group(only, deadline()).await?),
            None => catalog.list_groups(deadline()).await?,
        };

        let to_wire = |(group, config)| {
            self.broker.view().read(|state| groups::to_wire(state, &group, config))
        };
        Ok(ListGroupsResponse { error: None, groups: found.into_iter().map(to_wire).collect() })
    }

    async fn progress(
        &self,
        request: GroupProgressRequest,
    ) -> Result<GroupProgressResponse, Error> {
        let group: ConsumerGroup = request.group.parse()?;
        let topic = (!request.topic.is_empty()).then(|| request.topic.parse()).transpose()?;
        let backlogs = self.broker.queries.backlog(&group, topic.as_ref(), deadline()).await?;

        let name = self.broker.name();
        let queues =
            backlogs.iter().map(|(topic, backlog)| queries::progress(name, topic, backlog));
        Ok(GroupProgressResponse { error: None, queues: queues.collect() })
    }

    async fn quotas(&self) -> Result<ListQuotasResponse, Status> {
        let versioned = |(of, quota)| {
            let version = self.broker.view().setting_version(&SettingKey::quota(&of));
            changes::quota(of, quota, version)
        };

        let mut response = ListQuotasResponse::default();
        match self.broker.quotas.list_quotas(deadline()).await {
            Ok(quotas) => response.quotas = quotas.into_iter().map(versioned).collect(),
            Err(error) => response.error = Some(to_wire_error(&error)?),
        }
        Ok(response)
    }

    async fn measured_query(
        &self,
        request: QueryMessagesRequest,
    ) -> Result<QueryMessagesResponse, Status> {
        let start = Instant::now();
        let mut response = QueryMessagesResponse::default();
        match self.query(request).await {
            Ok(found) => response = found,
            Err(error) => response.error = Some(to_wire_error(&error)?),
        }

        let code = crate::api::status::query_code(response.error.is_some());
        self.broker.replica.metrics.rpc_completed(Rpc::Query, code, start.elapsed());
        Ok(response)
    }

    /// A `node_id` of 0 stands for the most advanced follower.
    async fn transfer(&self, node_id: u64) -> TransferLeaderResponse {
        self.broker.traffic.record_traffic().await;

        match self.broker.replica.group.pin_leader((node_id > 0).then_some(NodeId(node_id))).await {
            Ok(leader) => TransferLeaderResponse { error: None, leader_id: leader.0 },
            Err(error) => {
                let error = WireError::new(Fate::NotDone, Cause::Unspecified, error.to_string());
                TransferLeaderResponse { error: Some(error), leader_id: 0 }
            }
        }
    }
}

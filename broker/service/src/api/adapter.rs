//! The broker's implementation of [`Local`], which the gateway in this process calls.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::local::pull::{ClassicPull, LocalPull};
use gateway_core::{Caller, LeaderError, Local, PullStream, ReceiveStream, TopicRoute};
use proto::admin::{
    ListGroupOptionsRequest, ListGroupOptionsResponse, ListQueueConfigsRequest,
    ListQueueConfigsResponse,
};
use proto::hop_rpc::{Reader, ReportDenialsRequest, RoundResult, SendBatch};
use proto::session::GroupSettings;
use proto::v2::{
    AckMessageRequest, AckMessageResponse, ChangeInvisibleDurationRequest,
    ChangeInvisibleDurationResponse, EndTransactionRequest, EndTransactionResponse,
    FilterExpression, ForwardMessageToDeadLetterQueueRequest,
    ForwardMessageToDeadLetterQueueResponse, GetOffsetRequest, GetOffsetResponse,
    PullMessageRequest, QueryOffsetRequest, QueryOffsetResponse, RecallMessageRequest,
    RecallMessageResponse, ReceiveMessageRequest, SendMessageResponse, SyncLiteSubscriptionRequest,
    SyncLiteSubscriptionResponse, UpdateOffsetRequest, UpdateOffsetResponse,
};
use proto::{
    BrokerName, ClientId, ConsumerGroup, Queue, QueueOffset, SendMessageRequest, Topic, classic,
};

use super::admin::queues;
use super::classic_sends;
use super::local_pull::BrokerPull;
use super::status::leader_error;
use crate::monitoring::Rpc;
use crate::monitoring::guards::Guard;
use crate::operations::{Broker, route};
use crate::replica::LOOKUP_TIMEOUT;
use crate::replica::guards::Consumer;
use crate::replica::incidents::{Cause, Incident};

/// Serves the requests of gRPC and classic clients, from this node's gateway and from other nodes.
#[derive(Debug, Clone)]
pub struct BrokerAdapter {
    pub broker: Arc<Broker>,
}

impl BrokerAdapter {
    /// Creates the adapter for `broker`.
    pub fn new(broker: Arc<Broker>) -> Self {
        BrokerAdapter { broker }
    }

    /// Records an RPC that began at `start`. A call that is returned to the gateway has code 0.
    pub(crate) fn count<T>(
        &self,
        rpc: Rpc,
        start: Instant,
        response: &Result<T, LeaderError>,
        status: impl Fn(&T) -> Option<i32>,
    ) {
        let code = response.as_ref().ok().and_then(status).unwrap_or_default();
        self.broker.replica.metrics.rpc_completed(rpc, code, start.elapsed());
    }
}

#[tonic::async_trait]
impl Local for BrokerAdapter {
    fn broker_name(&self) -> Option<&BrokerName> {
        Some(self.broker.name())
    }

    async fn send_message(
        &self,
        caller: &Caller,
        request: SendMessageRequest,
    ) -> Result<SendMessageResponse, LeaderError> {
        let start = Instant::now();
        let response = self.send(caller, request).await;
        self.count(Rpc::Send, start, &response, |a| a.status.as_ref().map(|s| s.code));
        response
    }

    async fn receive_message(
        &self,
        caller: &Caller,
        request: ReceiveMessageRequest,
    ) -> Result<ReceiveStream, LeaderError> {
        self.receive(caller, request)
    }

    async fn ack_message(
        &self,
        caller: &Caller,
        request: AckMessageRequest,
    ) -> Result<AckMessageResponse, LeaderError> {
        let start = Instant::now();
        let response = self.ack(caller, request).await;
        self.count(Rpc::Ack, start, &response, |a| a.status.as_ref().map(|s| s.code));
        response
    }

    async fn change_invisible_duration(
        &self,
        caller: &Caller,
        request: ChangeInvisibleDurationRequest,
    ) -> Result<ChangeInvisibleDurationResponse, LeaderError> {
        let start = Instant::now();
        let response = self.change_invisible(caller, request).await;
        self.count(Rpc::ChangeInvisible, start, &response, |a| a.status.as_ref().map(|s| s.code));
        response
    }

    async fn pull_message(
        &self,
        caller: &Caller,
        request: PullMessageRequest,
    ) -> Result<PullStream, LeaderError> {
        self.pull(caller, &request)
    }

    async fn update_offset(
        &self,
        caller: &Caller,
        request: UpdateOffsetRequest,
    ) -> Result<UpdateOffsetResponse, LeaderError> {
        let start = Instant::now();
        let response = self.update(caller, request).await;
        self.count(Rpc::UpdateOffset, start, &response, |a| a.status.as_ref().map(|s| s.code));
        response
    }

    async fn get_offset(
        &self,
        caller: &Caller,
        request: GetOffsetRequest,
    ) -> Result<GetOffsetResponse, LeaderError> {
        self.committed(caller, request).await
    }

    async fn query_offset(
        &self,
        caller: &Caller,
        request: QueryOffsetRequest,
    ) -> Result<QueryOffsetResponse, LeaderError> {
        self.find_offset(caller, request).await
    }

    async fn group_members(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Vec<ClientId>, LeaderError> {
        self.broker.clients.pull_members(group, topic).await.map_err(|error| leader_error(&error))
    }

    async fn recall_message(
        &self,
        caller: &Caller,
        request: RecallMessageRequest,
    ) -> Result<RecallMessageResponse, LeaderError> {
        self.recall(caller, request).await
    }

    async fn end_transaction(
        &self,
        caller: &Caller,
        request: EndTransactionRequest,
    ) -> Result<EndTransactionResponse, LeaderError> {
        self.end(caller, request).await
    }

    async fn forward_message_to_dead_letter_queue(
        &self,
        caller: &Caller,
        request: ForwardMessageToDeadLetterQueueRequest,
    ) -> Result<ForwardMessageToDeadLetterQueueResponse, LeaderError> {
        let start = Instant::now();
        let response = self.forward_to_dead_letter_queue(caller, request).await;
        self.count(Rpc::ForwardToDeadLetterQueue, start, &response, |a| {
            a.status.as_ref().map(|s| s.code)
        });
        response
    }

    async fn describe_topic(
        &self,
        topic: &Topic,
        create: bool,
    ) -> Result<Option<TopicRoute>, LeaderError> {
        self.broker.replica.leading().map_err(|error| leader_error(&error))?;
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        let found = if create {
            self.broker.catalog.find_topic(topic, deadline).await
        } else {
            self.broker.catalog.look_up_topic(topic, deadline).await
        };
        match found {
            Ok(config) => Ok(config.map(|config| route(topic.clone(), config))),
            Err(error) => Err(leader_error(&error)),
        }
    }

    async fn sync_lite_subscription(
        &self,
        caller: &Caller,
        request: SyncLiteSubscriptionRequest,
    ) -> Result<SyncLiteSubscriptionResponse, LeaderError> {
        self.sync_lite(caller, request).await
    }

    async fn classic(
        &self,
        caller: &Caller,
        request: classic::Request,
        reader: Reader,
    ) -> Result<classic::Response, LeaderError> {
        // A poll of this node's own client has its share already.
        let _share = match caller.hop.then(|| self.poll_share(caller, &request)).transpose() {
            Ok(share) => share,
            Err(status) => {
                return Ok(classic::Response { status: Some(status), ..Default::default() });
            }
        };
        self.run_classic(caller, request, reader).await
    }

    fn stores_rounds(&self) -> bool {
        self.broker.replica.is_leader()
    }

    fn stores_at_once(&self, queue: &Queue) -> bool {
        classic_sends::stores_at_once(&self.broker, queue)
    }

    async fn store_round(&self, batches: Vec<SendBatch>, deadline: Instant) -> RoundResult {
        classic_sends::store_round(&self.broker, batches, deadline).await
    }

    fn append_pipeline(&self) -> Option<(usize, Duration)> {
        self.broker.replica.group.pipeline()
    }

    fn begin_classic_pull(
        &self,
        request: &ClassicPull,
        subscription: &dyn Fn() -> Option<FilterExpression>,
    ) -> Option<Box<dyn LocalPull>> {
        let state = self.broker.pull.begin_classic_pull(request, subscription)?;
        Some(Box::new(BrokerPull::new(Arc::clone(&self.broker), state)))
    }

    fn defer_commit(&self, request: &ClassicPull, offset: QueueOffset) -> bool {
        self.broker.offsets.defer_commit(&request.group, &request.queue, offset, &request.reader)
    }

    async fn report_pulls(&self, deadline: Instant) {
        let reads = &self.broker.replica.replica_reads;
        if !self.broker.replica.is_leader() && reads.is_fresh() {
            reads.confirm(reads.next_round(), deadline).await;
        }
    }

    fn is_committed(&self, group: &ConsumerGroup, queue: &Queue, offset: QueueOffset) -> bool {
        self.broker.replica.replica_reads.note_use();
        self.broker.offsets.recent_offset(group, queue) == Some(offset)
    }

    fn forces_rebalances(&self) -> bool {
        self.broker.replica.is_on(Guard::LostPulls)
    }

    fn note_forced_rebalance(&self, group: &ConsumerGroup, client: &str, reason: &str) {
        let client = client.parse().ok();
        let consumer = Consumer { group, topic: None, client: client.as_ref() };
        self.broker.replica.report_guard(Guard::LostPulls, consumer, &reason);
    }

    fn note_denials(&self, request: ReportDenialsRequest) -> Result<(), LeaderError> {
        self.leads(&request.broker_name)?;

        for denial in request.denials {
            let Ok(group) = denial.group.parse() else { continue };
            let incident = Incident::new(Cause::MissingPermission, None, Some(&denial.caller));
            self.broker.replica.incidents.note(&group, incident, &denial.permission);
        }
        Ok(())
    }

    async fn group_options(
        &self,
        request: ListGroupOptionsRequest,
    ) -> Result<ListGroupOptionsResponse, LeaderError> {
        self.broker.replica.leading().map_err(|error| leader_error(&error))?;
        let listed =
            self.broker.catalog.list_group_options(&request.group, Instant::now() + LOOKUP_TIMEOUT);
        listed.await.map_err(|error| leader_error(&error))
    }

    async fn queue_configs(
        &self,
        request: ListQueueConfigsRequest,
    ) -> Result<ListQueueConfigsResponse, LeaderError> {
        self.broker.replica.leading().map_err(|error| leader_error(&error))?;
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        queues::list(&self.broker, &request, deadline).await.map_err(|error| leader_error(&error))
    }

    async fn group_settings(&self, group: &ConsumerGroup) -> Result<GroupSettings, LeaderError> {
        self.broker.replica.leading().map_err(|error| leader_error(&error))?;
        Ok(self.broker.catalog.group_settings(group))
    }
}

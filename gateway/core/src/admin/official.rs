//! `apache.rocketmq.v2.Admin`: RocketMQ's admin API, translated to ours.

use std::{collections::HashMap, fmt, sync::Arc};

use proto::{
    ConsumerGroup, InvalidName, Timestamp, Topic,
    admin::{
        self, DescribeTopicRequest, GroupProgressRequest, GroupSubscription,
        ListConnectionsRequest, ListSubscriptionsRequest, QueryMessagesRequest, QueueChoice,
        QueueProgress, ResetOffsets, admin_server::Admin as RaftMqAdmin, operation::Kind,
        query_messages_request::By, reset_offsets::To,
    },
    hop,
    v2::{
        ChangeLogLevelRequest, ChangeLogLevelResponse, ClientInfo,
        DescribeGroupAccumulationRequest, DescribeGroupAccumulationResponse,
        DescribeSubscriptionRequest, DescribeSubscriptionResponse, DescribeTopicStatusRequest,
        DescribeTopicStatusResponse, ListConsumerConnectionRequest, ListConsumerConnectionResponse,
        ListMessageRequest, ListMessageResponse, ListSubscriptionRequest, ListSubscriptionResponse,
        MessageModel, MessageType, ResetGroupOffsetRequest, ResetGroupOffsetResponse,
        admin_server::{Admin, AdminServer},
        describe_group_accumulation_response::GroupAccumulation,
        list_message_request::SearchKey,
    },
};
use serde_json::json;
use tonic::{Request, Response, Status};

use super::{audit::Record, fanout::rejected, official_subscriptions};
use crate::{
    LogLevel,
    namespace::resolved,
    status::{self, Refusal},
};

/// RocketMQ's attribute for a topic's message type, and its value for mixed types.
const MESSAGE_TYPE: &str = "message.type";
const MIXED: &str = "MIXED";

/// Serves consoles that use RocketMQ's admin API.
pub(crate) struct OfficialAdmin<A> {
    ours: Arc<A>,
    log: LogLevel,
}

impl<A: RaftMqAdmin> OfficialAdmin<A> {
    /// Delegates to `ours`, except for the log level, which belongs to this process.
    pub(crate) fn new(ours: Arc<A>, log: LogLevel) -> Self {
        Self { ours, log }
    }

    /// Wraps this in a tonic service.
    pub(crate) fn into_service(self) -> AdminServer<Self> {
        AdminServer::new(self)
    }

    async fn topic_status(
        &self,
        request: Request<DescribeTopicStatusRequest>,
    ) -> Result<DescribeTopicStatusResponse, CallError> {
        let params = request.get_ref();
        reject_deployment(params.deployment_name.as_deref())?;
        let topic = Topic::from_resource(params.topic.as_ref())?.to_string();
        let ours = admin_request(&request, DescribeTopicRequest { topic });
        let found = self.ours.describe_topic(ours).await?.into_inner();
        check_error(found.error)?;
        let config = found.topic.and_then(|topic| topic.config).unwrap_or_default();
        let accepted: Vec<MessageType> =
            config.accepts.iter().filter_map(|kind| MessageType::try_from(*kind).ok()).collect();
        let (kind, name) = match accepted[..] {
            [one] => (one, one.as_str_name()),
            _ => (MessageType::Unspecified, MIXED),
        };
        Ok(DescribeTopicStatusResponse {
            status: Some(status::ok()),
            topic_message_type: kind.into(),
            tags: HashMap::from([(MESSAGE_TYPE.to_owned(), name.to_owned())]),
            ..Default::default()
        })
    }

    async fn subscriptions(
        &self,
        request: Request<ListSubscriptionRequest>,
    ) -> Result<Vec<GroupSubscription>, CallError> {
        let params = request.get_ref();
        reject_deployment(params.deployment_name.as_deref())?;
        let mut selection = ListSubscriptionsRequest::default();
        if let Some(topic) = params.topic.as_ref().filter(|topic| !topic.name.is_empty()) {
            selection.topic = Topic::from_resource(Some(topic))?.to_string();
        }
        if let Some(group) = params.group.as_ref().filter(|group| !group.name.is_empty()) {
            selection.group = ConsumerGroup::from_resource(Some(group))?.to_string();
        }

        let ours = admin_request(&request, selection);
        let found = self.ours.list_subscriptions(ours).await?.into_inner();
        check_error(found.error)?;
        Ok(found.subscriptions)
    }

    async fn accumulation(
        &self,
        request: Request<DescribeGroupAccumulationRequest>,
    ) -> Result<DescribeGroupAccumulationResponse, CallError> {
        let params = request.get_ref();
        reject_deployment(params.deployment_name.as_deref())?;
        reject_lite_topic(params.lite_topic.as_deref())?;
        let group = ConsumerGroup::from_resource(params.group.as_ref())?.to_string();
        let topics = params.topics.iter().map(|topic| Topic::from_resource(Some(topic)));
        let topics = topics.collect::<Result<Vec<Topic>, InvalidName>>()?;
        let ours = admin_request(&request, GroupProgressRequest { group, topic: String::new() });
        let progress = self.ours.group_progress(ours).await?.into_inner();
        check_error(progress.error)?;
        let all = &progress.queues;
        let of = |topic: &Topic| {
            let topic = topic.to_string();
            (topic.clone(), sum(all.iter().filter(|queue| queue.topic == topic)))
        };
        Ok(DescribeGroupAccumulationResponse {
            status: Some(status::ok()),
            accumulation: Some(sum(all.iter())),
            topic_accumulation: topics.iter().map(of).collect(),
            ..Default::default()
        })
    }

    async fn consumers(
        &self,
        request: Request<ListConsumerConnectionRequest>,
    ) -> Result<ListConsumerConnectionResponse, CallError> {
        let params = request.get_ref();
        reject_deployment(params.deployment_name.as_deref())?;
        reject_lite_topic(params.lite_topic.as_deref())?;
        let group = ConsumerGroup::from_resource(params.group.as_ref())?;
        let topic = params.topic.as_ref().map(|topic| Topic::from_resource(Some(topic)));
        let topic = topic.transpose()?;
        let ours = admin_request(&request, ListConnectionsRequest {});
        let all = self.ours.list_connections(ours).await?.into_inner();
        check_error(all.error)?;
        let wanted = |client: &admin::Connection| {
            let reads = |topic: &Topic| client.topics.contains_key(topic.as_str());
            client.group == group.as_str() && topic.as_ref().is_none_or(reads)
        };
        let client_info = all.connections.into_iter().filter(wanted).map(client_info).collect();
        Ok(ListConsumerConnectionResponse { status: Some(status::ok()), client_info })
    }

    async fn reset(
        &self,
        request: Request<ResetGroupOffsetRequest>,
    ) -> Result<ResetGroupOffsetResponse, CallError> {
        let params = request.get_ref();
        reject_deployment(params.deployment_name.as_deref())?;
        let time = params.reset_timestamp.as_ref().ok_or_else(|| missing("the time"))?;
        let reset = ResetOffsets {
            group: ConsumerGroup::from_resource(params.group.as_ref())?.to_string(),
            topic: Topic::from_resource(params.topic.as_ref())?.to_string(),
            to: Some(To::TimeMs(Timestamp::from(time).0)),
            ..Default::default()
        };
        let ours = admin_request(&request, Kind::ResetOffsets(reset).into());
        check_error(self.ours.apply_operation(ours).await?.into_inner().error)?;
        Ok(ResetGroupOffsetResponse { status: Some(status::ok()) })
    }

    async fn messages(
        &self,
        request: Request<ListMessageRequest>,
    ) -> Result<ListMessageResponse, CallError> {
        let ours = admin_request(&request, query(request.get_ref())?);
        let found = self.ours.query_messages(ours).await?.into_inner();
        check_error(found.error)?;
        let mut status = status::ok();
        if found.truncated {
            status.message = "there may be more: narrow the time range".to_owned();
        }
        let messages = found.messages.into_iter().filter_map(|found| found.message).collect();
        Ok(ListMessageResponse { status: Some(status), messages, scroll_id: String::new() })
    }
}

/// Why a call failed.
enum CallError {
    /// Reported in the status field of the response.
    Payload(proto::v2::Status),
    /// Reported as a gRPC error.
    Grpc(Status),
}

impl From<admin::Error> for CallError {
    fn from(error: admin::Error) -> Self {
        Self::Payload(status::of_admin(&error))
    }
}

impl From<InvalidName> for CallError {
    fn from(error: InvalidName) -> Self {
        Self::Payload(Refusal::from(error).to_payload())
    }
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        Self::Grpc(status)
    }
}

fn respond<T>(
    result: Result<T, CallError>,
    from_status: impl FnOnce(Option<proto::v2::Status>) -> T,
) -> Result<Response<T>, Status> {
    match result {
        Ok(response) => Ok(Response::new(response)),
        Err(CallError::Payload(status)) => Ok(Response::new(from_status(Some(status)))),
        Err(CallError::Grpc(status)) => Err(status),
    }
}

/// Builds a request to our admin API for the same caller. Nodes never forward this protocol, so the
/// hop header is removed.
fn admin_request<T, U>(request: &Request<T>, message: U) -> Request<U> {
    let mut ours = Request::new(message);
    *ours.metadata_mut() = request.metadata().clone();
    *ours.extensions_mut() = request.extensions().clone();
    ours.metadata_mut().remove(hop::HOP);
    ours
}

fn check_error(error: Option<admin::Error>) -> Result<(), CallError> {
    error.map_or(Ok(()), |error| Err(error.into()))
}

/// Rejects a deployment name instead of ignoring it: it could refer to another cluster.
fn reject_deployment(name: Option<&str>) -> Result<(), CallError> {
    match name {
        None | Some("") => Ok(()),
        Some(name) => {
            Err(rejected(format!("no deployment {name:?}: there is one, without a name")).into())
        }
    }
}

fn reject_lite_topic(name: Option<&str>) -> Result<(), CallError> {
    match name {
        None | Some("") => Ok(()),
        Some(name) => Err(rejected(format!(
            "this call does not select lite topic {name:?}; use mqadmin listLiteTopics"
        ))
        .into()),
    }
}

fn missing(what: &str) -> CallError {
    rejected(format!("{what} is missing")).into()
}

fn sum<'a>(queues: impl Iterator<Item = &'a QueueProgress>) -> GroupAccumulation {
    let count = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    let mut all = GroupAccumulation::default();
    for queue in queues {
        all.inflight_messages += count(queue.lasting);
        all.ready_messages += count(queue.ready);
        all.accumulation += count(queue.lasting + queue.ready);
        all.last_consume_timestamp = all.last_consume_timestamp.max(count(queue.last_consumed_ms));
    }
    all
}

fn client_info(client: admin::Connection) -> ClientInfo {
    ClientInfo {
        client_id: client.client_id,
        version: client.version,
        language: client.language,
        hostname: String::new(),
        egress_ip: client.address,
        message_model: MessageModel::Clustering.into(),
    }
}

fn query(params: &ListMessageRequest) -> Result<QueryMessagesRequest, CallError> {
    reject_deployment(params.deployment_name.as_deref())?;
    let pages = params.page_num.or(params.page_size).is_some();
    if pages || params.scroll_id.as_ref().is_some_and(|id| !id.is_empty()) {
        return Err(rejected("paging is not supported: narrow the time range".to_owned()).into());
    }
    let number = |number: i32, what: &str| {
        u32::try_from(number).map_err(|_| CallError::from(rejected(format!("{what} is negative"))))
    };
    let queue_id = params.queue_id.map(|id| number(id, "the queue")).transpose()?;
    let by = match &params.search_key {
        Some(SearchKey::MessageId(id)) => By::MessageId(id.clone()),
        Some(SearchKey::MessageKey(key)) => By::Key(key.clone()),
        Some(SearchKey::Subscription(_)) => {
            return Err(rejected("messages are not looked up by subscription".to_owned()).into());
        }
        Some(SearchKey::LiteTopic(name)) => {
            reject_lite_topic(Some(name))?;
            return Err(missing("the lite topic"));
        }
        None => By::Any(QueueChoice { queue_id }),
    };
    let ms = |time: &prost_types::Timestamp| Timestamp::from(time).0;
    Ok(QueryMessagesRequest {
        topic: Topic::from_resource(params.topic.as_ref())?.to_string(),
        broker_name: params.broker_name.clone().unwrap_or_default(),
        by: Some(by),
        from_ms: params.begin_timestamp.as_ref().map_or(0, ms),
        until_ms: params.end_timestamp.as_ref().map_or(0, |end| ms(end).saturating_add(1)),
        max: number(params.max_message_nums, "the number of messages")?,
        ..Default::default()
    })
}

#[tonic::async_trait]
impl<A: RaftMqAdmin> Admin for OfficialAdmin<A> {
    async fn change_log_level(
        &self,
        request: Request<ChangeLogLevelRequest>,
    ) -> Result<Response<ChangeLogLevelResponse>, Status> {
        let resource = "Setting:tracing.filter".to_owned();
        let mut record = Record::of(&request, "Admin/ChangeLogLevel", "ChangeLogLevel", resource);
        record.old = Some(json!({ "value": self.log.filter() }));
        let result = self.log.handle(request.into_inner());
        record.new = Some(json!({ "value": self.log.filter() }));
        match &result {
            Ok(_) => record.end(None),
            Err(status) => record.end_with_status(status),
        }
        result.map(Response::new)
    }

    async fn describe_topic_status(
        &self,
        request: Request<DescribeTopicStatusRequest>,
    ) -> Result<Response<DescribeTopicStatusResponse>, Status> {
        let from_status = |status| DescribeTopicStatusResponse { status, ..Default::default() };
        respond(self.topic_status(resolved(request)).await, from_status)
    }

    async fn list_subscription(
        &self,
        request: Request<ListSubscriptionRequest>,
    ) -> Result<Response<ListSubscriptionResponse>, Status> {
        let found = self.subscriptions(resolved(request)).await;
        let response = found.map(|found| ListSubscriptionResponse {
            status: Some(status::ok()),
            subscription_info: found.iter().map(official_subscriptions::summary).collect(),
        });
        respond(response, |status| ListSubscriptionResponse { status, ..Default::default() })
    }

    async fn describe_subscription(
        &self,
        request: Request<DescribeSubscriptionRequest>,
    ) -> Result<Response<DescribeSubscriptionResponse>, Status> {
        let request =
            request.map(|DescribeSubscriptionRequest { deployment_name, topic, group }| {
                ListSubscriptionRequest { deployment_name, topic, group }
            });
        let found = self.subscriptions(resolved(request)).await;
        let response = found.map(|found| DescribeSubscriptionResponse {
            status: Some(status::ok()),
            client_subscription_info: found
                .iter()
                .flat_map(official_subscriptions::by_client)
                .collect(),
        });
        respond(response, |status| DescribeSubscriptionResponse { status, ..Default::default() })
    }

    async fn describe_group_accumulation(
        &self,
        request: Request<DescribeGroupAccumulationRequest>,
    ) -> Result<Response<DescribeGroupAccumulationResponse>, Status> {
        let from_status =
            |status| DescribeGroupAccumulationResponse { status, ..Default::default() };
        respond(self.accumulation(resolved(request)).await, from_status)
    }

    async fn list_consumer_connection(
        &self,
        request: Request<ListConsumerConnectionRequest>,
    ) -> Result<Response<ListConsumerConnectionResponse>, Status> {
        let from_status = |status| ListConsumerConnectionResponse { status, ..Default::default() };
        respond(self.consumers(resolved(request)).await, from_status)
    }

    async fn reset_group_offset(
        &self,
        request: Request<ResetGroupOffsetRequest>,
    ) -> Result<Response<ResetGroupOffsetResponse>, Status> {
        respond(self.reset(resolved(request)).await, |status| ResetGroupOffsetResponse { status })
    }

    async fn query_message(
        &self,
        request: Request<ListMessageRequest>,
    ) -> Result<Response<ListMessageResponse>, Status> {
        let from_status = |status| ListMessageResponse { status, ..Default::default() };
        respond(self.messages(resolved(request)).await, from_status)
    }
}

impl<A> fmt::Debug for OfficialAdmin<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OfficialAdmin").field("log", &self.log).finish_non_exhaustive()
    }
}

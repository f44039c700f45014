//! The operations that go to a leader, each with a local and a remote implementation.

pub mod classic;
pub mod group_options;
pub(crate) mod offsets;
pub(crate) mod queues;

use std::{error::Error, future::Future, sync::Arc, time::Duration};

use proto::{
    BrokerName, ConsumerGroup, SendMessageRequest, Topic, hop,
    limits::{GRPC_BYTES, LONG_POLL_MIN, LONG_POLL_SLACK},
    session::{
        DescribeGroupRequest, DescribeTopicRequest, GroupSettings, sessions_client::SessionsClient,
    },
    v2::{self, messaging_service_client::MessagingServiceClient},
};
use tonic::{Code, ConnectError, Request, Status, transport::Channel};

use crate::{
    Caller, LeaderError, Local, ReceiveStream, TopicRoute,
    capacity::account::Account,
    forward::{
        channels::{Connection, Lane},
        delivery_reports::DeliveryReports,
        poll_response::{Origin, buffer, status_only},
        receive_stream::{ReceiveCall, TrackedStream},
        retry::Failure,
    },
    status::{Overload, Refusal},
};

/// One kind of request to a leader.
pub trait Operation: Send + Sync + 'static {
    type Request: Clone + Send + Sync + 'static;
    type Response: Send + 'static;
    const LANE: Lane;
    /// Whether it counts as a forwarded request.
    const IS_FOR_CLIENT: bool = true;

    /// How long before the caller's deadline a response must arrive to be useful.
    const MARGIN: Duration = Duration::from_millis(150);

    /// For a long poll: builds the response that refuses it because too many are forwarded.
    fn polling_full(_request: &Self::Request) -> Option<impl FnOnce() -> Self::Response> {
        None::<fn() -> Self::Response>
    }

    /// Adapts the request for a retry, which has less time left than the first attempt.
    fn adapt_for_retry(_request: &mut Self::Request, _left: Duration) {}

    /// Maps the error when no leader was reached, given the remaining and the total time.
    fn final_error(refusal: Refusal, _left: Duration, _whole: Duration) -> Refusal {
        refusal
    }

    /// Whether the response only reports that the leader cannot take the request now, which says
    /// nothing about an earlier attempt.
    fn is_busy(_answer: &Self::Response) -> bool {
        false
    }

    /// Adjusts the response to a retry when an earlier attempt may have been applied, and may be
    /// the cause of a rejection.
    fn mark_unconfirmed(response: Self::Response) -> Self::Response {
        response
    }

    /// Runs the operation on this node.
    fn local(
        local: &dyn Local,
        caller: &Caller,
        request: Self::Request,
    ) -> impl Future<Output = Result<Self::Response, Failure>> + Send;

    /// Runs the operation over a dedicated stream of the connection; `None` if it needs its own
    /// call. Only used for idempotent requests.
    fn streamed(
        _connection: &Connection,
        _caller: &Caller,
        _group: &BrokerName,
        _request: &Self::Request,
    ) -> impl Future<Output = Option<Result<Self::Response, Status>>> + Send {
        std::future::ready(None)
    }

    /// Runs the operation on a remote node.
    fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send;
}

fn messaging(channel: Channel) -> MessagingServiceClient<Channel> {
    MessagingServiceClient::new(channel).max_decoding_message_size(GRPC_BYTES)
}

fn sessions(channel: Channel) -> SessionsClient<Channel> {
    SessionsClient::new(channel).max_decoding_message_size(GRPC_BYTES)
}

impl From<LeaderError> for Failure {
    fn from(error: LeaderError) -> Self {
        match error {
            LeaderError::NotLeader { leader } => Self::NotDone { leader },
            LeaderError::NotDone => Self::NotDone { leader: None },
            LeaderError::Unknown => Self::Unknown,
        }
    }
}

/// Derives the outcome of a request from its gRPC error.
pub(crate) fn classify(status: &Status) -> Failure {
    match hop::outcome(status) {
        Some(hop::Outcome::NotDone) => {
            return Failure::NotDone { leader: hop::leader(status).map(str::to_owned) };
        }
        Some(hop::Outcome::Unknown) => return Failure::Unknown,
        None => {}
    }
    if caused_by_connect(status) {
        return Failure::NotSent;
    }
    let transport = status.source().is_some();
    match status.code() {
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded | Code::Aborted => {
            Failure::Broken
        }
        _ if transport => Failure::Broken,
        Code::Unauthenticated => Failure::Unauthenticated { message: status.message().to_owned() },
        Code::Unimplemented => Failure::Unimplemented,
        _ => Failure::Fatal { message: format!("{:?}: {}", status.code(), status.message()) },
    }
}

fn caused_by_connect(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Defines a unary RPC of the official protocol that [`Local`] implements under the same name.
macro_rules! unary {
    ($name:ident, $rpc:ident, $request:ty, $response:ty $(, $more:item)?) => {
        #[derive(Debug)]
        pub(crate) struct $name;

        impl Operation for $name {
            type Request = $request;
            type Response = $response;
            const LANE: Lane = Lane::Unary;

            $($more)?

            fn is_busy(response: &Self::Response) -> bool {
                crate::status::is_busy(response.status.as_ref())
            }

            async fn local(
                local: &dyn Local,
                caller: &Caller,
                request: Self::Request,
            ) -> Result<Self::Response, Failure> {
                Ok(local.$rpc(caller, request).await?)
            }

            async fn remote(
                channel: Channel,
                request: Request<Self::Request>,
            ) -> Result<Self::Response, Status> {
                Ok(messaging(channel).$rpc(request).await?.into_inner())
            }
        }
    };
}
use unary;

unary!(
    SendMessage,
    send_message,
    SendMessageRequest,
    v2::SendMessageResponse,
    async fn streamed(
        connection: &Connection,
        caller: &Caller,
        group: &BrokerName,
        request: &Self::Request,
    ) -> Option<Result<Self::Response, Status>> {
        connection.sends.call(&connection.channel, caller, group, request).await
    }
);
unary!(
    AckMessage,
    ack_message,
    v2::AckMessageRequest,
    v2::AckMessageResponse,
    async fn streamed(
        connection: &Connection,
        caller: &Caller,
        group: &BrokerName,
        request: &Self::Request,
    ) -> Option<Result<Self::Response, Status>> {
        connection.acks.call(&connection.channel, caller, group, request).await
    }
);
unary!(
    ChangeInvisibleDuration,
    change_invisible_duration,
    v2::ChangeInvisibleDurationRequest,
    v2::ChangeInvisibleDurationResponse
);
unary!(
    SyncLiteSubscription,
    sync_lite_subscription,
    v2::SyncLiteSubscriptionRequest,
    v2::SyncLiteSubscriptionResponse
);
unary!(RecallMessage, recall_message, v2::RecallMessageRequest, v2::RecallMessageResponse);
unary!(EndTransaction, end_transaction, v2::EndTransactionRequest, v2::EndTransactionResponse);
unary!(
    ForwardToDeadLetterQueue,
    forward_message_to_dead_letter_queue,
    v2::ForwardMessageToDeadLetterQueueRequest,
    v2::ForwardMessageToDeadLetterQueueResponse
);

/// Until the first part of the response arrives, it may be retried on another node.
#[derive(Debug)]
pub(crate) struct ReceiveMessage;

/// A receive request, with the destination of its delivery report.
#[derive(Clone)]
pub(crate) struct ReceiveRequest {
    pub(crate) message: v2::ReceiveMessageRequest,
    pub(crate) group: BrokerName,
    pub(crate) reports: Arc<DeliveryReports>,
    pub(crate) account: Arc<Account>,
}

impl Operation for ReceiveMessage {
    type Request = ReceiveRequest;
    type Response = ReceiveStream;
    const LANE: Lane = Lane::Streams;
    /// Leaders end an empty poll 100 ms before the deadline; that response must get through.
    const MARGIN: Duration = Duration::from_millis(30);

    fn polling_full(_: &Self::Request) -> Option<impl FnOnce() -> Self::Response> {
        Some(|| status_only(Overload::Polls))
    }

    fn adapt_for_retry(request: &mut Self::Request, remaining: Duration) {
        // The leader would reject a long poll with so little time as the client's error. A poll
        // without waiting still delivers the messages that are ready.
        if is_short(remaining) {
            request.message.long_polling_timeout = Some(prost_types::Duration::default());
        }
    }

    fn final_error(refusal: Refusal, remaining: Duration, total: Duration) -> Refusal {
        // A long-polling client polls again after an empty response. A client that does not wait
        // would conclude that no messages are left.
        match refusal {
            Refusal::NoLeader { .. } | Refusal::Lost { .. }
                if is_short(remaining) && !is_short(total) =>
            {
                Refusal::PollEnded
            }
            refusal => refusal,
        }
    }

    async fn local(
        local: &dyn Local,
        caller: &Caller,
        request: Self::Request,
    ) -> Result<Self::Response, Failure> {
        let call = ReceiveCall::begin(&request.reports, &request.group, request.message.auto_renew);
        let caller = Caller { call: Some(call.id), ..caller.clone() };
        let stream = match local.receive_message(&caller, request.message).await {
            Ok(stream) => buffer(stream, &request.account, Origin::Local)
                .await
                .map_err(|status| classify(&status)),
            Err(error) => Err(error.into()),
        };
        track(call, stream, |failure| matches!(failure, Failure::NotDone { .. }))
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let (mut metadata, extensions, request) = request.into_parts();
        let call = ReceiveCall::begin(&request.reports, &request.group, request.message.auto_renew);
        hop::put_call_id(&mut metadata, call.id);
        let ReceiveRequest { message, account, .. } = request;
        let request = Request::from_parts(metadata, extensions, message);
        let stream = match messaging(channel).receive_message(request).await {
            Ok(response) => buffer(Box::pin(response.into_inner()), &account, Origin::Remote).await,
            Err(status) => Err(status),
        };
        track(call, stream, |status| {
            matches!(classify(status), Failure::NotDone { .. } | Failure::NotSent)
        })
    }
}

/// Whether `time` is too short for a long poll.
fn is_short(time: Duration) -> bool {
    time + LONG_POLL_SLACK < LONG_POLL_MIN
}

/// Attaches `call` to the response stream. On an error, reports the call unless it was not applied.
fn track<E>(
    call: ReceiveCall,
    stream: Result<Option<ReceiveStream>, E>,
    is_not_applied: impl FnOnce(&E) -> bool,
) -> Result<ReceiveStream, E> {
    match stream {
        Ok(Some(stream)) => Ok(Box::pin(TrackedStream::new(call, stream))),
        // Dropping the call releases its messages.
        Ok(None) => Ok(status_only(Overload::Responses)),
        Err(error) => {
            if is_not_applied(&error) {
                call.skip_report();
            }
            Err(error)
        }
    }
}

/// Fetches a topic's route from a leader.
#[derive(Debug)]
pub(crate) struct DescribeTopic;

#[derive(Debug, Clone)]
pub(crate) struct TopicQuery {
    pub(crate) topic: Topic,
    pub(crate) create: bool,
}

impl Operation for DescribeTopic {
    type Request = TopicQuery;
    type Response = Option<TopicRoute>;
    const LANE: Lane = Lane::Unary;

    async fn local(
        local: &dyn Local,
        _: &Caller,
        request: Self::Request,
    ) -> Result<Self::Response, Failure> {
        Ok(local.describe_topic(&request.topic, request.create).await?)
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let (metadata, extensions, TopicQuery { topic, create }) = request.into_parts();
        let message = DescribeTopicRequest { topic: topic.to_string(), create };
        let request = Request::from_parts(metadata, extensions, message);
        let response = sessions(channel).describe_topic(request).await?.into_inner();
        if !response.exists {
            return Ok(None);
        }
        let placement = response.placement.iter().map(|p| (p.broker_name.as_str(), p.queues));
        let permission = response.permission;
        let version = response.version;
        TopicRoute::checked(topic, permission, &response.accepts, placement, version)
            .map(Some)
            .map_err(|error| Status::data_loss(error.to_string()))
    }
}

/// Fetches the settings for the members of a consumer group.
#[derive(Debug)]
pub(crate) struct DescribeGroup;

impl Operation for DescribeGroup {
    type Request = ConsumerGroup;
    type Response = GroupSettings;
    const LANE: Lane = Lane::Unary;

    async fn local(
        local: &dyn Local,
        _: &Caller,
        request: Self::Request,
    ) -> Result<Self::Response, Failure> {
        Ok(local.group_settings(&request).await?)
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let (metadata, extensions, group) = request.into_parts();
        let message = DescribeGroupRequest { group: group.to_string() };
        let request = Request::from_parts(metadata, extensions, message);
        Ok(sessions(channel).describe_group(request).await?.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fate_in_the_metadata_counts() {
        let refused = crate::status::refusal(&LeaderError::NotLeader { leader: Some("c2".into()) });
        assert_eq!(classify(&refused), Failure::NotDone { leader: Some("c2".into()) });
        assert_eq!(classify(&crate::status::refusal(&LeaderError::Unknown)), Failure::Unknown);
    }

    #[test]
    fn without_a_fate_an_unavailable_node_may_have_done_it() {
        assert_eq!(classify(&Status::unavailable("going away")), Failure::Broken);
    }

    #[test]
    fn an_error_of_the_request_itself_is_an_answer() {
        let failure = classify(&Status::invalid_argument("what"));
        assert!(matches!(failure, Failure::Fatal { .. }));
    }

    #[test]
    fn only_a_long_poll_that_finds_no_leader_at_its_end_is_called_empty() {
        let lost = || Refusal::Lost { group: "broker-a".parse().expect("valid") };
        let little = Duration::from_secs(1);
        let enough = LONG_POLL_MIN - LONG_POLL_SLACK;
        let short = Duration::from_secs(3);
        let long = 2 * LONG_POLL_MIN;
        let is_empty = |refusal| refusal == Refusal::PollEnded;
        assert!(is_empty(ReceiveMessage::final_error(lost(), little, long)));
        assert!(!is_empty(ReceiveMessage::final_error(lost(), enough, long)));
        assert!(!is_empty(ReceiveMessage::final_error(lost(), little, short)), "nobody has looked");
        assert!(!is_empty(SendMessage::final_error(lost(), little, long)));
        let refused = ReceiveMessage::final_error(Refusal::NoSuchQueue, little, long);
        assert_eq!(refused, Refusal::NoSuchQueue);
    }

    #[tokio::test]
    async fn the_first_part_of_an_answer_is_not_lost() {
        let part = |code| {
            Ok(v2::ReceiveMessageResponse {
                content: Some(v2::receive_message_response::Content::Status(v2::Status {
                    code,
                    message: String::new(),
                })),
            })
        };
        let parts = futures::stream::iter([part(1), part(2)]);
        let account = crate::capacity::Capacity::new(1, 1, 1000).accounts().responses;
        let stream = buffer(Box::pin(parts), &account, Origin::Remote).await.expect("has parts");
        assert_eq!(account.held(), 8);
        assert_eq!(futures::StreamExt::count(stream.expect("they fit")).await, 2);
        assert_eq!(account.held(), 0);
        let nothing: ReceiveStream = Box::pin(futures::stream::empty());
        assert!(buffer(nothing, &account, Origin::Remote).await.is_err());
    }
}

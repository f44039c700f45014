//! `apache.rocketmq.v2.MessagingService`: a few RPCs are served here, and the others are routed to
//! a leader.
//!
//! A client always gets gRPC OK and a status in the payload. Only a forwarding node gets a gRPC
//! error, so that it can distinguish a refusal from a response.

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use proto::{
    BrokerName, SendMessageRequest, header, hop,
    v2::{
        self, AckMessageRequest, AckMessageResponse, ChangeInvisibleDurationRequest,
        ChangeInvisibleDurationResponse, EndTransactionRequest, EndTransactionResponse,
        ForwardMessageToDeadLetterQueueRequest, ForwardMessageToDeadLetterQueueResponse,
        GetOffsetRequest, GetOffsetResponse, HeartbeatRequest, HeartbeatResponse,
        NotifyClientTerminationRequest, NotifyClientTerminationResponse, PullMessageRequest,
        PullMessageResponse, QueryAssignmentRequest, QueryAssignmentResponse, QueryOffsetRequest,
        QueryOffsetResponse, QueryRouteRequest, QueryRouteResponse, RecallMessageRequest,
        RecallMessageResponse, ReceiveMessageRequest, ReceiveMessageResponse, SendMessageResponse,
        SyncLiteSubscriptionRequest, SyncLiteSubscriptionResponse, TelemetryCommand,
        UpdateOffsetRequest, UpdateOffsetResponse, messaging_service_server::MessagingService,
        pull_message_response, receive_message_response,
    },
};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use crate::{
    Caller, LeaderError, PullStream, ReceiveStream,
    access_point::AccessPoint,
    auth::{Access, Declared, Denial},
    clients::telemetry,
    status::{self, Refusal},
};

/// A request taken apart.
struct Asked<T> {
    caller: Caller,
    metadata: MetadataMap,
    dialled: Option<crate::DialledAuthority>,
    message: T,
}

impl<T: Declared> Asked<T> {
    /// The only constructor, so that no RPC skips authorization.
    fn authorized(request: Request<T>) -> Result<Self, Refusal> {
        let mut caller = Caller::of(&request);
        let (metadata, extensions, message) = request.into_parts();
        caller.authorize(&message)?;
        Ok(Self { caller, metadata, dialled: extensions.get().cloned(), message })
    }
}

/// Puts a refusal into the payload of a response.
macro_rules! payload {
    ($response:ident { $($field:ident),* }, $answer:expr) => {
        Ok(Response::new($answer.unwrap_or_else(|refusal: Refusal| $response {
            status: Some(refusal.to_payload()),
            $($field: Default::default(),)*
        })))
    };
}

/// Serves a unary leader RPC: by `$local` if it was forwarded here, else routed by `$route`.
macro_rules! unary {
    ($gateway:ident, $request:ident, $local:ident, $route:ident) => {
        match Asked::authorized($request) {
            Ok(Asked { caller, metadata, message, .. }) if caller.hop => {
                $gateway.check_hop(&metadata)?;
                Ok($gateway
                    .local()
                    .$local(&caller, message)
                    .await
                    .map_err(|miss| refused(&miss))?)
            }
            Ok(Asked { caller, metadata, message, .. }) => {
                $gateway.$route(&caller, &metadata, message).await
            }
            Err(refusal) => Err(refusal),
        }
    };
}

impl AccessPoint {
    /// Checks that a forwarded request is for this node's broker group.
    fn check_hop(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let asked: Option<BrokerName> =
            hop::target(metadata).map_err(|error| hop::not_applied(&error.to_string(), None))?;
        match (asked, self.local().broker_name()) {
            (Some(asked), Some(own)) if asked == *own => Ok(()),
            (Some(asked), _) => Err(hop::not_applied(
                &format!("broker group {asked} is not hosted on this node"),
                None,
            )),
            (None, _) => Ok(()),
        }
    }

    /// Sends to the broker group that the metadata names, if any.
    async fn send_as_named(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: SendMessageRequest,
    ) -> Result<SendMessageResponse, Refusal> {
        let wanted = metadata.get(header::BROKER_NAME).and_then(|name| name.to_str().ok());
        self.send(caller, metadata, wanted.unwrap_or_default(), request).await
    }

    fn heard(&self, caller: &Caller) {
        if let Some(id) = caller.client_id.as_ref().filter(|_| !caller.hop) {
            self.inner.registry.heard(id);
        }
    }
}

fn refused(miss: &LeaderError) -> Status {
    status::refusal(miss)
}

#[tonic::async_trait]
impl MessagingService for AccessPoint {
    async fn query_route(
        &self,
        request: Request<QueryRouteRequest>,
    ) -> Result<Response<QueryRouteResponse>, Status> {
        let answer = async {
            let asked = Asked::authorized(request)?;
            self.route(&asked.caller, asked.dialled.as_ref(), asked.message).await
        };
        payload!(QueryRouteResponse { message_queues }, answer.await)
    }

    async fn query_assignment(
        &self,
        request: Request<QueryAssignmentRequest>,
    ) -> Result<Response<QueryAssignmentResponse>, Status> {
        let answer = async {
            let asked = Asked::authorized(request)?;
            self.assignments(&asked.caller, asked.dialled.as_ref(), asked.message).await
        };
        payload!(QueryAssignmentResponse { assignments }, answer.await)
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        // One client's recovery sends a heartbeat without any metadata and waits for an OK.
        let status = if request.metadata().contains_key(header::CLIENT_ID) {
            Asked::authorized(request).map(|asked| {
                self.heard(&asked.caller);
                self.heartbeat_status(&asked.message)
            })
        } else {
            Ok(self.heartbeat_status(request.get_ref()))
        };
        payload!(HeartbeatResponse {}, status.map(|it| HeartbeatResponse { status: Some(it) }))
    }

    async fn notify_client_termination(
        &self,
        request: Request<NotifyClientTerminationRequest>,
    ) -> Result<Response<NotifyClientTerminationResponse>, Status> {
        let answer = Asked::authorized(request).map(|Asked { caller, message, .. }| {
            if let Some(id) = &caller.client_id {
                let group = proto::ConsumerGroup::from_resource(message.group.as_ref()).ok();
                self.inner
                    .registry
                    .terminate(id, group.as_ref().map_or("", |group| group.as_str()));
            }
            NotifyClientTerminationResponse { status: Some(status::ok()) }
        });
        payload!(NotifyClientTerminationResponse {}, answer)
    }

    type TelemetryStream = telemetry::Commands;

    async fn telemetry(
        &self,
        request: Request<Streaming<TelemetryCommand>>,
    ) -> Result<Response<Self::TelemetryStream>, Status> {
        let caller = Caller::of(&request);
        let commands = telemetry::open(&self.inner, caller, request.into_inner())?;
        Ok(Response::new(commands))
    }

    async fn send_message(
        &self,
        request: Request<SendMessageRequest>,
    ) -> Result<Response<SendMessageResponse>, Status> {
        let answer = unary!(self, request, send_message, send_as_named);
        payload!(SendMessageResponse { entries }, answer)
    }

    type ReceiveMessageStream = ReceiveStream;

    async fn receive_message(
        &self,
        request: Request<ReceiveMessageRequest>,
    ) -> Result<Response<Self::ReceiveMessageStream>, Status> {
        let Asked { caller, metadata, message, .. } = match Asked::authorized(request) {
            Ok(asked) => asked,
            Err(refusal) => return Ok(Response::new(only(&refusal))),
        };
        let access = caller.access.clone();
        if caller.hop {
            self.check_hop(&metadata)?;
            let answer = self.local().receive_message(&caller, message).await;
            return Ok(until_revoked(access, answer.map_err(|miss| refused(&miss))?, failing));
        }
        self.heard(&caller);
        if caller.client_id.is_none() {
            return Ok(Response::new(only(&Refusal::ClientIdRequired)));
        }
        // Send the headers at once; some clients wait for them. Dropping the stream cancels the
        // request, also on the leader.
        let gateway = self.clone();
        let answer = stream::once(async move {
            let answer = gateway.receive(&caller, &metadata, message).await;
            answer.unwrap_or_else(|refusal| only(&refusal))
        });
        Ok(until_revoked(access, Box::pin(answer.flatten()), |denial| only(&denial.into())))
    }

    async fn ack_message(
        &self,
        request: Request<AckMessageRequest>,
    ) -> Result<Response<AckMessageResponse>, Status> {
        let answer = unary!(self, request, ack_message, ack);
        payload!(AckMessageResponse { entries }, answer)
    }

    async fn change_invisible_duration(
        &self,
        request: Request<ChangeInvisibleDurationRequest>,
    ) -> Result<Response<ChangeInvisibleDurationResponse>, Status> {
        let handle = request.get_ref().receipt_handle.clone();
        let answer = unary!(self, request, change_invisible_duration, change_invisible);
        // Echo the handle: a client that replaces its own with the one in the response must not
        // lose it.
        Ok(Response::new(answer.unwrap_or_else(|refusal| ChangeInvisibleDurationResponse {
            status: Some(refusal.to_payload()),
            receipt_handle: handle,
        })))
    }

    async fn end_transaction(
        &self,
        request: Request<EndTransactionRequest>,
    ) -> Result<Response<EndTransactionResponse>, Status> {
        let answer = unary!(self, request, end_transaction, end);
        payload!(EndTransactionResponse {}, answer)
    }

    async fn forward_message_to_dead_letter_queue(
        &self,
        request: Request<ForwardMessageToDeadLetterQueueRequest>,
    ) -> Result<Response<ForwardMessageToDeadLetterQueueResponse>, Status> {
        let answer = unary!(self, request, forward_message_to_dead_letter_queue, give_up);
        payload!(ForwardMessageToDeadLetterQueueResponse {}, answer)
    }

    async fn recall_message(
        &self,
        request: Request<RecallMessageRequest>,
    ) -> Result<Response<RecallMessageResponse>, Status> {
        let answer = unary!(self, request, recall_message, recall);
        payload!(RecallMessageResponse { message_id }, answer)
    }

    async fn sync_lite_subscription(
        &self,
        request: Request<SyncLiteSubscriptionRequest>,
    ) -> Result<Response<SyncLiteSubscriptionResponse>, Status> {
        let answer = unary!(self, request, sync_lite_subscription, sync_lite);
        payload!(SyncLiteSubscriptionResponse {}, answer)
    }

    async fn update_offset(
        &self,
        request: Request<UpdateOffsetRequest>,
    ) -> Result<Response<UpdateOffsetResponse>, Status> {
        let answer = unary!(self, request, update_offset, update_offset);
        payload!(UpdateOffsetResponse {}, answer)
    }

    async fn get_offset(
        &self,
        request: Request<GetOffsetRequest>,
    ) -> Result<Response<GetOffsetResponse>, Status> {
        let answer = unary!(self, request, get_offset, get_offset);
        payload!(GetOffsetResponse { offset }, answer)
    }

    async fn query_offset(
        &self,
        request: Request<QueryOffsetRequest>,
    ) -> Result<Response<QueryOffsetResponse>, Status> {
        let answer = unary!(self, request, query_offset, query_offset);
        payload!(QueryOffsetResponse { offset }, answer)
    }

    type PullMessageStream = PullStream;

    async fn pull_message(
        &self,
        request: Request<PullMessageRequest>,
    ) -> Result<Response<Self::PullMessageStream>, Status> {
        let asked = request.get_ref().offset;
        let Asked { caller, metadata, message, .. } = match Asked::authorized(request) {
            Ok(asked) => asked,
            Err(refusal) => return Ok(Response::new(pulled_nothing(&refusal, asked))),
        };
        let access = caller.access.clone();
        if caller.hop {
            self.check_hop(&metadata)?;
            let answer = self.local().pull_message(&caller, message).await;
            return Ok(until_revoked(access, answer.map_err(|miss| refused(&miss))?, failing));
        }
        self.heard(&caller);
        // Send the headers at once. Dropping the stream cancels the request, also on the leader.
        let gateway = self.clone();
        let answer = stream::once(async move {
            let answer = gateway.pull(&caller, &metadata, message).await;
            answer.unwrap_or_else(|refusal| pulled_nothing(&refusal, asked))
        });
        let refusal = move |denial: Denial| pulled_nothing(&denial.into(), asked);
        Ok(until_revoked(access, Box::pin(answer.flatten()), refusal))
    }
}

type Parts<T> = BoxStream<'static, Result<T, Status>>;

/// Ends a long poll with `refusal` when its caller loses the permission.
fn until_revoked<T: Send + 'static>(
    access: Option<Access>,
    parts: Parts<T>,
    refusal: impl FnOnce(Denial) -> Parts<T> + Send + 'static,
) -> Response<Parts<T>> {
    Response::new(match access {
        Some(access) => access.guard(parts, refusal),
        None => parts,
    })
}

/// A denial as a gRPC error, for the node that forwarded a poll.
fn failing<T: Send + 'static>(denial: Denial) -> Parts<T> {
    Box::pin(stream::once(async move { Err(status::denied(&denial)) }))
}

/// A PullMessage response without messages, which leaves the client at its offset.
fn pulled_nothing(refusal: &Refusal, asked: i64) -> PullStream {
    use pull_message_response::Content;
    let parts = [Content::Status(refusal.to_payload()), Content::NextOffset(asked)];
    let parts = parts.map(|content| Ok(PullMessageResponse { content: Some(content) }));
    Box::pin(stream::iter(parts))
}

/// A ReceiveMessage response with only a status, and the timestamp that some clients require.
fn only(refusal: &Refusal) -> ReceiveStream {
    use receive_message_response::Content;
    let now = proto::clock::wall_now();
    let parts = [Content::Status(refusal.to_payload()), Content::DeliveryTimestamp(now.into())];
    let parts = parts.map(|content| Ok(ReceiveMessageResponse { content: Some(content) }));
    Box::pin(stream::iter(parts))
}

impl AccessPoint {
    fn heartbeat_status(&self, message: &HeartbeatRequest) -> v2::Status {
        let named = message.group.as_ref().filter(|group| !group.name.is_empty());
        match named.map(|group| proto::ConsumerGroup::from_resource(Some(group))) {
            Some(Err(error)) => Refusal::from(error).to_payload(),
            Some(Ok(_)) | None => status::ok(),
        }
    }
}

//! `apache.rocketmq.v2.MessagingService`: a few RPCs are served here, and the others are routed to
//! a leader.
//!
//! A client always gets gRPC OK and a status in the payload. Only a forwarding node gets a gRPC
//! error, so that it can distinguish a refusal from a response.

use futures::{StreamExt, stream};
use prost::Message;
use proto::{
    BrokerName, SendMessageRequest, header, hop,
    v2::{
        self, AckMessageRequest, AckMessageResponse, ChangeInvisibleDurationRequest,
        ChangeInvisibleDurationResponse, EndTransactionRequest, EndTransactionResponse,
        ForwardMessageToDeadLetterQueueRequest, ForwardMessageToDeadLetterQueueResponse,
        GetOffsetRequest, GetOffsetResponse, HeartbeatRequest, HeartbeatResponse,
        NotifyClientTerminationRequest, NotifyClientTerminationResponse, PullMessageRequest,
        QueryAssignmentRequest, QueryAssignmentResponse, QueryOffsetRequest, QueryOffsetResponse,
        QueryRouteRequest, QueryRouteResponse, RecallMessageRequest, RecallMessageResponse,
        ReceiveMessageRequest, SendMessageResponse, SyncLiteSubscriptionRequest,
        SyncLiteSubscriptionResponse, TelemetryCommand, UpdateOffsetRequest, UpdateOffsetResponse,
        messaging_service_server::MessagingService,
    },
};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use crate::{
    Caller, Gateway, LeaderError, PullStream, ReceiveStream,
    auth::{Access, Declared, Denial},
    capacity::{
        PollKind, PollShare,
        account::{Accounts, Charge, REQUEST_OVERHEAD},
    },
    clients::telemetry,
    forward::poll_response::{Parts, empty_pull, status_only},
    namespace::{Named, Namespace},
    routing::endpoints::DialledAuthority,
    status::{self, Overload, Refusal},
};

/// The parts of a request that was authorized.
struct Authorized<T> {
    caller: Caller,
    metadata: MetadataMap,
    dialled: Option<DialledAuthority>,
    message: T,
}

impl<T: Declared + Named> Authorized<T> {
    /// The only constructor, so that no RPC skips its namespace or authorization.
    fn new(request: Request<T>) -> Result<Self, Refusal> {
        let mut caller = Caller::of(&request);
        let (metadata, extensions, mut message) = request.into_parts();
        Namespace::of(&metadata).apply(&mut message);
        caller.authorize(&message)?;
        Ok(Self { caller, metadata, dialled: extensions.get().cloned(), message })
    }
}

/// Puts a refusal into the payload of a response.
macro_rules! payload {
    ($response:ident { $($field:ident),* }, $result:expr) => {
        Ok(Response::new($result.unwrap_or_else(|refusal| {
            let status = v2::Status::from(refusal);
            let request = stringify!($response).trim_end_matches("Response");
            status::refusals::log_status(request, &status, None);
            $response { status: Some(status), $($field: Default::default(),)* }
        })))
    };
}

/// Serves a unary leader RPC: by `$local` if it was forwarded here, else routed by `$route`.
macro_rules! unary {
    ($gateway:ident, $request:ident, $local:ident, $route:ident) => {{
        let accounts = $gateway.accounts_of(&$request);
        match Authorized::new($request) {
            Ok(Authorized { caller, metadata, message, .. }) if caller.hop => {
                $gateway.check_hop(&metadata)?;
                Ok($gateway
                    .local()
                    .$local(&caller, message)
                    .await
                    .map_err(|error| refused(&error))?)
            }
            Ok(Authorized { caller, metadata, message, .. }) => match admit(&accounts, &message) {
                Ok(_charge) => {
                    $gateway.$route(&caller, &metadata, message).await.map_err(Into::into)
                }
                Err(status) => Err(status),
            },
            Err(refusal) => Err(refusal.to_payload()),
        }
    }};
}

/// Counts a request that may wait for a leader.
pub(super) fn admit(accounts: &Accounts, request: &impl Message) -> Result<Charge, v2::Status> {
    let charge = accounts.requests.try_charge(request.encoded_len() + REQUEST_OVERHEAD);
    charge.ok_or_else(|| Overload::Requests.into())
}

impl Gateway {
    /// The accounts of a request's connection; under another server than ours, of the request alone.
    pub(super) fn accounts_of<T>(&self, request: &Request<T>) -> Accounts {
        request.extensions().get().cloned().unwrap_or_else(|| self.inner.capacity.accounts())
    }

    fn admit_poll(
        &self,
        kind: PollKind,
        caller: &Caller,
        accounts: &Accounts,
    ) -> Result<Option<Box<PollShare>>, v2::Status> {
        // The clients of another access point share its connection.
        if !caller.hop && accounts.responses.is_congested(0) {
            return Err(Overload::Responses.into());
        }
        self.inner.capacity.poll_shares().admit(kind, caller.access.as_ref())
    }

    /// Checks that a forwarded request is for this node's broker group.
    fn check_hop(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let target: Option<BrokerName> =
            hop::target(metadata).map_err(|error| hop::not_applied(&error.to_string(), None))?;
        match (target, self.local().broker_name()) {
            (Some(target), Some(own)) if target == *own => Ok(()),
            (Some(target), _) => Err(hop::not_applied(
                &format!("broker group {target} is not hosted on this node"),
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

    fn touch(&self, caller: &Caller) {
        if let Some(id) = caller.client_id.as_ref().filter(|_| !caller.hop) {
            self.inner.registry.touch(id);
        }
    }
}

fn refused(error: &LeaderError) -> Status {
    status::refusal(error)
}

#[tonic::async_trait]
impl MessagingService for Gateway {
    async fn query_route(
        &self,
        request: Request<QueryRouteRequest>,
    ) -> Result<Response<QueryRouteResponse>, Status> {
        let response = async {
            let request = Authorized::new(request)?;
            self.route(&request.caller, request.dialled.as_ref(), request.message).await
        };
        payload!(QueryRouteResponse { message_queues }, response.await)
    }

    async fn query_assignment(
        &self,
        request: Request<QueryAssignmentRequest>,
    ) -> Result<Response<QueryAssignmentResponse>, Status> {
        let response = async {
            let request = Authorized::new(request)?;
            self.assignments(&request.caller, request.dialled.as_ref(), request.message).await
        };
        payload!(QueryAssignmentResponse { assignments }, response.await)
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        // One client's recovery sends a heartbeat without any metadata and waits for an OK.
        let status = if request.metadata().contains_key(header::CLIENT_ID) {
            Authorized::new(request).map(|request| {
                self.touch(&request.caller);
                self.heartbeat_status(&request.message)
            })
        } else {
            Ok(self.heartbeat_status(request.get_ref()))
        };
        payload!(
            HeartbeatResponse {},
            status.map(|status| HeartbeatResponse { status: Some(status) })
        )
    }

    async fn notify_client_termination(
        &self,
        request: Request<NotifyClientTerminationRequest>,
    ) -> Result<Response<NotifyClientTerminationResponse>, Status> {
        let response = Authorized::new(request).map(|Authorized { caller, message, .. }| {
            if let Some(id) = &caller.client_id {
                let group = proto::ConsumerGroup::from_resource(message.group.as_ref()).ok();
                self.inner
                    .registry
                    .terminate(id, group.as_ref().map_or("", |group| group.as_str()));
            }
            NotifyClientTerminationResponse { status: Some(status::ok()) }
        });
        payload!(NotifyClientTerminationResponse {}, response)
    }

    type TelemetryStream = telemetry::Commands;

    async fn telemetry(
        &self,
        request: Request<Streaming<TelemetryCommand>>,
    ) -> Result<Response<Self::TelemetryStream>, Status> {
        let caller = Caller::of(&request);
        let (metadata, _, inbound) = request.into_parts();
        let commands = telemetry::open(&self.inner, caller, Namespace::of(&metadata), inbound)?;
        Ok(Response::new(commands))
    }

    async fn send_message(
        &self,
        request: Request<SendMessageRequest>,
    ) -> Result<Response<SendMessageResponse>, Status> {
        let response = unary!(self, request, send_message, send_as_named);
        payload!(SendMessageResponse { entries }, response)
    }

    type ReceiveMessageStream = ReceiveStream;

    async fn receive_message(
        &self,
        request: Request<ReceiveMessageRequest>,
    ) -> Result<Response<Self::ReceiveMessageStream>, Status> {
        let accounts = self.accounts_of(&request);
        let Authorized { caller, metadata, message, .. } = match Authorized::new(request) {
            Ok(request) => request,
            Err(refusal) => return Ok(Response::new(status_only(refusal))),
        };
        let access = match self.admit_poll(PollKind::Receive, &caller, &accounts) {
            Ok(share) => caller.access.clone().map(|access| (access, share)),
            Err(status) => return Ok(Response::new(status_only(status))),
        };
        if caller.hop {
            self.check_hop(&metadata)?;
            let response = self.local().receive_message(&caller, message).await;
            return Ok(until_revoked(
                access,
                response.map_err(|error| refused(&error))?,
                denied_stream,
            ));
        }
        self.touch(&caller);
        if caller.client_id.is_none() {
            return Ok(Response::new(status_only(Refusal::ClientIdRequired)));
        }
        // Send the headers at once; some clients wait for them. Dropping the stream cancels the
        // request, also on the leader.
        let gateway = self.clone();
        let response = stream::once(async move {
            let Some(_charge) = accounts.requests.try_charge(message.encoded_len()) else {
                return status_only(Overload::Requests);
            };
            let response = gateway.receive(&caller, &metadata, message, &accounts.responses).await;
            response.unwrap_or_else(status_only)
        });
        Ok(until_revoked(access, Box::pin(response.flatten()), |denial| {
            status_only(Refusal::from(denial))
        }))
    }

    async fn ack_message(
        &self,
        request: Request<AckMessageRequest>,
    ) -> Result<Response<AckMessageResponse>, Status> {
        let response = unary!(self, request, ack_message, ack);
        payload!(AckMessageResponse { entries }, response)
    }

    async fn change_invisible_duration(
        &self,
        request: Request<ChangeInvisibleDurationRequest>,
    ) -> Result<Response<ChangeInvisibleDurationResponse>, Status> {
        let handle = request.get_ref().receipt_handle.clone();
        let response = unary!(self, request, change_invisible_duration, change_invisible);
        // Echo the handle: a client that replaces its own with the one in the response must not
        // lose it.
        Ok(Response::new(response.unwrap_or_else(|status| ChangeInvisibleDurationResponse {
            status: Some(status),
            receipt_handle: handle,
        })))
    }

    async fn end_transaction(
        &self,
        request: Request<EndTransactionRequest>,
    ) -> Result<Response<EndTransactionResponse>, Status> {
        let response = unary!(self, request, end_transaction, end);
        payload!(EndTransactionResponse {}, response)
    }

    async fn forward_message_to_dead_letter_queue(
        &self,
        request: Request<ForwardMessageToDeadLetterQueueRequest>,
    ) -> Result<Response<ForwardMessageToDeadLetterQueueResponse>, Status> {
        let response = unary!(self, request, forward_message_to_dead_letter_queue, dead_letter);
        payload!(ForwardMessageToDeadLetterQueueResponse {}, response)
    }

    async fn recall_message(
        &self,
        request: Request<RecallMessageRequest>,
    ) -> Result<Response<RecallMessageResponse>, Status> {
        let response = unary!(self, request, recall_message, recall);
        payload!(RecallMessageResponse { message_id }, response)
    }

    async fn sync_lite_subscription(
        &self,
        request: Request<SyncLiteSubscriptionRequest>,
    ) -> Result<Response<SyncLiteSubscriptionResponse>, Status> {
        let response = unary!(self, request, sync_lite_subscription, sync_lite);
        payload!(SyncLiteSubscriptionResponse {}, response)
    }

    async fn update_offset(
        &self,
        request: Request<UpdateOffsetRequest>,
    ) -> Result<Response<UpdateOffsetResponse>, Status> {
        let response = unary!(self, request, update_offset, update_offset);
        payload!(UpdateOffsetResponse {}, response)
    }

    async fn get_offset(
        &self,
        request: Request<GetOffsetRequest>,
    ) -> Result<Response<GetOffsetResponse>, Status> {
        let response = unary!(self, request, get_offset, get_offset);
        payload!(GetOffsetResponse { offset }, response)
    }

    async fn query_offset(
        &self,
        request: Request<QueryOffsetRequest>,
    ) -> Result<Response<QueryOffsetResponse>, Status> {
        let response = unary!(self, request, query_offset, query_offset);
        payload!(QueryOffsetResponse { offset }, response)
    }

    type PullMessageStream = PullStream;

    async fn pull_message(
        &self,
        request: Request<PullMessageRequest>,
    ) -> Result<Response<Self::PullMessageStream>, Status> {
        let offset = request.get_ref().offset;
        let is_blank = request.get_ref().group.is_none();
        let accounts = self.accounts_of(&request);
        let Authorized { caller, metadata, message, .. } = match Authorized::new(request) {
            Ok(request) => request,
            // The request of an unknown caller is not read, so its offset cannot be repeated.
            Err(refusal) if is_blank => {
                return Ok(Response::new(Box::pin(empty_pull(refusal, 0).take(1))));
            }
            Err(refusal) => return Ok(Response::new(empty_pull(refusal, offset))),
        };
        let access = match self.admit_poll(PollKind::Pull, &caller, &accounts) {
            Ok(share) => caller.access.clone().map(|access| (access, share)),
            Err(status) => return Ok(Response::new(empty_pull(status, offset))),
        };
        if caller.hop {
            self.check_hop(&metadata)?;
            let response = self.local().pull_message(&caller, message).await;
            return Ok(until_revoked(
                access,
                response.map_err(|error| refused(&error))?,
                denied_stream,
            ));
        }
        self.touch(&caller);
        // Send the headers at once. Dropping the stream cancels the request, also on the leader.
        let gateway = self.clone();
        let response = stream::once(async move {
            let Some(_charge) = accounts.requests.try_charge(message.encoded_len()) else {
                return empty_pull(Overload::Requests, offset);
            };
            let response = gateway.pull(&caller, &metadata, message, &accounts.responses).await;
            response.unwrap_or_else(|refusal| empty_pull(refusal, offset))
        });
        let refusal = move |denial: Denial| empty_pull(Refusal::from(denial), offset);
        Ok(until_revoked(access, Box::pin(response.flatten()), refusal))
    }
}

/// Ends a long poll with `refusal` when its caller loses the permission. Holds its user's share.
fn until_revoked<T: Send + 'static>(
    access: Option<(Access, Option<Box<PollShare>>)>,
    parts: Parts<T>,
    refusal: impl FnOnce(Denial) -> Parts<T> + Send + 'static,
) -> Response<Parts<T>> {
    Response::new(match access {
        Some((access, share)) => access.guard(parts, move |denial| {
            drop(share);
            refusal(denial)
        }),
        None => parts,
    })
}

/// A denial as a gRPC error, for the node that forwarded a poll.
fn denied_stream<T: Send + 'static>(denial: Denial) -> Parts<T> {
    Box::pin(stream::once(async move { Err(status::denied(&denial)) }))
}

impl Gateway {
    fn heartbeat_status(&self, message: &HeartbeatRequest) -> v2::Status {
        let named = message.group.as_ref().filter(|group| !group.name.is_empty());
        match named.map(|group| proto::ConsumerGroup::from_resource(Some(group))) {
            Some(Err(error)) => Refusal::from(error).to_payload(),
            Some(Ok(_)) | None => status::ok(),
        }
    }
}

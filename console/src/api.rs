//! Calls the admin API as one user, and collects the failures for the page.

use std::{
    fmt::Display,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::http::StatusCode;
use futures::{StreamExt, future::BoxFuture, stream};
use gateway_core::{
    admin::{NodeAdmin, Origin},
    auth::Access,
    transport::Transport,
};
use parking_lot::Mutex;
use proto::{
    SendMessageRequest, Timestamp,
    acl::Actions,
    admin::{
        self, BrokerStatsRequest, BrokerStatsResponse, ListStatsRequest, ListStatsResponse,
        admin_server::Admin, error::Fate,
    },
    header,
    scope::Scope,
    users::{self, Permission, users_server::Users},
    v2::{self, SendMessageResponse, SendResultEntry},
};
use tonic::{Code, Request, Response, Status, metadata::MetadataValue};

/// For reads that only a leader serves. Longer than the gateway waits for an election.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// For reads of a node's status or of optional details, which must not stall a page.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// For changes, and for searches in the log.
const LONG_TIMEOUT: Duration = Duration::from_secs(10);
/// Concurrent calls for the rows of one table.
const CONCURRENT_CALLS: usize = 8;

type Reply<'a, T> = BoxFuture<'a, Result<Response<T>, Status>>;
type SendMessage =
    dyn Fn(Request<SendMessageRequest>) -> Reply<'static, SendMessageResponse> + Send + Sync;

/// The gateway's services. Each authorizes its calls.
pub(crate) struct Services {
    pub(crate) admin: Arc<dyn Admin>,
    pub(crate) users: Arc<dyn Users>,
    pub(crate) nodes: NodeAdmin,
    pub(crate) send: Box<SendMessage>,
    pub(crate) transport: Transport,
}

/// A failure to show to the user.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, message: impl Display) -> Self {
        Self { status, message: message.to_string() }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        let code = match status.code() {
            Code::Unauthenticated | Code::PermissionDenied => StatusCode::FORBIDDEN,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(code, status.message())
    }
}

impl From<admin::Error> for Problem {
    fn from(error: admin::Error) -> Self {
        let status = match error.fate() {
            Fate::Rejected => StatusCode::BAD_REQUEST,
            Fate::NotDone => StatusCode::SERVICE_UNAVAILABLE,
            Fate::Unknown | Fate::Unspecified => StatusCode::GATEWAY_TIMEOUT,
        };
        Self::new(status, error.message)
    }
}

/// How much of an optional read is known. Only a complete response proves that something is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    Complete,
    /// The call failed in some or all broker groups.
    Partial,
    /// The user lacks the permission.
    Denied,
}

impl Coverage {
    /// For templates.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::Partial => "partial",
            Self::Denied => "denied",
        }
    }
}

/// The request of an RPC.
pub(crate) trait Rpc: Sized {
    type Response: Default;
    const TIMEOUT: Duration;

    fn call(services: &Services, request: Request<Self>) -> Reply<'_, Self::Response>;
    fn take_error(response: &mut Self::Response) -> Option<admin::Error>;
}

macro_rules! rpcs {
    ($($service:ident.$rpc:ident($request:ident) -> $response:ident, $timeout:ident;)*) => {$(
        impl Rpc for $service::$request {
            type Response = $service::$response;
            const TIMEOUT: Duration = $timeout;

            fn call(services: &Services, request: Request<Self>) -> Reply<'_, Self::Response> {
                services.$service.$rpc(request)
            }

            fn take_error(response: &mut Self::Response) -> Option<admin::Error> {
                response.error.take()
            }
        }
    )*};
}

rpcs! {
    admin.cluster_status(ClusterStatusRequest) -> ClusterStatusResponse, STATUS_TIMEOUT;
    admin.raft_status(RaftStatusRequest) -> RaftStatusResponse, STATUS_TIMEOUT;
    admin.describe_replicas(DescribeReplicasRequest) -> DescribeReplicasResponse, READ_TIMEOUT;
    admin.list_topics(ListTopicsRequest) -> ListTopicsResponse, READ_TIMEOUT;
    admin.describe_topic(DescribeTopicRequest) -> DescribeTopicResponse, READ_TIMEOUT;
    admin.list_groups(ListGroupsRequest) -> ListGroupsResponse, READ_TIMEOUT;
    admin.group_progress(GroupProgressRequest) -> GroupProgressResponse, READ_TIMEOUT;
    admin.list_in_flight(ListInFlightRequest) -> ListInFlightResponse, READ_TIMEOUT;
    admin.list_connections(ListConnectionsRequest) -> ListConnectionsResponse, READ_TIMEOUT;
    admin.list_timers(ListTimersRequest) -> ListTimersResponse, READ_TIMEOUT;
    admin.list_transactions(ListTransactionsRequest) -> ListTransactionsResponse, READ_TIMEOUT;
    admin.list_stats(ListStatsRequest) -> ListStatsResponse, READ_TIMEOUT;
    admin.list_lite_topics(ListLiteTopicsRequest) -> ListLiteTopicsResponse, READ_TIMEOUT;
    admin.list_specs(ListSpecsRequest) -> ListSpecsResponse, STATUS_TIMEOUT;
    admin.list_quotas(ListQuotasRequest) -> ListQuotasResponse, STATUS_TIMEOUT;
    admin.list_handovers(ListHandoversRequest) -> ListHandoversResponse, READ_TIMEOUT;
    admin.browse_messages(BrowseMessagesRequest) -> BrowseMessagesResponse, LONG_TIMEOUT;
    admin.preview_retention(PreviewRetentionRequest) -> PreviewRetentionResponse, LONG_TIMEOUT;
    admin.track_retries(TrackRetriesRequest) -> TrackRetriesResponse, LONG_TIMEOUT;
    admin.resend_dead_letters(ResendDeadLettersRequest) -> ResendDeadLettersResponse, LONG_TIMEOUT;
    users.list_users(ListUsersRequest) -> ListUsersResponse, READ_TIMEOUT;
    admin.query_messages(QueryMessagesRequest) -> QueryMessagesResponse, LONG_TIMEOUT;
    admin.query_traces(QueryTracesRequest) -> QueryTracesResponse, READ_TIMEOUT;
    admin.track_message(TrackMessageRequest) -> TrackMessageResponse, LONG_TIMEOUT;
    admin.alter_spec(AlterSpecRequest) -> AlterSpecResponse, LONG_TIMEOUT;
    admin.scan_messages(ScanMessagesRequest) -> ScanMessagesResponse, LONG_TIMEOUT;
    admin.read_pending(ReadPendingRequest) -> ReadPendingResponse, READ_TIMEOUT;
    admin.resend_message(ResendMessageRequest) -> ResendMessageResponse, LONG_TIMEOUT;
    admin.purge_messages(PurgeMessagesRequest) -> PurgeMessagesResponse, LONG_TIMEOUT;
    admin.change(ChangeRequest) -> ChangeResponse, LONG_TIMEOUT;
    admin.reset_offsets(ResetOffsetsRequest) -> ResetOffsetsResponse, LONG_TIMEOUT;
    admin.forget_topic(ForgetTopicRequest) -> ForgetTopicResponse, LONG_TIMEOUT;
    admin.skip_retries(SkipRetriesRequest) -> SkipRetriesResponse, LONG_TIMEOUT;
    admin.redrive_dead_letters(RedriveDeadLettersRequest) -> RedriveDeadLettersResponse, LONG_TIMEOUT;
    admin.resolve_transaction(ResolveTransactionRequest) -> ResolveTransactionResponse, LONG_TIMEOUT;
    admin.transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse, LONG_TIMEOUT;
    users.change_user(ChangeUserRequest) -> ChangeUserResponse, LONG_TIMEOUT;
}

/// The API for one HTTP request.
pub(crate) struct Api {
    services: Arc<Services>,
    /// `None` while `auth.mode` is off.
    access: Option<Access>,
    origin: Origin,
    pub(crate) scope: Scope,
    problems: Mutex<Vec<Problem>>,
    requires_operator_secret: AtomicBool,
}

impl Api {
    pub(crate) fn new(services: Arc<Services>, access: Option<Access>, source: IpAddr) -> Self {
        Self {
            services,
            access,
            origin: Origin::new("console", source),
            scope: Scope::default(),
            problems: Mutex::default(),
            requires_operator_secret: AtomicBool::new(false),
        }
    }

    /// Empty while `auth.mode` is off.
    pub(crate) fn user(&self) -> &str {
        self.access.as_ref().map_or("", Access::user)
    }

    /// Whether a call that needs `permission` would be allowed. Pages leave out the calls that would
    /// not, so that a refresh does not fill the audit log.
    pub(crate) fn may(&self, permission: &Permission) -> bool {
        self.access.as_ref().is_none_or(|access| access.may(permission))
    }

    pub(crate) fn may_read_cluster(&self) -> bool {
        self.may(&Permission::cluster(Actions::GET))
    }

    /// The response, unless any part of the call failed.
    pub(crate) async fn call<R: Rpc>(&self, message: R) -> Result<R::Response, Problem> {
        let (response, problem) = self.partial(message, R::TIMEOUT).await;
        problem.map_or(Ok(response), Err)
    }

    /// The response, even if partial. A failure is reported on the page.
    pub(crate) async fn read<R: Rpc>(&self, message: R) -> R::Response {
        let (response, problem) = self.partial(message, R::TIMEOUT).await;
        problem.into_iter().for_each(|problem| self.report(problem));
        response
    }

    /// For details that a page can do without, so a failure is not reported. The call is made only
    /// if the user has `permission`.
    pub(crate) async fn read_optional<R: Rpc>(
        &self,
        permission: &Permission,
        message: R,
    ) -> (R::Response, Coverage) {
        if !self.may(permission) {
            return (R::Response::default(), Coverage::Denied);
        }

        let (response, problem) = self.partial(message, R::TIMEOUT).await;
        (response, if problem.is_some() { Coverage::Partial } else { Coverage::Complete })
    }

    /// Like [`Self::read_optional`], for a listing that needs no permission.
    pub(crate) async fn read_quietly<R: Rpc>(&self, message: R) -> R::Response {
        self.partial(message, R::TIMEOUT).await.0
    }

    /// Like [`Self::read`].
    pub(crate) async fn stats(&self, request: ListStatsRequest) -> ListStatsResponse {
        let (response, problem) = self.partial_stats(request, READ_TIMEOUT).await;
        problem.into_iter().for_each(|problem| self.report(problem));
        response
    }

    pub(crate) async fn partial_stats(
        &self,
        request: ListStatsRequest,
        timeout: Duration,
    ) -> (ListStatsResponse, Option<Problem>) {
        let (response, problem) = self.partial(request, timeout).await;
        self.requires_operator_secret.store(response.requires_operator_secret, Ordering::Relaxed);
        (response, problem)
    }

    /// Whether a leader has `admin.secret_file`, and so refuses the console's changes. Known once
    /// statistics were read.
    pub(crate) fn requires_operator_secret(&self) -> bool {
        self.requires_operator_secret.load(Ordering::Relaxed)
    }

    /// Finds that out for a page that reads no statistics.
    pub(crate) async fn check_operator_secret(&self) -> bool {
        self.partial_stats(ListStatsRequest::default(), STATUS_TIMEOUT)
            .await
            .0
            .requires_operator_secret
    }

    /// Of this server.
    pub(crate) fn certificate_expiry(&self) -> Option<Timestamp> {
        self.services.transport.certificate_expiry()
    }

    pub(crate) async fn partial<R: Rpc>(
        &self,
        message: R,
        timeout: Duration,
    ) -> (R::Response, Option<Problem>) {
        match R::call(&self.services, self.request(message, timeout)).await {
            Ok(response) => {
                let mut response = response.into_inner();
                let error = R::take_error(&mut response);
                (response, error.map(Problem::from))
            }
            Err(status) => (R::Response::default(), Some(status.into())),
        }
    }

    pub(crate) async fn broker_stats(&self, address: &str) -> Result<BrokerStatsResponse, Problem> {
        let request = self.request(BrokerStatsRequest {}, STATUS_TIMEOUT);
        Ok(self.services.nodes.broker_stats(address, request).await?.into_inner())
    }

    pub(crate) async fn send(&self, message: &v2::Message) -> Result<SendResultEntry, Problem> {
        let mut request = self.request(SendMessageRequest::of([message]), LONG_TIMEOUT);
        request.metadata_mut().insert(header::CLIENT_ID, MetadataValue::from_static("console"));
        let mut response = (self.services.send)(request).await?.into_inner();

        let status = response.status.take().unwrap_or_default();
        // RocketMQ's codes are HTTP's with two more digits.
        let code = match status.code / 100 {
            200 => return Ok(response.entries.pop().unwrap_or_default()),
            401 | 403 => StatusCode::FORBIDDEN,
            400..500 => StatusCode::BAD_REQUEST,
            _ => StatusCode::GATEWAY_TIMEOUT,
        };
        Err(Problem::new(code, status.message))
    }

    /// Adds a failure to the page, unless it has one of that kind: its calls mostly fail together.
    pub(crate) fn report(&self, problem: Problem) {
        let mut problems = self.problems.lock();
        if problems.iter().all(|known| known.status != problem.status) {
            problems.push(problem);
        }
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.problems.lock().clone()
    }

    /// Whether every [`Self::read`] so far was complete.
    pub(crate) fn is_complete(&self) -> bool {
        self.problems.lock().is_empty()
    }

    fn request<T>(&self, message: T, timeout: Duration) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(timeout);
        self.scope.write(request.metadata_mut());
        request.extensions_mut().insert(self.origin);
        if let Some(access) = &self.access {
            request.extensions_mut().insert(access.clone());
        }
        request
    }
}

/// Runs the calls for the rows of a table, a few at a time, and keeps their order.
pub(crate) fn for_rows<F: Future>(
    calls: impl Iterator<Item = F>,
) -> impl Future<Output = Vec<F::Output>> {
    stream::iter(calls.collect::<Vec<_>>()).buffered(CONCURRENT_CALLS).collect()
}

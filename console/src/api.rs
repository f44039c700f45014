//! Calls the admin API as one user, and collects the failures for the page.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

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
        admin_server::Admin,
        error::{Cause, Fate},
    },
    header,
    scope::Scope,
    users::{Permission, users_server::Users},
    v2::{self, SendMessageResponse, SendResultEntry},
};
use raftmq_admin::{Call, Client, Speed};
use tonic::{Code, Request, Response, Status, metadata::MetadataValue};

use crate::problem::Problem;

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

/// The error of a call that the gateway has refused before it reached a service.
fn to_error(status: &Status) -> admin::Error {
    match status.code() {
        Code::Unauthenticated | Code::PermissionDenied => {
            admin::Error::new(Fate::Rejected, Cause::PermissionDenied, status.message())
        }
        _ => admin::Error::new(Fate::NotDone, Cause::Unspecified, status.message()),
    }
}

fn timeout_of<R: Call>() -> Duration {
    match R::SPEED {
        Speed::Status => STATUS_TIMEOUT,
        Speed::State => READ_TIMEOUT,
        Speed::Long => LONG_TIMEOUT,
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

    /// The same user's API, for work that outlasts the request.
    pub(crate) fn detached(&self) -> Self {
        Self {
            services: Arc::clone(&self.services),
            access: self.access.clone(),
            origin: self.origin,
            scope: self.scope.clone(),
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
    pub(crate) async fn call<R: Call>(&self, message: R) -> Result<R::Response, Problem> {
        let (response, problem) = self.partial(message, timeout_of::<R>()).await;
        problem.map_or(Ok(response), Err)
    }

    /// The part that `pick` takes from the broker groups that respond. A failure counts only if
    /// they do not have it.
    pub(crate) async fn find<R: Call, T>(
        &self,
        message: R,
        pick: impl FnOnce(R::Response) -> Option<T>,
    ) -> Result<Option<T>, Problem> {
        let (response, problem) = self.partial(message, timeout_of::<R>()).await;
        match (pick(response), problem) {
            (None, Some(problem)) => Err(problem),
            (found, _) => Ok(found),
        }
    }

    /// The response, even if partial. A failure is reported on the page.
    pub(crate) async fn read<R: Call>(&self, message: R) -> R::Response {
        let (response, problem) = self.partial(message, timeout_of::<R>()).await;
        problem.into_iter().for_each(|problem| self.report(problem));
        response
    }

    /// For details that a page can do without, so a failure is not reported. The call is made only
    /// if the user has `permission`.
    pub(crate) async fn read_optional<R: Call>(
        &self,
        permission: &Permission,
        message: R,
    ) -> (R::Response, Coverage) {
        if !self.may(permission) {
            return (R::Response::default(), Coverage::Denied);
        }

        let (response, problem) = self.partial(message, timeout_of::<R>()).await;
        (response, if problem.is_some() { Coverage::Partial } else { Coverage::Complete })
    }

    /// Like [`Self::read_optional`], for a listing that needs no permission.
    pub(crate) async fn read_quietly<R: Call>(&self, message: R) -> R::Response {
        self.partial(message, timeout_of::<R>()).await.0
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

    pub(crate) async fn partial<R: Call>(
        &self,
        message: R,
        timeout: Duration,
    ) -> (R::Response, Option<Problem>) {
        match self.send_within(message, timeout).await {
            Ok(mut response) => {
                let error = R::error_of(&mut response).take();
                (response, error.map(Problem::from))
            }
            Err(error) => (R::Response::default(), Some(error.into())),
        }
    }

    async fn send_within<R: Call>(
        &self,
        message: R,
        timeout: Duration,
    ) -> Result<R::Response, admin::Error> {
        let Services { admin, users, .. } = &*self.services;
        let response = R::local(&**admin, &**users, self.request(message, timeout)).await;
        response.map(Response::into_inner).map_err(|status| to_error(&status))
    }

    pub(crate) async fn broker_stats(&self, address: &str) -> Result<BrokerStatsResponse, Problem> {
        let request = self.request(BrokerStatsRequest {}, STATUS_TIMEOUT);
        let response = self.services.nodes.broker_stats(address, request).await;
        Ok(response.map_err(|status| to_error(&status))?.into_inner())
    }

    pub(crate) async fn send_message(
        &self,
        message: &v2::Message,
    ) -> Result<SendResultEntry, admin::Error> {
        let mut request = self.request(SendMessageRequest::of([message]), LONG_TIMEOUT);
        request.metadata_mut().insert(header::CLIENT_ID, MetadataValue::from_static("console"));
        let response = (self.services.send)(request).await;
        let mut response = response.map_err(|status| to_error(&status))?.into_inner();

        let status = response.status.take().unwrap_or_default();
        // RocketMQ's codes are HTTP's with two more digits.
        let (fate, cause) = match status.code / 100 {
            200 => return Ok(response.entries.pop().unwrap_or_default()),
            401 | 403 => (Fate::Rejected, Cause::PermissionDenied),
            429 => (Fate::Rejected, Cause::LimitReached),
            400..500 => (Fate::Rejected, Cause::Unspecified),
            _ => (Fate::Unknown, Cause::NoResponse),
        };
        Err(admin::Error::new(fate, cause, status.message))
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

impl Client for Api {
    async fn send<R: Call>(&self, request: R) -> Result<R::Response, admin::Error> {
        self.send_within(request, timeout_of::<R>()).await
    }
}

/// Runs the calls for the rows of a table, a few at a time, and keeps their order.
pub(crate) fn for_rows<F: Future>(
    calls: impl Iterator<Item = F>,
) -> impl Future<Output = Vec<F::Output>> {
    stream::iter(calls.collect::<Vec<_>>()).buffered(CONCURRENT_CALLS).collect()
}

//! Forwards a request to the leader of a broker group and returns its response.

use std::{
    fmt,
    future::Future,
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{BrokerName, header, hop, operator};
use tokio::{sync::watch, time::timeout_at};
use tonic::{Request, metadata::MetadataMap};
use tracing::debug;

use crate::{
    Caller, Directory, Hops, Local, NoLocal,
    auth::Access,
    capacity::Budget,
    forward::{
        channels::Channels,
        operation::{Operation, classify},
        retry::{Attempts, Failure, Next, Retry, Target},
    },
    status::Refusal,
    transport::Transport,
};

/// Timeout per group when any of several can serve a request. A dead group stays in the directory
/// for a while.
const ANY_GROUP_TIMEOUT: Duration = Duration::from_millis(400);

/// The caller, destination and retry policy of a forwarded request.
#[derive(Debug)]
pub struct ForwardContext<'a> {
    pub caller: &'a Caller,
    /// The client's metadata, which is forwarded with the request.
    pub metadata: &'a MetadataMap,
    pub group: &'a BrokerName,
    pub retry: Retry,
    /// How long to wait for a leader.
    pub hold: Duration,
    /// Another group can take the request, so fail fast as long as it was certainly not applied.
    pub can_reroute: bool,
}

/// Calls leaders: this node directly, others over the network.
pub struct Forwarder {
    pub(crate) local: Arc<dyn Local>,
    pub(crate) directory: Arc<dyn Directory>,
    pub channels: Channels,
    pub hops: Hops,
    /// Counts the long polls that wait at other nodes.
    pub(crate) polls: Arc<Budget>,
}

impl fmt::Debug for Forwarder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Forwarder").finish_non_exhaustive()
    }
}

impl Forwarder {
    /// Calls every leader through a channel, and takes no long polls.
    pub(crate) fn without_broker(transport: Transport, directory: Arc<dyn Directory>) -> Self {
        Self {
            local: Arc::new(NoLocal),
            directory,
            channels: Channels::new(transport),
            hops: Hops::default(),
            polls: Budget::new(0),
        }
    }

    /// Runs the operation on the group's leader. Returns by the caller's deadline.
    pub async fn call<O: Operation>(
        &self,
        context: &ForwardContext<'_>,
        request: O::Request,
    ) -> Result<O::Response, Refusal> {
        self.call_by_ref::<O>(context, &request).await
    }

    /// Like [`Self::call`], but borrows the request.
    pub(crate) async fn call_by_ref<O: Operation>(
        &self,
        context: &ForwardContext<'_>,
        request: &O::Request,
    ) -> Result<O::Response, Refusal> {
        let remaining = || context.caller.remaining(Instant::now());
        let total = remaining();
        let outcome = self.call_with_retries::<O>(context, request).await;
        outcome.map_err(|refusal| O::final_error(refusal, remaining(), total))
    }

    async fn call_with_retries<O: Operation>(
        &self,
        context: &ForwardContext<'_>,
        request: &O::Request,
    ) -> Result<O::Response, Refusal> {
        let own = self.local.broker_name() == Some(context.group);
        let ForwardContext { group, retry, hold, can_reroute, caller, .. } = *context;
        let now = Instant::now();
        let mut attempts =
            Attempts::new(group.clone(), retry, hold, now, caller.deadline, O::MARGIN)
                .with_reroute(can_reroute);
        let mut changed = self.directory.changed();
        let mut poll = None;
        loop {
            // It counts while it waits for a leader, too.
            if poll.is_none()
                && (!own || attempts.has_failed())
                && let Some(refuse) = O::polling_full(request)
            {
                let Some(lease) = self.polls.take(1) else { return Ok(refuse()) };
                poll = Some(lease);
            }
            // Marked before the attempt, so that a change during it is not missed.
            changed.mark_unchanged();
            if let Some(access) = &caller.access {
                access.confirm().map_err(|denial| attempts.rejected(denial.into()))?;
            }
            let view = self.directory.group(group);
            let Some(target) = attempts.target(own, view.as_deref()) else {
                let pause = attempts.pause(Instant::now())?;
                wait(&mut changed, pause).await;
                continue;
            };
            let mut request = request.clone();
            if attempts.has_failed() {
                O::adapt_for_retry(&mut request, caller.remaining(Instant::now()));
            }
            let failure = match &target {
                Target::Local => {
                    with_deadline(attempts.until, O::local(&*self.local, caller, request)).await
                }
                Target::Remote(address) => {
                    // Boxed, so that the future of a local request stays small.
                    Box::pin(self.remote::<O>(context, &attempts, address, request)).await
                }
            };
            let failure = match failure {
                // Keep retrying: either the leader later returns the request's result, or the
                // outcome is unknown.
                Ok(response) if attempts.is_maybe_applied() && O::is_busy(&response) => {
                    Failure::NotDone { leader: None }
                }
                Ok(response) if attempts.is_maybe_applied() => {
                    return Ok(O::mark_unconfirmed(response));
                }
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            debug!(%group, ?target, ?failure, "attempt failed");
            if let Failure::NotDone { leader: Some(leader) } = &failure {
                self.directory.report_leader(group, leader);
            }
            if let Next::GiveUp(refusal) = attempts.failed(failure, Instant::now()) {
                return Err(refusal);
            }
        }
    }

    /// Sends a request that any group can serve. Tries the groups that have a leader in the given
    /// order until one responds; if none has a leader, waits for the first group.
    pub(crate) async fn call_any<O: Operation>(
        &self,
        caller: &Caller,
        groups: &[BrokerName],
        request: O::Request,
        hold: Duration,
    ) -> Result<O::Response, Refusal> {
        let metadata = MetadataMap::new();
        let is_led =
            |name: &&BrokerName| self.directory.group(name).is_some_and(|v| v.leader.is_some());
        let mut led = groups.iter().filter(is_led).peekable();
        while let Some(group) = led.next() {
            let can_reroute = led.peek().is_some();
            let context = ForwardContext {
                caller,
                metadata: &metadata,
                group,
                retry: Retry::Idempotent,
                hold,
                can_reroute,
            };
            let wait = if can_reroute { ANY_GROUP_TIMEOUT } else { hold };
            let response =
                tokio::time::timeout(wait, self.call::<O>(&context, request.clone())).await;
            match response {
                Ok(Err(Refusal::NoLeader { .. } | Refusal::Lost { .. })) | Err(_)
                    if can_reroute => {}
                Ok(response) => return response,
                Err(_) => return Err(Refusal::NoLeader { group: group.clone(), waited: hold }),
            }
        }
        let Some(group) = groups.first() else { return Err(Refusal::NoGroup { waited: hold }) };
        let retry = Retry::Idempotent;
        let can_reroute = false;
        let context =
            ForwardContext { caller, metadata: &metadata, group, retry, hold, can_reroute };
        self.call::<O>(&context, request).await
    }

    /// One attempt on another node. An idempotent request is abandoned as soon as another leader is
    /// elected, because a partitioned leader never responds.
    async fn remote<O: Operation>(
        &self,
        context: &ForwardContext<'_>,
        attempts: &Attempts,
        address: &str,
        request: O::Request,
    ) -> Result<O::Response, Failure> {
        let term = self.directory.group(context.group).map_or(0, |view| view.term);
        let attempt = async {
            let connection = self
                .channels
                .connection(address, O::LANE)
                .await
                .map_err(|_not_connected| Failure::NotSent)?;
            if O::IS_FOR_CLIENT {
                self.hops.increment();
            }
            let streamed = match attempts.retry() {
                Retry::Idempotent => {
                    O::streamed(&connection, context.caller, context.group, &request).await
                }
                Retry::IfNotApplied => None,
            };
            let result = match streamed {
                Some(result) => result,
                None => {
                    let request = with_metadata(context, request);
                    Box::pin(O::remote(connection.channel.clone(), request)).await
                }
            };
            result.map_err(|status| {
                let failure = classify(&status);
                if matches!(failure, Failure::NotSent | Failure::Broken) {
                    debug!(%address, %status, "connection dropped");
                    self.channels.drop_connection(address, O::LANE);
                }
                failure
            })
        };
        let attempt = with_deadline(attempts.until, attempt);
        match attempts.retry() {
            Retry::IfNotApplied => attempt.await,
            Retry::Idempotent => tokio::select! {
                result = attempt => result,
                () = self.superseded(context.group, address, term) => {
                    self.channels.drop_connection(address, O::LANE);
                    Err(Failure::Broken)
                }
            },
        }
    }

    /// Returns once a node other than `address` leads the group in a higher term.
    pub(super) async fn superseded(&self, group: &BrokerName, address: &str, term: u64) {
        let mut changed = self.directory.changed();
        loop {
            changed.mark_unchanged();
            let view = self.directory.group(group);
            let deposed = view.is_some_and(|view| {
                view.term > term && view.leader.as_deref().is_some_and(|leader| leader != address)
            });
            if deposed {
                return;
            }
            if changed.changed().await.is_err() {
                // The directory is gone, so no new leader will be announced.
                return std::future::pending().await;
            }
        }
    }
}

/// Waits for a directory change, at most for `pause`.
pub async fn wait(changed: &mut watch::Receiver<u64>, pause: Duration) {
    tokio::select! {
        Ok(()) = changed.changed() => {}
        () = tokio::time::sleep(pause) => {}
    }
}

async fn with_deadline<T>(
    until: Instant,
    attempt: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    timeout_at(until.into(), attempt).await.unwrap_or(Err(Failure::TimedOut))
}

/// Builds the forwarded request: the client's metadata, the hop header and the remaining timeout.
fn with_metadata<T>(context: &ForwardContext<'_>, message: T) -> Request<T> {
    let mut metadata = context.metadata.clone();
    for key in CONNECTION_ONLY {
        metadata.remove(key);
    }
    if let Some(token) = &context.caller.operator {
        metadata.insert(operator::TOKEN_HEADER, token.clone());
    }
    if let Some(grant) = context.caller.access.as_ref().and_then(Access::grant) {
        hop::put_grant(&mut metadata, &grant);
        metadata.remove(header::AUTHORIZATION);
        // The user-qualified client id.
        match context.caller.client_id.as_ref().and_then(|id| id.as_str().parse().ok()) {
            Some(id) => metadata.insert(header::CLIENT_ID, id),
            None => metadata.remove(header::CLIENT_ID),
        };
    }
    hop::mark(&mut metadata, context.group);
    let mut request = Request::from_parts(metadata, tonic::Extensions::default(), message);
    request.set_timeout(context.caller.remaining(Instant::now()));
    request
}

/// Metadata that belongs to the connection from the client and not to the request.
const CONNECTION_ONLY: [&str; 6] =
    ["grpc-timeout", "user-agent", "te", "content-type", "grpc-accept-encoding", "grpc-encoding"];

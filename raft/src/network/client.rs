//! The RPC client through which openraft calls other replicas.

#![expect(clippy::result_large_err, reason = "openraft's own error type")]

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use commitlog::{Bug, CommitLog};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes};
use parking_lot::Mutex;
use proto::ErrorChain;
use proto::legacy::raft_metadata;
use proto::raft_rpc as rpc;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use super::auth::Method;
use super::commit_notices::paced;
use super::convert::{self, AppendResult};
use super::frames::client::FrameClient;
use super::links::{Link, Links};
use super::liveness::{Action, Liveness};
use super::position_search::{PositionSearch, is_small};
use super::presence::Presence;
use super::purge_delay::PurgeDelay;
use super::term_acks::{RequestId, TermAcks};
use crate::connections::Purpose;
use crate::consensus::types::{RaftLogId, RaftVote, TypeConfig, to_raft};
use crate::log::view::LogView;
use crate::membership::Node;
use crate::replica::stats::MaintenanceCounters;
use crate::snapshot::Snapshot;
use crate::snapshot::send::{SendError, SnapshotPush, Source};
use crate::standby::standing::RegionState;
use crate::{LogIndex, NodeId};

type RpcError = RPCError<TypeConfig>;
/// `None` is a progress notice.
type ResponseStream = BoxStream<'static, Result<Option<rpc::AppendResponse>, Status>>;
type AppendStream<'s> = BoxStream<'s, Result<AppendResult, RpcError>>;

/// Creates clients for openraft.
#[derive(Clone)]
pub(crate) struct Factory {
    pub(crate) acks: Arc<TermAcks>,
    pub(crate) links: Arc<Links>,
    pub(crate) presence: Arc<Presence>,
    pub(crate) node: NodeId,
    pub(crate) boot_id: u64,
    pub(crate) pinned_term: Arc<AtomicU64>,
    /// Response timeout on a replication stream.
    pub(crate) append_deadline: Duration,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) view: Arc<LogView>,
    pub(crate) regions: Arc<RegionState>,
    pub(crate) segment_size: u64,
    /// Snapshot transfer rate in bytes per second.
    pub(crate) snapshot_rate: u64,
    pub(crate) stats: Arc<MaintenanceCounters>,
    /// See [`crate::Runtimes::with_send`].
    pub(crate) send_runtime: Option<Handle>,
}

impl Factory {
    fn client(&self, target: u64, node: &Node, kind: AppendKind) -> Client {
        Client {
            shared: self.clone(),
            target: NodeId(target),
            addr: node.raft_addr.clone(),
            kind,
            search: PositionSearch::default(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &Node) -> Client {
        self.client(target, node, AppendKind::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> Client {
        self.client(target, node, AppendKind::Heartbeat)
    }
}

/// The kind of append requests that a client sends.
#[derive(Debug, Clone, Copy)]
enum AppendKind {
    /// Entries, as a stream.
    Bulk,
    /// Single messages without entries.
    Heartbeat,
}

/// Calls one peer.
pub(crate) struct Client {
    shared: Factory,
    target: NodeId,
    /// The peer's address when this client was created.
    addr: String,
    kind: AppendKind,
    search: PositionSearch,
}

impl Client {
    /// The link to the peer, whose address may have changed since this client was created.
    fn link(&self) -> Link {
        self.shared
            .links
            .latest(self.target)
            .unwrap_or_else(|| self.shared.links.to(self.target, &self.addr))
    }

    fn failed(&self, status: &Status) -> RpcError {
        match status.code() {
            // The peer is unreachable: back off.
            Code::Unavailable => RPCError::Unreachable(Unreachable::new(status)),
            _ => RPCError::Network(NetworkError::new(status)),
        }
    }

    fn timed_out(&self, action: RPCTypes, after: Duration) -> RpcError {
        let id = self.shared.node.0;
        let target = self.target.0;
        RPCError::Timeout(Timeout { action, id, target, timeout: after })
    }

    /// Keeps the terms of another epoch apart, in requests and in responses.
    fn check_epoch(&self, vote: &RaftVote) -> Result<(), Unreachable<TypeConfig>> {
        let regions = &self.shared.regions;
        if regions.is_superseded() || regions.is_ahead(vote.leader_id().term) {
            return Err(Unreachable::new(&Status::unavailable(
                "a failover separates the replicas",
            )));
        }
        Ok(())
    }

    /// `None` unless the peer is a standby.
    fn purge_delay(&self) -> Option<PurgeDelay> {
        self.shared.regions.is_standby(self.target).then(|| PurgeDelay {
            log: self.shared.log.clone(),
            view: self.shared.view.clone(),
            segment_size: self.shared.segment_size,
        })
    }

    fn vote_result(
        &self,
        response: rpc::VoteResponse,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let response = convert::to_vote_response(response).map_err(|error| malformed(&error))?;
        self.check_epoch(&response.vote)?;
        Ok(response)
    }

    /// The response timeout.
    fn response_timeout(&self) -> Duration {
        if Bug::B01.is_injected() {
            Duration::from_millis(100)
        } else {
            self.shared.append_deadline
        }
    }

    /// Sends one request and awaits its response, with openraft's timeout.
    async fn call<T>(
        &self,
        action: RPCTypes,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, RpcError> {
        let checked = async {
            self.link().check_release().await?;
            call.await
        };
        match timeout(option.hard_ttl(), checked).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.failed(&status)),
            Err(_) => Err(self.timed_out(action, option.hard_ttl())),
        }
    }

    async fn heartbeat(
        &self,
        message: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<AppendResult, RpcError> {
        self.check_epoch(&message.vote)?;
        let id = self.shared.acks.next_request(message.vote.leader_id().term);
        let message = convert::append_request(message, self.shared.boot_id);
        let request = self.link().request(Method::Heartbeat, message);
        let mut client = self.link().control();
        let call = client.heartbeat(request);
        let response = self.call(RPCTypes::AppendEntries, option, call).await?;
        self.append_result(id, response)
    }

    /// Decodes the response to `request`, and records it if it acknowledges this leader's term.
    fn append_result(
        &self,
        request: RequestId,
        response: rpc::AppendResponse,
    ) -> Result<AppendResult, RpcError> {
        let result = convert::to_append_result(response).map_err(|error| malformed(&error))?;
        match &result {
            Err(AppendError::HigherVote(vote)) => self.check_epoch(vote)?,
            Ok(_) | Err(AppendError::Conflict { .. }) => {
                self.shared.acks.record(self.target, request);
            }
        }
        Ok(result)
    }

    fn heartbeats<'s, S>(&'s self, input: S, option: RPCOption) -> AppendStream<'s>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let ended_by = |result: &Result<AppendResult, RpcError>| !matches!(result, Ok(Ok(_)));
        let results = stream::unfold(Some(input), move |input| {
            let option = option.clone();
            async move {
                let mut input = input?;
                let message = input.next().await?;
                let result = self.heartbeat(message, &option).await;
                let next = if ended_by(&result) { None } else { Some(input) };
                Some((result, next))
            }
        });
        results.boxed()
    }

    /// Sends the entries of `input`.
    ///
    /// When replication stops, openraft ends `input` and polls the responses to their end. So every
    /// wait here has a bound: a timeout, [`Liveness`], or the connection's keep-alive.
    async fn replicate<S>(&mut self, mut input: S) -> Result<AppendStream<'_>, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
        self.check_epoch(&first.vote)?;
        // openraft sends single requests to find a replica's position.
        let mut input = input.peekable();
        let is_single = matches!(Pin::new(&mut input).peek().now_or_never(), Some(None));
        // An error or a stream ends the search.
        let mut search = std::mem::take(&mut self.search);
        if is_single {
            let option = RPCOption::new(self.shared.append_deadline);
            let applied = self.shared.view.watermarks.applied_id().map(to_raft);
            let outcome =
                search.outcome(&first, applied, |request| self.heartbeat(request, &option)).await?;
            self.search = search;
            if let Some(outcome) = outcome {
                return Ok(stream::iter([Ok(outcome)]).boxed());
            }
        }
        let this = &*self;
        let use_grpc = is_single && is_small(&first);
        let responses =
            this.open_stream(stream::iter([first]).chain(input).boxed(), use_grpc).await?;
        let results = stream::unfold(Some(responses), move |responses| async move {
            let mut responses = responses?;
            let result = this.next_response(&mut responses).await?;
            let proceed = matches!(result, Ok(Ok(_)));
            Some((result, proceed.then_some(responses)))
        });
        Ok(results.boxed())
    }

    async fn open_stream(
        &self,
        input: BoxStream<'static, AppendEntriesRequest<TypeConfig>>,
        use_grpc: bool,
    ) -> Result<Responses, RpcError> {
        let sent = OutstandingRequests::default();
        let outstanding = sent.clone();
        let boot_id = self.shared.boot_id;
        let acks = self.shared.acks.clone();
        let outbound = paced(input).map(move |message| {
            outstanding.push(Outstanding {
                id: acks.next_request(message.vote.leader_id().term),
                sent_at: Instant::now(),
                last: message.entries.last().map(|entry| entry.log_id),
            });
            convert::append_request(message, boot_id)
        });
        let (guard, outbound) = while_held(outbound);
        let ping = Arc::new(Notify::new());
        let liveness = Liveness::new(self.response_timeout(), Instant::now());
        let sending = self.send(outbound.boxed(), use_grpc, ping.clone());
        match timeout(self.shared.append_deadline, sending).await {
            Ok(Ok(stream)) => Ok(Responses { stream, sent, liveness, ping, _guard: guard }),
            Ok(Err(status)) => Err(self.failed(&status)),
            Err(_) => Err(self.timed_out(RPCTypes::AppendEntries, self.shared.append_deadline)),
        }
    }

    /// Sends `requests` as frames, or over gRPC if they are small. A peer that declines frames is
    /// also called over gRPC, which reports its reason.
    fn send(
        &self,
        requests: impl Stream<Item = rpc::AppendRequest> + Send + 'static,
        use_grpc: bool,
        ping: Arc<Notify>,
    ) -> BoxFuture<'_, Result<ResponseStream, Status>> {
        Box::pin(async move {
            let link = self.link();
            link.check_release().await?;

            let frames =
                if use_grpc { Ok(None) } else { FrameClient::open(&link, Purpose::Append).await };
            if let Some(frames) = frames.map_err(|error| Status::unavailable(error.to_string()))? {
                // The `Watch` stream shows a lost peer sooner than the response timeout does.
                let lost = self.shared.presence.clone().lost(self.target);
                let runtime = self.shared.send_runtime.clone();
                return Ok(frames.append(requests.boxed(), ping, runtime).take_until(lost).boxed());
            }
            let response = link.bulk().append(link.request(Method::Append, requests)).await?;
            Ok(response.into_inner().map_ok(Some).boxed())
        })
    }

    /// The next response. Waits for as long as the stream makes progress or responds to pings.
    async fn next_response(
        &self,
        responses: &mut Responses,
    ) -> Option<Result<AppendResult, RpcError>> {
        loop {
            if let Some(delay) = self.purge_delay()
                && responses.sent.first_entry().is_some_and(|index| delay.is_entry_overdue(index))
            {
                return Some(Err(self.failed(&too_slow())));
            }
            let check_at = responses.liveness.next_check(responses.sent.oldest(), Instant::now());
            match tokio::time::timeout_at(check_at, responses.stream.try_next()).await {
                Ok(Ok(Some(response))) => {
                    responses.liveness.heard(response.is_none(), Instant::now());
                    if let Some(response) = response {
                        return Some(self.append_result(responses.sent.pop()?.id, response));
                    }
                }
                Ok(Ok(None)) => return None,
                Ok(Err(status)) => {
                    if status.code() == Code::ResourceExhausted {
                        self.shared.presence.record_disk_rejection(self.target);
                    }
                    return Some(Err(self.failed(&status)));
                }
                Err(_) => match responses.liveness.check(responses.sent.oldest(), Instant::now()) {
                    Action::Wait => {}
                    Action::Ping => responses.ping.notify_one(),
                    Action::Fail if Bug::B01.is_injected() => {
                        return Some(Ok(Ok(responses.sent.pop()?.last)));
                    }
                    Action::Fail => {
                        let action = RPCTypes::AppendEntries;
                        return Some(Err(self.timed_out(action, self.shared.append_deadline)));
                    }
                },
            }
        }
    }
}

fn too_slow() -> Status {
    Status::unavailable("the standby is too far behind: the log that it needs is due to be purged")
}

fn malformed(error: &convert::Malformed) -> RpcError {
    RPCError::Network(NetworkError::new(error))
}

/// The responses of one stream, in request order.
struct Responses {
    stream: ResponseStream,
    sent: OutstandingRequests,
    liveness: Liveness,
    ping: Arc<Notify>,
    _guard: ResponseGuard,
}

/// Held by the reader of the responses; dropping it ends the request stream.
type ResponseGuard = oneshot::Sender<Infallible>;

/// Wraps `requests` so that they end as soon as the returned guard is dropped.
///
/// In HTTP/2 a request stream can outlive its response stream, which a stopping node ends first.
/// openraft's next stream shares its state with this one, so entries that this one still consumed
/// would never be resent, and would be awaited forever.
fn while_held<S: Stream>(requests: S) -> (ResponseGuard, impl Stream<Item = S::Item>) {
    let (guard, gone) = oneshot::channel();
    (guard, requests.take_until(gone))
}

/// The requests without a response, oldest first.
#[derive(Debug, Clone, Default)]
struct OutstandingRequests(Arc<Mutex<VecDeque<Outstanding>>>);

#[derive(Debug)]
struct Outstanding {
    id: RequestId,
    sent_at: Instant,
    last: Option<RaftLogId>,
}

impl OutstandingRequests {
    fn push(&self, request: Outstanding) {
        self.0.lock().push_back(request);
    }

    fn pop(&self) -> Option<Outstanding> {
        self.0.lock().pop_front()
    }

    /// The last entry of the oldest request that has entries.
    fn first_entry(&self) -> Option<LogIndex> {
        let requests = self.0.lock();
        requests.iter().find_map(|request| request.last).map(|id| LogIndex(id.index()))
    }

    fn oldest(&self) -> Option<Instant> {
        self.0.lock().front().map(|request| request.sent_at)
    }
}

impl NetStreamAppend<TypeConfig> for Client {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendStream<'s>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        match self.kind {
            AppendKind::Heartbeat => std::future::ready(Ok(self.heartbeats(input, option))).boxed(),
            AppendKind::Bulk => self.replicate(input).boxed(),
        }
    }
}

impl NetVote<TypeConfig> for Client {
    async fn vote(
        &mut self,
        message: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.check_epoch(&message.vote)?;
        let request = self.link().request(Method::Vote, convert::vote_request(&message));
        let mut client = self.link().control();
        let response = self.call(RPCTypes::Vote, &option, client.vote(request)).await?;
        self.vote_result(response)
    }

    async fn pre_vote(
        &mut self,
        message: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.check_epoch(&message.vote)?;
        let request = self.link().request(Method::PreVote, convert::vote_request(&message));
        let mut client = self.link().control();
        let response = self.call(RPCTypes::PreVote, &option, client.pre_vote(request)).await?;
        self.vote_result(response)
    }
}

impl NetTransferLeader<TypeConfig> for Client {
    async fn transfer_leader(
        &mut self,
        message: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let next_term = message.from_leader().leader_id().term + 1;
        let pinned = self.shared.pinned_term.load(Ordering::Relaxed) == next_term;
        let wire = convert::transfer_request(&message, pinned);
        let request =
            raft_metadata::write_request(self.link().request(Method::TransferLeader, wire));

        let mut client = self.link().control();
        let call = client.transfer_leader(request);
        let response = self.call(RPCTypes::TransferLeader, &option, call).await?;
        if response.refused.is_empty() {
            return Ok(Ok(()));
        }
        // The replica's error type cannot be constructed outside openraft.
        Err(RPCError::Network(NetworkError::from_string(response.refused)))
    }
}

impl NetBackoff<TypeConfig> for Client {
    /// Uses the configured backoff policy.
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetSnapshot<TypeConfig> for Client {
    type SnapshotData = Snapshot;

    /// Has no overall timeout: it continues while the receiver sends keep-alives, until openraft
    /// cancels it.
    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Snapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let Snapshot::Stored(stored) = snapshot.snapshot else {
            unreachable!("only what this node has stored is sent");
        };
        self.check_epoch(&vote)?;
        let source = Source {
            peer: self.target,
            vote,
            boot_id: self.shared.boot_id,
            stored,
            log: self.shared.log.clone(),
            segment_size: self.shared.segment_size,
            rate: self.shared.snapshot_rate,
            stats: self.shared.stats.clone(),
        };
        let push = SnapshotPush { link: self.link(), source };
        let overdue = async {
            match self.purge_delay() {
                Some(delay) => delay.log_overdue().await,
                None => std::future::pending().await,
            }
        };
        let sent = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            () = overdue => return Err(Unreachable::new(&too_slow()).into()),
            sent = push.send() => sent,
        };
        match sent {
            Ok(vote) => {
                self.check_epoch(&vote)?;
                Ok(SnapshotResponse::new(vote))
            }
            Err(error) => {
                tracing::warn!(peer = %self.target, error = %ErrorChain(&error), "failed to send a snapshot");
                Err(match &error {
                    // Retry after a backoff; the receiver keeps the data that has arrived.
                    SendError::Refused(_) | SendError::TimedOut | SendError::Local(_) => {
                        StreamingError::Unreachable(Unreachable::new(&error))
                    }
                    SendError::Malformed(_) => StreamingError::Network(NetworkError::new(&error)),
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;

    use super::*;

    #[tokio::test]
    async fn nothing_is_taken_for_a_stream_that_nobody_listens_to() {
        let (entries, waiting) = mpsc::unbounded();
        let (guard, mut requests) = while_held(waiting);
        entries.unbounded_send(656).expect("it is open");
        assert_eq!(requests.next().await, Some(656));
        drop(guard);
        entries.unbounded_send(657).expect("it is open");
        assert_eq!(requests.next().await, None, "the next stream sends it");
    }
}

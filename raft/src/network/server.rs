//! The RPC server for other replicas.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt, stream};
use parking_lot::Mutex;
use proto::ErrorChain;
use proto::legacy::raft_metadata;
use proto::raft_rpc as rpc;
use proto::raft_rpc::raft_server::{Raft, RaftServer};
use proto::standby_rpc::regions_server::{Regions, RegionsServer};
use tokio::sync::{SetOnce, mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server as TonicServer;
use tonic::{Request, Response, Status, Streaming};

use super::auth::{Credentials, Method};
use super::convert::{self, to_group_id};
use super::presence::Presence;
use super::{
    CONNECTION_WINDOW, FRAME_BYTES, KEEP_ALIVE_INTERVAL, MESSAGE_BYTES_MAX, STREAM_WINDOW,
    TRANSFER_KEEP_ALIVE_TIMEOUT,
};
use crate::bootstrap::adoption::Adoption;
use crate::connections::FrameAcceptor;
use crate::log::divergence::fingerprint;
use crate::log::space::{Claim, Full, Space};
use crate::membership::change::join_handler::{JoinAs, JoinHandler};
use crate::repair::fetch;
use crate::repair::refill::RefillHandler;
use crate::replica::handles::Consensus;
use crate::replica::local::LocalNode;
use crate::replica::stats::MaintenanceCounters;
use crate::{Config, DiskSpace, LogIndex, NodeId, Port};

/// Capacity of a snapshot stream's response queue, which carries few responses and keep-alives.
const SNAPSHOT_QUEUE_CAPACITY: usize = 4;
/// Interval between reports on a `Watch` stream.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) credentials: Credentials,
    pub(crate) presence: Arc<Presence>,
    pub(crate) adoption: Arc<Adoption>,
    pub(crate) join_handler: Arc<JoinHandler>,
    pub(crate) consensus: Arc<SetOnce<Consensus>>,
    pub(crate) log: Arc<OnceLock<Arc<commitlog::CommitLog>>>,
    pub(crate) stats: Arc<MaintenanceCounters>,
    pub(crate) config: Arc<Config>,
    pub(crate) stop: watch::Receiver<bool>,
}

type Boxed<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Server {
    /// Serves until the node stops, then lets its peers' connections close.
    pub(crate) async fn run(
        self,
        port: Box<dyn Port>,
        frames: FrameAcceptor,
        regions: impl Regions,
    ) {
        let stop = self.stop.clone();
        let service = RaftServer::new(self)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let calls = TonicServer::builder()
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_frame_size(FRAME_BYTES)
            .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(TRANSFER_KEEP_ALIVE_TIMEOUT))
            .add_service(service)
            .add_service(RegionsServer::new(regions));
        if let Err(error) = port.serve(calls, frames, stopped(stop).boxed()).await {
            tracing::error!(error = %ErrorChain(&error), "the raft port stopped serving");
        }
    }

    /// Authenticates a call that takes part in consensus, checks its sender's release, and returns
    /// that sender. The future does not borrow `request`.
    pub(super) fn admit<T>(
        &self,
        request: &Request<T>,
        method: Method,
    ) -> impl Future<Output = Result<NodeId, Status>> + use<'_, T> {
        let caller = self.credentials.authenticate(request, method);
        async move {
            let caller = caller?;
            self.local.releases.admit(caller).await?;
            Ok(caller)
        }
    }

    /// Appends the requests of an authenticated leader, and returns their responses.
    pub(super) fn append_stream(
        &self,
        caller: NodeId,
        requests: Boxed<rpc::AppendRequest>,
    ) -> Result<Boxed<rpc::AppendResponse>, Status> {
        let consensus = self.consensus()?;
        let detector = consensus.detector.clone();
        let local = self.local.clone();
        let log = consensus.log.clone();
        let space = consensus.space.clone();
        let problem = Arc::new(OnceLock::new());
        let first_error = problem.clone();
        // Each request gets one response, in order, and may be appended until then.
        let claims: Arc<Mutex<VecDeque<Claim>>> = Arc::default();
        let pending_claims = claims.clone();
        // A rejected request ends the stream, because no later request may be accepted.
        let requests = requests.scan((), move |(), message| {
            let taken = message.and_then(|message| {
                local.check_epoch(message.vote.as_ref())?;
                local.divergence.check_append(&log, caller, &message)?;
                detector.record_leader(caller, message.vote.as_ref(), message.boot_id);
                let claim = claim(&space, &message)?;
                let request =
                    convert::to_append_request(message).map_err(|error| malformed(&error))?;
                Ok((request, claim))
            });
            std::future::ready(match taken {
                Ok((request, claim)) => {
                    pending_claims.lock().push_back(claim);
                    Some(request)
                }
                Err(status) => {
                    tracing::debug!(%status, peer = %caller, "append stream ends");
                    // Set only once: the stream ends here.
                    let _ = first_error.set(status);
                    None
                }
            })
        });
        let responses = consensus.raft.stream_append(requests).map(move |result| {
            claims.lock().pop_front();
            match result {
                Ok(result) => Ok(convert::append_response(&result)),
                Err(error) => Err(fatal(error)),
            }
        });
        let end = stream::once(async move { problem.get().cloned() })
            .filter_map(|problem| std::future::ready(problem.map(Err)));
        let responses = responses.chain(end).take_until(stopped(self.stop.clone()));
        Ok(responses.boxed())
    }

    /// Whether the caller is a removed member of this same group.
    fn has_removed(&self, caller: NodeId, from: Option<&rpc::Introduction>) -> bool {
        let ours = self.local.group.get();
        let theirs = from.and_then(|from| to_group_id(&from.group_id));
        ours.is_some() && ours == theirs.as_ref() && self.local.applied_members.must_stop(caller)
    }

    /// Rejects a caller that has diverged, or was removed but does not know it yet. It must not
    /// disrupt elections, nor repair its log from another history. A superseded node takes only a
    /// `vote` in a later epoch, by which its region can be resumed.
    fn check_member(&self, caller: NodeId, vote: Option<rpc::Vote>) -> Result<(), Status> {
        if self.local.applied_members.has_removed(caller) {
            return Err(Status::failed_precondition("the caller was removed from the group"));
        }
        if vote.is_none_or(|vote| !self.local.regions.is_ahead(vote.term)) {
            self.local.regions.check_current()?;
        }
        self.local.divergence.check_peer(caller)
    }

    fn consensus(&self) -> Result<&Consensus, Status> {
        self.consensus.get().ok_or_else(|| Status::unavailable("the group has not formed yet"))
    }

    /// Like `consensus`, but waits briefly for the log to open. The bootstrap coordinator requests
    /// votes as soon as its peers have the group id, and would not retry before its next election
    /// timeout.
    async fn consensus_soon(&self) -> Result<&Consensus, Status> {
        match timeout(self.config.timing.election_min, self.consensus.wait()).await {
            Ok(consensus) => Ok(consensus),
            Err(_) => self.consensus(),
        }
    }

    /// Validates the caller's introduction, and records it if the caller is a known peer.
    fn introduced(&self, caller: NodeId, from: Option<&rpc::Introduction>) -> Result<(), Status> {
        let from = from.ok_or_else(|| Status::invalid_argument("no introduction"))?;
        if from.node_id != caller.0 {
            return Err(Status::invalid_argument("introduced as another node than it signed as"));
        }
        if caller == NodeId::UNASSIGNED {
            return Ok(());
        }
        self.local.releases.check(from)?;
        if self.local.awaits_restore.load(Ordering::Relaxed) {
            return Err(Status::unavailable("this node is about to restore a backup"));
        }
        // A node can receive its own id if its address is listed twice.
        if self.local.knows(caller) && caller != self.local.node {
            self.presence.introduced(caller, from);
            self.presence.mark_alive(caller, from.boot_id);
        }
        Ok(())
    }
}

fn malformed(error: &convert::Malformed) -> Status {
    Status::data_loss(error.to_string())
}

fn fatal(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("consensus has stopped: {error}"))
}

/// Claims disk space for the entries of an append request.
fn claim(space: &Arc<Space>, message: &rpc::AppendRequest) -> Result<Claim, Status> {
    let bytes = message.records.iter().map(|record| record.body.len()).sum();
    space
        .claim(bytes, message.records.len())
        .map_err(|Full| Status::resource_exhausted("the disk of this replica is full"))
}

#[tonic::async_trait]
impl Raft for Server {
    async fn hello(
        &self,
        request: Request<rpc::HelloRequest>,
    ) -> Result<Response<rpc::HelloResponse>, Status> {
        let caller = self.credentials.authenticate(&request, Method::Hello)?;
        let message = raft_metadata::read_request(request);
        self.introduced(caller, message.from.as_ref())?;

        let index = message.entry_index.map(LogIndex).min(self.local.marks().applied);
        let entry = match (index, self.log.get()) {
            (Some(index), Some(log)) => fingerprint(log.reader(), index).await,
            _ => None,
        };
        Ok(raft_metadata::write_response(rpc::HelloResponse {
            from: Some(self.local.introduction()),
            proof: self.credentials.token(&message.nonce).into(),
            removed: self.has_removed(caller, message.from.as_ref()),
            stall_ms: self.local.stall_if_fit().map(proto::clock::millis),
            newly_restored: self.local.is_newly_restored(),
            entry,
        }))
    }

    async fn join(
        &self,
        request: Request<rpc::JoinRequest>,
    ) -> Result<Response<rpc::JoinResponse>, Status> {
        self.credentials.authenticate(&request, Method::Join)?;
        let message = request.into_inner();
        let proof = self.credentials.token(&message.nonce).into();
        let changer = self.consensus.get().map(|consensus| &consensus.changer);
        let result = self.join_handler.receive(message, changer, JoinAs::Learner).await?;
        let node_id = self.local.node.0;
        Ok(Response::new(rpc::JoinResponse { proof, node_id, ..result }))
    }

    async fn invite(
        &self,
        request: Request<rpc::InviteRequest>,
    ) -> Result<Response<rpc::InviteResponse>, Status> {
        let caller = self.credentials.authenticate(&request, Method::Invite)?;
        let message = request.into_inner();
        self.introduced(caller, message.from.as_ref())?;
        let group = to_group_id(&message.group_id)
            .ok_or_else(|| Status::invalid_argument("a group id has 16 bytes"))?;
        let accepted = self.adoption.invited(caller, message.from.as_ref(), group);
        let from = Some(self.local.introduction());
        Ok(Response::new(rpc::InviteResponse { accepted, from }))
    }

    type WatchStream = Boxed<rpc::WatchResponse>;

    async fn watch(
        &self,
        request: Request<rpc::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = self.credentials.authenticate(&request, Method::Watch)?;
        let local = self.local.clone();
        let ticks = tokio::time::interval(WATCH_INTERVAL);
        let state = (ticks, local.drain.changes(), local, self.presence.watched_by(caller));
        let reports =
            stream::unfold(state, move |(mut ticks, mut drain, local, guard)| async move {
                // The operator's next command may depend on a drain, so that is reported at once.
                tokio::select! {
                    _ = ticks.tick() => {}
                    _ = drain.changed() => {}
                }
                let DiskSpace { total: disk_total, free: disk_free } = local.disk();
                let report = rpc::WatchResponse {
                    boot_id: local.boot_id,
                    removed: local.applied_members.must_stop(caller),
                    drained: local.drain.is_on(),
                    preferred: local.is_preferred(),
                    disk_total,
                    disk_free,
                    leads_quorum: Some(local.leads_quorum()),
                    wall_clock_ms: Some(proto::clock::wall_now().0),
                };
                Some((Ok(report), (ticks, drain, local, guard)))
            });
        Ok(Response::new(reports.take_until(stopped(self.stop.clone())).boxed()))
    }

    type AppendStream = Boxed<rpc::AppendResponse>;

    async fn append(
        &self,
        request: Request<Streaming<rpc::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let caller = self.admit(&request, Method::Append).await?;
        self.append_stream(caller, request.into_inner().boxed()).map(Response::new)
    }

    async fn heartbeat(
        &self,
        request: Request<rpc::AppendRequest>,
    ) -> Result<Response<rpc::AppendResponse>, Status> {
        let caller = self.admit(&request, Method::Heartbeat).await?;
        let consensus = self.consensus()?;
        let message = request.into_inner();
        self.local.check_epoch(message.vote.as_ref())?;
        self.local.divergence.check_append(&consensus.log, caller, &message)?;
        consensus.detector.record_leader(caller, message.vote.as_ref(), message.boot_id);
        let message = convert::to_append_request(message).map_err(|error| malformed(&error))?;
        let result = consensus.raft.append_entries(message).await.map_err(fatal)?;
        Ok(Response::new(convert::append_response(&result)))
    }

    async fn vote(
        &self,
        request: Request<rpc::VoteRequest>,
    ) -> Result<Response<rpc::VoteResponse>, Status> {
        let caller = self.admit(&request, Method::Vote).await?;
        self.check_member(caller, request.get_ref().vote)?;
        let consensus = self.consensus_soon().await?;
        consensus.suspect_flag.may_vote()?;
        let mut message = request.into_inner();
        let stored = consensus.log.vote();
        // The lease of a leader that is dead or unresponsive need not be honoured.
        message.leadership_transfer |= consensus.detector.leader_is_gone();
        let message =
            convert::to_vote_request(message, stored).map_err(|error| malformed(&error))?;
        let result = consensus.raft.vote(message).await.map_err(fatal)?;
        if result.vote_granted {
            consensus.detector.record_vote(tokio::time::Instant::now());
        }
        Ok(Response::new(convert::vote_response(&result)))
    }

    async fn pre_vote(
        &self,
        request: Request<rpc::VoteRequest>,
    ) -> Result<Response<rpc::VoteResponse>, Status> {
        let caller = self.admit(&request, Method::PreVote).await?;
        self.check_member(caller, request.get_ref().vote)?;
        let consensus = self.consensus_soon().await?;
        consensus.suspect_flag.may_vote()?;
        let message = convert::to_vote_request(request.into_inner(), None)
            .map_err(|error| malformed(&error))?;
        let result = consensus.raft.pre_vote(message).await.map_err(fatal)?;
        Ok(Response::new(convert::vote_response(&result)))
    }

    async fn transfer_leader(
        &self,
        request: Request<rpc::TransferLeaderRequest>,
    ) -> Result<Response<rpc::TransferLeaderResponse>, Status> {
        let caller = self.admit(&request, Method::TransferLeader).await?;
        self.local.divergence.check_peer(caller)?;
        let consensus = self.consensus()?;
        let message = raft_metadata::read_request(request);
        let is_pinned = message.pinned;
        let message = convert::to_transfer_request(message).map_err(|error| malformed(&error))?;
        tracing::info!(from = %message.from_leader().leader_id(), to = message.to_node_id(), "leadership transfer requested");
        if is_pinned && *message.to_node_id() == self.local.node.0 {
            let next_term = message.from_leader().leader_id().term + 1;
            self.local.pinned_term.fetch_max(next_term, Ordering::Relaxed);
        }
        let result = consensus.raft.handle_transfer_leader(message).await.map_err(fatal)?;
        let refused = result.err().map(|refusal| refusal.to_string()).unwrap_or_default();
        Ok(Response::new(rpc::TransferLeaderResponse { refused }))
    }

    type SnapshotStream = Boxed<rpc::SnapshotResponse>;

    async fn snapshot(
        &self,
        request: Request<Streaming<rpc::SnapshotRequest>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let caller = self.admit(&request, Method::Snapshot).await?;
        self.local.divergence.check_peer(caller)?;
        let receiver = self.consensus()?.receiver.clone();
        let (responses, outbound) = mpsc::channel(SNAPSHOT_QUEUE_CAPACITY);
        tokio::spawn(receiver.run(request.into_inner(), responses));
        let stopped = stopped(self.stop.clone());
        Ok(Response::new(ReceiverStream::new(outbound).take_until(stopped).boxed()))
    }

    type FetchStream = Boxed<rpc::FetchResponse>;

    async fn fetch(
        &self,
        request: Request<rpc::FetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        // A node repairs its data before it introduces itself, so its release is not checked here
        // or in `refill`.
        self.check_member(self.credentials.authenticate(&request, Method::Fetch)?, None)?;
        let log = self.log.get().ok_or_else(|| Status::unavailable("the log is not open"))?;
        let rate = self.config.snapshot_rate;
        let messages = fetch::serve(log.clone(), request.into_inner(), rate).await?;
        Ok(Response::new(messages.take_until(stopped(self.stop.clone())).boxed()))
    }

    type RefillStream = Boxed<rpc::SnapshotRequest>;

    async fn refill(
        &self,
        request: Request<Streaming<rpc::RefillRequest>>,
    ) -> Result<Response<Self::RefillStream>, Status> {
        let peer = self.credentials.authenticate(&request, Method::Refill)?;
        self.check_member(peer, None)?;
        let consensus = self.consensus()?;
        let handler = RefillHandler {
            peer,
            raft: consensus.raft.clone(),
            log: consensus.receiver.log.clone(),
            store: consensus.receiver.store.clone(),
            boot_id: self.local.boot_id,
            config: self.config.clone(),
            stats: self.stats.clone(),
        };
        let (responses, outbound) = mpsc::channel(SNAPSHOT_QUEUE_CAPACITY);
        tokio::spawn(handler.run(request.into_inner(), responses));
        let stopped = stopped(self.stop.clone());
        Ok(Response::new(ReceiverStream::new(outbound).take_until(stopped).boxed()))
    }

    async fn witness(
        &self,
        request: Request<rpc::WitnessRequest>,
    ) -> Result<Response<rpc::WitnessResponse>, Status> {
        self.admit(&request, Method::Witness).await?;
        let consensus = self.consensus()?;
        let message = request.into_inner();
        Ok(Response::new(consensus.detector.report(&message)))
    }
}

/// Resolves when `stop` is set, or its sender is dropped.
pub(super) async fn stopped(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

//! Receives a snapshot, and passes it to Raft for installation.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use commitlog::{Bug, CommitLog, Pin};
use openraft::alias::SnapshotOf;
use openraft::async_runtime::watch::WatchReceiver as _;
use proto::ErrorChain;
use proto::raft_rpc as rpc;
use proto::raft_rpc::snapshot_request::Step;
use proto::raft_rpc::snapshot_response::Step as ResponseStep;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{interval, timeout};
use tonic::{Status, Streaming};

use super::manifest::Manifest;
use super::staging::{Offer, Part, Staging};
use super::store::SnapshotStore;
use super::{Error, Snapshot, files};
use crate::blocking::run_blocking;
use crate::consensus::machine::RaftNode;
use crate::consensus::types::{RaftVote, TypeConfig};
use crate::log::purge::Remover;
use crate::network::convert;
use crate::replica::local::LocalNode;

/// Timeout for each message from the sender. Data already received is kept.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Interval between the receiver's keep-alives.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

type Responses = mpsc::Sender<Result<rpc::SnapshotResponse, Status>>;

/// Receives snapshots, one at a time.
pub(crate) struct Receiver {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) raft: RaftNode,
    pub(crate) store: Arc<SnapshotStore>,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) segment_size: u64,
    pub(crate) remover: Remover,
    pub(crate) lock: Mutex<()>,
}

impl Receiver {
    /// Handles one snapshot stream until it ends.
    pub(crate) async fn run(
        self: Arc<Self>,
        messages: Streaming<rpc::SnapshotRequest>,
        responses: Responses,
    ) {
        let ticking = responses.clone();
        let busy = async move {
            let mut ticks = interval(KEEP_ALIVE_INTERVAL);
            loop {
                ticks.tick().await;
                // A keep-alive can be dropped if the queue is full.
                let busy = ResponseStep::Busy(rpc::SnapshotBusy {});
                // Or if the sender has disconnected: its stream then ends, and a running
                // installation continues.
                let _ = ticking.try_send(response(busy));
            }
        };
        let result = tokio::select! {
            result = self.receive(messages, &responses) => result,
            () = busy => unreachable!("it never ends"),
        };
        let last = match result {
            Ok(vote) => {
                let installed = rpc::SnapshotInstalled { vote: Some(convert::vote(&vote)) };
                response(ResponseStep::Installed(installed))
            }
            Err(status) => {
                tracing::info!(%status, "failed to receive a snapshot");
                Err(status)
            }
        };
        // The sender may have disconnected.
        let _ = responses.send(last).await;
    }

    async fn receive(
        &self,
        mut messages: Streaming<rpc::SnapshotRequest>,
        responses: &Responses,
    ) -> Result<RaftVote, Status> {
        let _guard = self
            .lock
            .try_lock()
            .map_err(|_taken| Status::unavailable("another snapshot is being received"))?;
        let Step::Offer(offer) = next(&mut messages).await? else {
            return Err(Status::invalid_argument("a snapshot begins with an offer"));
        };
        self.local.check_epoch(offer.vote.as_ref())?;
        let vote = convert::to_vote(offer.vote).map_err(|error| malformed(&error))?;
        let own = self.raft.server_metrics().borrow_watched().vote;
        if own > vote {
            return Ok(own);
        }
        let offer = read_offer(offer)?;
        offer.check(self.store.group(), self.segment_size).map_err(|error| status(&error))?;
        let manifest = offer.manifest.clone();
        tracing::info!(last = %manifest.last, segments = offer.segments.len(), "a snapshot is offered");
        self.make_room(&offer).await;
        // Reused local segments must not be removed or overwritten meanwhile.
        let (mut staging, parts, _pin) = self.begin(offer).await.map_err(|error| status(&error))?;
        let wants = rpc::SnapshotWants { parts: parts.iter().map(wanted).collect() };
        // If the sender has disconnected, its stream ends too.
        let _ = responses.send(response(ResponseStep::Wants(wants))).await;
        loop {
            match next(&mut messages).await? {
                Step::Chunk(chunk) => {
                    let written = run_blocking(move || {
                        let file = usize::try_from(chunk.file).expect("indexes fit");
                        staging.write(file, chunk.at, &chunk.data, chunk.crc)?;
                        Ok(staging)
                    });
                    staging = written.await.map_err(|error| status(&error))?;
                    self.local.snapshot_chunks.fetch_add(1, Ordering::Relaxed);
                }
                Step::Install(_) => break,
                Step::Offer(_) => return Err(Status::invalid_argument("a second offer")),
            }
        }
        let dir = run_blocking(move || staging.assemble()).await.map_err(|error| status(&error))?;
        self.install(vote, dir, &manifest).await
    }

    /// Removes obsolete local segments first if the disk has no space for the snapshot. Otherwise
    /// they stay until the snapshot is complete: if its sender dies, they may be the last copy.
    async fn make_room(&self, offer: &Offer) {
        let coming: u64 = (0..).map_while(|file| offer.len_of(file)).sum();
        // Other files grow meanwhile. Unmeasured space counts as none.
        if self.local.disk().free / 2 >= coming {
            return;
        }
        let dead = offer.removed();
        let Err(error) = self.remover.make_room(&dead).await else { return };
        if matches!(error, Error::Stopped) {
            return;
        }
        // An earlier partial transfer may have taken the space that the removal needs.
        tracing::info!(error = %ErrorChain(&error), "discarding a partly received snapshot to free disk space");
        let incoming = self.store.incoming();
        let removed = run_blocking(move || files::remove_dir(&incoming)).await;
        let again = match removed {
            Ok(()) => self.remover.make_room(&dead).await,
            Err(error) => Err(error),
        };
        if let Err(error) = again {
            // There may still be enough space for both.
            tracing::warn!(error = %ErrorChain(&error), "failed to remove old segments while receiving a snapshot");
        }
    }

    async fn begin(&self, offer: Offer) -> Result<(Staging, Vec<Part>, Pin), Error> {
        let store = self.store.clone();
        let log = self.log.clone();
        let segment_size = self.segment_size;
        run_blocking(move || {
            let pin = log.pin();
            let (staging, parts) = Staging::begin(&store, &log, segment_size, offer)?;
            Ok((staging, parts, pin))
        })
        .await
    }

    async fn install(
        &self,
        vote: RaftVote,
        dir: PathBuf,
        manifest: &Manifest,
    ) -> Result<RaftVote, Status> {
        self.local.divergence.check_peer(crate::NodeId(vote.leader_id().voted_for))?;
        let mut meta = manifest.meta().map_err(|error| status(&error))?;
        if Bug::B35.is_injected() {
            let known = self.raft.server_metrics().borrow_watched().membership_config.clone();
            meta.last_membership = (*known).clone();
        }
        let snapshot =
            SnapshotOf::<TypeConfig, Snapshot> { meta, snapshot: Snapshot::Received(dir.clone()) };
        let response = self.raft.install_full_snapshot(vote, snapshot).await;
        let response = response.map_err(|fatal| Status::unavailable(fatal.to_string()))?;
        // The directory still exists if Raft ignored or rejected the snapshot.
        run_blocking(move || files::remove_dir(&dir)).await.map_err(|error| status(&error))?;
        Ok(response.vote)
    }
}

fn response(step: ResponseStep) -> Result<rpc::SnapshotResponse, Status> {
    Ok(rpc::SnapshotResponse { step: Some(step) })
}

pub(crate) fn wanted(part: &Part) -> rpc::SnapshotPart {
    rpc::SnapshotPart { file: u32::try_from(part.file).expect("few files"), from: part.from }
}

async fn next(messages: &mut Streaming<rpc::SnapshotRequest>) -> Result<Step, Status> {
    let message = timeout(TIMEOUT, messages.message()).await;
    let message =
        message.map_err(|_elapsed| Status::deadline_exceeded("the sender timed out"))??;
    let message = message.ok_or_else(|| Status::cancelled("the sender has ended the transfer"))?;
    message.step.ok_or_else(|| Status::invalid_argument("no step"))
}

pub(crate) fn read_offer(offer: rpc::SnapshotOffer) -> Result<Offer, Status> {
    let manifest = offer.manifest.ok_or_else(|| Status::invalid_argument("no manifest"))?;
    let manifest = Manifest::from_message(manifest).map_err(|error| status(&error))?;
    let segments = offer.segments.iter().map(convert::to_extent).collect::<Result<_, _>>();
    let segments = segments.map_err(|error| malformed(&error))?;
    Ok(Offer { manifest, segments, segment_size: offer.segment_size })
}

fn malformed(error: &convert::Malformed) -> Status {
    Status::data_loss(error.to_string())
}

fn status(error: &Error) -> Status {
    let text = ErrorChain(error).to_string();
    match error {
        error if error.is_disk_full() => Status::resource_exhausted(text),
        Error::Checksum { .. } | Error::Gap { .. } => Status::data_loss(text),
        Error::Malformed(_) | Error::NewerVersion { .. } => Status::failed_precondition(text),
        Error::Stopped | Error::LogStopped => Status::unavailable(text),
        Error::Io { .. }
        | Error::OtherState { .. }
        | Error::Checkpoint(_)
        | Error::Log(_)
        | Error::Install(_) => Status::internal(text),
    }
}

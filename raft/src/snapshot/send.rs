//! Sends a snapshot, and the log up to it, to a replica that can no longer catch up from the log.
//!
//! Data that the receiver already has is skipped: it requests each file from an offset.

use std::collections::HashSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commitlog::position::LogId;
use commitlog::{CommitLog, Extent, Pin};
use proto::raft_rpc as rpc;
use proto::raft_rpc::snapshot_request::Step;
use proto::raft_rpc::snapshot_response::Step as ResponseStep;
use proto::{ErrorChain, TokenBucket};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::manifest::Manifest;
use super::progress::TransferGuard;
use super::store::StoredSnapshot;
use super::{Error, failed};
use crate::NodeId;
use crate::blocking::run_blocking;
use crate::consensus::types::RaftVote;
use crate::network::auth::Method;
use crate::network::convert;
use crate::network::links::Link;
use crate::replica::stats::MaintenanceCounters;

/// Minimum and maximum bytes per message.
const CHUNK: std::ops::RangeInclusive<u64> = 4 << 10..=1 << 20;
/// Messages per second at a low rate, so that the receiver does not time out between them.
const MIN_MESSAGES_PER_SECOND: u64 = 4;
/// Messages buffered between the disk and the network.
const QUEUE_CAPACITY: usize = 4;
/// Timeout for each message from the receiver, which sends a keep-alive every second.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Interval between progress log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A snapshot transfer that the leader starts.
pub(crate) struct SnapshotPush {
    pub(crate) link: Link,
    pub(crate) source: Source,
}

/// The sending side of a snapshot transfer, whichever side started it.
pub(crate) struct Source {
    pub(crate) peer: NodeId,
    pub(crate) vote: RaftVote,
    pub(crate) boot_id: u64,
    pub(crate) stored: Arc<StoredSnapshot>,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) segment_size: u64,
    /// Bytes per second.
    pub(crate) rate: u64,
    pub(crate) stats: Arc<MaintenanceCounters>,
}

/// Why a snapshot transfer failed. The receiver keeps the data that has arrived.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("the receiver: {0}")]
    Refused(#[from] Status),
    #[error("the receiver timed out")]
    TimedOut,
    #[error("this node")]
    Local(#[from] Error),
    #[error("unexpected message: {0}")]
    Malformed(&'static str),
}

/// The offered state files and segments, protected from removal until they are sent.
pub(crate) struct PinnedFiles {
    stored: Arc<StoredSnapshot>,
    log: Arc<CommitLog>,
    segments: Vec<Extent>,
    pin: Pin,
}

/// A state file or a segment.
enum Item {
    File { path: PathBuf, len: u64 },
    Segment(Extent),
}

impl SnapshotPush {
    /// Returns the receiver's vote once it has installed the snapshot, or has refused it for a
    /// higher vote. Dropping the future ends the transfer.
    pub(crate) async fn send(self) -> Result<RaftVote, SendError> {
        let sent = self.send_files().await;
        match &sent {
            Ok(_) => self.source.stats.snapshot_sent(),
            // The data does not match its manifest: it was corrupted here or in transit.
            Err(SendError::Refused(status)) if status.code() == Code::DataLoss => {
                self.source.verify_local().await;
            }
            Err(_) => {}
        }
        sent
    }

    async fn send_files(&self) -> Result<RaftVote, SendError> {
        let source = &self.source;
        let pinned = Arc::new(source.pin_files().await?);
        let (requests, outbound) = mpsc::channel(QUEUE_CAPACITY);
        let request = self.link.request(Method::Snapshot, ReceiverStream::new(outbound));
        // The new channel has capacity for the first message.
        let _ = requests.try_send(source.offer(&pinned));
        let mut client = self.link.snapshot();
        let call = async {
            self.link.check_release().await?;
            client.snapshot(request).await
        };
        let call = timeout(TIMEOUT, call).await;
        let mut responses = call.map_err(|_elapsed| SendError::TimedOut)??.into_inner();
        let wants = match next(&mut responses).await? {
            ResponseStep::Wants(wants) => wants,
            ResponseStep::Installed(installed) => return vote_of(installed),
            ResponseStep::Busy(_) => {
                return Err(SendError::Malformed("a keep-alive"));
            }
        };
        let requests = Outbound::Requests(requests);
        let sending = source.send_parts(&pinned, wants.parts, requests);
        let responding = next(&mut responses);
        tokio::pin!(sending, responding);
        // The request stream stays open until the receiver has responded.
        let mut finished = None;
        let last = loop {
            tokio::select! {
                response = &mut responding => break response?,
                result = &mut sending, if finished.is_none() => finished = Some(result?),
            }
        };
        match last {
            ResponseStep::Installed(installed) => vote_of(installed),
            ResponseStep::Wants(_) | ResponseStep::Busy(_) => {
                Err(SendError::Malformed("a second list of missing files"))
            }
        }
    }
}

/// The outgoing stream of a transfer: this node's requests, or its responses to a peer's RPC.
pub(crate) enum Outbound {
    Requests(mpsc::Sender<rpc::SnapshotRequest>),
    Responses(mpsc::Sender<Result<rpc::SnapshotRequest, Status>>),
}

impl Outbound {
    /// Returns false if the stream is closed.
    pub(crate) async fn put(&self, message: rpc::SnapshotRequest) -> bool {
        match self {
            Outbound::Requests(requests) => requests.send(message).await.is_ok(),
            Outbound::Responses(responses) => responses.send(Ok(message)).await.is_ok(),
        }
    }
}

impl Source {
    pub(crate) async fn pin_files(&self) -> Result<PinnedFiles, Error> {
        PinnedFiles::collect(self.stored.clone(), self.log.clone(), self.stored.manifest.last).await
    }

    pub(crate) fn offer(&self, pinned: &PinnedFiles) -> rpc::SnapshotRequest {
        request_of(Step::Offer(convert::snapshot_offer(
            &self.vote,
            self.boot_id,
            pinned.stored.manifest.message(),
            &pinned.segments,
            self.segment_size,
        )))
    }

    /// Sends the requested parts, then the install request. Returns the stream, which must stay
    /// open until the response arrives.
    pub(crate) async fn send_parts(
        &self,
        pinned: &Arc<PinnedFiles>,
        parts: Vec<rpc::SnapshotPart>,
        to: Outbound,
    ) -> Result<Outbound, SendError> {
        let mut plan = Vec::new();
        for part in parts {
            let item = pinned.item(part.file).ok_or(SendError::Malformed("an unknown file"))?;
            let left = item.len().checked_sub(part.from);
            plan.push((
                part.file,
                part.from,
                left.ok_or(SendError::Malformed("an offset beyond the file"))?,
            ));
        }
        pinned.release_all_but(plan.iter().map(|(file, ..)| *file));
        let before_gap = pinned.files_before_last_gap();
        plan.sort_by_key(|(file, ..)| before_gap.contains(&(*file as usize)));

        let total: u64 = plan.iter().map(|(_, _, left)| left).sum();
        self.stats.snapshot_spared(pinned.total() - total);
        let mut progress = Progress::start(&self.stats, self.peer, pinned.total(), total);
        let mut limiter = TokenBucket::without_burst(self.rate, Instant::now());
        let chunk = (self.rate / MIN_MESSAGES_PER_SECOND).clamp(*CHUNK.start(), *CHUNK.end());
        for (file, from, left) in plan {
            let mut at = from;
            while at < from + left {
                let len = chunk.min(from + left - at);
                let data = pinned.read(file, at, len).await?;
                sleep_until(limiter.reserve(data.len() as u64, Instant::now())).await;
                let crc = crc32fast::hash(&data);
                progress.sent(data.len() as u64);
                self.stats.snapshot_bytes(data.len() as u64);
                let chunk = rpc::SnapshotChunk { file, at, crc, data };
                if !to.put(request_of(Step::Chunk(chunk))).await {
                    // The receiver has ended the stream; its response has the reason.
                    return Ok(to);
                }
                at += len;
            }
            pinned.release([file]);
        }
        // A closed stream is handled as above.
        to.put(request_of(Step::Install(rpc::SnapshotInstall {}))).await;
        Ok(to)
    }

    /// Verifies the local snapshot, and marks it to be rebuilt if it is corrupt.
    async fn verify_local(&self) {
        let stored = self.stored.clone();
        let verified = run_blocking(move || {
            let checked = stored.check();
            if checked.is_err() {
                stored.mark_corrupt();
            }
            checked
        });
        if let Err(error) = verified.await {
            tracing::error!(error = %ErrorChain(&error), "this node's snapshot is corrupt");
        }
    }
}

fn request_of(step: Step) -> rpc::SnapshotRequest {
    rpc::SnapshotRequest { step: Some(step) }
}

fn vote_of(installed: rpc::SnapshotInstalled) -> Result<RaftVote, SendError> {
    convert::to_vote(installed.vote).map_err(|_malformed| SendError::Malformed("no vote"))
}

/// The next response that is not a keep-alive.
async fn next(responses: &mut Streaming<rpc::SnapshotResponse>) -> Result<ResponseStep, SendError> {
    loop {
        let message = timeout(TIMEOUT, responses.message()).await;
        let message = message.map_err(|_elapsed| SendError::TimedOut)??;
        let ended = || SendError::Malformed("the stream ended without a response");
        match message.ok_or_else(ended)?.step.ok_or(SendError::Malformed("an empty response"))? {
            ResponseStep::Busy(_) => {}
            response @ (ResponseStep::Wants(_) | ResponseStep::Installed(_)) => {
                return Ok(response);
            }
        }
    }
}

impl Item {
    fn len(&self) -> u64 {
        match self {
            Item::File { len, .. } => *len,
            Item::Segment(extent) => extent.len,
        }
    }
}

impl PinnedFiles {
    /// Pins the snapshot `stored`, and the log up to the entry `upto`.
    pub(crate) async fn collect(
        stored: Arc<StoredSnapshot>,
        log: Arc<CommitLog>,
        upto: LogId,
    ) -> Result<PinnedFiles, Error> {
        run_blocking(move || {
            // Pin first, so that the listed segments still exist when they are read.
            let pin = log.pin();
            let segments = log.reader().extents(upto)?;
            Ok(PinnedFiles { stored, log, segments, pin })
        })
        .await
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.stored.manifest
    }

    pub(crate) fn state_dir(&self) -> PathBuf {
        self.stored.state()
    }

    pub(crate) fn segments(&self) -> &[Extent] {
        &self.segments
    }

    /// Blocks for as long as it takes to read the segment twice.
    pub(crate) fn checksum(&self, extent: Extent) -> Result<u32, commitlog::Error> {
        self.log.reader().checksum(extent)
    }

    /// Lets the segments among `files` go. The newest stays, since the receiver continues from it.
    pub(crate) fn release(&self, files: impl IntoIterator<Item = u32>) {
        let older = &self.segments[..self.segments.len().saturating_sub(1)];
        let state_files = self.stored.manifest.files.len();
        let extent_of = |file: u32| older.get((file as usize).checked_sub(state_files)?);

        let extents = files.into_iter().filter_map(extent_of);
        self.pin.release(&extents.map(|extent| extent.base..extent.base + extent.len).collect());
    }

    /// Lets the segments go that the receiver has not asked for.
    pub(crate) fn release_all_but(&self, wanted: impl IntoIterator<Item = u32>) {
        let wanted: HashSet<u32> = wanted.into_iter().collect();
        let files = (0..).take(self.stored.manifest.files.len() + self.segments.len());
        self.release(files.filter(|file| !wanted.contains(file)));
    }

    /// These segments hold a backlog. They are sent last, because the later ones die first.
    fn files_before_last_gap(&self) -> Range<usize> {
        let is_gap = |[older, newer]: &[Extent; 2]| older.base + older.len < newer.base;
        let count = self.segments.array_windows().rposition(is_gap).map_or(0, |older| older + 1);
        let first = self.stored.manifest.files.len();
        first..first + count
    }

    fn item(&self, file: u32) -> Option<Item> {
        let file = usize::try_from(file).ok()?;
        let files = &self.stored.manifest.files;
        match file.checked_sub(files.len()) {
            None => {
                let path = self.stored.state().join(&files[file].name);
                Some(Item::File { path, len: files[file].len })
            }
            Some(segment) => self.segments.get(segment).copied().map(Item::Segment),
        }
    }

    fn total(&self) -> u64 {
        let files = self.stored.manifest.files.iter().map(|file| file.len);
        files.chain(self.segments.iter().map(|extent| extent.len)).sum()
    }

    pub(crate) async fn read(
        self: &Arc<Self>,
        file: u32,
        at: u64,
        len: u64,
    ) -> Result<Bytes, Error> {
        let this = self.clone();
        run_blocking(move || match this.item(file).ok_or(Error::Malformed("no such file"))? {
            Item::Segment(extent) => Ok(this.log.reader().raw(extent.base, at, len)?),
            Item::File { path, .. } => read_file(&path, at, len),
        })
        .await
    }
}

fn read_file(path: &std::path::Path, at: u64, len: u64) -> Result<Bytes, Error> {
    use std::os::unix::fs::FileExt as _;
    let file = std::fs::File::open(path).map_err(failed("open", path))?;
    let mut buf = vec![0; usize::try_from(len).expect("a chunk fits memory")];
    file.read_exact_at(&mut buf, at).map_err(failed("read", path))?;
    Ok(buf.into())
}

/// Logs the progress of a transfer.
struct Progress {
    peer: u64,
    total: u64,
    guard: TransferGuard,
    logged_at: Instant,
}

impl Progress {
    fn start(stats: &MaintenanceCounters, peer: NodeId, size: u64, total: u64) -> Progress {
        let guard = TransferGuard::start(&stats.transfers, peer, total, size - total);
        let peer = peer.0;
        tracing::info!(peer, bytes = total, reused = size - total, "sending a snapshot");
        Progress { peer, total, guard, logged_at: Instant::now() }
    }

    fn sent(&mut self, bytes: u64) {
        let sent = self.guard.sent(bytes);
        if self.logged_at.elapsed() < LOG_INTERVAL && sent < self.total {
            return;
        }
        self.logged_at = Instant::now();
        let peer = self.peer;
        let total = self.total;
        let after = self.guard.elapsed();
        tracing::info!(peer, sent, total, ?after, "snapshot transfer in progress");
    }
}

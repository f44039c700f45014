//! Recovers a state that is lost, or is ahead of or behind the local log, by installing a peer's
//! snapshot before Raft starts.
//!
//! The local log is reused: only missing or differing data is fetched.

use std::sync::Arc;
use std::time::Duration;

use commitlog::CommitLog;
use commitlog::position::{LogId, LogIndex};
use proto::ErrorChain;
use proto::raft_rpc as rpc;
use proto::raft_rpc::refill_request::Step as RequestStep;
use proto::raft_rpc::snapshot_request::Step;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::blocking::run_blocking;
use crate::consensus::machine::RaftNode;
use crate::consensus::types::RaftVote;
use crate::log::purge;
use crate::network::auth::Method;
use crate::network::links::Link;
use crate::replica::shared::Shared;
use crate::replica::stats::MaintenanceCounters;
use crate::snapshot::install::{self, Installed, Target};
use crate::snapshot::receive::{read_offer, wanted};
use crate::snapshot::send::{Outbound, Source};
use crate::snapshot::staging::Staging;
use crate::snapshot::store::SnapshotStore;
use crate::snapshot::{self};
use crate::{Config, Error, NodeId};

/// How long to wait for a peer that has the required data.
const TIMEOUT: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for each message of a transfer, including the time to create a snapshot first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Capacity of the request queue.
const QUEUE_CAPACITY: usize = 4;

/// A mismatch between the applied position and the log's range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogGap {
    applied: Option<LogId>,
    last: Option<LogId>,
    purged: Option<LogIndex>,
}

impl LogGap {
    /// `None` if the log can continue a state that has applied up to `applied`.
    pub(crate) fn of(log: &CommitLog, applied: Option<LogId>) -> Option<LogGap> {
        let state = log.state();
        let purged = state.purged.map(|id| id.index);
        let short = applied > state.last || applied.map(|id| id.index) < purged;
        short.then_some(LogGap { applied, last: state.last, purged })
    }

    /// The entry that a snapshot must include.
    fn at_least(&self) -> LogIndex {
        self.purged.max(self.applied.map(|id| id.index)).unwrap_or_default()
    }

    fn error(&self) -> Error {
        let LogGap { applied, last, purged } = *self;
        if applied > last {
            Error::LogBehindState { applied, last }
        } else {
            Error::StateBehindLog { applied, purged }
        }
    }
}

/// Why a refill from one peer failed.
#[derive(Debug, thiserror::Error)]
enum RefillError {
    #[error("{0}")]
    Refused(#[from] Status),
    #[error("silent")]
    TimedOut,
    #[error("unexpected message: {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Local(#[from] snapshot::Error),
}

/// Fetches and installs a peer's snapshot.
///
/// # Errors
/// The mismatch, if there is no other replica or none could help in time.
pub(crate) async fn refill(shared: &Shared, gap: LogGap, target: Target<'_>) -> Result<(), Error> {
    let peers = shared.peers.others();
    if peers.is_empty() {
        return Err(gap.error());
    }
    shared.stats.record_corruption();
    let at_least = gap.at_least();
    tracing::error!(
        reason = %gap.error(), %at_least,
        "the state cannot be recovered from the local log, fetching a peer's"
    );
    let _waiting = shared.config.startup.wait_for(format!(
        "getting the state as of entry {at_least} or later from another replica: the log does \
         not continue from the local state"
    ));
    let Target { store, log, state } = target;
    let started = Instant::now();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for (peer, link) in &peers {
            let target = Target { store, log, state: &mut *state };
            match refill_from(shared, link, at_least, target).await {
                Ok(installed) => {
                    let took = started.elapsed();
                    shared.stats.snapshot_installed(took);
                    shared.stats.record_repair();
                    tracing::warn!(%peer, last = %installed.last, ?took, "the state was replaced by a peer's");
                    return Ok(());
                }
                Err(error) => {
                    tracing::warn!(%peer, error = %ErrorChain(&error), "failed to fetch the state from this peer; retrying");
                }
            }
        }
        if Instant::now() >= deadline {
            return Err(gap.error());
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn refill_from(
    shared: &Shared,
    link: &Link,
    at_least: LogIndex,
    target: Target<'_>,
) -> Result<Installed, RefillError> {
    let (requests, outbound) = mpsc::channel(QUEUE_CAPACITY);
    let request_of = |step| rpc::RefillRequest { step: Some(step) };
    // The new channel has capacity for the first message.
    let _ = requests.try_send(request_of(RequestStep::AtLeast(at_least.0)));
    let request = link.request(Method::Refill, ReceiverStream::new(outbound));

    let mut client = link.snapshot();
    let call = async {
        link.check_release().await?;
        client.refill(request).await
    };
    let call = timeout(IDLE_TIMEOUT, call).await;
    let mut messages = call.map_err(|_elapsed| RefillError::TimedOut)??.into_inner();
    let Step::Offer(offer) = next(&mut messages).await? else {
        return Err(RefillError::Malformed("no offer first"));
    };
    let offer = read_offer(offer)?;
    if offer.manifest.last.index < at_least {
        return Err(RefillError::Malformed("the snapshot is too old"));
    }
    // Nothing else runs yet, so blocking here is harmless.
    let segment_size = shared.config.segment_size;
    let (mut staging, wants) = Staging::begin(target.store, target.log, segment_size, offer)?;
    let wants = rpc::SnapshotWants { parts: wants.iter().map(wanted).collect() };
    if requests.send(request_of(RequestStep::Wants(wants))).await.is_err() {
        return Err(RefillError::Malformed("the peer closed the connection"));
    }
    loop {
        match next(&mut messages).await? {
            Step::Chunk(chunk) => {
                let written = run_blocking(move || {
                    let file = usize::try_from(chunk.file).expect("indexes fit");
                    staging.write(file, chunk.at, &chunk.data, chunk.crc)?;
                    Ok(staging)
                });
                staging = written.await?;
            }
            Step::Install(_) => break,
            Step::Offer(_) => return Err(RefillError::Malformed("a second offer")),
        }
    }
    let dir = run_blocking(move || staging.assemble()).await?;
    Ok(install::install(target, &dir)?)
}

async fn next(messages: &mut Streaming<rpc::SnapshotRequest>) -> Result<Step, RefillError> {
    let message = timeout(IDLE_TIMEOUT, messages.message()).await;
    let message = message.map_err(|_elapsed| RefillError::TimedOut)??;
    let message = message.ok_or(RefillError::Malformed("the stream ended early"))?;
    message.step.ok_or(RefillError::Malformed("no step"))
}

/// Serves a snapshot to a replica that requests one.
pub(crate) struct RefillHandler {
    pub(crate) peer: NodeId,
    pub(crate) raft: RaftNode,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) store: Arc<SnapshotStore>,
    pub(crate) boot_id: u64,
    pub(crate) config: Arc<Config>,
    pub(crate) stats: Arc<MaintenanceCounters>,
}

type Responses = mpsc::Sender<Result<rpc::SnapshotRequest, Status>>;

impl RefillHandler {
    pub(crate) async fn run(self, requests: Streaming<rpc::RefillRequest>, responses: Responses) {
        if let Err(status) = self.serve(requests, &responses).await {
            tracing::info!(peer = %self.peer, %status, "failed to send a snapshot to a recovering peer");
            // The peer may have disconnected.
            let _ = responses.send(Err(status)).await;
        }
    }

    async fn serve(
        &self,
        mut requests: Streaming<rpc::RefillRequest>,
        responses: &Responses,
    ) -> Result<(), Status> {
        let RequestStep::AtLeast(at_least) = next_request(&mut requests).await? else {
            return Err(Status::invalid_argument("a refill begins with how far it must reach"));
        };
        let failed =
            |error: &dyn std::error::Error| Status::unavailable(ErrorChain(error).to_string());
        let current = self.store.current().filter(|stored| {
            stored.manifest.last.index >= LogIndex(at_least) && !stored.is_corrupt()
        });
        let stored = match current {
            Some(stored) => stored,
            None => purge::create_snapshot(&self.raft, &self.store, &self.stats, None)
                .await
                .map_err(|error| failed(&error))?,
        };
        if stored.manifest.last.index < LogIndex(at_least) {
            return Err(Status::unavailable("this replica has not applied that entry yet"));
        }
        let source = Source {
            peer: self.peer,
            vote: RaftVote::new(0, self.config.node_id.0),
            boot_id: self.boot_id,
            stored,
            log: self.log.clone(),
            segment_size: self.config.segment_size,
            rate: self.config.snapshot_rate,
            stats: self.stats.clone(),
        };
        let files = Arc::new(source.pin_files().await.map_err(|error| failed(&error))?);
        let outbound = Outbound::Responses(responses.clone());
        outbound.put(source.offer(&files)).await;
        let RequestStep::Wants(wants) = next_request(&mut requests).await? else {
            return Err(Status::invalid_argument("no wants"));
        };
        source.send_parts(&files, wants.parts, outbound).await.map_err(|error| failed(&error))?;
        self.stats.snapshot_sent();
        Ok(())
    }
}

async fn next_request(requests: &mut Streaming<rpc::RefillRequest>) -> Result<RequestStep, Status> {
    let message = timeout(IDLE_TIMEOUT, requests.message()).await;
    let message = message.map_err(|_elapsed| Status::deadline_exceeded("silent"))??;
    let step = message.and_then(|message| message.step);
    step.ok_or_else(|| Status::invalid_argument("no step"))
}

//! Opens a log that fails to open because of corruption, by first fetching the corrupt segments
//! from peers.

use std::sync::Arc;
use std::time::Duration;

use commitlog::position::{LogIndex, LogOffset};
use commitlog::{CommitLog, Disk, GroupId, Recovered, RepairCopy, inspect, repair_closed};
use proto::ErrorChain;
use tokio::time::{Instant, sleep};

use super::{corrupt_segment, fetch, wait_for_segment};
use crate::Error;
use crate::blocking::run_blocking_log;
use crate::replica::shared::Shared;

/// How long to wait for peers to become available.
const TIMEOUT: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum number of fetched copies that must end before the corruption, before it counts as beyond
/// every peer's committed entries.
const MIN_COPIES: usize = 2;

/// The result of opening the log.
pub(crate) enum OpenOutcome {
    Open(CommitLog, Recovered),
    /// The log's end is corrupt, beyond every peer's committed entries. This node may have lost
    /// entries that it acknowledged there.
    CorruptTail(commitlog::Error),
}

/// A corruption that persists across attempts to open the log.
struct Corruption {
    base: LogOffset,
    description: String,
    /// How many copies were fetched from peers since it was found.
    copies: usize,
}

impl Corruption {
    fn of(error: &commitlog::Error, before: Option<Corruption>) -> Option<Corruption> {
        let base = corrupt_segment(error)?;
        let description = ErrorChain(error).to_string();
        let copies = before
            .filter(|before| before.description == description)
            .map_or(0, |before| before.copies);
        Some(Corruption { base, description, copies })
    }
}

/// Opens the log with `open`, repairing corrupt segments for as long as that helps.
///
/// # Errors
/// An error that repair cannot fix; [`Error::Unrepaired`] if no peer could help in time.
pub(crate) async fn open(
    shared: &Shared,
    group: GroupId,
    disk: Arc<dyn Disk>,
    open: impl Fn() -> Result<(CommitLog, Recovered), commitlog::Error>,
) -> Result<OpenOutcome, Error> {
    let deadline = Instant::now() + TIMEOUT;
    let unrepaired = |source, last| Err(Error::Unrepaired { source, last });
    let mut before: Option<Corruption> = None;
    loop {
        let error = match open() {
            Ok((log, recovered)) => return Ok(OpenOutcome::Open(log, recovered)),
            Err(error) => error,
        };
        let known = before.as_ref().map(|corruption| corruption.base);
        let Some(corruption) = Corruption::of(&error, before) else { return Err(error.into()) };
        let base = corruption.base;
        let peers = shared.peers.others().len();
        if peers == 0 {
            return unrepaired(error, "there is no other replica".into());
        }
        let enough = peers.max(MIN_COPIES);
        if known != Some(base) {
            shared.stats.record_corruption();
            tracing::error!(%base, error = corruption.description, "the log is corrupt, fetching from peers");
        }
        let _waiting = wait_for_segment(&shared.config.startup, base);
        if corruption.copies >= enough {
            // Every peer was tried, and the corruption is beyond their commit indexes.
            if inspect::bases(&*disk)?.into_iter().max() == Some(base) {
                return Ok(OpenOutcome::CorruptTail(error));
            }
            // Later segments exist, so the peers' commit indexes will advance once there is a
            // leader.
            let last = "no peer knows yet that the corrupt entries are committed";
            if Instant::now() >= deadline {
                return unrepaired(error, last.into());
            }
            let times = corruption.copies - enough;
            if times == 0 {
                tracing::warn!(%base, "{last}");
            }
            // Back off, because each attempt fetches much of a segment again.
            sleep(RETRY_INTERVAL * u32::try_from(times + 1).unwrap_or(u32::MAX)).await;
        }
        let started = Instant::now();
        let mut logged = String::new();
        let (len, peer) = loop {
            match fetch_any(shared, group, &disk, base, corruption.copies).await {
                Ok(got) => break got,
                Err(last) if Instant::now() >= deadline => return unrepaired(error, last),
                Err(last) => {
                    if last != logged {
                        tracing::warn!(%base, last, "no peer has repaired the log yet");
                        logged = last;
                    }
                    sleep(RETRY_INTERVAL).await;
                }
            }
        };
        if corruption.copies <= enough {
            tracing::warn!(%base, peer, bytes = len, took = ?started.elapsed(), "a corrupt segment was replaced by the peer's");
        }
        if known != Some(base) {
            shared.stats.record_repair();
        }
        before = Some(Corruption { copies: corruption.copies + 1, ..corruption });
    }
}

/// Fetches a segment from the first peer that has it, starting with a different peer on each
/// attempt. Returns the bytes fetched and the peer's id.
async fn fetch_any(
    shared: &Shared,
    group: GroupId,
    disk: &Arc<dyn Disk>,
    base: LogOffset,
    attempt: usize,
) -> Result<(u64, u64), String> {
    let segment_size = shared.config.segment_size;
    let mut last = String::new();
    let mut peers = shared.peers.others();
    let first = attempt % peers.len().max(1);
    peers.rotate_left(first);
    for (peer, link) in peers {
        let into = disk.clone();
        let begin = move |extent| RepairCopy::begin(into, group, segment_size, extent);
        let fetched = fetch::fetch(&link, base, LogIndex(u64::MAX), begin).await;
        let placed = match fetched {
            Ok((extent, verified)) => {
                let disk = disk.clone();
                let place = move || repair_closed(&disk, segment_size, &verified);
                run_blocking_log(place)
                    .await
                    .map(|()| extent.len)
                    .map_err(|error| ErrorChain(&error).to_string())
            }
            Err(error) => Err(ErrorChain(&error).to_string()),
        };
        match placed {
            Ok(len) => return Ok((len, peer.0)),
            Err(error) => last = format!("node {peer}: {error}"),
        }
    }
    Err(last)
}

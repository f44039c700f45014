//! Opens a log that fails to open because of corruption, by first fetching the corrupt segments
//! from peers.

use std::sync::Arc;
use std::time::Duration;

use commitlog::position::{LogIndex, LogOffset};
use commitlog::{CommitLog, Disk, GroupId, Mending, Recovered, inspect, mend_closed};
use tokio::time::{Instant, sleep};

use super::{damaged, fetch, off_thread, wait_for_segment};
use crate::Error;
use crate::failure::Chain;
use crate::parts::Parts;

/// How long to wait for peers to become available.
const PATIENCE: Duration = Duration::from_secs(600);
const PAUSE: Duration = Duration::from_millis(500);
/// Minimum number of fetched copies that must end before the corruption, before it counts as beyond
/// every peer's committed entries.
const COPIES: usize = 2;

/// The result of opening the log.
pub(crate) enum Opening {
    Open(CommitLog, Recovered),
    /// The log's end is corrupt, beyond every peer's committed entries. This node may have lost
    /// entries that it acknowledged there.
    EndDamaged(commitlog::Error),
}

/// A corruption that persists across attempts to open the log.
struct Damage {
    base: LogOffset,
    what: String,
    /// How many copies were fetched from peers since it was found.
    copies: usize,
}

impl Damage {
    fn of(error: &commitlog::Error, before: Option<Damage>) -> Option<Damage> {
        let (base, what) = (damaged(error)?, Chain(error).to_string());
        let copies = before.filter(|before| before.what == what).map_or(0, |before| before.copies);
        Some(Damage { base, what, copies })
    }
}

/// Opens the log with `open`, repairing corrupt segments for as long as that helps.
///
/// # Errors
/// An error that repair cannot fix; [`Error::Unrepaired`] if no peer could help in time.
pub(crate) async fn open(
    parts: &Parts,
    group: GroupId,
    disk: Arc<dyn Disk>,
    open: impl Fn() -> Result<(CommitLog, Recovered), commitlog::Error>,
) -> Result<Opening, Error> {
    let deadline = Instant::now() + PATIENCE;
    let unrepaired = |source, last| Err(Error::Unrepaired { source, last });
    let mut before: Option<Damage> = None;
    loop {
        let error = match open() {
            Ok((log, recovered)) => return Ok(Opening::Open(log, recovered)),
            Err(error) => error,
        };
        let known = before.as_ref().map(|damage| damage.base);
        let Some(damage) = Damage::of(&error, before) else { return Err(error.into()) };
        let base = damage.base;
        let peers = parts.others().len();
        if peers == 0 {
            return unrepaired(error, "there is no other replica".into());
        }
        let enough = peers.max(COPIES);
        if known != Some(base) {
            parts.upkeep.damage_found();
            tracing::error!(%base, error = damage.what, "the log is corrupt, fetching from peers");
        }
        let _waiting = wait_for_segment(parts, base);
        if damage.copies >= enough {
            // Every peer was tried, and the corruption is beyond their commit indexes.
            if inspect::bases(&*disk)?.into_iter().max() == Some(base) {
                return Ok(Opening::EndDamaged(error));
            }
            // Later segments exist, so the peers' commit indexes will advance once there is a
            // leader.
            let last = "no peer knows yet that the corrupt entries are committed";
            if Instant::now() >= deadline {
                return unrepaired(error, last.into());
            }
            let times = damage.copies - enough;
            if times == 0 {
                tracing::warn!(%base, "{last}");
            }
            // Back off, because each attempt fetches much of a segment again.
            sleep(PAUSE * u32::try_from(times + 1).unwrap_or(u32::MAX)).await;
        }
        let started = Instant::now();
        let mut told = String::new();
        let (len, peer) = loop {
            match fetch_any(parts, group, &disk, base, damage.copies).await {
                Ok(got) => break got,
                Err(last) if Instant::now() >= deadline => return unrepaired(error, last),
                Err(last) => {
                    if last != told {
                        tracing::warn!(%base, last, "no peer has repaired the log yet");
                        told = last;
                    }
                    sleep(PAUSE).await;
                }
            }
        };
        if damage.copies <= enough {
            tracing::warn!(%base, peer, bytes = len, took = ?started.elapsed(), "a corrupt segment was replaced by the peer's");
        }
        if known != Some(base) {
            parts.upkeep.damage_repaired();
        }
        before = Some(Damage { copies: damage.copies + 1, ..damage });
    }
}

/// Fetches a segment from the first peer that has it, starting with a different peer on each
/// attempt. Returns the bytes fetched and the peer's id.
async fn fetch_any(
    parts: &Parts,
    group: GroupId,
    disk: &Arc<dyn Disk>,
    base: LogOffset,
    time: usize,
) -> Result<(u64, u64), String> {
    let segment_size = parts.config.segment_size;
    let mut last = String::new();
    let mut peers = parts.others();
    let first = time % peers.len().max(1);
    peers.rotate_left(first);
    for (peer, link) in peers {
        let into = disk.clone();
        let begin = move |extent| Mending::begin(into, group, segment_size, extent);
        let fetched = fetch::fetch(&link, base, LogIndex(u64::MAX), begin).await;
        let placed = match fetched {
            Ok((extent, mended)) => {
                let disk = disk.clone();
                let place = move || mend_closed(&disk, segment_size, &mended);
                off_thread(place)
                    .await
                    .map(|()| extent.len)
                    .map_err(|error| Chain(&error).to_string())
            }
            Err(error) => Err(Chain(&error).to_string()),
        };
        match placed {
            Ok(len) => return Ok((len, peer.0)),
            Err(error) => last = format!("node {peer}: {error}"),
        }
    }
    Err(last)
}

//! Opens a log that damage keeps from opening: what is damaged is fetched from peers first.

use std::sync::Arc;
use std::time::Duration;

use commitlog::position::{LogIndex, LogOffset};
use commitlog::{CommitLog, Disk, GroupId, Mending, Recovered, inspect, mend_closed};
use tokio::time::{Instant, sleep};

use super::{damaged, fetch, off_thread, wait_for_segment};
use crate::Error;
use crate::failure::Chain;
use crate::parts::Parts;

/// How long peers may take to be there.
const PATIENCE: Duration = Duration::from_secs(600);
const PAUSE: Duration = Duration::from_millis(500);
/// Copies that do not reach the damage, at least, until it counts as behind all that peers have.
const COPIES: usize = 2;

/// What opening came to.
pub(crate) enum Opening {
    Open(CommitLog, Recovered),
    /// The end of the log is damaged where no peer has anything committed. What this node
    /// acknowledged there may be lost here.
    EndDamaged(commitlog::Error),
}

/// The same damage, found again and again.
struct Damage {
    base: LogOffset,
    what: String,
    /// How often a peer's copy has been put in its place since it was found.
    copies: usize,
}

impl Damage {
    fn of(error: &commitlog::Error, before: Option<Damage>) -> Option<Damage> {
        let (base, what) = (damaged(error)?, Chain(error).to_string());
        let copies = before.filter(|before| before.what == what).map_or(0, |before| before.copies);
        Some(Damage { base, what, copies })
    }
}

/// Opens the log with `open`, repairing what it refuses as often as that helps.
///
/// # Errors
/// What cannot be repaired; [`Error::Unrepaired`] if nobody could help in time.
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
            // Each of them was asked, and it lies behind all that is committed, as far as they know.
            if inspect::bases(&*disk)?.into_iter().max() == Some(base) {
                return Ok(Opening::EndDamaged(error));
            }
            // More was written after it, so they will know better once somebody leads.
            let last = "no peer knows yet that the corrupt entries are committed";
            if Instant::now() >= deadline {
                return unrepaired(error, last.into());
            }
            let times = damage.copies - enough;
            if times == 0 {
                tracing::warn!(%base, "{last}");
            }
            // Later and later: each time a large part of a segment comes again.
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

/// Fetches a segment from the first peer that has it, each time beginning with another one; how much of
/// it that was.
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

//! Applies a restored log offline, so that the replica's first start does not have to.

use commitlog::Kind;
use commitlog::position::LogIndex;

use super::restore::{RestoreError, RestoreSummary, open_log};
use crate::proposal::batch;
use crate::snapshot::store::SnapshotStore;
use crate::{ApplyError, Config, Entry, Error, Payload, StateMachine, membership, snapshot};

/// Bytes of entries per call of the state machine.
const BATCH_BYTES: usize = 1 << 20;

/// Brings the empty `state` of a restored replica to the backup's last entry. Reports the number of
/// entries applied, and their total. Blocks.
///
/// # Errors
/// The log cannot be read or applied, or has a gap that the state has not released.
pub fn replay_restored<S: StateMachine>(
    config: &Config,
    restored: &RestoreSummary,
    state: &mut S,
    on_progress: &mut dyn FnMut(u64, u64),
) -> Result<(), RestoreError> {
    let store = SnapshotStore::open(&config.data_dir, restored.group)?;
    let snapshot = store.current().ok_or(snapshot::Error::Malformed("it is missing"))?;
    let log = open_log(config, restored.group, restored.segment_size)?;
    let first = snapshot.manifest.last.index.next();
    let end = restored.last.index.next();
    let mut replay = || -> Result<(), Error> {
        state.install(&snapshot.state())?;
        let members = membership::decode(snapshot.manifest.membership.clone());
        let mut highest = members.map_err(ApplyError::new)?.highest;
        let mut next = first;
        loop {
            let frames = log.reader().frames(next..end, BATCH_BYTES)?;
            if frames.is_empty() {
                return Ok(());
            }
            next = LogIndex(next.0 + frames.len() as u64);
            let entries = frames.into_iter().map(|frame| entry(frame, &mut highest));
            state.apply(entries.collect::<Result<_, _>>()?)?;
            on_progress(next.0 - first.0, end.0 - first.0);
        }
    };
    replay()?;

    let released = state.released();
    let start = log.state().start;
    for gap in log.reader().removed().iter().filter(|span| span.start > start) {
        if !released.covers(&gap) {
            let file = commitlog::segment_name(released.skip(gap.start));
            let problem = "the backup lacks this segment, which its state refers to".to_owned();
            return Err(RestoreError::Damaged { path: file.into(), problem });
        }
    }
    Ok(log.close()?)
}

/// `highest` is the highest node id of the memberships so far.
pub(super) fn entry(frame: commitlog::Frame, highest: &mut u64) -> Result<Entry, ApplyError> {
    let commitlog::Record { log_id, kind, stamp, body, .. } = frame.record;
    let payload = match kind {
        Kind::Blank => Payload::Blank,
        Kind::Batch => {
            Payload::Batch(batch::decode(&body, frame.position).map_err(ApplyError::new)?)
        }
        Kind::Membership => {
            let members = membership::decode(body).map_err(ApplyError::new)?.membership;
            *highest = membership::highest_of(&members).max(*highest);
            Payload::Membership(membership::encode_stored(log_id, &members, *highest))
        }
    };
    Ok(Entry { log_id, stamp, payload })
}

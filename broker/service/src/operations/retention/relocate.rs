//! Relocates the retained messages of old segments, so that those can be deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use parking_lot::Mutex;
use raft::LogOffset;
use tracing::info;

use super::{RetentionOps, expire::PROPOSAL_TIMEOUT};
use crate::machine::{
    Command, MessageLocation, Outcome, ReferenceCursor, Relocate, RelocatedMessage, State,
};
use crate::replica::{Error, error, unexpected};
use crate::store;

/// A segment is relocated when less than `1 / SPARSE_SHARE` of it is retained.
pub(super) const SPARSE_SHARE: u64 = 5;
/// Maximum segments relocated per round, because expiry waits meanwhile.
const SEGMENTS: usize = 8;
/// Maximum records scanned per lock of the state, which blocks applying.
const MAX_SCANNED: usize = 2048;
/// Maximum bytes of messages per command. A single message may exceed it.
pub(super) const COMMAND_BYTES: u64 = 1 << 20;
/// Maximum references per command.
const COMMAND_REFERENCES: usize = 2048;
/// Maximum references that are held in memory to find those that share a message.
const MAX_COLLECTED: usize = 262_144;
/// Rate limit of relocation, which leaves capacity for sends.
const BYTES_PER_SECOND: u64 = 32 << 20;
/// A dense relocation lets others write one part in this many of its own bytes.
const DENSE_SHARE: u64 = 8;
/// For that it has up to this many commands in flight.
const MAX_DENSE_COMMANDS: usize = 32;
const DENSE_INTERVAL: Duration = Duration::from_millis(2);

const _: () = assert!(COMMAND_REFERENCES <= Relocate::MAX_MESSAGES);
const _: () = assert!(COMMAND_REFERENCES <= RelocatedMessage::MAX_REFERENCES);

/// How a compaction shares the log with the sends.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    /// It stops once some messages have moved and the log's end has passed this offset, so that the
    /// caller can check its limits.
    pub(super) until: LogOffset,
    /// Whether it exceeds [`BYTES_PER_SECOND`] as far as is needed to fill segments of its own.
    pub(super) is_dense: bool,
}

/// Relocates the oldest segments while that is worthwhile, and the log's end is below `until`.
/// Returns whether more may be left.
pub(super) async fn relocate_oldest(
    ops: &Arc<RetentionOps>,
    over_limit: bool,
    until: LogOffset,
) -> Result<bool, Error> {
    for _ in 0..SEGMENTS {
        let Some((base, _)) = ops.view.relocation_candidate(SPARSE_SHARE, over_limit) else {
            return relocate_repeated(ops, over_limit).await;
        };
        if compact(ops, base, Pace { until, is_dense: false }).await? == 0 {
            return Ok(false);
        }
        if ops.replica.log_end() >= until {
            break;
        }
    }
    Ok(true)
}

/// Relocates the messages of a segment. Returns how many references moved.
pub(super) async fn compact(
    ops: &Arc<RetentionOps>,
    base: LogOffset,
    pace: Pace,
) -> Result<u64, Error> {
    let bytes = ops.view.read(|state| state.segment_refs(base)).bytes;

    // The full scan is left with timers, transactions, and messages that were moved or repeated.
    let mut moved = relocate_found(ops, base, pace, State::contemporary_references_in).await?;
    if moved == 0 || ops.replica.log_end() < pace.until {
        moved += relocate_found(ops, base, pace, State::references_in).await?;
    }

    info!(segment = base.0, messages = moved, bytes, "messages relocated");
    Ok(moved)
}

/// One step of a scan for the references into a segment.
type Scan = fn(
    &State,
    LogOffset,
    ReferenceCursor,
    usize,
) -> Result<(Vec<MessageLocation>, ReferenceCursor), store::Error>;

async fn relocate_found(
    ops: &Arc<RetentionOps>,
    base: LogOffset,
    pace: Pace,
    scan: Scan,
) -> Result<u64, Error> {
    let expected = ops.view.read(|state| state.segment_refs(base)).references;
    let mut mover = Mover::new(ops, pace.is_dense);
    let mut cursor = ReferenceCursor::BEGIN;
    let mut found = 0;

    // All references to the segment are old, so the scan can stop once they are found.
    while cursor != ReferenceCursor::Done && found < expected {
        let step = ops.view.read(|state| scan(state, base, cursor, MAX_SCANNED));
        let (locations, next) = step.map_err(|failure| error::store(&failure))?;
        found += locations.len() as u64;
        for location in locations {
            let has_proposed = mover.add(location).await?;
            if has_proposed && mover.moved > 0 && ops.replica.log_end() >= pace.until {
                return Ok(mover.moved);
            }
        }

        cursor = next;
        tokio::task::yield_now().await;
    }

    mover.finish().await
}

/// The segment that a scan last found too full to relocate, with its number of references then.
#[derive(Debug, Default)]
pub(crate) struct DenseSegment(Mutex<Option<(LogOffset, u64)>>);

impl DenseSegment {
    /// A segment is worth another scan only after it has lost references.
    fn is_known(&self, base: LogOffset, references: u64) -> bool {
        let last = *self.0.lock();
        matches!(last, Some((known, before)) if known == base && before <= references)
    }

    fn remember(&self, base: LogOffset, references: u64) {
        *self.0.lock() = Some((base, references));
    }
}

/// Relocates the oldest segment if it only looks full, because its messages were resent or retried.
/// Otherwise a consumer could keep it in place until space is short.
async fn relocate_repeated(ops: &Arc<RetentionOps>, over_limit: bool) -> Result<bool, Error> {
    let candidate =
        ops.view.read(|state| state.candidate_without_repeats(SPARSE_SHARE, over_limit));
    let Some((base, live)) = candidate else { return Ok(false) };
    if ops.dense_segment.is_known(base, live.references) {
        return Ok(false);
    }
    let Some(mut locations) = collect_if_sparse(ops, base, live.references).await? else {
        ops.dense_segment.remember(base, live.references);
        return Ok(false);
    };

    // The references to a message must share a command, so that it is written once.
    locations.sort_by_key(|location| location.position);
    let mut mover = Mover::new(ops, false);
    for location in locations {
        mover.add(location).await?;
    }
    let moved = mover.finish().await?;

    info!(segment = base.0, messages = moved, "messages relocated");
    Ok(moved > 0)
}

/// The references into a segment, unless its distinct messages are too many to relocate.
async fn collect_if_sparse(
    ops: &RetentionOps,
    base: LogOffset,
    expected: u64,
) -> Result<Option<Vec<MessageLocation>>, Error> {
    let max_bytes = ops.view.retention_stats().segment / SPARSE_SHARE;
    let mut locations = Vec::new();
    let mut positions = BTreeSet::new();
    let mut bytes = 0;

    let mut cursor = ReferenceCursor::BEGIN;
    while cursor != ReferenceCursor::Done && (locations.len() as u64) < expected {
        let (found, next) = ops.view.segment_references(base, cursor, MAX_SCANNED)?;
        for location in found {
            if positions.insert(location.position) {
                bytes += u64::from(location.len);
            }
            locations.push(location);
        }

        if bytes >= max_bytes || locations.len() > MAX_COLLECTED {
            return Ok(None);
        }
        cursor = next;
        tokio::task::yield_now().await;
    }
    Ok(Some(locations))
}

/// Proposes messages in commands, at the rate limit.
struct Mover<'a> {
    ops: &'a Arc<RetentionOps>,
    is_dense: bool,
    /// The commands that are proposed together.
    width: usize,
    full: Vec<RelocationBatch>,
    open: RelocationBatch,
    /// The references that have moved.
    moved: u64,
}

impl<'a> Mover<'a> {
    fn new(ops: &'a Arc<RetentionOps>, is_dense: bool) -> Self {
        let open = RelocationBatch::default();
        Self { ops, is_dense, width: 1, full: Vec::new(), open, moved: 0 }
    }

    /// Returns whether it has proposed the earlier messages.
    async fn add(&mut self, location: MessageLocation) -> Result<bool, Error> {
        if self.open.is_full_with(&location) {
            self.full.push(std::mem::take(&mut self.open));
        }
        self.open.add(location);

        let is_due = self.full.len() >= self.width;
        if is_due {
            self.propose().await?;
        }
        Ok(is_due)
    }

    async fn finish(mut self) -> Result<u64, Error> {
        if self.open.references > 0 {
            self.full.push(std::mem::take(&mut self.open));
        }
        if !self.full.is_empty() {
            self.propose().await?;
        }
        Ok(self.moved)
    }

    async fn propose(&mut self) -> Result<(), Error> {
        let replica = &self.ops.replica;
        let batches = std::mem::take(&mut self.full);
        let bytes: u64 = batches.iter().map(|batch| batch.bytes).sum();
        let share = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND as f64);
        let next_turn = Instant::now() + share;
        let diluted_at = replica.log_end() + (bytes + bytes / DENSE_SHARE);

        let moved = try_join_all(batches.into_iter().map(|batch| batch.propose(self.ops))).await?;
        self.moved += moved.into_iter().sum::<u64>();

        // A dense relocation speeds up with the sends: first by shorter pauses, then by more commands.
        if self.is_dense && replica.log_end() >= diluted_at {
            self.width = MAX_DENSE_COMMANDS.min(2 * self.width);
        }
        let is_diluted = async {
            while replica.log_end() < diluted_at {
                tokio::time::sleep(DENSE_INTERVAL).await;
            }
        };
        tokio::select! {
            () = tokio::time::sleep_until(next_turn.into()) => {}
            () = is_diluted, if self.is_dense => {}
        }
        Ok(())
    }
}

/// The messages of one command.
#[derive(Debug, Default)]
struct RelocationBatch {
    /// The references to each message, by its position and length.
    messages: BTreeMap<(LogOffset, u32), Vec<MessageLocation>>,
    references: usize,
    bytes: u64,
}

impl RelocationBatch {
    fn is_full_with(&self, next: &MessageLocation) -> bool {
        let is_new = !self.messages.contains_key(&(next.position, next.len));
        let is_too_large = is_new && self.bytes + u64::from(next.len) > COMMAND_BYTES;
        self.references > 0 && (self.references == COMMAND_REFERENCES || is_too_large)
    }

    fn add(&mut self, lying: MessageLocation) {
        let at = self.messages.entry((lying.position, lying.len)).or_default();
        if at.is_empty() {
            self.bytes += u64::from(lying.len);
        }
        at.push(lying);
        self.references += 1;
    }

    /// Proposes the batch. Returns how many references moved.
    async fn propose(self, ops: &Arc<RetentionOps>) -> Result<u64, Error> {
        let messages = self.messages.into_iter().map(|((from, len), all)| {
            let references = all.into_iter().map(|lying| lying.reference).collect();
            let bytes = if ops.view.is_lost(from) {
                vec![0; len as usize].into()
            } else {
                ops.view.read_bytes(from, len)?
            };
            Ok(RelocatedMessage { from, references, bytes })
        });
        let messages = messages.collect::<Result<Vec<_>, Error>>()?;
        let carry = Command::Relocate(Relocate { messages });
        match ops.replica.propose(&carry, Instant::now() + PROPOSAL_TIMEOUT).await? {
            Outcome::Carried { references, .. } => Ok(references.into()),
            other => unexpected(&other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Reference;

    fn lying(position: u64, len: u32) -> MessageLocation {
        MessageLocation { position: LogOffset(position), len, reference: Reference::Half(position) }
    }

    #[test]
    fn a_load_has_a_bound_and_takes_one_of_any_size() {
        let mut load = RelocationBatch::default();
        let large = lying(0, 4 << 20);
        assert!(!load.is_full_with(&large));
        load.add(large);
        assert!(!load.is_full_with(&lying(0, 4 << 20)), "a further reference adds no bytes");
        assert!(load.is_full_with(&lying(1, 1)));
        let mut load = RelocationBatch::default();
        let mut count = 0;
        while !load.is_full_with(&lying(count, 0)) {
            load.add(lying(count, 0));
            count += 1;
        }
        assert_eq!(count, COMMAND_REFERENCES as u64);
    }

    #[test]
    fn a_body_is_stored_once() {
        let mut load = RelocationBatch::default();
        load.add(lying(7, 100));
        load.add(lying(7, 100));
        load.add(lying(9, 100));
        assert_eq!((load.bytes, load.references, load.messages.len()), (200, 3, 2));
    }
}

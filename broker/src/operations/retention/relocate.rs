//! Relocates the few retained messages of old segments, so that those can be deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft::LogOffset;
use tracing::info;

use super::{RetentionOps, expire::PROPOSAL_TIMEOUT};
use crate::machine::{
    Command, MessageLocation, Outcome, ReferenceCursor, Relocate, RelocatedMessage,
};
use crate::replica::{Error, unexpected};

/// A segment is relocated when less than `1 / SHARE` of it is retained.
const SHARE: u64 = 5;
/// Maximum segments relocated per round, because expiry waits meanwhile.
const SEGMENTS: usize = 8;
/// Maximum records scanned per lock of the state, which blocks applying.
const MAX_SCANNED: usize = 2048;
/// Maximum bytes of messages per command. A single message may exceed it.
const COMMAND_BYTES: u64 = 1 << 20;
/// Maximum references per command.
const COMMAND_REFERENCES: usize = 2048;
/// Rate limit of relocation, which leaves capacity for sends.
const BYTES_PER_SECOND: u64 = 32 << 20;

const _: () = assert!(COMMAND_REFERENCES <= Relocate::MAX_MESSAGES);
const _: () = assert!(COMMAND_REFERENCES <= RelocatedMessage::MAX_REFERENCES);

/// Relocates the oldest segments while that is worthwhile. Returns whether more may be left.
pub(super) async fn relocate_oldest(
    ops: &Arc<RetentionOps>,
    over_limit: bool,
) -> Result<bool, Error> {
    for _ in 0..SEGMENTS {
        let Some((base, live)) = ops.view.relocation_candidate(SHARE, over_limit) else {
            return Ok(false);
        };
        let moved = segment(ops, base, live.references).await?;
        info!(segment = base.0, messages = moved, bytes = live.bytes, "messages relocated");
        if moved == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Relocates the `expected` references into a segment. Returns how many moved.
async fn segment(ops: &Arc<RetentionOps>, base: LogOffset, expected: u64) -> Result<u64, Error> {
    let mut load = RelocationBatch::default();
    let mut walk = ReferenceCursor::BEGIN;
    let mut found = 0;
    let mut moved = 0;
    // All references to the segment are old, so the scan can stop once they are found.
    while walk != ReferenceCursor::Done && found < expected {
        let (some, next) = ops.view.segment_references(base, walk, MAX_SCANNED)?;
        found += some.len() as u64;
        for lying in some {
            if load.is_full_with(&lying) {
                moved += std::mem::take(&mut load).propose(ops).await?;
            }
            load.add(lying);
        }
        walk = next;
        tokio::task::yield_now().await;
    }
    moved += load.propose(ops).await?;
    Ok(moved)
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
        let bytes = self.bytes + u64::from(next.len);
        self.references > 0 && (self.references == COMMAND_REFERENCES || bytes > COMMAND_BYTES)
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
        if self.references == 0 {
            return Ok(0);
        }
        let started = Instant::now();
        let bytes = self.bytes;
        let messages = self.messages.into_iter().map(|((from, len), all)| {
            let references = all.into_iter().map(|lying| lying.reference).collect();
            let bytes = match ops.view.is_lost(from) {
                true => vec![0; len as usize].into(),
                false => ops.view.read_bytes(from, len)?,
            };
            Ok(RelocatedMessage { from, references, bytes })
        });
        let messages = messages.collect::<Result<Vec<_>, Error>>()?;
        let carry = Command::Relocate(Relocate { messages });
        let moved = match ops.replica.propose(&carry, started + PROPOSAL_TIMEOUT).await? {
            Outcome::Carried { references, .. } => references,
            other => unexpected(&other),
        };
        let share = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND as f64);
        tokio::time::sleep_until((started + share).into()).await;
        Ok(moved.into())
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

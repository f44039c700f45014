//! Saves round trips and bytes while a new leader looks for the end of a replica's log.
//!
//! openraft bisects the entire log, and sends entries at each step. But most replicas have all
//! committed entries, which one request shows. And a step's entries are useful only to a replica
//! that lacks them and has the entry before them.

use std::time::Duration;

use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::time::Instant;

use crate::consensus::types::{LogEntry, RaftLogId, TypeConfig};

/// Up to this size, sending entries costs less than asking first, or opening a connection.
const SMALL_BYTES: usize = 64 << 10;
/// How long a replica's response is reused for later requests.
const MAX_AGE: Duration = Duration::from_secs(1);

type Append = AppendEntriesRequest<TypeConfig>;
type Outcome = AppendResult<TypeConfig>;

pub(super) fn is_small(request: &Append) -> bool {
    request.entries.iter().map(LogEntry::body_len).sum::<usize>() <= SMALL_BYTES
}

/// For one replica in one term.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct PositionSearch {
    checked_at: Option<Instant>,
    /// The commit index at that time, if the replica had it.
    confirmed: Option<RaftLogId>,
}

impl PositionSearch {
    /// The outcome of `step`, if it can be found by sending requests without entries. `applied`
    /// stands in for the commit index, which openraft sends only once this leader has committed.
    #[expect(clippy::result_large_err, reason = "openraft's own error type")]
    pub(super) async fn outcome<F: Future<Output = Result<Outcome, RPCError<TypeConfig>>>>(
        &mut self,
        step: &Append,
        applied: Option<RaftLogId>,
        send: impl Fn(Append) -> F,
    ) -> Result<Option<Outcome>, RPCError<TypeConfig>> {
        let last = step.entries.last().map(|entry| entry.log_id);
        let has = |prev_log_id| send(Append { prev_log_id, entries: Vec::new(), ..*step });
        // After a leader change, this node applies entries that the log of `step` never had.
        let applied = applied.filter(|id| **id.committed_leader_id() <= step.vote.leader_id().term);
        let committed = step.leader_commit.max(applied);
        if last.is_some() && last < committed {
            if self.checked_at.is_none_or(|at| at.elapsed() > MAX_AGE) {
                self.confirmed = has(committed).await?.ok().flatten();
                self.checked_at = Some(Instant::now());
            }
            if last <= self.confirmed {
                return Ok(Some(Ok(last)));
            }
        }
        if is_small(step) {
            return Ok(None);
        }
        Ok(match tokio::try_join!(has(step.prev_log_id), has(last))? {
            (Ok(_), Err(AppendError::Conflict { .. })) => None,
            (Ok(_), outcome) | (outcome, _) => Some(outcome),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use openraft::entry::RaftEntry;

    use super::*;
    use crate::LogId;
    use crate::consensus::types::{Batch, EntryPayload, RaftVote, to_raft};
    use crate::network::convert::conflict;

    fn id(index: u64) -> RaftLogId {
        to_raft(LogId::new(1, index))
    }

    /// The outcomes of steps with one large entry each, and the number of requests. The commit
    /// index is 100, and the replica's log ends at `end`.
    async fn search(end: u64, steps: &[u64]) -> (Vec<Option<Outcome>>, usize) {
        // In the future once it is set, so that it stays recent however slowly the test runs.
        let recent = Instant::now() + Duration::from_secs(3600);
        let mut search = PositionSearch::default();
        let requests = Cell::new(0);
        let mut outcomes = Vec::new();
        for index in steps {
            let batch = Batch { stamp: 0, body: vec![0; SMALL_BYTES + 1].into(), body_crc: 0 };
            let step = Append {
                vote: RaftVote::new_committed(2, 1),
                prev_log_id: Some(id(index - 1)),
                entries: vec![LogEntry::new(id(*index), EntryPayload::Batch(batch))],
                leader_commit: None,
            };
            let replica = |request: Append| {
                assert!(request.entries.is_empty());
                requests.set(requests.get() + 1);
                let at = request.prev_log_id.unwrap();
                ready(Ok((at <= id(end)).then_some(Some(at)).ok_or(conflict(at))))
            };
            outcomes.push(search.outcome(&step, Some(id(100)), replica).await.unwrap());
            search.checked_at = search.checked_at.and(Some(recent));
        }
        (outcomes, requests.get())
    }

    #[tokio::test]
    async fn one_request_covers_all_committed_entries() {
        let matched = [50, 75, 99].map(|index| Some(Ok(Some(id(index)))));
        assert_eq!(search(100, &[50, 75, 99]).await, (matched.to_vec(), 1));
        assert_eq!(search(100, &[50, 101]).await.0[1], None);
    }

    #[tokio::test]
    async fn a_lagging_replica_gets_only_entries_that_it_can_append() {
        let lacks = Some(Err(conflict(id(74))));
        assert_eq!(search(60, &[50, 75, 61]).await.0, [Some(Ok(Some(id(50)))), lacks, None]);
    }
}

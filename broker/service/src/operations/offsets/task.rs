//! Proposes the deferred commits together, so that they share Raft entries.

use std::{sync::Arc, time::Instant};

use futures::{StreamExt, stream};
use proto::ErrorChain;
use raft::Batching;

use super::OffsetOps;
use crate::machine::{Command, CommitOffset};
use crate::replica::MAX_PROPOSAL_WAIT;

/// Maximum commits in flight, which leaves room for other proposals.
const MAX_IN_FLIGHT: usize = 1024;

pub async fn run(ops: Arc<OffsetOps>) {
    loop {
        let batch = stream::iter(ops.deferred_commits.next_batch().await);
        let deadline = Instant::now() + MAX_PROPOSAL_WAIT;
        let commits =
            batch.for_each_concurrent(MAX_IN_FLIGHT, |deferred| commit(&ops, deferred, deadline));
        ops.replica.group.together(commits).await;
    }
}

async fn commit(ops: &OffsetOps, commit: CommitOffset, deadline: Instant) {
    // Without an offset, the group or the topic was deleted meanwhile.
    let committed = ops.view.committed_offset(&commit.group, &commit.topic, commit.queue);
    if committed.is_some_and(|committed| committed < commit.offset)
        && let Err(error) = ops
            .replica
            .propose_as(&Command::CommitOffset(commit), Batching::Unawaited, deadline)
            .await
    {
        tracing::debug!(error = %ErrorChain(&error), "failed to commit the offset of a pull");
    }
}

//! Proposes the deferred commits together, so that they share Raft entries.

use std::{sync::Arc, time::Instant};

use futures::{StreamExt, stream};

use super::commands::CommitOffset;
use crate::engine::{Broker, Command, propose::MAX_PROPOSAL_WAIT};

/// Maximum commits in flight, which leaves room for other proposals.
const MAX_IN_FLIGHT: usize = 1024;

pub(crate) async fn run(broker: Arc<Broker>) {
    loop {
        let batch = stream::iter(broker.deferred_commits.next_batch().await);
        let deadline = Instant::now() + MAX_PROPOSAL_WAIT;
        let commits = batch.for_each_concurrent(MAX_IN_FLIGHT, |it| commit(&broker, it, deadline));
        broker.group.together(commits).await;
    }
}

async fn commit(broker: &Broker, commit: CommitOffset, deadline: Instant) {
    // Without an offset, the group or the topic was deleted meanwhile.
    let committed = broker.view.committed_offset(&commit.group, &commit.topic, commit.queue);
    if committed.is_some_and(|committed| committed < commit.offset)
        && let Err(error) = broker.propose(&Command::CommitOffset(commit), deadline).await
    {
        tracing::debug!(%error, "failed to commit the offset of a pull");
    }
}

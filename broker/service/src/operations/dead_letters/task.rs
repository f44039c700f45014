//! Moves messages whose last attempt has ended to the dead-letter queue, and the retries that no
//! consumer reads to their topics.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use proto::ErrorChain;
use tracing::debug;

use super::DeadLetterOps;
use crate::machine::Command;
use crate::machine::dead_letters::{DeadLetterExpired, FailureCommand};

const INTERVAL: Duration = Duration::from_secs(1);
const MESSAGES_PER_COMMAND: usize = 512;
const CONCURRENT_PROPOSALS: usize = 16;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until dropped.
pub async fn run(ops: Arc<DeadLetterOps>) {
    loop {
        // First, so that a new leader has renewed the deliveries of live push consumers.
        tokio::time::sleep(INTERVAL).await;
        while round(&ops).await {}
    }
}

/// Returns whether messages may be left.
async fn round(ops: &DeadLetterOps) -> bool {
    let now = ops.view.now();
    let commands = ops.view.list_deliveries(|state, group| {
        state.expired_deliveries(group, now, MESSAGES_PER_COMMAND, |key| key.is_none())
    });
    let proposals = stream::iter(commands).map(|command| async move {
        let full = command.handles.len() == MESSAGES_PER_COMMAND;
        let command = Command::DeadLetterExpired(command);
        let result = ops.replica.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await;
        result
            .inspect_err(|error| debug!(error = %ErrorChain(&error), "failed to move dead letters; will retry"))
            .is_ok()
            && full
    });
    proposals.buffer_unordered(CONCURRENT_PROPOSALS).collect::<Vec<_>>().await.contains(&true)
}

/// Like [`run`] for offloaded messages, which need the store and a command each.
pub async fn run_offloaded(ops: Arc<DeadLetterOps>) {
    let mut has_moved = false;
    loop {
        if !has_moved {
            tokio::time::sleep(INTERVAL).await;
        }
        let now = ops.view.now();
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        let mut moves = Vec::new();
        // Messages whose last read has failed come last, so that they hold up no others.
        let expired = |failing: bool| {
            let is_wanted = |key| ops.view.is_failing(key) == failing;
            ops.view.list_deliveries(|state, group| {
                state.expired_deliveries(group, now, MESSAGES_PER_COMMAND, |key| {
                    key.is_some_and(is_wanted)
                })
            })
        };
        for DeadLetterExpired { group, topic, handles } in
            expired(false).into_iter().chain(expired(true))
        {
            for handle in handles {
                let one = DeadLetterExpired {
                    group: group.clone(),
                    topic: topic.clone(),
                    handles: vec![handle],
                };
                moves.push(FailureCommand::Expired(one));
            }
        }
        let moves = stream::iter(moves).map(|one| ops.propose_failure(one, deadline));
        has_moved = moves
            .buffer_unordered(CONCURRENT_PROPOSALS)
            .collect::<Vec<_>>()
            .await
            .iter()
            .any(Result::is_ok);
    }
}

/// Runs until dropped. Consumer groups take turns, a batch each.
pub async fn move_retries(ops: Arc<DeadLetterOps>) {
    let mut has_more = false;
    loop {
        // First, so that a new leader knows the classic members.
        if !std::mem::take(&mut has_more) {
            tokio::time::sleep(INTERVAL).await;
        }
        for group in ops.groups_without_retry_reader() {
            match ops.move_from_retry_topic(group, Instant::now() + PROPOSAL_TIMEOUT).await {
                Ok(more) => has_more |= more,
                Err(error) => {
                    debug!(error = %ErrorChain(&error), "failed to move retries; will retry");
                }
            }
        }
    }
}

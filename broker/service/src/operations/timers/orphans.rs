//! The leader task that drops the timers of deleted topics.
//!
//! Timers are stored by due time, so `DeleteTopic` could not find its own in a bounded time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::ErrorChain;
use proto::Timestamp;
use tracing::debug;

use super::TimerOps;
use crate::machine::timers::DropTimers;
use crate::machine::{Command, TimerId};
use crate::replica::Error;

const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between sweeps, however often topics change.
const SWEEP_PAUSE: Duration = Duration::from_millis(250);
/// A sweep shares its thread with clients, so it pauses after each command's worth of timers.
const PAGE_PAUSE: Duration = Duration::from_millis(5);

/// Runs until dropped.
pub async fn run(ops: Arc<TimerOps>) {
    let mut topics = ops.view.topics_changed();
    loop {
        topics.mark_unchanged();
        let orphans = ops.view.orphaned_timers();

        if orphans == 0 {
            if topics.changed().await.is_err() {
                return;
            }
        } else if let Err(error) = sweep(&ops, orphans).await {
            debug!(error = %ErrorChain(&error), "failed to drop the timers of deleted topics; will retry");
        }
        tokio::time::sleep(SWEEP_PAUSE).await;
    }
}

/// Scans the timers until it has dropped this many.
async fn sweep(ops: &TimerOps, mut left: u64) -> Result<(), Error> {
    let mut next = Some(TimerId { due: Timestamp(0), number: 0 });

    while let Some(from) = next.filter(|_| left > 0) {
        let (timers, rest) = ops.view.find_orphaned_timers(from, DropTimers::MAX_TIMERS)?;
        next = rest;

        if !timers.is_empty() {
            left = left.saturating_sub(timers.len() as u64);
            let command = Command::DropTimers(DropTimers { timers });
            ops.replica.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await?;
        }
        tokio::time::sleep(PAGE_PAUSE).await;
    }
    Ok(())
}

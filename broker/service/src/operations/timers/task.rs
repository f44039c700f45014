//! The leader task that delivers delayed messages when they are due.
//!
//! The task only decides when to propose. The state machine decides by log time which messages are
//! due, so none is delivered early, whatever a clock shows.

use std::sync::Arc;
use std::time::{Duration, Instant};

use commitlog::Bug;
use proto::ErrorChain;
use raft::Batching;
use tracing::{debug, warn};

use super::TimerOps;
use crate::machine::{Command, Fire, Outcome};
use crate::replica::unexpected;

/// Maximum messages per command, which takes well under a millisecond to apply.
const MAX_PER_COMMAND: u32 = 500;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying after a failed proposal.
const FAILURE_PAUSE: Duration = Duration::from_millis(20);
/// Maximum sleep. A sleep does not notice when the clock is set, so this bounds the resulting
/// lateness.
const MAX_SLEEP: Duration = Duration::from_millis(500);
/// Delay before retrying when log time was behind its estimate.
const EARLY_PAUSE: Duration = Duration::from_millis(5);
/// Lateness above which the leader logs a rate-limited warning.
const LATE: Duration = Duration::from_secs(1);
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Fires until dropped.
pub async fn run(ops: Arc<TimerOps>) {
    if Bug::B13.is_injected() && ops.view.next_timer().is_some() {
        return;
    }
    let mut task = Task { ops: Arc::clone(&ops), last_warning: None };
    let view = &ops.view;
    loop {
        view.timer_alarm().arm();
        let due = view.next_timer();
        let now = view.now();
        match due {
            Some(due) if due <= now => task.fire().await,
            due => {
                let until = due.map(|due| due.min(now.plus(MAX_SLEEP)));
                view.timer_alarm().sleep(until, now).await;
            }
        }
    }
}

struct Task {
    ops: Arc<TimerOps>,
    last_warning: Option<Instant>,
}

impl Task {
    /// Proposes one command, then pauses so that a backlog of due messages cannot monopolise the
    /// log.
    async fn fire(&mut self) {
        let started = Instant::now();
        let fire = Command::Fire(Fire { most: MAX_PER_COMMAND });
        match self
            .ops
            .replica
            .propose_as(&fire, Batching::Unawaited, started + PROPOSAL_TIMEOUT)
            .await
        {
            Ok(Outcome::Fired { stamp, due, dropped }) => {
                if due.is_empty() && dropped == 0 {
                    tokio::time::sleep(EARLY_PAUSE).await;
                }
                for due in &due {
                    self.ops.replica.metrics.fired(stamp.since(*due));
                }
                if let Some(first) = due.first() {
                    self.warn_if_late(stamp.since(*first), started);
                }
                let fired = due.len() as u64 + u64::from(dropped);
                let share =
                    Duration::from_secs(1) * u32::try_from(fired).unwrap_or(MAX_PER_COMMAND);
                let share = share / self.ops.replica.tunables().timers_per_second;
                tokio::time::sleep_until((started + share).into()).await;
            }
            Ok(other) => unexpected(&other),
            // Leadership was lost, or the log is full; the task retries while this node is the
            // leader.
            Err(error) => {
                debug!(error = %ErrorChain(&error), "due messages not delivered yet");
                tokio::time::sleep(FAILURE_PAUSE).await;
            }
        }
    }

    fn warn_if_late(&mut self, late: Duration, now: Instant) {
        let lately = self.last_warning.is_some_and(|at| now - at < WARN_INTERVAL);
        if late > LATE && !lately {
            warn!(?late, "delayed messages are delivered late");
            self.last_warning = Some(now);
        }
    }
}

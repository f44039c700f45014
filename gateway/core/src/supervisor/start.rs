//! Decides when a start is complete, so that a loop of `systemctl restart` is a rolling restart.
//!
//! The start is complete once the node is ready. It lasts as long as the node gets closer to that.
//! A node that makes no progress ends its start after a limit: as a failure if it was ready before
//! the restart, and otherwise as a success, because its peers may be started only after it.

use std::time::Duration;

use futures::future::BoxFuture;
use sd_notify::NotifyState;
use tokio::{
    sync::SetOnce,
    time::{Instant, sleep},
};
use tracing::warn;

use super::{
    is_listening, notify,
    runtime_files::{forget_ready_stop, has_ready_stop},
};

/// How long a node waits for its peers, unless it was ready before.
const FIRST_START_LIMIT: Duration = Duration::from_secs(15);
/// How long a node that was ready before a restart waits for its peers.
const RESTART_LIMIT: Duration = Duration::from_mins(1);
/// How long a catch-up may stand still, for example while the leader makes a snapshot.
const STALL_LIMIT: Duration = Duration::from_mins(5);
const START_POLL_INTERVAL: Duration = Duration::from_millis(100);
const STATUS_POLL_INTERVAL: Duration = Duration::from_secs(1);

const READY_STATUS: &str = "ready";

/// The reason for which the start of this process has failed.
static START_FAILURE: SetOnce<String> = SetOnce::const_new();

/// How far a node is from being ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    /// It does local work that ends by itself, such as the replay of its log.
    Working {
        reason: String,
    },
    /// It has a leader, and `position` changes while it catches up.
    CatchingUp {
        reason: String,
        position: u64,
    },
    /// It needs other nodes, and reaches too few of them.
    Waiting {
        reason: String,
    },
}

impl Readiness {
    fn status(&self) -> String {
        match self {
            Self::Ready => READY_STATUS.to_owned(),
            Self::Working { reason }
            | Self::CatchingUp { reason, .. }
            | Self::Waiting { reason } => {
                format!("not ready: {reason}")
            }
        }
    }
}

/// Tells systemd when the start is complete, and then keeps the unit's status text current. Without
/// systemd, the future ends at once.
pub fn report_readiness(
    probe: impl Fn() -> Readiness + Send + Sync + 'static,
) -> BoxFuture<'static, ()> {
    Box::pin(report(Box::new(probe)))
}

/// Completes with the reason if the start has failed. The process must then exit with an error.
pub async fn start_failure() -> &'static str {
    START_FAILURE.wait().await
}

async fn report(probe: Box<dyn Fn() -> Readiness + Send + Sync>) {
    if !is_listening() {
        return;
    }

    let mut start = Start::new(has_ready_stop(), Instant::now());
    let mut shown = String::new();
    let mut show = |readiness: &Readiness| {
        let status = readiness.status();
        if status != shown {
            notify(&status, &[]);
            shown = status;
        }
    };

    let (last, waited) = loop {
        let readiness = probe();
        show(&readiness);
        if let Some(waited) = start.end(&readiness, Instant::now()) {
            break (readiness, waited);
        }
        sleep(START_POLL_INTERVAL).await;
    };

    // Only now, so that a start which is interrupted and repeated is still judged as a restart.
    forget_ready_stop();

    let status = last.status();
    if last != Readiness::Ready {
        if start.was_ready {
            let seconds = waited.as_secs();
            let reason = format!(
                "this node was ready before its restart, but after {seconds} s without progress it is {status}"
            );
            START_FAILURE.set(reason).expect("a process starts once");
            return;
        }
        warn!(
            ?waited,
            status, "the start is reported as complete, although this node is not ready"
        );
    }
    notify(&status, &[NotifyState::Ready]);

    loop {
        sleep(STATUS_POLL_INTERVAL).await;
        show(&probe());
    }
}

/// The progress of a start.
struct Start {
    /// The previous process was ready when it stopped.
    was_ready: bool,
    last_progress: Instant,
    last_not_waiting: Instant,
    position: Option<u64>,
}

impl Start {
    fn new(was_ready: bool, now: Instant) -> Self {
        Self { was_ready, last_progress: now, last_not_waiting: now, position: None }
    }

    /// If the start ends now, returns how long it has made no progress.
    fn end(&mut self, readiness: &Readiness, now: Instant) -> Option<Duration> {
        match readiness {
            Readiness::Ready => return Some(Duration::ZERO),
            Readiness::Working { .. } => {
                self.last_progress = now;
                self.last_not_waiting = now;
            }
            Readiness::CatchingUp { position, .. } => {
                if self.position.replace(*position) != Some(*position) {
                    self.last_progress = now;
                }
                self.last_not_waiting = now;
            }
            Readiness::Waiting { .. } => {}
        }

        let waiting_limit = if self.was_ready { RESTART_LIMIT } else { FIRST_START_LIMIT };
        let waited = now - self.last_not_waiting;
        let stalled = now - self.last_progress;
        (waited >= waiting_limit || stalled >= STALL_LIMIT).then_some(stalled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;

    fn waiting() -> Readiness {
        Readiness::Waiting { reason: "no leader".into() }
    }

    fn catching_up(position: u64) -> Readiness {
        Readiness::CatchingUp { reason: "catching up".into(), position }
    }

    /// The second in which a start ends, given the readiness in each second.
    fn end_of(was_ready: bool, readiness: impl Fn(u64) -> Readiness) -> Option<u64> {
        let began = Instant::now();
        let mut start = Start::new(was_ready, began);

        (0..2 * DAY).find(|second| {
            start.end(&readiness(*second), began + Duration::from_secs(*second)).is_some()
        })
    }

    #[test]
    fn a_node_without_peers_waits_longer_if_it_was_ready() {
        assert_eq!(end_of(false, |_| waiting()), Some(15));
        assert_eq!(end_of(true, |_| waiting()), Some(60));
    }

    #[test]
    fn a_long_replay_and_a_long_catch_up_are_awaited() {
        let readiness = |second| match second {
            0..1000 => Readiness::Working { reason: "replaying the log".into() },
            1000..1005 | 5000..5010 => waiting(),
            DAY => Readiness::Ready,
            _ => catching_up(second / 200),
        };

        assert_eq!(end_of(false, readiness), Some(DAY));
    }

    #[test]
    fn the_wait_for_peers_is_limited_after_a_catch_up_too() {
        let readiness = |second| if second <= 100 { catching_up(second) } else { waiting() };

        assert_eq!(end_of(false, readiness), Some(115));
    }

    #[test]
    fn a_catch_up_that_stands_still_ends_the_start() {
        let flapping = |second| if second % 2 == 0 { catching_up(7) } else { waiting() };

        assert_eq!(end_of(true, |second| catching_up(second.min(40))), Some(340));
        assert_eq!(end_of(true, flapping), Some(300));
    }
}

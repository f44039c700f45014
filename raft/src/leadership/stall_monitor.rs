//! Moves leadership away from a node whose log syncs or applies are slow.
//!
//! A leader responds only after it has stored and applied an entry itself, so its disk sets the
//! group's latency however fast the quorum is. Every node keeps a stall score. A leader with a high
//! one asks the other voters for theirs, and transfers leadership to one with a low score. If all are
//! slow, nothing moves.

use std::sync::Arc;
use std::time::Duration;

use commitlog::position::LogIndex;
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use proto::ErrorChain;
use tokio::time::{Instant, sleep, timeout};

use super::transfer::LeaderTransfer;
use crate::NodeId;
use crate::log::view::{LogView, STALL};
use crate::network::auth::Credentials;
use crate::network::hello::hello;
use crate::network::links::Links;
use crate::replica::local::LocalNode;

/// A node is slow from this score on, until it is healthy again.
const SLOW_SCORE: Duration = Duration::from_secs(3);
/// A node is healthy up to this score.
const HEALTHY_SCORE: Duration = Duration::from_secs(1);
/// Bounds the time that recovery takes.
const MAX_SCORE: Duration = Duration::from_secs(6);
/// Limit for one sample, so that a single pause of the process does not make it slow.
const MAX_SAMPLE: Duration = Duration::from_secs(2);
/// Idle time says little about the disk, and lowers the score this many times more slowly.
const IDLE_DIVISOR: u32 = 10;
/// A node that gave up leadership is not offered it for this long: the load of leading may be what
/// made it slow.
const HOLD_DOWN: Duration = Duration::from_secs(600);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between searches for a successor.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct StallMonitor {
    pub(crate) log: Arc<LogView>,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) links: Arc<Links>,
    pub(crate) credentials: Credentials,
    pub(crate) transfer: LeaderTransfer,
}

impl StallMonitor {
    pub(crate) async fn run(self) {
        let mut score = Score::default();
        let mut before = self.sample();
        let mut next_search = before.at;
        let mut held_until = before.at;
        loop {
            sleep(STALL).await;
            let now = self.sample();
            let was_slow = score.slow;
            let leads = self.transfer.role.borrow().is_leader();
            // The backlog of a node that has just started says nothing about its disk.
            let measured = leads || self.local.has_caught_up();
            if measured {
                score.update(&before, &now);
            }
            before = now;
            match (was_slow, score.slow) {
                (false, true) => {
                    tracing::warn!("log syncs or applies are slow; avoiding leadership");
                }
                (true, false) => tracing::info!("log syncs and applies are fast again"),
                _ => {}
            }
            let fit = measured && !score.slow && held_until <= now.at;
            self.local.set_stall(fit.then_some(score.stalled));
            if leads && score.stalled >= SLOW_SCORE && next_search <= now.at {
                if self.step_down().await {
                    held_until = Instant::now() + HOLD_DOWN;
                }
                next_search = Instant::now() + SEARCH_INTERVAL;
            }
        }
    }

    fn sample(&self) -> Sample {
        let marks = self.log.watermarks.marks();
        Sample {
            at: Instant::now(),
            last: marks.last,
            stored: self.log.stored(),
            committed: marks.committed,
            applied: marks.applied,
            slow_applies: self.log.slow_applies(),
        }
    }

    /// Asks a healthy voter to take over; returns whether there was one.
    async fn step_down(&self) -> bool {
        let membership =
            self.transfer.raft.server_metrics().borrow_watched().membership_config.clone();
        let candidates =
            membership.voter_ids().map(NodeId).filter(|id| self.transfer.check_target(*id).is_ok());
        let scores = join_all(candidates.map(async |node| {
            let link = self.links.latest(node)?;
            let reply = timeout(QUERY_TIMEOUT, hello(&link, &self.local, &self.credentials));
            Some((reply.await.ok()?.ok()?.stall?, node))
        }));
        let best = scores.await.into_iter().flatten().min();
        let Some((_, node)) = best.filter(|(score, _)| *score <= HEALTHY_SCORE) else {
            return false;
        };
        tracing::warn!(to = %node, "log syncs or applies are slow; transferring leadership");
        // This node may learn the outcome late: it has to sync its vote first.
        if let Err(error) = self.transfer.transfer_to(Some(node)).await {
            tracing::info!(error = %ErrorChain(&error), "leadership transfer not confirmed");
        }
        true
    }
}

/// A node's progress at one moment.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    last: Option<LogIndex>,
    stored: Option<LogIndex>,
    committed: Option<LogIndex>,
    applied: Option<LogIndex>,
    /// Total duration of the applies that took [`STALL`] or longer.
    slow_applies: Duration,
}

/// Time spent stalled, less the time of steady progress since.
#[derive(Debug, Default)]
struct Score {
    stalled: Duration,
    slow: bool,
}

impl Score {
    fn update(&mut self, before: &Sample, now: &Sample) {
        let unsynced = before.last.min(now.last) > now.stored;
        let unapplied = before.committed.min(before.stored) > now.applied;
        // A slow apply can block the runtime, and this task with it.
        let blocked = (now.slow_applies - before.slow_applies).min(now.at - before.at);
        let stall = if unsynced || unapplied { blocked.max(STALL) } else { blocked };
        self.stalled = if !stall.is_zero() {
            (self.stalled + stall.min(MAX_SAMPLE)).min(MAX_SCORE)
        } else if now.applied > before.applied {
            self.stalled.saturating_sub(STALL)
        } else {
            self.stalled.saturating_sub(STALL / IDLE_DIVISOR)
        };
        self.slow = self.stalled >= SLOW_SCORE || self.slow && self.stalled > HEALTHY_SCORE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Node {
        score: Score,
        sample: Sample,
    }

    impl Node {
        fn new() -> Node {
            let at = Instant::now();
            let zero = Some(LogIndex(0));
            let slow_applies = Duration::ZERO;
            let sample = Sample {
                at,
                last: zero,
                stored: zero,
                committed: zero,
                applied: zero,
                slow_applies,
            };
            Node { score: Score::default(), sample }
        }

        /// Takes the next sample `after` the last. Returns whether the node is slow.
        fn tick(&mut self, after: Duration, change: impl FnOnce(&mut Sample)) -> bool {
            let before = self.sample;
            self.sample.at += after;
            change(&mut self.sample);
            self.score.update(&before, &self.sample);
            self.score.slow
        }

        /// Entries follow each other, and each takes `ticks` to sync. Returns after how many ticks
        /// the node's verdict changes, within a minute.
        fn changes_after(&mut self, ticks: u32) -> Option<u32> {
            let slow = self.score.slow;
            (1..=240).find(|tick| slow != self.tick(STALL, |now| finish_if(tick % ticks == 0, now)))
        }
    }

    fn finish_if(done: bool, now: &mut Sample) {
        if done {
            now.stored = now.last;
            now.committed = now.last;
            now.applied = now.last;
        }
        now.last = now.stored.map(LogIndex::next);
    }

    #[test]
    fn slow_and_hung_syncs_are_detected_and_busy_disks_are_not() {
        let seconds =
            |ticks| Node::new().changes_after(ticks).map(|after| (STALL * after).as_secs());
        assert_eq!(seconds(u32::MAX), Some(3), "a sync that never ends");
        assert_eq!(seconds(8), Some(3), "2 s for each sync");
        assert_eq!(seconds(4), Some(5), "1 s for each sync");
        assert_eq!(seconds(1), None);
    }

    #[test]
    fn a_node_recovers_by_steady_progress() {
        let mut node = Node::new();
        node.changes_after(u32::MAX).unwrap();
        assert_eq!(node.changes_after(8), None);
        assert!(node.changes_after(1).is_some_and(|ticks| STALL * ticks <= MAX_SCORE));
    }

    #[test]
    fn applies_that_block_the_runtime_count_but_one_pause_does_not() {
        let mut node = Node::new();
        let mut applies_for = |seconds| {
            let took = Duration::from_secs(seconds);
            node.tick(took, |now| {
                finish_if(true, now);
                now.slow_applies += took;
            })
        };
        assert!(!applies_for(60));
        assert!(applies_for(1));
    }
}

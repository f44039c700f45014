//! Tracks the replication progress and rate of each replica, on the leader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use commitlog::CommitLog;
use commitlog::position::{LogIndex, LogOffset, Term};
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::lag::Lag;
use super::rules::MemberStatus;
use crate::consensus::machine::RaftNode;
use crate::network::presence::Presence;
use crate::{Member, NodeId, SnapshotProgress};

/// Interval between position samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Samples over which the rate is computed: five seconds.
const SAMPLES: usize = 10;
/// A replica is stale if it lacks an entry that this node had so many samples ago: two seconds.
const STALE_SAMPLES: usize = 4;

/// A group's replication, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replication {
    pub term: Term,
    pub leader: NodeId,
    /// The last entry of the leader's log.
    pub last: Option<LogIndex>,
    /// By ascending id.
    pub members: Vec<MemberProgress>,
    /// Nodes that wait to be added, by ascending id.
    pub waiting: Vec<WaitingNode>,
    /// The membership change in progress, if any.
    pub change: Option<String>,
    /// How many more failures the group tolerates now.
    pub survives: String,
}

/// A replica's replication progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberProgress {
    pub member: Member,
    /// The last index known to match the leader's log; `None` if there is none yet.
    pub matched: Option<LogIndex>,
    pub lag: Option<Lag>,
    /// The replication rate over the last few seconds.
    pub bytes_per_second: u64,
    /// Estimated time to catch up at the current rates; `None` if the lag is not shrinking.
    pub eta: Option<Duration>,
    /// Time since its last response; `None` if it never responded, and zero for the leader itself.
    pub last_contact: Option<Duration>,
    pub connected: bool,
    /// The member starts no elections, and leadership is not transferred to it.
    pub drained: bool,
    /// The snapshot transfer to it, if one is in progress.
    pub snapshot: Option<SnapshotProgress>,
}

/// A node that waits to be added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingNode {
    pub node_id: NodeId,
    pub raft_addr: String,
    pub client_addr: String,
}

/// A replica's recent positions.
#[derive(Debug, Default, Clone)]
struct PositionHistory {
    samples: VecDeque<(Instant, LogOffset)>,
    matched: Option<LogIndex>,
    lag: Option<Lag>,
    is_stale: bool,
}

impl PositionHistory {
    fn sample(&mut self, now: Instant, at: LogOffset) {
        self.samples.push_back((now, at));
        if self.samples.len() > SAMPLES {
            self.samples.pop_front();
        }
    }

    fn rate(&self) -> u64 {
        let (Some((since, from)), Some((until, to))) = (self.samples.front(), self.samples.back())
        else {
            return 0;
        };
        let millis = u64::try_from((*until - *since).as_millis()).unwrap_or(u64::MAX);
        let bytes = to.0.saturating_sub(from.0);
        bytes.saturating_mul(1000).checked_div(millis).unwrap_or(0)
    }
}

/// The recent positions of all members, while this node is the leader.
#[derive(Debug, Default)]
pub(crate) struct PositionHistories {
    members: Mutex<BTreeMap<NodeId, PositionHistory>>,
    /// This node's last index at the recent samples, in any role; the newest first.
    ends: Mutex<VecDeque<u64>>,
}

impl PositionHistories {
    /// The current status of each member except this node.
    pub(crate) fn statuses(&self, presence: &Presence) -> BTreeMap<NodeId, MemberStatus> {
        let members = self.members.lock();
        let status = |(node, track): (&NodeId, &PositionHistory)| {
            (
                *node,
                MemberStatus {
                    connected: presence.is_alive(*node),
                    lag: track.lag,
                    is_stale: track.is_stale,
                },
            )
        };
        members.iter().map(status).collect()
    }

    /// A member's position, lag, rate and estimated time to catch up.
    pub(crate) fn of(&self, node: NodeId, leader: NodeId) -> ReplicaProgress {
        let members = self.members.lock();
        let Some(track) = members.get(&node) else { return ReplicaProgress::default() };
        let leader_rate = members.get(&leader).map_or(0, PositionHistory::rate);
        let rate = track.rate();
        let gain = rate.saturating_sub(leader_rate);
        let eta = track.lag.and_then(|lag| match (lag.is_small() && !track.is_stale, gain) {
            (true, _) => Some(Duration::ZERO),
            (false, 0) => None,
            (false, gain) => Some(Duration::from_secs(lag.bytes.div_ceil(gain))),
        });
        ReplicaProgress { matched: track.matched, lag: track.lag, rate, eta }
    }
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct ReplicaProgress {
    pub(crate) matched: Option<LogIndex>,
    pub(crate) lag: Option<Lag>,
    /// Bytes per second.
    pub(crate) rate: u64,
    pub(crate) eta: Option<Duration>,
}

/// Keeps the [`PositionHistories`] up to date.
#[derive(Clone)]
pub(crate) struct ProgressTracker {
    pub(crate) raft: RaftNode,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) tracks: Arc<PositionHistories>,
    pub(crate) node: NodeId,
}

impl ProgressTracker {
    pub(crate) async fn run(self) {
        let mut ticks = interval(SAMPLE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.refresh(true);
        }
    }

    /// Refreshes each member's position and lag; with `sample`, also records a rate sample.
    pub(crate) fn refresh(&self, sample: bool) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let mut ends = self.tracks.ends.lock();
        if sample {
            ends.truncate(STALE_SAMPLES);
            ends.push_front(metrics.last_log_index.unwrap_or(0));
        }
        let overdue = ends.get(STALE_SAMPLES).copied().min(metrics.last_log_index).map(LogIndex);
        let mut members = self.tracks.members.lock();
        let Some(replication) = metrics.replication else {
            members.clear();
            return;
        };
        let now = Instant::now();
        let state = self.log.state();
        let last = state.last.map_or(0, |last| last.index.0);
        members.retain(|node, _| replication.contains_key(&node.0) || *node == self.node);
        let own = members.entry(self.node).or_default();
        if sample {
            own.sample(now, state.end);
        }
        for (id, matched) in replication.into_iter().filter(|(id, _)| *id != self.node.0) {
            let track = members.entry(NodeId(id)).or_default();
            let matched = matched.map(|matched| LogIndex(matched.index()));
            let at = self.end_of(matched, state.start);
            let entries = last.saturating_sub(matched.map_or(0, |matched| matched.0));
            let behind = state.end.0.saturating_sub(at.0).min(self.log.bytes());
            let bytes = if entries == 0 { 0 } else { behind };
            if sample {
                track.sample(now, at);
            }
            track.matched = matched;
            track.is_stale = matched < overdue;
            track.lag = matched.map(|_| Lag { entries, bytes });
        }
    }

    /// The approximate end offset of an entry; the start of the log if the entry was purged.
    fn end_of(&self, index: Option<LogIndex>, start: LogOffset) -> LogOffset {
        index.and_then(|index| self.log.reader().approximate_offset(index.next())).unwrap_or(start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_over_the_last_notes() {
        let mut track = PositionHistory::default();
        assert_eq!(track.rate(), 0);
        let start = Instant::now();
        for second in 0..20_u64 {
            track.sample(start + Duration::from_secs(second), LogOffset(second * second * 100));
        }
        // From 10 s, 10,000 bytes, to 19 s, 36,100 bytes.
        assert_eq!(track.rate(), 26_100 / 9);
    }

    #[test]
    fn who_does_not_come_nearer_has_no_eta() {
        let leader = NodeId(1);
        let slow = NodeId(2);
        let fast = NodeId(3);
        let tracks = PositionHistories::default();
        let start = Instant::now();
        let end = start + Duration::from_secs(1);
        let track = |rate: u64, lag: u64| {
            let lag = Some(Lag { entries: 5_000, bytes: lag });
            let mut track = PositionHistory { lag, ..PositionHistory::default() };
            track.sample(start, LogOffset(0));
            track.sample(end, LogOffset(rate));
            track
        };
        let members = [(leader, track(10 << 20, 0)), (slow, track(10 << 20, 100 << 20))];
        let members = members.into_iter().chain([(fast, track(35 << 20, 100 << 20))]);
        *tracks.members.lock() = members.collect();
        assert_eq!(tracks.of(slow, leader).eta, None);
        assert_eq!(tracks.of(fast, leader).eta, Some(Duration::from_secs(4)));
        assert_eq!(tracks.of(fast, leader).rate, 35 << 20);
    }
}

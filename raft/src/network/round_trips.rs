//! The round trip to a peer: the shortest of the recent pings, which leaves out queueing.

use std::collections::VecDeque;
use std::time::Duration;

use crate::NodeId;
use crate::membership::{self, Membership};

pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The first pings follow each other at once; fewer give no estimate.
const MIN_SAMPLES: usize = 3;
const MAX_SAMPLES: usize = 10;
/// Peers whose round trips differ by less count as equally near.
pub(crate) const TOLERANCE: Duration = Duration::from_millis(10);

#[derive(Debug, Clone)]
pub(crate) struct RoundTrips(VecDeque<Duration>);

impl RoundTrips {
    pub(crate) const NONE: RoundTrips = RoundTrips(VecDeque::new());

    pub(crate) fn record(&mut self, sample: Duration) {
        self.0.truncate(MAX_SAMPLES - 1);
        self.0.push_front(sample);
    }

    pub(crate) fn estimate(&self) -> Option<Duration> {
        self.0.iter().copied().min().filter(|_| self.0.len() >= MIN_SAMPLES)
    }
}

/// The round trip from `own` to its nearest quorum; zero if `peers` do not complete one.
pub(crate) fn to_quorum(
    membership: &Membership,
    own: NodeId,
    peers: &[(NodeId, Duration)],
) -> Duration {
    let reaches_quorum = |limit: &Duration| {
        membership::is_quorum_by(membership, |node| {
            node == own.0 || peers.iter().any(|(peer, time)| peer.0 == node && time <= limit)
        })
    };
    let limits = peers.iter().map(|(_, time)| *time).chain([Duration::ZERO]);
    limits.filter(reaches_quorum).min().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_far_voter_counts_only_when_the_quorum_needs_it() {
        let group = Membership::new_with_defaults(vec![[1, 2, 3].into()], 1..=4);
        let [learner, near, far] =
            [(4, 1), (2, 2), (3, 60)].map(|(id, ms)| (NodeId(id), Duration::from_millis(ms)));
        assert_eq!(to_quorum(&group, NodeId(1), &[learner, near, far]), near.1);
        assert_eq!(to_quorum(&group, NodeId(1), &[learner, far]), far.1);
        assert_eq!(to_quorum(&group, NodeId(1), &[learner]), Duration::ZERO);
    }
}

//! The latest request for which each peer acknowledged this leader's term.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::NodeId;
use crate::membership::{self, Membership};

/// Identifies an append, a heartbeat or a probe. Taken before the request is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId {
    term: u64,
    sequence: u64,
}

#[derive(Debug, Default)]
pub(crate) struct TermAcks {
    next_sequence: AtomicU64,
    latest: Mutex<BTreeMap<NodeId, RequestId>>,
    /// Wakes its waiters at every acknowledgement.
    pub(crate) changed: Notify,
}

impl TermAcks {
    /// Requests with this sequence number or a higher one are sent after this call.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence.load(Ordering::SeqCst)
    }

    pub(crate) fn next_request(&self, term: u64) -> RequestId {
        RequestId { term, sequence: self.next_sequence.fetch_add(1, Ordering::SeqCst) }
    }

    /// Records that `peer` had voted in no later term when it received `request`.
    pub(crate) fn record(&self, peer: NodeId, request: RequestId) {
        let mut latest = self.latest.lock();
        latest.entry(peer).and_modify(|known| *known = request.max(*known)).or_insert(request);
        drop(latest);
        self.changed.notify_waiters();
    }

    /// Whether `leader` and the peers that acknowledged `term` from `sequence` on are a quorum.
    pub(crate) fn has_quorum(
        &self,
        membership: &Membership,
        leader: u64,
        term: u64,
        sequence: u64,
    ) -> bool {
        let latest = self.latest.lock();
        let counts = |request: &RequestId| request.term == term && request.sequence >= sequence;
        membership::is_quorum_by(membership, |node| {
            node == leader || latest.get(&NodeId(node)).is_some_and(counts)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(sets: &[[u64; 3]]) -> Membership {
        Membership::new_with_defaults(sets.iter().map(|set| (*set).into()).collect(), 1..=9)
    }

    #[test]
    fn only_a_later_request_of_the_same_term_confirms_a_read() {
        let acks = TermAcks::default();
        let group = voters(&[[1, 2, 3]]);
        let earlier = acks.next_request(7);
        let read = acks.next_sequence();
        acks.record(NodeId(2), earlier);
        acks.record(NodeId(3), acks.next_request(6));
        assert!(!acks.has_quorum(&group, 1, 7, read));
        acks.record(NodeId(2), acks.next_request(7));
        acks.record(NodeId(2), earlier);
        assert!(acks.has_quorum(&group, 1, 7, read));
        assert!(!acks.has_quorum(&group, 1, 8, read));
    }

    #[test]
    fn a_read_needs_both_majorities_of_a_joint_membership_and_no_learner() {
        let acks = TermAcks::default();
        let joint = voters(&[[1, 2, 3], [3, 4, 5]]);
        let confirmed_after = |peer| {
            acks.record(NodeId(peer), acks.next_request(7));
            acks.has_quorum(&joint, 1, 7, 0)
        };
        assert_eq!([2, 4, 9, 5].map(confirmed_after), [false, false, false, true]);
    }
}

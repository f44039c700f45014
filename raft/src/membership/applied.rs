//! The applied membership, and the highest node id ever used.
//!
//! Applied entries are committed and never reverted. So a node that is absent here, with an id at
//! most the highest, was removed permanently, because ids are never reused. Reusing an id would let
//! a node vote that has forgotten its earlier vote.

use std::collections::BTreeMap;

use proto::standby_rpc::Promotion;
use tokio::sync::watch;

use super::{Membership, Node, highest_of};
use crate::NodeId;

/// The last applied membership.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AppliedMembers {
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    /// The highest node id ever used; 0 before the first member.
    pub(crate) highest: u64,
}

impl AppliedMembers {
    /// Whether the node is a former member.
    pub(crate) fn has_removed(&self, node: NodeId) -> bool {
        node.0 <= self.highest && !self.nodes.contains_key(&node)
    }

    /// The last failover.
    pub(crate) fn promotion(&self) -> Option<&Promotion> {
        self.nodes.values().find_map(|node| node.promotion.as_ref())
    }
}

#[derive(Debug, Default)]
pub(crate) struct AppliedMembership(watch::Sender<AppliedMembers>);

impl AppliedMembership {
    /// Records an applied membership, and the highest node id stored with it.
    pub(crate) fn apply(&self, membership: &Membership, highest: u64) {
        let nodes = membership.nodes().map(|(id, node)| (NodeId(*id), node.clone())).collect();
        let highest = highest.max(highest_of(membership));
        self.0.send_if_modified(|applied| {
            assert!(
                applied.highest <= highest,
                "the highest id goes back from {}",
                applied.highest
            );
            let new = AppliedMembers { nodes, highest };
            let differs = *applied != new;
            *applied = new;
            differs
        });
    }

    pub(crate) fn get(&self) -> AppliedMembers {
        self.0.borrow().clone()
    }

    pub(crate) fn highest(&self) -> u64 {
        self.0.borrow().highest
    }

    pub(crate) fn has_removed(&self, node: NodeId) -> bool {
        self.0.borrow().has_removed(node)
    }

    /// Whether a former member should be told so, which stops it. One that a failover has removed
    /// stays up, so that its messages can be exported.
    pub(crate) fn must_stop(&self, node: NodeId) -> bool {
        let applied = self.0.borrow();
        applied.has_removed(node)
            && applied
                .promotion()
                .is_none_or(|promotion| !promotion.removed_node_ids.contains(&node.0))
    }

    pub(crate) fn changed(&self) -> watch::Receiver<AppliedMembers> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn of(ids: &[u64]) -> Membership {
        let nodes: BTreeMap<u64, Node> = ids.iter().map(|id| (*id, Node::default())).collect();
        Membership::new(vec![BTreeSet::from([ids[0]])], nodes).unwrap()
    }

    #[test]
    fn a_member_that_is_gone_was_removed_and_a_node_to_come_was_not() {
        let applied_members = AppliedMembership::default();
        assert!(!applied_members.has_removed(NodeId(1)), "there is no group yet");
        applied_members.apply(&of(&[1, 2, 4]), 0);
        assert!(!applied_members.has_removed(NodeId(4)) && !applied_members.has_removed(NodeId(5)));
        applied_members.apply(&of(&[1, 2]), 4);
        assert!(applied_members.has_removed(NodeId(4)) && !applied_members.has_removed(NodeId(5)));
        assert!(applied_members.has_removed(NodeId(3)), "ids below the highest are not given out");
    }
}

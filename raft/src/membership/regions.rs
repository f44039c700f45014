//! The two regions of a membership. The voters' region is active, and the members of the other one
//! are standbys.

use std::collections::BTreeSet;

use proto::standby_rpc::Promotion;

use super::{Membership, Node, Region};
use crate::NodeId;

/// The region of the voters. During a planned switch it is that of the old ones.
pub(crate) fn active(membership: &Membership) -> Region {
    let voter = membership.get_joint_config().first().and_then(BTreeSet::first);
    voter.and_then(|id| membership.get_node(id)).map_or(Region::First, |node| node.region)
}

/// The members in `region`.
pub(crate) fn members_in(membership: &Membership, region: Region) -> BTreeSet<NodeId> {
    let nodes = membership.nodes().filter(|(_, node)| node.region == region);
    nodes.map(|(id, _)| NodeId(*id)).collect()
}

pub(crate) fn standbys(membership: &Membership) -> BTreeSet<NodeId> {
    members_in(membership, active(membership).other())
}

/// The last failover.
pub(crate) fn promotion(membership: &Membership) -> Option<&Promotion> {
    membership.nodes().find_map(|(_, node)| node.promotion.as_ref())
}

/// `node` as a new member in `region`, or in that of the member whose address it takes over.
pub(crate) fn new_member(membership: &Membership, node: Node, region: Region) -> Node {
    let predecessor = membership.nodes().find(|(_, known)| known.raft_addr == node.raft_addr);
    Node {
        region: predecessor.map_or(region, |(_, known)| known.region),
        promotion: promotion(membership).cloned(),
        ..node
    }
}

/// The membership after a failover: the standbys are the voters, and there are no other members.
///
/// # Panics
/// If there is no standby.
pub(crate) fn promoted(membership: &Membership, mut promotion: Promotion) -> Membership {
    let active = active(membership);
    promotion.removed_node_ids = members_in(membership, active).iter().map(|id| id.0).collect();
    let standbys = membership.nodes().filter(|(_, node)| node.region != active);
    let nodes: std::collections::BTreeMap<u64, Node> = standbys
        .map(|(id, node)| (*id, Node { promotion: Some(promotion.clone()), ..node.clone() }))
        .collect();
    Membership::new(vec![nodes.keys().copied().collect()], nodes).expect("there is a standby")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::membership::{decode, encode};

    /// Nodes 1 and 2 are in the first region, and 3 is in the second.
    fn with_voters(sets: &[&[u64]]) -> Membership {
        let node =
            |id: u64, region| (id, Node { region, ..Node::new(format!("r{id}"), "c".into()) });
        let nodes = BTreeMap::from([
            node(1, Region::First),
            node(2, Region::First),
            node(3, Region::Second),
        ]);
        Membership::new(sets.iter().map(|set| set.iter().copied().collect()).collect(), nodes)
            .unwrap()
    }

    #[test]
    fn the_regions_change_roles_when_a_switch_is_complete() {
        assert_eq!(standbys(&with_voters(&[&[1, 2]])), [NodeId(3)].into());
        assert_eq!(standbys(&with_voters(&[&[1, 2], &[3]])), [NodeId(3)].into());
        assert_eq!(standbys(&with_voters(&[&[3]])), [NodeId(1), NodeId(2)].into());
    }

    #[test]
    fn a_successor_stays_in_the_region_of_its_address() {
        let members = with_voters(&[&[1, 2]]);
        let join =
            |addr: &str| new_member(&members, Node::new(addr.into(), "c".into()), Region::First);
        assert_eq!(join("r3").region, Region::Second);
        assert_eq!(join("r4").region, Region::First);
    }

    #[test]
    fn a_promoted_membership_has_fixed_bytes() {
        let mut promotion = Promotion::default();
        promotion.term = 1_000_000_002;
        promotion.base = Some(proto::raft_rpc::LogId { term: 3, index: 9 });
        promotion.base_end = 100;
        promotion.base_stamp_ms = 7;
        let members = promoted(&with_voters(&[&[1, 2]]), promotion);
        let bytes = encode(&members);
        assert_eq!(
            hex::encode(&bytes),
            "12030a01031a090803120272331a01632a01033214088294ebdc03120408031009186420072a020102"
        );
        assert_eq!(decode(bytes).unwrap().membership, members);
    }
}

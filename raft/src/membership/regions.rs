//! The two regions of a membership. The voters' region is active, and the members of the other one
//! are standbys.

use std::collections::{BTreeMap, BTreeSet};

use proto::standby_rpc::{FormerMember, Promotion};

use super::{Membership, Node, Region};
use crate::NodeId;

/// A group remembers the regions of this many addresses that are no longer members.
const MAX_FORMER_MEMBERS: usize = 16;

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

fn former_members(membership: &Membership) -> &[FormerMember] {
    membership.nodes().next().map_or(&[], |(_, node)| &node.former_members)
}

/// The Raft address and the region of each member, and then of each former member.
pub(crate) fn addresses(membership: &Membership) -> impl Iterator<Item = (&str, Region)> {
    let current = membership.nodes().map(|(_, node)| (node.raft_addr.as_str(), node.region));
    let former = former_members(membership).iter().map(|member| {
        let region = if member.is_in_second_region { Region::Second } else { Region::First };
        (member.raft_address.as_str(), region)
    });
    current.chain(former)
}

/// `node` as a new member. An address that the group knows keeps its region, because a machine's
/// settings stay when the regions change roles. Any other address is in `region`.
pub(crate) fn new_member(membership: &Membership, node: Node, region: Region) -> Node {
    let known = addresses(membership).find(|(address, _)| *address == node.raft_addr);
    Node {
        region: known.map_or(region, |(_, region)| region),
        promotion: promotion(membership).cloned(),
        former_members: former_members(membership).to_vec(),
        ..node
    }
}

/// The members other than `removed`. If the group has had two regions, they remember the addresses
/// of the removed ones.
pub(crate) fn without(membership: &Membership, removed: &BTreeSet<NodeId>) -> BTreeMap<u64, Node> {
    let nodes = membership.nodes().map(|(id, node)| (*id, node.clone()));
    let (leaving, mut staying): (BTreeMap<_, _>, BTreeMap<_, _>) =
        nodes.partition(|(id, _)| removed.contains(&NodeId(*id)));
    if addresses(membership).all(|(_, region)| region == Region::First) {
        return staying;
    }

    let mut former = former_members(membership).to_vec();
    for node in leaving.into_values() {
        former.retain(|known| known.raft_address != node.raft_addr);
        let member = FormerMember {
            raft_address: node.raft_addr,
            is_in_second_region: node.region == Region::Second,
        };
        former.push(member);
    }
    former.retain(|known| staying.values().all(|node| node.raft_addr != known.raft_address));
    former.drain(..former.len().saturating_sub(MAX_FORMER_MEMBERS));

    for node in staying.values_mut() {
        node.former_members.clone_from(&former);
    }
    staying
}

/// The sets of members that must each give a majority for a failover to `region`: its voters, or
/// else all its standbys.
pub(crate) fn electorate(membership: &Membership, region: Region) -> Vec<BTreeSet<u64>> {
    let members: BTreeSet<u64> = members_in(membership, region).iter().map(|id| id.0).collect();
    let mut sets = membership.get_joint_config().clone();
    sets.retain(|voters| voters.is_subset(&members));
    if sets.is_empty() { vec![members] } else { sets }
}

/// The membership after a failover to `voters`, which are in `region`. The other region is removed,
/// unless it has only standbys.
pub(crate) fn promoted(
    membership: &Membership,
    region: Region,
    voters: Vec<BTreeSet<u64>>,
    mut promotion: Promotion,
) -> Membership {
    let mut removed = members_in(membership, region.other());
    if membership.voter_ids().all(|id| !removed.contains(&NodeId(id))) {
        removed.clear();
    }
    promotion.removed_node_ids = removed.iter().map(|id| id.0).collect();

    let mut nodes = without(membership, &removed);
    for node in nodes.values_mut() {
        node.promotion = Some(promotion.clone());
        // A promotion without a time is from below feature level 10, which has no such list.
        if promotion.time_ms == 0 {
            node.former_members.clear();
        }
    }
    Membership::new(voters, nodes).expect("the voters are members")
}

#[cfg(test)]
mod tests {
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

    fn promoted_second(promotion: Promotion) -> Membership {
        promoted(&with_voters(&[&[1, 2]]), Region::Second, vec![[3].into()], promotion)
    }

    #[test]
    fn the_addresses_of_a_lost_region_are_remembered_in_fixed_bytes() {
        let mut promotion = Promotion { time_ms: 9, parent_time_ms: 8, ..Default::default() };
        promotion.term_ends.push(proto::raft_rpc::LogId { term: 3, index: 9 });
        promotion.ancestors.push(Promotion::default());
        let bytes = encode(&promoted_second(promotion));
        assert_eq!(
            hex::encode(&bytes),
            "12030a01031a090803120272331a01632a0103\
             32102a020102300938084204080310094a003a040a0272313a040a027232"
        );

        let members = decode(bytes).unwrap().membership;
        let returned = new_member(&members, Node::new("r1".into(), "c".into()), Region::Second);
        assert_eq!(returned.region, Region::First);
    }

    #[test]
    fn a_promoted_membership_has_fixed_bytes() {
        let promotion = Promotion {
            term: 1_000_000_002,
            base: Some(proto::raft_rpc::LogId { term: 3, index: 9 }),
            base_end: 100,
            base_stamp_ms: 7,
            ..Default::default()
        };
        let members = promoted_second(promotion);
        let bytes = encode(&members);
        assert_eq!(
            hex::encode(&bytes),
            "12030a01031a090803120272331a01632a01033214088294ebdc03120408031009186420072a020102"
        );
        assert_eq!(decode(bytes).unwrap().membership, members);
    }
}

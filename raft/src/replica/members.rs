//! The members of the group, with the client addresses that they last announced.

use openraft::async_runtime::watch::WatchReceiver as _;
use proto::registry;

use super::shared::Shared;
use crate::{Member, NodeId, membership};

/// The members in both regions.
pub(crate) fn all(shared: &Shared) -> Vec<Member> {
    let Some(consensus) = shared.consensus.get() else { return Vec::new() };
    let membership = consensus.raft.server_metrics().borrow_watched().membership_config.clone();
    let mut members = membership::members(membership.membership());
    for member in &mut members {
        if member.node_id == shared.local.node {
            member.client_addr.clone_from(&shared.local.client_addr);
            member.client_addrs.clone_from(&shared.local.client_addrs);
            continue;
        }
        member.client_addrs = shared.presence.client_addrs(member.node_id);
        if let Some(announced) = shared.presence.client_addr(member.node_id) {
            member.client_addr = announced;
        }
    }
    members
}

/// The members that serve clients. On a superseded node, those of the history that took over.
pub(crate) fn active(shared: &Shared) -> Vec<Member> {
    if let Some(successor) = shared.reports.known().successor() {
        return successor.active.into_iter().map(from_wire).collect();
    }
    let mut members = all(shared);
    members.retain(|member| !shared.local.regions.is_standby(member.node_id));
    members
}

fn from_wire(member: registry::Member) -> Member {
    Member {
        node_id: NodeId(member.node_id),
        raft_addr: member.raft_address,
        client_addr: member.client_address,
        client_addrs: member.client_addresses,
        voter: member.voter,
    }
}

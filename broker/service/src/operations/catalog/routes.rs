//! Converts topics and members to an access point's view of them.

use gateway_core::{MemberView, TopicRoute};
use proto::Topic;

use crate::machine::TopicConfig;

/// Converts a topic's settings to a route.
pub fn route(topic: Topic, config: TopicConfig) -> TopicRoute {
    let TopicConfig { permission, accepts, placement, version, .. } = config;
    TopicRoute { topic, permission, accepts, placement, version }
}

/// Converts a Raft member to the access point's view of it.
pub fn member(member: &raft::Member) -> MemberView {
    MemberView {
        node_id: member.node_id.0,
        raft_address: member.raft_addr.clone(),
        client_address: member.client_addr.clone(),
        client_addresses: member.client_addrs.clone(),
        voter: member.voter,
        alive: true,
    }
}

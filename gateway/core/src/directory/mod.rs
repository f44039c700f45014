//! The leaders of broker groups and the placement of topics, as used by routing and forwarding.

pub(crate) mod prefetch;
pub(crate) mod remote;
mod shared;
pub(crate) mod table;
mod update;
mod wire;

use std::sync::Arc;

use proto::{
    BrokerName, Topic,
    v2::{MessageType, Permission},
};
use tokio::sync::watch;

pub use self::{
    remote::{RemoteDirectory, RemoteDirectoryConfig},
    shared::SharedDirectory,
    table::{Claim, REBUILT_VERSION, View, merge_topics},
    update::{TopicChanges, TopicUpdate},
    wire::WireError,
};

/// The placement of a topic across all broker groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicRoute {
    pub topic: Topic,
    /// Never `Unspecified`.
    pub permission: Permission,
    /// The accepted message types; never empty, never `Unspecified`.
    pub accepts: Vec<MessageType>,
    /// Broker groups and their writable queue counts, sorted by name. At least one count is
    /// positive; a group with 0 is read-only.
    pub placement: Vec<(BrokerName, u32)>,
    /// The higher version of a topic wins.
    pub version: u64,
}

/// The directory's view of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    pub node_id: u64,
    pub raft_address: String,
    /// `host:port` for clients and other nodes; empty while unknown.
    pub client_address: String,
    /// The address of each listener, `client_address` first; empty while unknown.
    pub client_addresses: Vec<String>,
    pub voter: bool,
    /// Whether it was seen within the registry's timeout.
    pub alive: bool,
}

impl MemberView {
    /// The address for a caller that connected to listener number `listener` of any node: listeners
    /// with the same number belong to the same network. Falls back to the first listener.
    pub fn address_at(&self, listener: usize) -> &str {
        self.client_addresses.get(listener).unwrap_or(&self.client_address)
    }
}

/// The directory's view of one broker group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupView {
    pub cluster: String,
    pub broker_name: BrokerName,
    pub group_id: String,
    /// Raft term of the claim that won.
    pub term: u64,
    /// `None` while no leader is known.
    pub leader_id: Option<u64>,
    /// Client address of the leader; `None` while unknown.
    pub leader: Option<String>,
    /// Sorted by node id.
    pub members: Vec<MemberView>,
}

impl GroupView {
    /// The leader's address for a caller on this listener; `None` while the leader is unknown.
    pub fn leader_at(&self, listener: usize) -> Option<&str> {
        let leader = self.leader.as_deref()?;
        let member = self.members.iter().find(|member| member.client_address == leader);
        Some(member.map_or(leader, |member| member.address_at(listener)))
    }
}

/// A changing view of the cluster. Lookups never block and may be stale.
pub trait Directory: Send + Sync + 'static {
    /// The topic's route, if any broker group has reported it.
    fn topic(&self, topic: &Topic) -> Option<Arc<TopicRoute>>;

    /// The broker group, if it is known.
    fn group(&self, name: &BrokerName) -> Option<Arc<GroupView>>;

    /// All known broker groups, including those known only from a topic's placement; sorted by
    /// name.
    fn groups(&self) -> Vec<BrokerName>;

    /// A change counter: wait on it, then read again.
    fn changed(&self) -> watch::Receiver<u64>;

    /// Records the leader's client address from a not-leader response. The hint is used only while
    /// no claim names a leader.
    fn report_leader(&self, name: &BrokerName, client_address: &str);

    /// The `remoting.advertise` of the group's leader, or of its last one while it has none.
    fn remoting_address(&self, name: &BrokerName) -> Option<String>;

    /// The client addresses of the group's standbys, if they register with this node.
    fn standbys(&self, _name: &BrokerName) -> Vec<String> {
        Vec::new()
    }
}

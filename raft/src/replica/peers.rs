//! Finds the other replicas, also before Raft has started: repairs at startup need them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::time::timeout;

use super::handles::Consensus;
use super::local::LocalNode;
use crate::membership::{self, members_file};
use crate::network::auth::Credentials;
use crate::network::hello::hello;
use crate::network::links::{Link, Links};
use crate::{Config, NodeId};

/// Timeout of the `Hello` RPC to a seed.
const SEED_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Peers {
    pub(crate) config: Arc<Config>,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) credentials: Credentials,
    pub(crate) links: Arc<Links>,
    pub(crate) consensus: Arc<SetOnce<Consensus>>,
    /// The members known at startup, used until Raft reports a membership.
    pub(crate) known: Mutex<BTreeMap<NodeId, String>>,
}

impl Peers {
    /// Records the membership stored in the state, for use until Raft reports one.
    pub(crate) fn load_stored(&self, membership: Option<Bytes>) {
        let Some(Ok(stored)) = membership.map(membership::decode) else { return };
        let nodes = stored.membership.nodes();
        let known = nodes.map(|(id, node)| (NodeId(*id), node.raft_addr.clone())).collect();
        *self.known.lock() = known;
    }

    /// Adds the members from the `members` file, because the state may be older. Call this last:
    /// the listed nodes may have left, and must not prevent querying the seeds.
    pub(crate) fn load_cached(&self) {
        let mut known = self.known.lock();
        for (id, addr) in members_file::load(&self.config.data_dir) {
            known.entry(id).or_insert(addr);
        }
    }

    /// Asks the seeds for their node ids if no peer is known. A node that joined its group and then
    /// lost its state knows only the seeds' addresses.
    pub(crate) async fn query_seeds(&self) {
        if !self.others().is_empty() {
            return;
        }
        let found = self.config.join.iter().map(async |addr| {
            let link = self.links.to_address(addr);
            link.resolve().await;
            let reply = hello(&link, &self.local, &self.credentials);
            let reply = timeout(SEED_TIMEOUT, reply).await.ok()?.ok()?;
            Some((NodeId(reply.from.node_id), addr.clone()))
        });
        let found = join_all(found).await.into_iter().flatten().collect();
        *self.known.lock() = found;
    }

    /// The members as far as this node knows; empty if unknown.
    fn members(&self) -> BTreeMap<NodeId, String> {
        let running = self.consensus.get().map(|consensus| {
            let metrics = consensus.raft.server_metrics();
            let membership = metrics.borrow_watched().membership_config.clone();
            let nodes = membership.nodes();
            nodes.map(|(id, node)| (NodeId(*id), node.raft_addr.clone())).collect()
        });
        let known = || self.known.lock().clone();
        running.filter(|members: &BTreeMap<_, _>| !members.is_empty()).unwrap_or_else(known)
    }

    /// The other replicas, and the links to them.
    pub(crate) fn others(&self) -> Vec<(NodeId, Link)> {
        let mut members = self.members();
        if members.is_empty() {
            members = self.config.peers.clone().into_iter().collect();
        }
        let own = self.local.node;
        let others = members.into_iter().filter(|(node, _)| *node != own);
        others.map(|(node, addr)| (node, self.links.to(node, &addr))).collect()
    }
}

//! Records the acknowledged writes and the removed members of all histories.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::standby_rpc::{Membership, Promotion};
use raft::NodeId;

use super::machine::{Machine, Region};
use super::state::State;
use crate::journal::Journal;

pub(super) struct Ledger {
    pub(super) journal: Journal,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    last_id: u64,
    /// The acknowledged writes that the final history must have, with their times.
    owed: BTreeMap<u64, Duration>,
    last_acknowledged: BTreeMap<Region, Duration>,
    /// The region that no client writes to.
    idle: Option<Region>,
    removals: Vec<Removal>,
}

/// A membership change, other than a failover, has removed a node.
struct Removal {
    node: NodeId,
    address: String,
    /// The last failover of the history that removed the node, and that history's writes.
    promotion: Option<Promotion>,
    writes: BTreeSet<u64>,
}

impl Ledger {
    pub(super) fn new(journal: Journal) -> Ledger {
        Ledger { journal, inner: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    pub(super) fn has_group(&self) -> bool {
        self.lock().last_id > 0
    }

    pub(super) fn set_idle(&self, region: Option<Region>) {
        self.lock().idle = region;
    }

    /// The id of a new write, unless the region has no clients.
    pub(super) fn next_write(&self, region: Region) -> Option<u64> {
        let mut inner = self.lock();
        inner.last_id += 1;
        (inner.idle != Some(region)).then_some(inner.last_id)
    }

    pub(super) fn acknowledged(&self, id: u64, region: Region) {
        let now = self.journal.now();
        self.journal.count("acknowledged");

        let mut inner = self.lock();
        inner.owed.insert(id, now);
        inner.last_acknowledged.insert(region, now);
    }

    pub(super) fn has_acknowledged_since(&self, region: Region, since: Duration) -> bool {
        self.lock().last_acknowledged.get(&region).is_some_and(|last| *last >= since)
    }

    /// Records writes that were exported, destroyed by a fault, or found in the final history.
    pub(super) fn account_for(&self, ids: impl IntoIterator<Item = u64>) {
        let mut inner = self.lock();
        for id in ids {
            inner.owed.remove(&id);
        }
    }

    /// The times at which the writes that are not accounted for were acknowledged.
    pub(super) fn missing(&self) -> Vec<Duration> {
        self.lock().owed.values().copied().collect()
    }

    /// Checks the regions in the new membership of `state`, and records the nodes that it removes.
    pub(super) fn membership_applied(&self, previous: &Membership, state: &State) {
        let membership = state.membership();
        for node in &membership.nodes {
            let is_second = membership.second_region_node_ids.contains(&node.node_id);
            if is_second != (Region::of(&node.raft_addr) == Region::West) {
                self.journal.violated(format_args!(
                    "node {} at {} is counted in the wrong region",
                    node.node_id, node.raft_addr
                ));
            }
        }

        if membership.promotion != previous.promotion {
            return;
        }
        for node in previous.nodes.iter().filter(|node| !membership.nodes.contains(node)) {
            self.lock().removals.push(Removal {
                node: NodeId(node.node_id),
                address: node.raft_addr.clone(),
                promotion: membership.promotion.clone(),
                writes: state.writes.iter().map(|write| write.id).collect(),
            });
        }
    }

    /// Whether the history that the machine has, or one that continues it, has removed the node.
    pub(super) fn has_removed(&self, node: NodeId, machine: &Machine) -> bool {
        let data = machine.data();
        let promotion = data.state.membership().promotion;
        self.lock().removals.iter().any(|removal| {
            let is_own = removal.promotion == promotion || data.held.is_subset(&removal.writes);
            removal.node == node && removal.address == machine.address && is_own
        })
    }
}

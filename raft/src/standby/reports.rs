//! The latest status reports from the replicas of both regions, and from the application.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::{
    Timestamp,
    standby_rpc::{Replica, View},
};
use tokio::time::Instant;

use super::loss::{KnownBacklog, Tally};
use super::precedence::Uptime;
use crate::NodeId;

/// Replicas report twice a second. One counts as connected for this long after its report.
const MAX_REPORT_AGE: Duration = Duration::from_secs(3);

/// A value from a peer, and when it arrived.
#[derive(Debug, Clone)]
pub(crate) struct Heard<T> {
    pub(crate) value: T,
    at: Instant,
}

impl<T> Heard<T> {
    pub(crate) fn now(value: T) -> Heard<T> {
        Heard { value, at: Instant::now() }
    }

    pub(crate) fn is_recent(&self) -> bool {
        self.at.elapsed() <= MAX_REPORT_AGE
    }
}

#[derive(Debug, Default)]
pub(crate) struct Known {
    pub(crate) replicas: BTreeMap<NodeId, Heard<Replica>>,
    /// The leader's latest backlog for this standby.
    pub(crate) backlog: Option<Heard<KnownBacklog>>,
    /// On a superseded node, the group that has taken over.
    pub(crate) successor: Option<Heard<View>>,
    /// The last view of each peer that is in another history than this node, by its Raft address.
    pub(crate) rivals: BTreeMap<String, View>,
    /// The view of the leader of a higher history, over which this node's history prevails.
    pub(crate) challenger: Option<Heard<View>>,
    pub(crate) uptime: Uptime,
    pub(crate) restored_at: Option<Timestamp>,
    /// The leader's address for classic clients, and this node's.
    pub(crate) leader_remoting_address: String,
    pub(crate) remoting_address: String,
    pub(crate) tier_error: String,
    /// The application's limits, and those that are shorter than the group's, if it knows.
    pub(crate) limits: BTreeMap<String, u64>,
    pub(crate) shorter_limits: Option<Vec<String>>,
    pub(crate) tally: Tally,
}

impl Known {
    /// The last report of a peer; only its id if there was none.
    pub(crate) fn replica(&self, node: NodeId) -> Replica {
        let heard = self.replicas.get(&node);
        let mut replica = heard.map(|heard| heard.value.clone()).unwrap_or_default();
        replica.node_id = node.0;
        replica.is_connected = heard.is_some_and(Heard::is_recent);
        replica
    }

    /// The group that has superseded this node. It names a leader only while that is confirmed.
    pub(crate) fn successor(&self) -> Option<View> {
        let heard = self.successor.as_ref()?;
        let mut view = heard.value.clone();
        if !heard.is_recent() {
            view.leader_id = 0;
        }
        Some(view)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Reports {
    known: Mutex<Known>,
    /// Held while this node promotes itself, or reacts to a failover.
    pub(crate) deciding: tokio::sync::Mutex<()>,
}

impl Reports {
    pub(crate) fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }
}

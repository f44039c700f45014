//! The state that this node advertises to its peers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use proto::raft_rpc as rpc;
use tokio::sync::watch;

use crate::bootstrap::decision::{DataState, PeerInfo};
use crate::log::divergence::Divergence;
use crate::log::view::LogView;
use crate::log::watermarks::Marks;
use crate::membership::applied::AppliedMembership;
use crate::network::convert::to_group_id;
use crate::network::releases::Releases;
use crate::standby::standing::RegionState;
use crate::state_machine::Sends;
use crate::{Config, DiskSpace, GroupId, NodeId};

#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) node: NodeId,
    pub(crate) broker_name: String,
    pub(crate) client_addr: String,
    pub(crate) client_addrs: Vec<String>,
    /// The configured peer list.
    pub(crate) peers: BTreeMap<NodeId, String>,
    /// Random per process; distinguishes restarts of the node.
    pub(crate) boot_id: u64,
    pub(crate) group: Arc<OnceLock<GroupId>>,
    pub(crate) feature_level: u32,
    pub(crate) releases: Arc<Releases>,
    /// Space of the log's disk, as last set by the application.
    disk: Mutex<DiskSpace>,
    /// Set once the log is open.
    log: OnceLock<Arc<LogView>>,
    /// The advertised Raft address; empty if unknown.
    pub(crate) raft_addr: String,
    /// The node was started to join an existing group.
    pub(crate) joins: bool,
    /// The replicated membership with Raft addresses, committed or not.
    members: watch::Sender<BTreeMap<NodeId, String>>,
    /// The applied membership.
    pub(crate) applied_members: Arc<AppliedMembership>,
    pub(crate) drain: Arc<DrainFlag>,
    /// The node is configured as a preferred leader.
    preferred: bool,
    /// The last term whose leader an operator chose.
    pub(crate) pinned_term: Arc<AtomicU64>,
    /// The application currently cannot do a leader's work.
    unfit: AtomicBool,
    /// This node leads, and a quorum acknowledged that recently.
    leads_quorum: AtomicBool,
    /// The wall clock disagrees with the quorum's.
    clock_wrong: AtomicBool,
    /// The stall score; `None` while the node is slow or has not caught up.
    stall: Mutex<Option<Duration>>,
    caught_up: AtomicBool,
    auto_replace: AtomicBool,
    /// Chunks of snapshots that this process has received.
    pub(crate) snapshot_chunks: AtomicU64,
    /// The entry that a restore appended, if the log ended with it when it was opened.
    restore_entry: OnceLock<crate::LogIndex>,
    /// The node responds only to nodes that have not started either.
    pub(crate) awaits_restore: AtomicBool,
    pub(crate) divergence: Divergence,
    pub(crate) regions: Arc<RegionState>,
}

impl LocalNode {
    pub(crate) fn new(config: &Config, group: Option<GroupId>) -> LocalNode {
        let group = Arc::new(group.map_or_else(OnceLock::new, OnceLock::from));
        LocalNode {
            node: config.node_id,
            broker_name: config.broker_name.clone(),
            client_addr: config.client_addr.clone(),
            client_addrs: config.client_addrs.clone(),
            peers: config.peers.clone(),
            boot_id: rand::random(),
            releases: Arc::new(Releases::new(config, group.clone())),
            group,
            feature_level: config.feature_level,
            disk: Mutex::default(),
            log: OnceLock::new(),
            raft_addr: config.raft_addr().to_owned(),
            joins: !config.join.is_empty(),
            members: watch::Sender::default(),
            applied_members: Arc::default(),
            drain: Arc::default(),
            preferred: config.preferred_leader,
            pinned_term: Arc::default(),
            unfit: AtomicBool::new(false),
            leads_quorum: AtomicBool::new(false),
            clock_wrong: AtomicBool::new(false),
            stall: Mutex::new(Some(Duration::ZERO)),
            caught_up: AtomicBool::new(false),
            auto_replace: AtomicBool::new(false),
            snapshot_chunks: AtomicU64::new(0),
            restore_entry: OnceLock::new(),
            awaits_restore: AtomicBool::new(false),
            divergence: Divergence::default(),
            regions: Arc::default(),
        }
    }

    pub(crate) fn set_restore_entry(&self, index: crate::LogIndex) {
        self.restore_entry.get_or_init(|| index);
    }

    /// Whether the node was restored from a backup, and has stored no entry since.
    pub(crate) fn is_newly_restored(&self) -> bool {
        self.restore_entry.get().is_some_and(|index| self.marks().last == Some(*index))
    }

    pub(crate) fn set_leads_quorum(&self, leads: bool) {
        self.leads_quorum.store(leads, Ordering::Relaxed);
    }

    pub(crate) fn leads_quorum(&self) -> bool {
        self.leads_quorum.load(Ordering::Relaxed)
    }

    pub(crate) fn set_fit_to_lead(&self, fit: bool) {
        self.unfit.store(!fit, Ordering::Relaxed);
    }

    /// Returns the previous value.
    pub(crate) fn set_clock_wrong(&self, wrong: bool) -> bool {
        self.clock_wrong.swap(wrong, Ordering::Relaxed)
    }

    pub(crate) fn set_stall(&self, score: Option<Duration>) {
        *self.stall.lock() = score;
    }

    /// This node's stall score, unless it avoids leadership for any reason.
    pub(crate) fn stall_if_fit(&self) -> Option<Duration> {
        let unfit = self.unfit.load(Ordering::Relaxed) || self.clock_wrong.load(Ordering::Relaxed);
        self.stall.lock().filter(|_| !unfit)
    }

    /// Whether leadership should be transferred to this node.
    pub(crate) fn is_preferred(&self) -> bool {
        self.preferred && self.stall_if_fit().is_some()
    }

    pub(crate) fn set_caught_up(&self) {
        self.caught_up.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Relaxed)
    }

    pub(crate) fn set_auto_replace(&self, on: bool) {
        self.auto_replace.store(on, Ordering::Relaxed);
    }

    pub(crate) fn auto_replaces(&self) -> bool {
        self.auto_replace.load(Ordering::Relaxed)
    }

    pub(crate) fn log_opened(&self, log: Arc<LogView>) {
        self.log.set(log).expect("a log is opened once");
    }

    pub(crate) fn set_disk(&self, space: DiskSpace) {
        *self.disk.lock() = space;
    }

    pub(crate) fn disk(&self) -> DiskSpace {
        *self.disk.lock()
    }

    pub(crate) fn set_members(&self, members: BTreeMap<NodeId, String>) {
        self.members.send_if_modified(|before| {
            let differs = *before != members;
            *before = members;
            differs
        });
    }

    /// The replicated membership as far as this node knows it.
    pub(crate) fn members(&self) -> watch::Receiver<BTreeMap<NodeId, String>> {
        self.members.subscribe()
    }

    /// Whether a node is a peer of this one.
    pub(crate) fn knows(&self, node: NodeId) -> bool {
        self.peers.contains_key(&node) || self.members.borrow().contains_key(&node)
    }

    /// The log's watermarks; all `None` before the log is open.
    pub(crate) fn marks(&self) -> Marks {
        self.log.get().map(|log| log.watermarks.marks()).unwrap_or_default()
    }

    /// See [`crate::StateMachine::sends`].
    pub(crate) fn sends(&self) -> Option<Sends> {
        self.log.get()?.sends()
    }

    /// Refuses the entries of a leader whose history may lack what this node has committed, or
    /// that a failover has superseded.
    pub(crate) fn check_epoch(&self, vote: Option<&rpc::Vote>) -> Result<(), tonic::Status> {
        let own = self.log.get().and_then(|log| log.vote());
        RegionState::check_leader_is_not_behind(vote, own.map_or(0, |own| own.leader_id().term))?;
        self.regions.check_leader(vote, || {
            let log = self.log.get().filter(|log| log.last().is_some())?;
            Some(log.watermarks.applied_id().map_or(0, |id| id.term.0))
        })
    }

    /// Until its log is open a node reports only its identity, and does not participate in Raft.
    pub(crate) fn data_state(&self) -> DataState {
        let formed = self.log.get().is_some_and(|log| log.formed());
        match self.group.get() {
            None => DataState::Empty,
            Some(&group) if formed => DataState::Formed(group),
            Some(&group) => DataState::Adopted(group),
        }
    }

    pub(crate) fn introduction(&self) -> rpc::Introduction {
        let data_state = self.data_state();
        let members = self.members.borrow();
        rpc::Introduction {
            node_id: self.node.0,
            broker_name: self.broker_name.clone(),
            boot_id: self.boot_id,
            client_addr: self.client_addr.clone(),
            peers: self
                .peers
                .iter()
                .map(|(id, addr)| rpc::Peer { node_id: id.0, raft_addr: addr.clone() })
                .collect(),
            group_id: data_state
                .group()
                .map(|group| bytes::Bytes::copy_from_slice(&group.0.to_be_bytes()))
                .unwrap_or_default(),
            formed: matches!(data_state, DataState::Formed(_)),
            members: members.keys().map(|node| node.0).collect(),
            raft_addr: self.raft_addr.clone(),
            client_addrs: self.client_addrs.clone(),
            feature_level: self.feature_level,
            wall_clock_ms: Some(proto::clock::wall_now().0),
            born_in_term: self.log.get().map_or(0, |log| log.born_in_term()),
        }
    }
}

/// Converts a peer's introduction for the bootstrap decision. `None` if its group id is malformed.
pub(crate) fn peer_info(from: &rpc::Introduction) -> Option<PeerInfo> {
    let group = match from.group_id.len() {
        0 => None,
        _ => Some(to_group_id(&from.group_id)?),
    };
    let data_state = match group {
        None => DataState::Empty,
        Some(group) if from.formed => DataState::Formed(group),
        Some(group) => DataState::Adopted(group),
    };
    Some(PeerInfo {
        node: NodeId(from.node_id),
        broker_name: from.broker_name.clone(),
        peers: from.peers.iter().map(|p| (NodeId(p.node_id), p.raft_addr.clone())).collect(),
        data_state,
        members: from.members.iter().copied().map(NodeId).collect(),
    })
}

/// Whether this node is drained.
#[derive(Debug, Default)]
pub(crate) struct DrainFlag(watch::Sender<bool>);

impl DrainFlag {
    pub(crate) fn is_on(&self) -> bool {
        *self.0.borrow()
    }

    pub(crate) fn set(&self, on: bool) {
        self.0.send_replace(on);
    }

    pub(crate) fn changes(&self) -> watch::Receiver<bool> {
        self.0.subscribe()
    }
}

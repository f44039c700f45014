//! Bootstraps a group, and detects a node that must not participate.
//!
//! [`decision`] chooses each step; this module executes it.

pub(crate) mod adoption;
pub(crate) mod decision;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod mode;
pub(crate) mod node_id;
pub(crate) mod restore_time;
pub(crate) mod restored;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::ErrorChain;
use proto::raft_rpc as rpc;
use tokio::time::{Instant, sleep, timeout};

use self::adoption::Adoption;
use self::decision::{DataState, LocalInfo, PeerReport, Step, decide};
use crate::consensus::machine::RaftNode;
use crate::membership::Node;
use crate::network::auth::Method;
use crate::network::links::Links;
use crate::network::presence::Presence;
use crate::replica::fatal::FatalError;
use crate::replica::local::LocalNode;
use crate::{Error, GroupId, NodeId, Refusal};

/// Pause between attempts to invite or to initialise.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const INVITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which a waiting node logs the peers that it waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// A node that refuses to start keeps serving for this long, so that the conflicting peers detect
/// the conflict too.
const LINGER: Duration = Duration::from_millis(1500);

/// Bootstraps this node as an initial voter.
pub(crate) struct Bootstrap {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) presence: Arc<Presence>,
    pub(crate) links: Arc<Links>,
    pub(crate) adoption: Arc<Adoption>,
    pub(crate) waiting_for: Arc<WaitingFor>,
    pub(crate) failure: FatalError,
}

/// The peers that this node waits for, for the status endpoint.
#[derive(Debug, Default)]
pub(crate) struct WaitingFor(Mutex<Vec<NodeId>>);

impl WaitingFor {
    pub(crate) fn get(&self) -> Vec<NodeId> {
        self.0.lock().clone()
    }

    fn set(&self, nodes: Vec<NodeId>) {
        *self.0.lock() = nodes;
    }
}

impl Bootstrap {
    /// Returns once this node belongs to a group; `None` if it was refused, which is reported as
    /// fatal.
    pub(crate) async fn find_group(&self) -> Option<GroupId> {
        let mut changed = self.presence.changed();
        let mut adopted = self.adoption.adopted();
        let mut logger = ProgressLogger::default();
        loop {
            if let Some(group) = self.local.group.get() {
                return Some(*group);
            }
            match self.step() {
                Step::CreateGroup => {
                    let group = GroupId(rand::random());
                    match self.adoption.adopt(group) {
                        Ok(()) => {
                            tracing::info!(%group, "all peers are ready, bootstrapping the group");
                        }
                        Err(error) => {
                            self.failure.report(error);
                            return None;
                        }
                    }
                }
                Step::Refuse(refusal) => {
                    self.refuse(refusal).await;
                    return None;
                }
                Step::Wait(nodes) => self.wait_for(nodes, &mut logger),
                // These need a group, which ends this loop.
                Step::Invite(_) | Step::Initialise | Step::Run => {}
            }
            // Any change triggers a new decision; the pause bounds the delay of a log line.
            tokio::select! {
                _ = changed.changed() => {}
                _ = adopted.changed() => {}
                () = sleep(LOG_INTERVAL) => {}
            }
        }
    }

    /// Runs until the group has formed, then keeps watching for peers of another group.
    pub(crate) async fn form(&self, raft: &RaftNode) {
        let mut changed = self.presence.changed();
        let mut logger = ProgressLogger::default();
        loop {
            let mut pause = LOG_INTERVAL;
            match self.step() {
                Step::Run => self.wait_for(self.until_formed(), &mut logger),
                Step::Wait(nodes) => self.wait_for(nodes, &mut logger),
                Step::Invite(nodes) => {
                    self.invite(&nodes).await;
                    pause = RETRY_INTERVAL;
                }
                Step::Initialise => {
                    self.initialise(raft).await;
                    pause = RETRY_INTERVAL;
                }
                Step::Refuse(refusal) => {
                    self.refuse(refusal).await;
                    return;
                }
                // Occurs only without a group id.
                Step::CreateGroup => {}
            }
            if !matches!(self.local.data_state(), DataState::Formed(_)) {
                pause = pause.min(RETRY_INTERVAL);
            }
            tokio::select! {
                _ = changed.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }

    fn step(&self) -> Step {
        // The data state is read last: an invitation accepted meanwhile explains reports that would
        // otherwise suggest that this node had lost its data.
        let mut reports = self.presence.reports();
        // Another group in the other region must not stop this node, which may have the only copy.
        let regions = &self.local.regions;
        let is_inactive = regions.is_fenced() || regions.is_standby(self.local.node);
        reports.retain(|peer, report| {
            *report == PeerReport::WrongSecret || !(is_inactive || regions.is_standby(*peer))
        });
        // The replicated membership takes precedence once it exists.
        let members = self.local.members().borrow().clone();
        let me = LocalInfo {
            node: self.local.node,
            broker_name: self.local.broker_name.clone(),
            peers: if members.is_empty() { self.local.peers.clone() } else { members },
            data_state: self.local.data_state(),
        };
        decide(&me, &reports)
    }

    /// An invited node waits for the coordinator.
    fn until_formed(&self) -> Vec<NodeId> {
        match self.local.data_state() {
            DataState::Formed(_) => Vec::new(),
            DataState::Empty | DataState::Adopted(_) => {
                self.local.peers.keys().next().copied().into_iter().collect()
            }
        }
    }

    fn wait_for(&self, nodes: Vec<NodeId>, logger: &mut ProgressLogger) {
        logger.log(&nodes, &self.local.peers);
        self.waiting_for.set(nodes);
    }

    async fn invite(&self, nodes: &[NodeId]) {
        let Some(group) = self.local.group.get() else { return };
        for node in nodes {
            let Some(addr) = self.local.peers.get(node) else { continue };
            let link = self.links.to(*node, addr);
            let message = rpc::InviteRequest {
                from: Some(self.local.introduction()),
                group_id: bytes::Bytes::copy_from_slice(&group.0.to_be_bytes()),
            };
            let request = link.request(Method::Invite, message);
            let mut client = link.control();
            match timeout(INVITE_TIMEOUT, client.invite(request)).await {
                Ok(Ok(response)) => {
                    let response = response.into_inner();
                    if let Some(from) = &response.from {
                        self.presence.introduced(*node, from);
                    }
                    if !response.accepted {
                        tracing::warn!(peer = %node, "a peer refused to bootstrap the group");
                    }
                }
                Ok(Err(status)) => tracing::info!(peer = %node, %status, "failed to invite a peer"),
                Err(_) => tracing::info!(peer = %node, "peer does not respond to an invitation"),
            }
        }
    }

    /// Writes the first entry: the initial membership.
    async fn initialise(&self, raft: &RaftNode) {
        let members: BTreeMap<u64, Node> = self
            .local
            .peers
            .iter()
            .map(|(id, addr)| {
                let client_addr = if *id == self.local.node {
                    Some(self.local.client_addr.clone())
                } else {
                    self.presence.client_addr(*id)
                };
                let client_addr = client_addr.unwrap_or_default();
                (id.0, Node::new(addr.clone(), client_addr))
            })
            .collect();
        match raft.initialize(members).await {
            Ok(()) => tracing::info!("group has formed"),
            Err(error) => {
                // Either Raft is already initialised, which the next step will show, or it has
                // stopped, which is reported elsewhere.
                tracing::info!(error = %ErrorChain(&error), "failed to initialise the group");
            }
        }
    }

    async fn refuse(&self, refusal: Refusal) {
        tracing::error!(%refusal, "this node cannot join the group");
        sleep(LINGER).await;
        self.failure.report(Error::Refused(refusal));
    }
}

/// Logs the peers that the node waits for, on each change and periodically.
#[derive(Debug, Default)]
struct ProgressLogger {
    last: Option<(Vec<NodeId>, Instant)>,
}

impl ProgressLogger {
    fn log(&mut self, nodes: &[NodeId], peers: &BTreeMap<NodeId, String>) {
        let now = Instant::now();
        let logged = self.last.as_ref().is_some_and(|(last, at)| {
            last == nodes && (nodes.is_empty() || now < *at + LOG_INTERVAL)
        });
        if logged {
            return;
        }
        self.last = Some((nodes.to_vec(), now));
        if !nodes.is_empty() {
            let named: BTreeMap<NodeId, String> = nodes
                .iter()
                .map(|node| (*node, peers.get(node).cloned().unwrap_or_default()))
                .collect();
            tracing::info!(waiting_for = decision::format_peers(&named), "waiting for peers");
        }
    }
}

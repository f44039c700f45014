//! Peer presence: each peer's latest report, and whether its process is alive.
//!
//! A `Watch` stream to each peer stays open, so a broken connection is noticed immediately.
//! Redialling finds the cause: a refused connection means that no process listens, a new boot id
//! means a restart, and anything else may be the network.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use proto::ErrorChain;
use proto::Timestamp;
use proto::raft_rpc as rpc;
use proto::wire::Mismatch;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::auth::{self, Method};
use super::convert::to_group_id;
use super::hello::hello;
use super::links::Link;
use super::removal::shares_history;
use super::round_trips::{PING_INTERVAL, RoundTrips};
use crate::bootstrap::decision::PeerReport;
use crate::replica::fatal::FatalError;
use crate::replica::local::{self, LocalNode};
use crate::{DiskSpace, NodeId, Platform, Refusal};

/// Timeout of the `Hello` RPC, which may have to connect first.
const HELLO_TIMEOUT: Duration = Duration::from_millis(2500);
const DIAL_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause between attempts while a group forms, and before a lost peer is dialled again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A peer that has just disconnected is dialled at this interval, for this long: detecting its
/// death determines how soon a new leader is elected.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(15);
const FAST_POLL_PERIOD: Duration = Duration::from_secs(2);
/// Peers report every second; an older report is not used.
const MAX_REPORT_AGE: Duration = Duration::from_secs(3);

/// The state of a peer's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Process {
    /// No contact yet, or the connection broke and redialling was inconclusive.
    Unknown,
    /// Connected to the process with this boot id.
    Alive { boot_id: u64 },
    /// Its address refuses connections.
    Refused,
}

#[derive(Debug, Clone)]
struct Peer {
    process: Process,
    report: Option<PeerReport>,
    client_addr: Option<String>,
    client_addrs: Vec<String>,
    /// Leadership must not be transferred to it.
    drained: bool,
    /// The peer is a preferred leader.
    preferred: bool,
    /// The feature level in its latest introduction.
    feature_level: Option<u32>,
    /// The term that the node had reached when that process started.
    born_in_term: u64,
    /// Its disk space, and when that was reported.
    disk: Option<(DiskSpace, Instant)>,
    /// When it last rejected entries for lack of disk space.
    rejected_at: Option<Instant>,
    /// Its wall clock, and when that report arrived.
    clock: Option<(Timestamp, Instant)>,
    /// When it last reported that it leads a quorum; `None` if it has denied that since.
    led_quorum: Option<Instant>,
    /// Why the last attempt to connect failed, as it was logged.
    dial_error: Option<io::ErrorKind>,
    /// Set if its wire versions are incompatible.
    mismatch: Option<Mismatch>,
    round_trips: RoundTrips,
    /// Held by its `Watch` stream to this node.
    watch: Weak<()>,
}

const UNKNOWN: Peer = Peer {
    process: Process::Unknown,
    report: None,
    client_addr: None,
    client_addrs: Vec::new(),
    drained: false,
    preferred: false,
    feature_level: None,
    born_in_term: 0,
    disk: None,
    rejected_at: None,
    clock: None,
    led_quorum: None,
    dial_error: None,
    mismatch: None,
    round_trips: RoundTrips::NONE,
    watch: Weak::new(),
};

/// The latest known state of every peer.
#[derive(Debug)]
pub(crate) struct Presence {
    peers: Mutex<BTreeMap<NodeId, Peer>>,
    changed: watch::Sender<u64>,
    disk_rejection: Notify,
    /// The members that are not in this node's region.
    other_region: Mutex<BTreeSet<NodeId>>,
}

impl Default for Presence {
    fn default() -> Presence {
        Presence {
            peers: Mutex::new(BTreeMap::new()),
            changed: watch::Sender::new(0),
            disk_rejection: Notify::new(),
            other_region: Mutex::default(),
        }
    }
}

impl Presence {
    /// A counter that increases whenever a peer's state changes.
    pub(crate) fn changed(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Resolves when the connection to `peer` is next lost.
    pub(crate) async fn lost(self: Arc<Self>, peer: NodeId) {
        let mut changed = self.changed();
        for alive in [true, false] {
            // The sender lives in `self`.
            while self.is_alive(peer) != alive && changed.changed().await.is_ok() {}
        }
    }

    /// The latest report of every peer that has sent one.
    pub(crate) fn reports(&self) -> BTreeMap<NodeId, PeerReport> {
        let peers = self.peers.lock();
        peers.iter().filter_map(|(id, peer)| Some((*id, peer.report.clone()?))).collect()
    }

    /// A peer's client address, if it has advertised one.
    pub(crate) fn client_addr(&self, node: NodeId) -> Option<String> {
        self.peers.lock().get(&node)?.client_addr.clone()
    }

    /// The advertised client address of each of a peer's listeners.
    pub(crate) fn client_addrs(&self, node: NodeId) -> Vec<String> {
        let peers = self.peers.lock();
        peers.get(&node).map(|peer| peer.client_addrs.clone()).unwrap_or_default()
    }

    /// Whether the process of a peer that led in `term` is certainly dead. `boot_id` is `None` and
    /// `term` is 0 if unknown.
    pub(crate) fn is_dead(&self, node: NodeId, boot_id: Option<u64>, term: u64) -> bool {
        let peers = self.peers.lock();
        let Some(peer) = peers.get(&node) else { return false };
        // The current process started after that term began.
        let restarted_since = (1..=peer.born_in_term).contains(&term);
        match (peer.process, boot_id) {
            (Process::Refused, _) => true,
            (Process::Alive { boot_id: now }, Some(then)) => now != then || restarted_since,
            (Process::Alive { .. } | Process::Unknown, _) => restarted_since,
        }
    }

    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        let peers = self.peers.lock();
        peers.get(&node).is_some_and(|peer| matches!(peer.process, Process::Alive { .. }))
    }

    pub(crate) fn is_drained(&self, node: NodeId) -> bool {
        let peers = self.peers.lock();
        peers.get(&node).is_some_and(|peer| peer.drained)
    }

    /// Records that a peer can connect to this node, until the result is dropped.
    pub(crate) fn watched_by(&self, node: NodeId) -> Arc<()> {
        let guard = Arc::new(());
        self.update(node, |peer| peer.watch = Arc::downgrade(&guard));
        guard
    }

    pub(crate) fn is_watched_by(&self, node: NodeId) -> bool {
        let peers = self.peers.lock();
        peers.get(&node).is_some_and(|peer| peer.watch.strong_count() > 0)
    }

    /// The last measured round trip to a peer, which may have disconnected since.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.peers.lock().get(&node)?.round_trips.estimate()
    }

    /// The round trip to each connected peer, by ascending id.
    pub(crate) fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        let peers = self.peers.lock();
        let alive = peers.iter().filter(|(_, peer)| matches!(peer.process, Process::Alive { .. }));
        alive.filter_map(|(node, peer)| Some((*node, peer.round_trips.estimate()?))).collect()
    }

    /// Like [`Self::round_trips`], for the peers that can share an election with this node.
    pub(crate) fn round_trips_in_region(&self) -> Vec<(NodeId, Duration)> {
        let mut peers = self.round_trips();
        let other_region = self.other_region.lock();
        peers.retain(|(node, _)| !other_region.contains(node));
        peers
    }

    pub(crate) fn set_other_region(&self, members: BTreeSet<NodeId>) {
        *self.other_region.lock() = members;
    }

    /// The preferred leaders among the peers, by ascending id.
    pub(crate) fn preferred(&self) -> Vec<NodeId> {
        let peers = self.peers.lock();
        peers.iter().filter(|(_, peer)| peer.preferred).map(|(node, _)| *node).collect()
    }

    fn set_leadership_flags(&self, node: NodeId, drained: bool, preferred: bool) {
        let mut peers = self.peers.lock();
        let peer = peers.entry(node).or_insert(UNKNOWN);
        peer.drained = drained;
        peer.preferred = preferred;
    }

    /// Records a peer's introduction, from a request or a response.
    pub(crate) fn introduced(&self, peer: NodeId, from: &rpc::Introduction) {
        self.set_clock(peer, from.wall_clock_ms);
        let report = local::peer_info(from).map(PeerReport::Info);
        let client_addr = Some(from.client_addr.clone()).filter(|addr| !addr.is_empty());
        self.update(peer, |state| {
            state.report = report.or(state.report.take());
            state.client_addr = client_addr.or(state.client_addr.take());
            state.client_addrs.clone_from(&from.client_addrs);
            state.feature_level = Some(from.feature_level);
            state.born_in_term = from.born_in_term;
            state.mismatch = None;
        });
    }

    /// Whether a peer has introduced itself to this process, with compatible wire versions.
    pub(crate) fn is_introduced(&self, node: NodeId) -> bool {
        let peers = self.peers.lock();
        peers.get(&node).is_some_and(|peer| peer.feature_level.is_some() && peer.mismatch.is_none())
    }

    /// The peers with incompatible wire versions, by ascending id.
    pub(crate) fn mismatches(&self) -> Vec<(NodeId, Mismatch)> {
        let peers = self.peers.lock();
        peers.iter().filter_map(|(node, peer)| Some((*node, peer.mismatch?))).collect()
    }

    /// A peer's feature level, if it has reported one.
    pub(crate) fn feature_level(&self, node: NodeId) -> Option<u32> {
        self.peers.lock().get(&node)?.feature_level
    }

    /// A peer's reported disk space, if the report is no older than `age`.
    pub(crate) fn disk(&self, node: NodeId, age: Duration) -> Option<DiskSpace> {
        let (space, at) = self.peers.lock().get(&node)?.disk?;
        (at.elapsed() <= age).then_some(space)
    }

    /// Records that a follower has rejected entries for lack of disk space.
    pub(super) fn record_disk_rejection(&self, node: NodeId) {
        self.update(node, |peer| peer.rejected_at = Some(Instant::now()));
        self.disk_rejection.notify_one();
    }

    pub(crate) async fn next_disk_rejection(&self) {
        self.disk_rejection.notified().await;
    }

    pub(crate) fn was_full_within(&self, node: NodeId, age: Duration) -> bool {
        let peers = self.peers.lock();
        peers.get(&node).and_then(|peer| peer.rejected_at).is_some_and(|at| at.elapsed() <= age)
    }

    /// Records a peer's version mismatch, and logs it once.
    fn mismatched(&self, node: NodeId, mismatch: Mismatch) {
        let mut peers = self.peers.lock();
        let state = peers.entry(node).or_insert(UNKNOWN);
        if state.mismatch.replace(mismatch) != Some(mismatch) {
            tracing::warn!(peer = %node, %mismatch, "peer has an incompatible protocol version");
        }
    }

    fn set_clock(&self, peer: NodeId, ms: Option<u64>) {
        let mut peers = self.peers.lock();
        peers.entry(peer).or_insert(UNKNOWN).clock = ms.map(|ms| (Timestamp(ms), Instant::now()));
    }

    /// A peer's wall clock now, if it reported recently.
    pub(crate) fn clock(&self, node: NodeId) -> Option<Timestamp> {
        let (time, at) = self.peers.lock().get(&node)?.clock?;
        let age = at.elapsed();
        (age <= MAX_REPORT_AGE).then(|| time.plus(age))
    }

    /// Whether a peer recently reported that it leads a quorum.
    pub(crate) fn leads_quorum(&self, node: NodeId) -> bool {
        let peers = self.peers.lock();
        peers
            .get(&node)
            .and_then(|peer| peer.led_quorum)
            .is_some_and(|at| at.elapsed() <= MAX_REPORT_AGE)
    }

    fn set_disk(&self, peer: NodeId, space: DiskSpace) {
        if space == DiskSpace::default() {
            return;
        }
        let mut peers = self.peers.lock();
        peers.entry(peer).or_insert(UNKNOWN).disk = Some((space, Instant::now()));
    }

    /// Marks a peer's process as alive after a message from it, even if the last dial failed.
    pub(crate) fn mark_alive(&self, peer: NodeId, boot_id: u64) {
        let mut peers = self.peers.lock();
        let state = peers.entry(peer).or_insert(UNKNOWN);
        match state.process {
            Process::Alive { .. } => return,
            Process::Refused | Process::Unknown => state.process = Process::Alive { boot_id },
        }
        drop(peers);
        self.changed.send_modify(|count| *count += 1);
    }

    /// Removes a former peer.
    pub(crate) fn forget(&self, peer: NodeId) {
        if self.peers.lock().remove(&peer).is_some() {
            self.changed.send_modify(|count| *count += 1);
        }
    }

    fn refused_secret(&self, peer: NodeId) {
        self.update(peer, |state| state.report = Some(PeerReport::WrongSecret));
    }

    pub(crate) fn process(&self, peer: NodeId, process: Process) {
        self.update(peer, |state| state.process = process);
    }

    fn update(&self, peer: NodeId, change: impl FnOnce(&mut Peer)) {
        let mut peers = self.peers.lock();
        let state = peers.entry(peer).or_insert(UNKNOWN);
        let observed = |peer: &Peer| {
            (peer.process, peer.report.clone(), peer.client_addr.clone(), peer.born_in_term)
        };
        let before = observed(state);
        change(state);
        let after = observed(state);
        drop(peers);
        if before != after {
            self.changed.send_modify(|count| *count += 1);
        }
    }
}

/// Monitors one peer for as long as the node runs.
pub(crate) struct Watcher {
    pub(crate) platform: Arc<dyn Platform>,
    pub(crate) link: Link,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) presence: Arc<Presence>,
    pub(crate) credentials: auth::Credentials,
    pub(crate) failure: FatalError,
}

/// The result of probing a peer.
enum ProbeResult {
    Refused,
    WrongSecret,
    Inconclusive,
    /// The peer responded, but cannot be watched until the group has formed.
    Forming,
    /// The peer was connected until the connection ended.
    Lost,
}

impl Watcher {
    pub(crate) async fn run(self) {
        let node = self.link.node;
        self.link.resolve().await;
        let mut fast_until = Instant::now();
        loop {
            match self.probe().await {
                ProbeResult::Refused => {
                    self.local.releases.forget_refused(node);
                    self.presence.process(node, Process::Refused);
                }
                ProbeResult::WrongSecret => self.presence.refused_secret(node),
                ProbeResult::Inconclusive => self.presence.process(node, Process::Unknown),
                ProbeResult::Forming => {}
                ProbeResult::Lost => {
                    self.presence.process(node, Process::Unknown);
                    fast_until = Instant::now() + FAST_POLL_PERIOD;
                    continue;
                }
            }
            sleep(if Instant::now() < fast_until { FAST_POLL_INTERVAL } else { POLL_INTERVAL })
                .await;
        }
    }

    async fn probe(&self) -> ProbeResult {
        match self.dial().await {
            DialResult::Connected => {}
            DialResult::Refused => return ProbeResult::Refused,
            DialResult::Inconclusive => return ProbeResult::Inconclusive,
        }
        let boot_id = match timeout(HELLO_TIMEOUT, self.hello()).await {
            Ok(Ok(boot_id)) => boot_id,
            Ok(Err(status)) if is_auth_error(&status) => return ProbeResult::WrongSecret,
            Ok(Err(status)) => {
                if let Some(mismatch) = auth::mismatch(&status) {
                    self.presence.mismatched(self.link.node, mismatch);
                }
                return ProbeResult::Inconclusive;
            }
            Err(_) => return ProbeResult::Inconclusive,
        };
        self.presence.process(self.link.node, Process::Alive { boot_id });
        if !matches!(self.local.data_state(), crate::bootstrap::decision::DataState::Formed(_)) {
            return ProbeResult::Forming;
        }
        tokio::select! {
            biased;
            watched = self.watch() => watched.map_or(ProbeResult::Forming, |()| ProbeResult::Lost),
            never = self.measure_round_trips() => match never {},
        }
    }

    /// A ping that gets no response ends with the `Watch` stream, which shares its connection.
    async fn measure_round_trips(&self) -> Infallible {
        loop {
            let sent = Instant::now();
            let responded = self.link.ping().await;
            if responded {
                self.presence
                    .update(self.link.node, |peer| peer.round_trips.record(sent.elapsed()));
            }
            if !responded || self.presence.round_trip(self.link.node).is_some() {
                sleep(PING_INTERVAL).await;
            }
        }
    }

    async fn hello(&self) -> Result<u64, tonic::Status> {
        // An old leader would take an introduced node for connected, and might hand over to it.
        if self.local.releases.is_refused(self.link.node) {
            self.link.check_release().await?;
        }

        let reply = hello(&self.link, &self.local, &self.credentials).await?;
        self.stop_if_removed(reply.removed).await;
        let is_ours = |group| self.local.group.get() == Some(&group);
        if reply.from.node_id != self.link.node.0
            && to_group_id(&reply.from.group_id).is_some_and(is_ours)
        {
            return Err(tonic::Status::not_found("another node of the group has this address"));
        }
        self.presence.introduced(self.link.node, &reply.from);
        Ok(reply.from.boot_id)
    }

    /// Runs until the connection ends. An error means that the peer rejected the `Watch` RPC.
    async fn watch(&self) -> Result<(), tonic::Status> {
        let request = self.link.request(Method::Watch, rpc::WatchRequest {});
        let mut stream = self.link.control().watch(request).await?.into_inner();
        while let Ok(Some(response)) = stream.message().await {
            self.stop_if_removed(response.removed).await;
            self.presence.set_leadership_flags(
                self.link.node,
                response.drained,
                response.preferred,
            );
            self.presence.set_clock(self.link.node, response.wall_clock_ms);
            let led = response.leads_quorum().then(Instant::now);
            self.presence.update(self.link.node, |peer| peer.led_quorum = led);
            let boot_id = response.boot_id;
            let space = DiskSpace { total: response.disk_total, free: response.disk_free };
            self.presence.set_disk(self.link.node, space);
            self.presence.process(self.link.node, Process::Alive { boot_id });
        }
        Ok(())
    }

    /// Stops this node if an authenticated peer reports that it was removed.
    async fn stop_if_removed(&self, removed: bool) {
        if removed && shares_history(&self.link, &self.local).await {
            self.failure.report(Refusal::Removed { node: self.local.node }.into());
        }
    }

    async fn dial(&self) -> DialResult {
        let dialled = timeout(DIAL_TIMEOUT, self.platform.dial(&self.link.addr)).await;
        let error = dialled.unwrap_or_else(|elapsed| Err(elapsed.into())).err();
        let kind = error.as_ref().map(io::Error::kind);
        let mut before = None;
        self.presence
            .update(self.link.node, |peer| before = std::mem::replace(&mut peer.dial_error, kind));
        match error {
            None => DialResult::Connected,
            Some(_) if kind == Some(io::ErrorKind::ConnectionRefused) => DialResult::Refused,
            Some(error) => {
                if matches!(before, None | Some(io::ErrorKind::ConnectionRefused)) {
                    let peer = self.link.node;
                    let address = &self.link.addr;
                    tracing::warn!(%peer, %address, error = %ErrorChain(&error), "cannot resolve or reach a peer");
                }
                DialResult::Inconclusive
            }
        }
    }
}

enum DialResult {
    Connected,
    Refused,
    Inconclusive,
}

fn is_auth_error(status: &tonic::Status) -> bool {
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
}

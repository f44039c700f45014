//! Exchanges reports with the replicas of both regions. In a group that never had standbys, only
//! the leader does so, to learn the voters' limits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use proto::standby_rpc::{DescribeRequest, Replica, Report, Standing, View};
use proto::wire::MIN_PEER_RELEASE;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;

use super::loss::KnownBacklog;
use super::reports::Heard;
use super::{describe, supersede};
use crate::NodeId;
use crate::membership::regions;
use crate::network::auth::{self, Method};
use crate::network::links::Link;
use crate::replica::shared::Shared;

const INTERVAL: Duration = Duration::from_millis(500);
/// Of one exchange, which may have to connect first. A node that starts waits this long for the
/// other region before it leads.
const TIMEOUT: Duration = Duration::from_millis(2500);
/// A voter that takes longer to report its limits is unknown, so that it does not delay the others.
const LIMITS_TIMEOUT: Duration = Duration::from_secs(1);

/// A replica's report about itself.
pub(super) struct Description {
    pub(super) replica: Replica,
    /// The replica is a voter that leads a quorum.
    pub(super) leads: bool,
    limits: BTreeMap<String, u64>,
}

impl Description {
    pub(super) fn of(report: &Report) -> Description {
        let replica = report.replica.clone().unwrap_or_default();
        let leads = report.view.as_ref().is_some_and(|view| {
            let mut voters = view.active.iter().filter(|member| member.voter);
            view.leader_id == replica.node_id && voters.any(|voter| voter.node_id == view.leader_id)
        });
        let is_active = replica.standing() == Standing::Active;
        Description { replica, leads: leads && is_active, limits: BTreeMap::new() }
    }
}

/// Runs until dropped.
pub(crate) async fn run(shared: Shared) {
    if let Some(consensus) = shared.consensus.get() {
        // Raft has reported its membership by the time that it responds.
        drop(consensus.raft.with_raft_state(|_| ()).await);
    }
    let addresses = other_region(&shared);
    join_all(addresses.iter().map(|addr| exchange_once(&shared, addr))).await;
    shared.local.regions.set_asked();

    let mut position = shared.local.regions.position();
    let mut pollers = BTreeMap::<String, JoinSet<()>>::new();
    loop {
        position.mark_unchanged();
        supersede::update_waiting(&shared);
        let peers = peers(&shared);
        pollers.retain(|addr, _| peers.contains(addr));
        for addr in peers {
            pollers.entry(addr).or_insert_with_key(|addr| {
                JoinSet::from_iter([poll(shared.clone(), addr.clone())])
            });
        }
        drop(timeout(2 * INTERVAL, position.changed()).await);
    }
}

/// The addresses of the other region, with its former members: they may be in another history.
fn other_region(shared: &Shared) -> BTreeSet<String> {
    let Some(consensus) = shared.consensus.get() else { return BTreeSet::new() };
    let membership = consensus.membership();
    let Some(own) = membership.get_node(&shared.local.node.0) else { return BTreeSet::new() };

    let others = regions::addresses(&membership).filter(|(_, region)| *region != own.region);
    let mut addresses: BTreeSet<String> = others.map(|(address, _)| address.to_owned()).collect();
    // A promotion that was stored below feature level 10 has no former members.
    if addresses.is_empty() && own.promotion.is_some() {
        addresses.extend(shared.config.join.iter().cloned());
    }
    addresses
}

/// The addresses to poll. After a failover, the members must still tell a standby that missed it.
fn peers(shared: &Shared) -> BTreeSet<String> {
    let mut addresses = other_region(shared);
    let members = shared.local.members().borrow().clone();
    let regions = &shared.local.regions;
    let mut known = shared.reports.known();
    known.replicas.retain(|node, _| members.contains_key(node));
    if let Some(successor) = known.successor() {
        let members = successor.active.into_iter().chain(successor.standbys);
        addresses.extend(members.map(|member| member.raft_address));
    }
    if !addresses.is_empty() || !known.rivals.is_empty() || regions.epoch() > 0 {
        addresses.extend(members.into_values());
    }
    addresses.remove(&shared.local.raft_addr);
    addresses
}

async fn poll(shared: Shared, addr: String) {
    let link = shared.links.to_address(&addr);
    link.resolve().await;
    let mut position = shared.local.regions.position();
    loop {
        position.mark_unchanged();
        if let Err(status) = exchange(&shared, &link).await {
            tracing::debug!(%addr, error = status.message(), "no report from a replica");
        }
        drop(timeout(INTERVAL, position.changed()).await);
    }
}

/// The current report of the replica at `addr`, if it responds.
pub(super) async fn exchange_once(shared: &Shared, addr: &str) -> Option<Description> {
    let link = shared.links.to_address(addr);
    timeout(TIMEOUT, link.resolve()).await.ok()?;
    exchange(shared, &link).await.ok()
}

pub(super) async fn limits_of(shared: &Shared, node: NodeId) -> Option<BTreeMap<String, u64>> {
    if node == shared.local.node {
        return Some(shared.reports.known().limits.clone());
    }

    let link = shared.links.latest(node)?;
    let wait = LIMITS_TIMEOUT + shared.presence.round_trip(node).unwrap_or_default();
    let description = timeout(wait, exchange(shared, &link)).await.ok()?.ok()?;
    (description.replica.node_id == node.0).then_some(description.limits)
}

async fn exchange(shared: &Shared, link: &Link) -> Result<Description, Status> {
    let nonce = auth::nonce();
    let asked_with = shared.reports.known().tally.latest();
    let message = DescribeRequest {
        report: Some(describe::report(shared)),
        nonce: Bytes::copy_from_slice(&nonce),
        counted_index: asked_with.applied_index,
    };
    let mut client = link.regions();
    let response = timeout(TIMEOUT, client.describe(link.request(Method::Describe, message))).await;
    let response = response.map_err(|_| Status::deadline_exceeded("timed out"))??.into_inner();
    let report = response.report.unwrap_or_default();
    let sender = NodeId(report.replica.as_ref().map_or(0, |replica| replica.node_id));
    if !shared.credentials.is_valid_token(sender, &nonce, &response.proof) {
        return Err(Status::unauthenticated("no valid HMAC token"));
    }
    let description = Description::of(&report);
    if receive(shared, report).await?.is_none() {
        return Err(different_groups());
    }
    if let Some(backlog) = response.backlog {
        shared.reports.known().backlog = Some(Heard::now(KnownBacklog { backlog, asked_with }));
    }
    Ok(Description { limits: response.limits.into_iter().collect(), ..description })
}

fn different_groups() -> Status {
    Status::failed_precondition("the replicas belong to different groups")
}

/// Takes a report from a request or a response, and reacts to another history that it shows.
/// Returns its sender, or `None` if that is in another group of this name, such as a restored one.
pub(super) async fn receive(shared: &Shared, report: Report) -> Result<Option<Replica>, Status> {
    let is_own_group = report.group_id == describe::group_id(shared);
    let is_namesake = report.broker_name == shared.local.broker_name;
    if report.group_id.is_empty() || !(is_own_group || is_namesake) {
        return Err(different_groups());
    }

    let Some(replica) = report.replica else { return Ok(None) };
    if !shared.local.releases.accepts_level(replica.supported_level) {
        return Err(Status::unavailable(format!(
            "node {} at {} runs a release older than {MIN_PEER_RELEASE}",
            replica.node_id, replica.raft_address
        )));
    }

    let view = report.view.unwrap_or_default();
    if is_own_group {
        record(shared, &replica, &view);
    }

    // In a task of its own, so that a cancelled call does not stop it half-way.
    let reacting = tokio::spawn(supersede::react(shared.clone(), replica.clone(), view));
    reacting.await.map_err(|_| Status::unavailable("the node is stopping"))?;
    Ok(is_own_group.then_some(replica))
}

fn record(shared: &Shared, replica: &Replica, view: &View) {
    let local = &shared.local;
    let sender = NodeId(replica.node_id);
    let is_member = local.members().borrow().get(&sender) == Some(&replica.raft_address);
    if is_member {
        let mut known = shared.reports.known();
        known.replicas.insert(sender, Heard::now(replica.clone()));
        if view.leader_id == sender.0 {
            known.leader_remoting_address.clone_from(&view.remoting_address);
        }
    }
    if view.standbys.iter().any(|member| member.node_id == local.node.0) {
        local.regions.assume(Standing::Standby);
    }
}

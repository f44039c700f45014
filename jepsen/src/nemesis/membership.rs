//! Membership changes: replicas are demoted, removed, or replaced after losing their disk.
//!
//! Changes use the admin service, as `mqadmin` does, or are left to `raft.auto_replace`. All end
//! with the original number of voters.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use proto::admin::change_membership_request::Change;
use proto::admin::{
    AddLearner, ChangeMembershipRequest, RaftStatusRequest, RaftStatusResponse, ReplacePeer,
};

use super::{Class, Indices, Tools, processes};

/// Timeout of one change, including its retries.
const TIMEOUT: Duration = Duration::from_secs(40);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The group's status from the first node that responds.
async fn status(tools: &Tools) -> Option<RaftStatusResponse> {
    for node in &tools.cluster.nodes {
        let request = RaftStatusRequest { broker_name: tools.cluster.broker_name().to_owned() };
        let mut admin = tools.cluster.rpc(node).signed_admin();
        let response = tokio::time::timeout(REQUEST_TIMEOUT, admin.raft_status(request)).await;
        if let Ok(Ok(response)) = response
            && response.get_ref().error.is_none()
        {
            return Some(response.into_inner());
        }
    }
    None
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Membership {
    Absent,
    Learner,
    Voter,
}

fn membership_of(status: &RaftStatusResponse, id: u64) -> Membership {
    let mut nodes = status.members.iter().filter_map(|member| member.node.as_ref());
    match nodes.find(|node| node.node_id == id) {
        None => Membership::Absent,
        Some(node) if node.voter => Membership::Voter,
        Some(_) => Membership::Learner,
    }
}

/// Requests a change at each access point in turn until node `id` has the wanted membership. An
/// interrupted change is simply repeated.
pub(super) async fn apply(
    tools: &Tools,
    change: &Change,
    (id, wanted): (u64, Membership),
) -> Result<()> {
    let since = Instant::now();
    let mut last_error = String::from("no node responded");
    for attempt in 0.. {
        if let Some(status) = status(tools).await
            && membership_of(&status, id) == wanted
        {
            tools.changes.fetch_add(u64::from(0 < attempt), Ordering::Relaxed);
            return Ok(());
        }
        if TIMEOUT < since.elapsed() {
            break;
        }
        let node = &tools.cluster.nodes[attempt % tools.cluster.nodes.len()];
        let broker_name = tools.cluster.broker_name().to_owned();
        let request = ChangeMembershipRequest { broker_name, change: Some(change.clone()) };
        let mut admin = tools.cluster.rpc(node).signed_admin();
        match tokio::time::timeout(REQUEST_TIMEOUT, admin.change_membership(request)).await {
            Ok(Ok(response)) => {
                if let Some(error) = response.into_inner().error {
                    last_error = error.message;
                }
            }
            Ok(Err(error)) => last_error = error.to_string(),
            Err(_) => last_error = format!("no response within {REQUEST_TIMEOUT:?}"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    bail!("{change:?} was not applied within {TIMEOUT:?}: {last_error}")
}

fn id_of(tools: &Tools, indices: &Indices) -> Result<(usize, u64)> {
    let index = *indices.first().context("no node was chosen")?;
    Ok((index, tools.cluster.nodes[index].id()))
}

/// Demotes or removes the node, or wipes its disk.
pub(super) async fn install(tools: &Arc<Tools>, class: Class, indices: &Indices) -> Result<()> {
    let (index, id) = id_of(tools, indices)?;
    let node = &tools.cluster.nodes[index];
    match class {
        Class::Demote => apply(tools, &Change::Demote(id), (id, Membership::Learner)).await,
        Class::Remove => {
            // The node exits when it learns of its removal.
            node.let_end(true);
            node.retire();
            apply(tools, &Change::Remove(id), (id, Membership::Absent)).await
        }
        _ => {
            processes::kill(tools, indices).await?;
            node.disk()?.wipe()
        }
    }
}

/// Restores the voter, by promoting the same replica or its replacement.
pub(super) async fn heal(tools: &Arc<Tools>, class: Class, indices: &Indices) -> Result<()> {
    let (index, old) = id_of(tools, indices)?;
    let node = &tools.cluster.nodes[index];
    match class {
        Class::Demote => apply(tools, &Change::Promote(old), (old, Membership::Voter)).await,
        Class::Remove => {
            processes::kill(tools, indices).await?;
            let id = tools.cluster.renew(index)?;
            node.let_end(false);
            node.start();
            add(tools, id).await
        }
        _ if tools.cluster.replaces_in_place() => {
            node.start();
            await_replacement(tools, index, old).await
        }
        _ => {
            let id = tools.cluster.renew(index)?;
            node.start();
            let learner =
                Change::AddLearner(AddLearner { node_id: id, raft_address: String::new() });
            apply(tools, &learner, (id, Membership::Learner)).await?;
            let replace = Change::Replace(ReplacePeer { old, with: id });
            apply(tools, &replace, (id, Membership::Voter)).await?;
            apply(tools, &replace, (old, Membership::Absent)).await
        }
    }
}

/// Waits until a node with an empty disk votes under a new id, and its old one is removed.
async fn await_replacement(tools: &Tools, index: usize, old: u64) -> Result<()> {
    let since = Instant::now();
    while since.elapsed() < TIMEOUT {
        let cluster = Arc::clone(&tools.cluster);
        if let Ok(own) = tokio::task::spawn_blocking(move || cluster.nodes[index].status()).await?
            && let Some(status) = status(tools).await
            && membership_of(&status, own.node_id) == Membership::Voter
            && membership_of(&status, old) == Membership::Absent
        {
            tools.cluster.replaced_in_place(index, own.node_id);
            tools.changes.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    bail!("node {old} did not replace itself within {TIMEOUT:?}")
}

/// Adds a new node as a learner, and promotes it once it has caught up.
async fn add(tools: &Tools, id: u64) -> Result<()> {
    let learner = Change::AddLearner(AddLearner { node_id: id, raft_address: String::new() });
    apply(tools, &learner, (id, Membership::Learner)).await?;
    apply(tools, &Change::Promote(id), (id, Membership::Voter)).await
}

//! A planned switch: a standby asks the leader to make its region the active one.

use std::time::Duration;

use proto::ErrorChain;
use proto::standby_rpc::{Standing, SwitchRequest, SwitchResponse};
use tokio::time::timeout;
use tonic::Status;

use super::describe;
use super::promote::{await_leader, stopped};
use crate::network::auth::Method;
use crate::replica::shared::Shared;
use crate::{ChangeError, ChangeRefusal, NodeId};

/// The timeout for the leader's two membership entries and its transfer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);

/// Requests the switch. Runs on the standby.
pub(super) async fn request(
    shared: &Shared,
    request: SwitchRequest,
) -> Result<SwitchResponse, Status> {
    let standing = shared.local.regions.standing();
    match standing {
        Standing::Active => {}
        Standing::Superseded => {
            return Err(Status::failed_precondition(
                "a failover or a restore has superseded this region; make it a standby with \
                 rejoinStandby first",
            ));
        }
        Standing::Promoting => {
            return Err(Status::failed_precondition(
                "a failover has begun. Finish it with promoteStandby, or call it off with \
                 resumeRegion in the other region",
            ));
        }
        _ => ask_leader(shared, request).await?,
    }
    let mut response = SwitchResponse::default();
    if !request.dry_run || standing == Standing::Active {
        response.leader_id = await_leader(shared).await?;
    }
    Ok(response)
}

async fn ask_leader(shared: &Shared, request: SwitchRequest) -> Result<(), Status> {
    let status = describe::status(shared);
    let mut failing = status
        .standbys
        .iter()
        .filter(|standby| standby.is_connected && !standby.tier_error.is_empty());
    if let Some(standby) = failing.next().filter(|_| !request.force) {
        return Err(Status::failed_precondition(format!(
            "node {} cannot use tiered storage: {}. Mend that, or use --force",
            standby.node_id, standby.tier_error
        )));
    }
    let leader = NodeId(status.view.map_or(0, |view| view.leader_id));
    let link = shared.links.latest(leader).ok_or_else(|| {
        Status::unavailable(
            "no leader is in reach in the other region. If that region is lost, use promoteStandby",
        )
    })?;
    check_limits(shared, request)?;

    let mut client = link.regions();
    let response = timeout(LEADER_TIMEOUT, client.switch(link.request(Method::Switch, request)));
    let timed_out = |_| Status::unavailable("the leader did not respond; repeat the command");
    response.await.map_err(timed_out)?.map(drop)
}

/// Refuses if a standby would delete messages sooner, or cannot tell. One that does not respond
/// can be left out: the switch needs a majority without it, and so does a shorter limit.
fn check_limits(shared: &Shared, request: SwitchRequest) -> Result<(), Status> {
    if request.force {
        return Ok(());
    }

    for standby in describe::status(shared).standbys.iter().filter(|standby| standby.is_connected) {
        let node = standby.node_id;
        if !standby.shorter_limits.is_empty() {
            return Err(Status::failed_precondition(format!(
                "node {node} would delete messages sooner: {}. Restart it with the values in force, \
                 or use --force, which keeps them",
                standby.shorter_limits.join(", ")
            )));
        }
        if !standby.limits_compared {
            return Err(Status::unavailable(format!(
                "node {node} cannot compare its retention limits until it has caught up. Wait, or \
                 compare them yourself and use --force"
            )));
        }
    }
    Ok(())
}

/// Executes the switch. Runs on the leader, and continues if the standby's call ends.
pub(super) async fn execute(
    shared: &Shared,
    caller: NodeId,
    request: SwitchRequest,
) -> Result<SwitchResponse, Status> {
    let consensus = shared.consensus.get().filter(|_| shared.role.borrow().is_leader());
    let changer = consensus.ok_or_else(|| refusal(&ChangeError::NotLeader))?.changer.clone();

    let switching =
        tokio::spawn(async move { changer.switch_region(caller, request.dry_run).await });
    let leader = switching.await.map_err(stopped)?.map_err(|error| refusal(&error))?;
    Ok(SwitchResponse { leader_id: leader.0 })
}

/// `UNAVAILABLE` if a repetition may succeed.
fn refusal(error: &ChangeError) -> Status {
    match error {
        ChangeError::Refused(ChangeRefusal::Consensus { reason }) => {
            Status::failed_precondition(reason)
        }
        ChangeError::Refused(ChangeRefusal::NoQuorum { .. }) => {
            Status::unavailable(format!("{error}; start the missing ones, or let them catch up"))
        }
        _ => Status::unavailable(format!("{}; repeat the command", ErrorChain(error))),
    }
}

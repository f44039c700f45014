//! The role in which this node serves: that of consensus, except that an elected leader counts as
//! one only once its broker group is at [`FLOOR`].
//!
//! Requests, the leader's tasks and the registration all follow this role. Until the level is
//! raised, they see a leader that is still applying the entries of earlier terms.

use std::time::{Duration, Instant};

use proto::ErrorChain;
use raft::{Group, Role, RoleKind};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::propose::propose;
use super::{Error, View};
use crate::machine::base::level::{FLOOR, RaiseLevel};
use crate::machine::{Command, Outcome};
use crate::settings::fault::Fault;

const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns the role, and the task that keeps it current until it is dropped.
pub(super) fn watch(
    group: &Group<Outcome>,
    view: &View,
    fault: &Fault,
) -> (watch::Receiver<Role>, JoinSet<()>) {
    let mut task = JoinSet::new();
    // The level never falls, so nothing will ever be held back.
    if view.level() >= FLOOR {
        return (group.role(), task);
    }

    let (serving, role) = watch::channel(held_back(*group.role().borrow()));
    task.spawn(publish(group.clone(), view.clone(), fault.clone(), serving));
    (role, task)
}

/// Consensus reports a leader that is not ready in the same way.
pub(super) fn held_back(role: Role) -> Role {
    if role.is_leader() { Role { kind: RoleKind::Follower, ..role } } else { role }
}

async fn publish(group: Group<Outcome>, view: View, fault: Fault, serving: watch::Sender<Role>) {
    let mut elected = group.role();
    loop {
        // The role is read first: a leader has applied the raises of all earlier terms.
        let role = *elected.borrow_and_update();
        let must_raise = role.is_leader() && view.level() < FLOOR;
        serving.send_replace(if must_raise { held_back(role) } else { role });

        tokio::select! {
            biased;
            changed = elected.changed() => if changed.is_err() {
                return;
            },
            () = raise(&group, &fault), if must_raise => {}
        }
    }
}

/// Makes one attempt, and pauses if it fails.
async fn raise(group: &Group<Outcome>, fault: &Fault) {
    let command = Command::RaiseLevel(RaiseLevel { level: FLOOR }).encode();
    match propose(group, fault, command, Instant::now() + PROPOSAL_TIMEOUT).await {
        Ok(_) => return info!(level = FLOOR, "feature level raised"),
        Err(Error::NotLeader { .. } | Error::Stopped) => {}
        Err(error) => warn!(
            error = %ErrorChain(&error),
            level = FLOOR,
            "failed to raise the feature level; this leader serves nothing until a retry succeeds"
        ),
    }
    tokio::time::sleep(RETRY_PAUSE).await;
}

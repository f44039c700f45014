//! Rollouts: the time in which the members of a consumer group have different filters for a topic.
//! Decision 52 has the reasons.
//!
//! 1. The leader notes each member's filter, from heartbeats, settings and receive calls (`members`).
//! 2. Once there are two, it records them in the log (`filters`). A replica that has a later message
//!    therefore knows the filters too. A broker group that gets the topic later copies them
//!    (`handover/rollouts.rs`).
//! 3. A member never skips a message that an awaited filter wants. The message is *set aside* by a
//!    command, or an ordered consumer group waits at it (`pull/rollout.rs`, `delivery/pop`, `waits`).
//! 4. When the members agree, the leader resends the messages that their filter matches
//!    (`broker/rollouts.rs`).
//! 5. A filter without members is retired after a grace period (`roster`). When one is left, the
//!    rollout ends, and the remaining messages count as filtered out.

mod filters;
mod members;
mod roster;
#[cfg(test)]
mod roster_test;
mod set_aside;
mod status;
mod waits;

use std::collections::HashMap;
use std::sync::Arc;

use crate::operations::clients::ClientOps;
use crate::replica::{Replica, SubscriptionKey, View};
use members::MemberFilters;
use parking_lot::Mutex;
use roster::Roster;
use waits::Waits;

#[derive(Debug)]
pub(crate) struct RolloutOps {
    replica: Arc<Replica>,
    view: View,
    clients: Arc<ClientOps>,
    members: MemberFilters,
    rosters: Mutex<HashMap<SubscriptionKey, Roster>>,
    pub(crate) waits: Waits,
    /// Held while filters are proposed, since each list is derived from the one before.
    recording: tokio::sync::Mutex<()>,
}

impl RolloutOps {
    pub(super) fn new(replica: Arc<Replica>, clients: Arc<ClientOps>) -> Self {
        Self {
            members: MemberFilters::default(),
            rosters: Mutex::default(),
            waits: Waits::default(),
            recording: tokio::sync::Mutex::default(),
            view: replica.view.clone(),
            replica,
            clients,
        }
    }
}

//! Lanes on the leader; `machine::lanes` has their state.
//!
//! 1. A lane opens in a topic at a member's first read (`open`), or once a member has subscribed.
//! 2. Pulls and pops ask `messages::Interests` whether a message is in their consumer group's share.
//! 3. The leader closes a lane that has had no member for its fallback time, and returns its
//!    unfinished messages and its retries to the base (`broker/lanes.rs`).

mod members;
mod open;
mod status;

pub(crate) use open::LaneRead;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::operations::clients::ClientOps;
use crate::operations::rollouts::RolloutOps;
use crate::replica::{Replica, SubscriptionKey, View};
use members::Sightings;

#[derive(Debug)]
pub(crate) struct LaneOps {
    replica: Arc<Replica>,
    view: View,
    clients: Arc<ClientOps>,
    rollouts: Arc<RolloutOps>,
    sightings: Mutex<HashMap<SubscriptionKey, Sightings>>,
}

impl LaneOps {
    pub(super) fn new(
        replica: Arc<Replica>,
        clients: Arc<ClientOps>,
        rollouts: Arc<RolloutOps>,
    ) -> Self {
        Self { view: replica.view.clone(), replica, clients, rollouts, sightings: Mutex::default() }
    }

    /// Starts all fallback times again, since members may have come and gone under another leader.
    pub(super) fn clear(&self) {
        self.sightings.lock().clear();
    }
}

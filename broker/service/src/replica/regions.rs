//! This replica's place in the two regions of its broker group.

use proto::standby_rpc::{GetStatusResponse, Standing};
use raft::Regions;

use super::Replica;
use crate::machine::State;

impl Replica {
    pub fn regions(&self) -> Regions<'_> {
        Regions::of(&self.group)
    }

    /// Whether this replica is in the region that serves clients, as far as it knows.
    pub fn is_active(&self) -> bool {
        matches!(self.regions().standing(), Standing::Active | Standing::Unspecified)
    }

    /// Tells consensus how many messages the applied entries hold.
    pub fn count_messages(&self) {
        self.regions().count_messages(self.view.read(State::message_count));
    }

    /// The standbys, and what a failover to them would lose now.
    pub fn standby_status(&self) -> GetStatusResponse {
        self.count_messages();
        self.regions().status()
    }
}

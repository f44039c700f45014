//! The application's interface to the two regions of its group.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use proto::standby_rpc::{
    GetStatusResponse, PromoteRequest, PromoteResponse, Standing, SwitchRequest, SwitchResponse,
    View,
};
use tonic::Status;

use super::loss::MessageCount;
use super::lost::{self, LostEntries};
use super::survey::Goal;
use super::{describe, exchange, promote, supersede, switch};
use crate::membership::{self, regions};
use crate::replica::shared::Shared;
use crate::{Group, NodeId};

/// One replica's part in the regions of its group. Its errors are fit for an operator's RPC:
/// `UNAVAILABLE` means that a repetition may succeed.
#[derive(Clone, Copy)]
pub struct Regions<'a>(&'a Shared);

impl<'a> Regions<'a> {
    pub fn of<O: Send + 'static>(group: &'a Group<O>) -> Regions<'a> {
        Regions(group.shared())
    }

    pub fn standing(self) -> Standing {
        self.0.local.regions.standing()
    }

    /// Treats a node that was started as a standby as one, until its log names it.
    pub fn assume_standby(self) {
        self.0.local.regions.assume(Standing::Standby);
    }

    /// Returns at the next change of this node's standing or of the standbys, after this call.
    pub fn changed(self) -> impl Future<Output = ()> + use<> {
        let mut position = self.0.local.regions.position();
        async move {
            if position.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// The members that [`Group::status`] leaves out.
    pub fn standbys(self) -> Vec<NodeId> {
        self.0.local.regions.standbys().into_iter().collect()
    }

    /// The Raft addresses of the members in this node's region, by node id. On a superseded node
    /// they are those of its own history.
    pub fn own_region(self) -> BTreeMap<u64, String> {
        let Some(consensus) = self.0.consensus.get() else { return BTreeMap::new() };
        let stored = consensus.raft.server_metrics().borrow_watched().membership_config.clone();
        let membership = stored.membership();

        let region = membership.get_node(&self.0.local.node.0).map(|node| node.region);
        let members = membership.nodes().filter(|(_, node)| Some(node.region) == region);
        members.map(|(id, node)| (*id, node.raft_addr.clone())).collect()
    }

    pub fn status(self) -> GetStatusResponse {
        describe::status(self.0)
    }

    /// The active members and their leader. On a superseded node, those of the new history.
    pub fn view(self) -> View {
        describe::view(self.0)
    }

    /// Records the application's count. The loss is as exact as these calls are frequent.
    pub fn count_messages(self, count: MessageCount) {
        self.0.reports.known().tally.record(count, self.0.clock.wall());
    }

    /// Sets the application's part of this node's reports.
    pub fn describe_application(self, remoting_address: &str, tier_error: &str) {
        let mut known = self.0.reports.known();
        remoting_address.clone_into(&mut known.remoting_address);
        tier_error.clone_into(&mut known.tier_error);
    }

    /// Sets the limits that this node reports. `shorter` describes those that would delete sooner
    /// than the group's, and is `None` if that is unknown. Both cases stop a planned switch.
    pub fn describe_limits(self, limits: BTreeMap<String, u64>, shorter: Option<Vec<String>>) {
        let mut known = self.0.reports.known();
        known.limits = limits;
        known.shorter_limits = shorter;
    }

    /// Asks a member for its limits. `None` if it does not respond; empty if it reports none.
    pub async fn limits_of(self, node: NodeId) -> Option<BTreeMap<String, u64>> {
        exchange::limits_of(self.0, node).await
    }

    /// Fails over to this node's region. `commands`, each in parts, begin the new history. It goes
    /// on if the future is dropped.
    ///
    /// # Errors
    /// `ABORTED`: a standby is in contact with a leader. `FAILED_PRECONDITION`: too few standbys
    /// are fit. Neither has changed anything.
    pub async fn promote(
        self,
        request: PromoteRequest,
        commands: Vec<Vec<Bytes>>,
    ) -> Result<PromoteResponse, Status> {
        let promoting = promote::promote(self.0.clone(), Goal::Promote, request, commands);
        tokio::spawn(promoting).await.map_err(promote::stopped)?
    }

    /// Calls off a failover to the other region: this one goes on with its own data.
    ///
    /// # Errors
    /// As [`Self::promote`].
    pub async fn resume(
        self,
        request: PromoteRequest,
        commands: Vec<Vec<Bytes>>,
    ) -> Result<PromoteResponse, Status> {
        let resuming = promote::promote(self.0.clone(), Goal::Resume, request, commands);
        tokio::spawn(resuming).await.map_err(promote::stopped)?
    }

    /// Calls off each failover over which this region prevails. Runs until
    /// dropped.
    pub async fn keep_serving(self, commands: Vec<Vec<Bytes>>) {
        Box::pin(promote::keep_serving(self.0, &commands)).await;
    }

    /// The addresses through which this replica can join again, once it has discarded its data.
    ///
    /// # Errors
    /// No failover has left it behind, or no leader is in reach.
    pub fn rejoin_seeds(self) -> Result<Vec<String>, Status> {
        supersede::rejoin_seeds(self.0)
    }

    /// Makes this node's region the active one, without a loss.
    ///
    /// # Errors
    /// No leader is in reach, or it refuses.
    pub async fn switch(self, request: SwitchRequest) -> Result<SwitchResponse, Status> {
        switch::request(self.0, request).await
    }

    /// The entries of this superseded replica that the new history lacks. All are applied.
    ///
    /// # Errors
    /// The replica is not superseded, or is still applying its log.
    pub async fn lost_entries(self) -> Result<LostEntries, Status> {
        lost::lost_entries(self.0).await
    }
}

impl fmt::Debug for Regions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Regions").field(&self.standing()).finish()
    }
}

/// The regions, as recorded in a state machine's stored membership.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoredRegions {
    pub has_standbys: bool,
    /// The history continues one that a failover ended.
    pub is_promoted: bool,
}

impl StoredRegions {
    pub fn of(membership: Option<&Bytes>) -> StoredRegions {
        let stored = membership.and_then(|bytes| membership::decode(bytes.clone()).ok());
        stored.map_or_else(StoredRegions::default, |stored| StoredRegions {
            has_standbys: !regions::standbys(&stored.membership).is_empty(),
            is_promoted: regions::promotion(&stored.membership).is_some(),
        })
    }
}

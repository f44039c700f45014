//! This node's part in a broker group with two regions: it joins as a standby, counts messages for
//! the loss, and keeps clients away while it is not active.

use std::sync::Arc;
use std::time::Duration;

use gateway_core::Gateway;
use gateway_core::auth::Authorizer;
use proto::standby_rpc::Standing;
use raft::join_as_standby;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::server::error::ServerError;
use crate::api::admin::standby::resume_commands;
use crate::operations::Broker;
use crate::settings::Config;
use crate::store::data_dir::DataDir;

/// The loss is rounded up to this.
const COUNT_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// After a planned switch, clients are served by forwarding until they have refreshed their routes.
const FORWARD_FOR: Duration = Duration::from_secs(35);

/// Carries out a rejoin that an operator has asked for, and joins as a standby if this node is one
/// and has no data. Returns whether its data directory belongs to a node that joined so.
pub(super) async fn join(
    config: &Config,
    data_dir: &DataDir,
    raft: &mut raft::Config,
) -> Result<bool, ServerError> {
    if data_dir.discard_for_rejoin()? {
        warn!("the data of this replica is discarded; it joins as a standby");
    }
    let seeds = data_dir.rejoin_seeds()?;
    if seeds.is_none() && !config.raft.standby {
        return Ok(false);
    }
    join_as_standby(raft, &seeds.unwrap_or_default(), &config.raft.region_peers).await?;
    Ok(true)
}

pub(super) struct RegionTask {
    pub(super) broker: Arc<Broker>,
    pub(super) gateway: Gateway,
    pub(super) authorizer: Option<Arc<Authorizer>>,
}

impl RegionTask {
    /// Turns clients away at once if this node is not active. The task runs until dropped.
    pub(super) fn start(self) -> impl Future<Output = ()> {
        let serves = self.broker.replica.is_active();
        self.gateway.serve_clients(serves);
        async move {
            let resuming = self.broker.replica.regions().keep_serving(resume_commands());
            tokio::join!(self.run(serves), resuming);
        }
    }

    async fn run(&self, mut serves: bool) {
        let replica = &self.broker.replica;
        let mut last_active = serves.then(Instant::now);
        loop {
            // This precedes the reads below, so that a change during them ends the wait.
            let regions = replica.regions();
            let changed = regions.changed();

            // 1. Serve clients while active, and for a while after a planned switch.
            if replica.is_active() {
                last_active = Some(Instant::now());
            }
            let forwards = regions.standing() == Standing::Standby
                && last_active.is_some_and(|at| at.elapsed() < FORWARD_FOR);
            let should_serve = replica.is_active() || forwards;
            if serves != should_serve {
                serves = should_serve;
                info!(serves_clients = serves, "the active region has changed");
                self.gateway.serve_clients(serves);
            }

            // 2. Keep ready what a promotion needs: this node's description, and its users.
            let remoting_address = replica.effective_config().remoting_address();
            regions.describe_application(remoting_address, &replica.view.tier_problem());
            self.confirm_own_users();

            // 3. Count messages, so that the loss of a failover can be reported.
            let has_standbys = !regions.standbys().is_empty();
            if has_standbys {
                replica.count_messages();
            }

            let interval = if has_standbys { COUNT_INTERVAL } else { IDLE_INTERVAL };
            drop(timeout(interval, changed).await);
        }
    }

    /// A node waits for a leader's users before it admits anyone. Without the active region, the
    /// operator who must promote this one has only this replica's users.
    fn confirm_own_users(&self) {
        let replica = &self.broker.replica;
        if let Some(users) = self.authorizer.as_ref().map(|authorizer| authorizer.users())
            && !replica.is_active()
            && !users.has_synced(replica.name())
            && replica.regions().view().leader_id == 0
        {
            let records = replica.view.users();
            if !records.is_empty() {
                users.confirm(replica.name(), &replica.effective_config().config.cluster, records);
            }
        }
    }
}

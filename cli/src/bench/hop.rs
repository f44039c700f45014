//! Chooses the two nodes whose comparison shows the cost of forwarding.

use anyhow::Result;
use clap::Args;

use super::cluster;
use crate::connect::Connector;

#[derive(Clone, Debug, Args)]
pub(crate) struct HopArgs {
    /// The leader's client address. Discovered if there is only one broker group.
    #[arg(long, requires = "access_point", value_name = "HOST:PORT")]
    pub leader: Option<String>,
    /// A node that forwards to it: a NameServer, or another replica.
    #[arg(long, requires = "leader", value_name = "HOST:PORT")]
    pub access_point: Option<String>,
}

impl HopArgs {
    /// The leader, and a node that forwards.
    pub(super) async fn find(
        &self,
        connector: &Connector,
        endpoint: &str,
    ) -> Result<(String, String)> {
        match (&self.leader, &self.access_point) {
            (Some(leader), Some(access_point)) => Ok((leader.clone(), access_point.clone())),
            _ => cluster::leader_and_other(connector, endpoint).await,
        }
    }
}

//! Selects brokers and their nodes by flags, and connects to individual nodes.

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    BrokerName,
    admin::{BrokerStatsRequest, GroupStatus, NodeStatus, admin_client::AdminClient},
    standby_rpc::RegisteredStandby,
};
use tonic::transport::Channel;

use super::{Session, operator::Operator, resolve};
use crate::failure::Failure;

/// Connections through a balancer in search of one node. A random choice among five misses it once
/// in a million searches.
const BALANCER_ATTEMPTS: usize = 64;

/// Without either flag, all brokers are selected.
#[derive(Debug, Default, Args)]
pub(crate) struct BrokerSelector {
    /// Broker name, or HOST:PORT of one of its nodes; comma-separated for several.
    #[arg(short = 'b', long = "brokerAddr", alias = "brokerName", conflicts_with = "cluster")]
    broker: Option<String>,
    /// All brokers of this cluster.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
}

/// A selected node.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) broker: String,
    pub(crate) node_id: u64,
    pub(crate) address: String,
    pub(crate) leads: bool,
    /// Other nodes have the same address: it is a balancer's.
    shares_address: bool,
}

impl BrokerSelector {
    /// The names of the brokers.
    pub(crate) async fn brokers(&self, session: &Session) -> Result<Vec<String>> {
        match (&self.broker, &self.cluster) {
            (Some(list), _) => resolve::broker_names(session, list).await,
            (None, Some(cluster)) => session.brokers_of(cluster).await,
            (None, None) => {
                let groups = session.broker_groups().await?;
                Ok(groups.into_iter().map(|group| group.broker_name).collect())
            }
        }
    }

    /// The nodes given by address, and all nodes of the other selected brokers.
    pub(crate) async fn nodes(&self, session: &Session) -> Result<Vec<Node>> {
        let names = self.brokers(session).await?;
        let groups = session.broker_groups().await?;
        let all = groups.iter().filter(|group| names.contains(&group.broker_name)).flat_map(nodes);
        let mut addresses = Vec::new();
        for wanted in self.broker.as_deref().unwrap_or_default().split(',') {
            addresses.push(resolve::advertised(&groups, wanted.trim()).await);
        }
        let named = |node: &Node| addresses.contains(&node.address.as_str());
        let mut all: Vec<Node> = all.collect();
        let some: Vec<_> =
            all.iter().filter(|node| named(node)).map(|node| node.broker.clone()).collect();
        all.retain(|node| named(node) || !some.contains(&node.broker));
        if all.is_empty() {
            bail!(Failure::NotDone(format!("no node of {} is known", names.join(", "))));
        }
        all.sort_by(|a, b| (&a.broker, a.node_id).cmp(&(&b.broker, b.node_id)));
        Ok(all)
    }

    /// The leader of each selected broker.
    pub(crate) async fn leaders(&self, session: &Session) -> Result<Vec<Node>> {
        let names = self.brokers(session).await?;
        let groups = session.broker_groups().await?;
        let mut leaders: Vec<Node> =
            groups.iter().flat_map(nodes).filter(|node| node.leads).collect();
        leaders.retain(|node| names.contains(&node.broker));
        match names.iter().find(|name| !leaders.iter().any(|node| node.broker == **name)) {
            Some(name) => bail!(Failure::NotDone(format!("broker {name} has no leader"))),
            None => Ok(leaders),
        }
    }
}

impl Node {
    pub(crate) fn of(group: &GroupStatus, member: &NodeStatus) -> Self {
        let address = member.client_address.clone();
        let at_address = group.members.iter().filter(|other| other.client_address == address);
        Self {
            broker: group.broker_name.clone(),
            node_id: member.node_id,
            leads: member.node_id == group.leader_id,
            shares_address: at_address.count() > 1,
            address,
        }
    }

    /// A node that does not lead, at an address of its own.
    pub(crate) fn at(broker: &str, node_id: u64, address: &str) -> Self {
        Self {
            broker: broker.to_owned(),
            node_id,
            address: address.to_owned(),
            leads: false,
            shares_address: false,
        }
    }

    /// One of the standbys that a NameServer lists.
    pub(crate) fn of_standby(all: &[RegisteredStandby], standby: &RegisteredStandby) -> Self {
        let address = &standby.client_address;
        Self {
            shares_address: all.iter().filter(|other| other.client_address == *address).count() > 1,
            ..Self::at(&standby.broker_name, standby.node_id, address)
        }
    }

    /// Connects to this node, and to no other one behind the same balancer.
    pub(crate) async fn dial(&self, operator: &Operator) -> Result<Channel> {
        let Self { address, node_id, .. } = self;
        for _ in 0..BALANCER_ATTEMPTS {
            let channel = operator.connector.dial_one(address).await?;
            if !self.shares_address {
                return Ok(channel);
            }
            let request = operator.request(BrokerStatsRequest {});
            let stats = AdminClient::new(channel.clone()).broker_stats(request).await;
            let stats = stats.map_err(|status| Failure::of_status(&status, address).for_read())?;
            let stats = stats.into_inner();
            Failure::of(stats.error)?;
            if stats.node_id == *node_id {
                return Ok(channel);
            }
        }
        bail!(Failure::NotDone(format!(
            "{BALANCER_ATTEMPTS} connections to {address} reached other nodes than node {node_id}; \
             run this command in the brokers' network"
        )))
    }

    /// Opens a session with this node, with the credentials of `through`.
    pub(crate) async fn session(&self, through: &Session) -> Result<Session> {
        let channel = self.dial(&through.operator).await?;
        Ok(Session::new(channel, self.address.clone(), through.operator.clone()))
    }

    /// The node's description in text output.
    pub(crate) fn title(&self) -> String {
        let role = if self.leads { "leader" } else { "follower" };
        format!("broker {}, node {} at {} ({role})", self.broker, self.node_id, self.address)
    }
}

/// The nodes of a broker that have a client address.
pub(crate) fn nodes(group: &GroupStatus) -> impl Iterator<Item = Node> {
    let known = group.members.iter().filter(|member| !member.client_address.is_empty());
    known.map(|member| Node::of(group, member))
}

/// A broker group.
#[derive(Debug, Args)]
pub(crate) struct BrokerArg {
    /// The broker's name.
    #[arg(short = 'b', long = "brokerName")]
    pub(crate) broker: BrokerName,
}

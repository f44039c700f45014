//! State shared by all remoting connections of an access point.

use std::sync::Arc;

use gateway_core::{
    auth::Authorizer,
    capacity::Capacity,
    layers::Values,
    remoting::{RemotingConfig, RequestLatencies, address_at},
};
use proto::{
    BrokerName,
    admin::admin_server::Admin,
    remoting::routes::{CLUSTER_SUFFIX, REPLY_SUFFIX},
    users::users_server::Users,
};
use tokio::sync::Semaphore;

use super::{
    clients::Clients,
    leaders::Leaders,
    lost_pulls::{readers::Readers, replicas::Replicas},
};

/// The kind of server that runs the adapter.
#[derive(Debug)]
pub enum NodeKind {
    /// Only brokers have metrics under RocketMQ's names.
    Broker { latencies: Arc<RequestLatencies> },
    /// `getNamesrvConfig` shows these settings. Those of a broker change, and come from its admin
    /// service.
    NameServer { settings: Values },
}

pub(super) struct Server {
    pub(super) config: RemotingConfig,
    pub(super) node: NodeKind,
    pub(super) leaders: Leaders,
    /// Authorizes each call itself.
    pub(super) admin: Arc<dyn Admin>,
    /// Also authorizes each call itself.
    pub(super) users: Arc<dyn Users>,
    pub(super) authorizer: Option<Arc<Authorizer>>,
    pub(super) capacity: Arc<Capacity>,
    pub(super) clients: Clients,
    pub(super) readers: Readers,
    pub(super) replicas: Replicas,
    /// Bytes for large frames on connections where no user has signed a request yet.
    pub(super) untrusted_bytes: Semaphore,
}

impl Server {
    /// Returns when this node is about to stop.
    pub(super) async fn closed(&self) {
        self.leaders.0.inner.closed().await;
    }

    /// The address that a broker group advertises in place of its leader's.
    pub(super) fn group_address(&self, group: &BrokerName, listener: usize) -> Option<String> {
        let own = self.config.group_address().filter(|_| self.leaders.own_group() == Some(group));
        let at = |list: &str| address_at(list, listener).map(str::to_owned);
        // The leader may have registered an address that prefers it.
        self.leaders.view().remoting_address(group).as_deref().or(own).and_then(at)
    }

    /// Whether clients of this listener know this broker's group by one address for all replicas.
    pub(super) fn is_balanced(&self, listener: usize) -> bool {
        let list = self.config.group_address().filter(|_| self.leaders.own_group().is_some());
        list.is_some_and(|list| address_at(list, listener).is_some())
    }

    /// Whether this replica follows a leader that has registered an address of its own.
    pub(super) fn steers_to_another_replica(&self) -> bool {
        let own = self.leaders.own_group();
        let registered = own.and_then(|group| self.leaders.view().remoting_address(group));
        registered.is_some_and(|address| Some(address.as_str()) != self.config.group_address())
            && !self.leaders.0.local().stores_rounds()
    }

    /// A cluster that has joined RocketMQ has a second name for its reply topic. Returns the first one
    /// for it, which policies use, and any other name unchanged.
    pub(super) fn canonical_topic(&self, name: &str) -> String {
        let exists = |cluster: &str| {
            self.leaders.view().groups().iter().any(|group| self.cluster_of(group) == cluster)
        };
        let Some(cluster) = reply_cluster(name).filter(|cluster| !exists(cluster)) else {
            return name.to_owned();
        };
        let namespace = &name[..name.len() - cluster.len() - REPLY_SUFFIX.len()];
        match cluster.strip_suffix(CLUSTER_SUFFIX) {
            Some(cluster) if exists(cluster) => format!("{namespace}{cluster}{REPLY_SUFFIX}"),
            Some(_) | None => name.to_owned(),
        }
    }

    /// The name of a broker group's cluster; empty while unknown.
    pub(super) fn cluster_of(&self, group: &BrokerName) -> String {
        self.leaders.view().group(group).map(|view| view.cluster.clone()).unwrap_or_default()
    }
}

/// The cluster that a reply topic is named after. A client in a namespace puts that before the name.
pub(super) fn reply_cluster(topic: &str) -> Option<&str> {
    let name = topic.strip_suffix(REPLY_SUFFIX)?;
    Some(name.rsplit_once('%').map_or(name, |(_, cluster)| cluster))
}

//! A cluster in two networks: nodes and clients inside, and clients outside that connect only
//! through mapped ports.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use proto::admin::ClusterStatusRequest;
use raftmq_client::{ClientConfig, Message, Producer, SimpleConsumer};
use tests::cluster::{DRAIN, ELECTION};
use tests::port_mapping::PortMapping;
use tests::rpc::Rpc;
use tests::{Cluster, eventually};

const TOPIC: &str = "orders";
const INVISIBLE: Duration = Duration::from_secs(30);

/// A cluster of three whose nodes have a second listener each, behind a mapped port.
struct TwoNetworks {
    cluster: Cluster,
    /// One mapping per node, in node order.
    outside: Vec<PortMapping>,
    /// The NameServer's mapping.
    nameserver: PortMapping,
}

impl TwoNetworks {
    async fn start() -> Self {
        let cluster = Cluster::of(3).set("route.mode", "direct").lay_out().await;
        let listeners = cluster.host.sibling(1);
        let published = cluster.host.sibling(2);
        let second = || (listeners.free_port(), published.free_port());
        let mut outside = Vec::new();
        for node in &cluster.nodes {
            let (listener, published) = second();
            let listen = listener.to_string();
            let advertise = published.to_string();
            let extra = ["--listen", &listen, "--advertise", &advertise];
            node.process().set_extra(extra.map(Into::into).into());
            outside.push(PortMapping::new(published, listener).await);
            node.start();
        }
        let (listener, published) = second();
        let extra = ["--listen", &listener.to_string(), "--set", "route.mode=direct"];
        cluster.nameservers[0].process().set_extra(extra.map(Into::into).into());
        cluster.nameservers[0].start();
        let nameserver = PortMapping::new(published, listener).await;
        cluster.leader().await;
        cluster.topic(TOPIC, 4).await;
        Self { cluster, outside, nameserver }
    }

    async fn leader(&self) -> usize {
        let (leader, _) = self.cluster.leader().await;
        self.cluster.nodes.iter().position(|node| node.id == leader.id).expect("one of them")
    }
}

/// The addresses in the route that this access point returns.
async fn route_addresses(access_point: SocketAddr) -> Result<BTreeSet<String>, String> {
    let route = Rpc::new(access_point).query_route(TOPIC).await.map_err(|e| e.to_string())?;
    let addresses = route.iter().filter_map(|queue| queue.broker.as_ref()?.endpoints.as_ref());
    let addresses = addresses.flat_map(|endpoints| &endpoints.addresses);
    Ok(addresses.map(|at| format!("{}:{}", at.host, at.port)).collect())
}

/// The broker addresses in the cluster status that this access point returns.
async fn status_addresses(access_point: SocketAddr) -> Result<Vec<String>, String> {
    let response = Rpc::new(access_point).admin().cluster_status(ClusterStatusRequest {}).await;
    let status = response.map_err(|e| e.to_string())?.into_inner();
    let members = status.groups.into_iter().flat_map(|group| group.members);
    Ok(members.map(|member| member.client_address).collect())
}

/// Checks direct routes and the cluster status, at every node.
#[tokio::test(flavor = "multi_thread")]
async fn clients_get_the_addresses_of_their_own_network() {
    let networks = TwoNetworks::start().await;
    let TwoNetworks { cluster, outside, nameserver } = &networks;
    let leader = networks.leader().await;
    let inner: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.addresses.client).collect();
    let outer: Vec<SocketAddr> = outside.iter().map(|mapping| mapping.address).collect();
    let from_inside = inner.iter().copied().chain([cluster.nameservers[0].address]);
    let from_outside = outer.iter().copied().chain([nameserver.address]);
    for (access_points, brokers) in
        [(from_inside.collect::<Vec<_>>(), &inner), (from_outside.collect(), &outer)]
    {
        let all: Vec<String> = brokers.iter().map(ToString::to_string).collect();
        for access_point in access_points {
            // Right after startup a node knows only the first address of its peers.
            eventually(&format!("{access_point} names the network"), ELECTION, async || {
                let route = route_addresses(access_point).await?;
                let tools = status_addresses(access_point).await?;
                if route == [all[leader].clone()].into() && tools == all {
                    Ok(())
                } else {
                    Err(format!("{route:?}, {tools:?}; expected {all:?}"))
                }
            })
            .await;
        }
    }
    networks.cluster.finish().await;
}

/// The SDK starts from the NameServer's mapped port and finds the leader's, also after a failover.
#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_talks_to_leaders_from_outside() {
    let networks = TwoNetworks::start().await;
    let access_point = networks.nameserver.address.to_string();
    let config = || ClientConfig::new(&access_point).expect("an address");
    let producer = Producer::builder(config()).topic(TOPIC).build().await.expect("it starts");
    let reaches = async |index: usize| {
        eventually("sends go to the leader", ELECTION, async || {
            producer.send(Message::new(TOPIC, "x")).await.map_err(|e| e.to_string())?;
            match networks.outside[index].connections() {
                0 => Err("no connection yet".to_owned()),
                _ => Ok(()),
            }
        })
        .await;
    };
    let first = networks.leader().await;
    reaches(first).await;
    let node = &networks.cluster.nodes[first];
    let term = node.status().await.expect("it runs").term;
    node.kill();
    networks.cluster.leader_after(term).await;
    reaches(networks.leader().await).await;

    producer.send(Message::new(TOPIC, "the last")).await.expect("stored");
    let consumer = SimpleConsumer::builder(config(), "audit").subscribe(TOPIC, "*");
    let consumer = consumer.build().await.expect("it starts");
    eventually("everything arrives outside", DRAIN, async || {
        let got = consumer.receive(32, INVISIBLE).await.map_err(|e| e.to_string())?;
        for acked in consumer.ack_all(&got).await {
            acked.map_err(|e| e.to_string())?;
        }
        let last = got.iter().any(|message| &message.body()[..] == b"the last");
        if last { Ok(()) } else { Err(format!("{} others", got.len())) }
    })
    .await;
    consumer.close().await;
    producer.close().await;
    node.start();
    networks.cluster.finish().await;
}

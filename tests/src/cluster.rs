//! NameServers and broker groups on this machine.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use futures::future::join_all;
use jepsen::Verdict;
use jepsen::db::arguments;
use proto::{admin, v2};
use tokio::sync::SemaphorePermit;

use crate::address::Host;
use crate::consumer::Consumer;
use crate::group::BrokerGroup;
use crate::ledger::Ledger;
use crate::nameserver::NameServer;
use crate::network::Network;
use crate::node::{Addresses, Node};
use crate::producer::Producer;
use crate::scratch::Scratch;
use crate::status::Status;
use crate::{eventually, http, slots};

pub use crate::slots::alone;
pub use crate::timeouts::{CATCH_UP, DRAIN, ELECTION};

/// The name of all NameServers of a cluster, in the hosts file that [`Cluster::names`] writes.
pub const NAMESERVERS: &str = "namesrv.raftmq.test";
/// The name of all brokers.
pub const BROKERS: &str = "brokers.raftmq.test";

/// Builder of a [`Cluster`].
#[derive(Debug, Clone)]
pub struct ClusterBuilder {
    brokers: u64,
    groups: u8,
    nameservers: usize,
    settings: Vec<(String, String)>,
    alone: bool,
    shared_ports: bool,
    broker_name: String,
    network: Option<Network>,
}

impl ClusterBuilder {
    #[must_use]
    pub fn nameservers(mut self, count: usize) -> Self {
        self.nameservers = count;
        self
    }

    /// A key of the broker's configuration, as `--set` takes it.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.settings.push((key.to_owned(), value.to_owned()));
        self
    }

    /// For a test that loads the machine; see [`alone`].
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.alone = true;
        self
    }

    /// Gives all NameServers one port and all brokers one client port, on separate addresses, so
    /// that one name can resolve to all of them; see [`Cluster::names`].
    #[must_use]
    pub fn with_shared_ports(mut self) -> Self {
        self.shared_ports = true;
        self
    }

    /// The number of broker groups, all of equal size: broker-a, broker-b...
    #[must_use]
    pub fn groups(mut self, count: u8) -> Self {
        self.groups = count;
        self
    }

    /// The name of the first broker group.
    #[must_use]
    pub fn broker_name(mut self, name: &str) -> Self {
        name.clone_into(&mut self.broker_name);
        self
    }

    /// Runs each node in its own namespace of this network.
    #[must_use]
    pub fn apart(mut self, network: Network) -> Self {
        self.network = Some(network);
        self
    }

    /// Configures all processes without starting them.
    pub async fn lay_out(self) -> Cluster {
        let permit = if self.alone { alone().await } else { slots::shared().await };
        Cluster::new(self, permit)
    }

    /// Starts everything, and waits until every server is ready and knows every broker group.
    pub async fn start(self) -> Cluster {
        let cluster = self.lay_out().await;
        cluster.nameservers.iter().for_each(NameServer::start);
        cluster.groups.iter().for_each(BrokerGroup::start);
        for group in &cluster.groups {
            group.leader().await;
        }
        for node in &cluster.nodes {
            eventually("every replica is ready", CATCH_UP, async || {
                let ready = http::get_async(node.addresses.metrics, "/ready").await;
                ready.map_err(|error| format!("{node:?}: {error:#}"))?;
                cluster.knows_all_groups(node).await
            })
            .await;
        }
        for nameserver in &cluster.nameservers {
            eventually("every NameServer knows every leader", CATCH_UP, async || match nameserver
                .metric("raftmq_namesrv_leaders")
                .await
            {
                Ok(leaders) if leaders >= cluster.groups.len() as f64 => Ok(()),
                other => Err(format!("{other:?}")),
            })
            .await;
        }
        cluster
    }
}

/// A running cluster. End each test with [`Cluster::finish`].
#[derive(Debug)]
pub struct Cluster {
    pub nameservers: Vec<NameServer>,
    pub groups: Vec<BrokerGroup>,
    /// The replicas of all groups.
    pub nodes: Vec<Arc<Node>>,
    pub ledger: Arc<Ledger>,
    pub scratch: Scratch,
    pub host: Host,
    /// The name of the first group.
    pub broker_name: String,
    settings: Vec<(String, String)>,
    finished: bool,
    _permit: SemaphorePermit<'static>,
}

impl Cluster {
    /// A plan for one group of this many brokers, and one NameServer.
    #[must_use]
    pub fn of(brokers: u64) -> ClusterBuilder {
        ClusterBuilder {
            brokers,
            groups: 1,
            nameservers: 1,
            settings: Vec::new(),
            alone: false,
            shared_ports: false,
            broker_name: "broker-a".to_owned(),
            network: None,
        }
    }

    fn new(plan: ClusterBuilder, permit: SemaphorePermit<'static>) -> Self {
        let host =
            plan.network.as_ref().map_or_else(Host::reserve, |network| Host::at(network.test()));
        let scratch = Scratch::new();
        let path = |name: String| scratch.path().join(name);
        let ports = |count: usize| {
            if plan.shared_ports {
                host.shared_port(count)
            } else {
                (0..count).map(|_| host.free_port()).collect()
            }
        };
        let nameservers: Vec<NameServer> = ports(plan.nameservers)
            .into_iter()
            .enumerate()
            .map(|(n, address)| {
                let log = path(format!("namesrv-{n}.log"));
                NameServer::new(n, address, host.free_port(), log)
            })
            .collect();
        let count = plan.brokers * u64::from(plan.groups);
        let addresses: Vec<Addresses> = match &plan.network {
            None => {
                let clients = ports(usize::try_from(count).expect("few brokers"));
                clients.into_iter().map(|client| Addresses::beside(client, host)).collect()
            }
            Some(network) => (1..=count).map(|id| Addresses::at(network.address(id))).collect(),
        };
        let mut settings = plan.settings;
        if plan.network.is_some() {
            let secret = arguments::write_secret(scratch.path()).expect("a file for the secret");
            settings.push(("raft_secret_file".to_owned(), secret.display().to_string()));
            settings.insert(0, ("auth.mode".to_owned(), "off".to_owned()));
        }
        let mut cluster = Self {
            nameservers,
            groups: Vec::new(),
            nodes: Vec::new(),
            ledger: Arc::new(Ledger::new()),
            host,
            broker_name: plan.broker_name,
            settings,
            finished: false,
            _permit: permit,
            scratch,
        };
        for addresses in addresses.chunks(addresses.len() / usize::from(plan.groups)) {
            cluster.configure_group(addresses);
        }
        if let Some(network) = &plan.network {
            for (number, node) in (1..).zip(&cluster.nodes) {
                network.add(number);
                node.process().set_prefix(network.on(number));
            }
        }
        cluster
    }

    /// Adds a broker group with replicas at these addresses, without starting it.
    fn configure_group(&mut self, addresses: &[Addresses]) {
        let name = match u8::try_from(self.groups.len()).expect("few groups") {
            0 => self.broker_name.clone(),
            further => format!("broker-{}", char::from(b'a' + further)),
        };
        let peers = arguments::peers((1..).zip(addresses.iter().map(|a| a.raft)));
        let node = |(id, addresses): (u64, &Addresses)| {
            self.new_node(&name, id, *addresses, self.arguments(&name, &peers))
        };
        let nodes: Vec<_> = (1..).zip(addresses).map(node).collect();
        self.nodes.extend(nodes.iter().cloned());
        self.groups.push(BrokerGroup { name, nodes, peers });
    }

    fn new_node(&self, group: &str, id: u64, at: Addresses, arguments: Vec<OsString>) -> Arc<Node> {
        let path = |suffix: &str| self.scratch.path().join(format!("{group}-{id}{suffix}"));
        Arc::new(Node::new(id, at, path(""), path(".log"), arguments))
    }

    /// Starts a further broker group of this many replicas and waits for its leader.
    pub async fn add_group(&mut self, brokers: usize) -> &BrokerGroup {
        let group = self.lay_out_group(brokers);
        group.start();
        group.leader().await;
        group
    }

    /// Adds a broker group without starting it.
    pub fn lay_out_group(&mut self, brokers: usize) -> &BrokerGroup {
        let beside = |_| Addresses::beside(self.host.free_port(), self.host);
        let addresses: Vec<_> = (0..brokers).map(beside).collect();
        self.configure_group(&addresses);
        self.groups.last().expect("it was added")
    }

    /// Starts a new replica of the first group, which waits to be added. Its `--join` lists every
    /// running replica.
    ///
    /// # Panics
    /// When the id was used before.
    pub fn newcomer(&mut self, id: u64) -> Arc<Node> {
        self.newcomer_with(id, &[])
    }

    /// The same with settings of its own.
    ///
    /// # Panics
    /// When the id was used before.
    pub fn newcomer_with(&mut self, id: u64, settings: &[(&str, &str)]) -> Arc<Node> {
        let group = &self.groups[0];
        assert!(group.nodes.iter().all(|node| node.id != id), "node {id} exists");
        let addresses = Addresses::beside(self.host.free_port(), self.host);
        let members = group.nodes.iter().filter(|node| node.is_running());
        let members: Vec<SocketAddr> = members.map(|node| node.addresses.raft).collect();
        let mut arguments =
            self.arguments_of(&group.name, arguments::join(&members, addresses.raft));
        arguments.extend(arguments::settings(settings));
        let node = self.new_node(&group.name, id, addresses, arguments);
        node.start();
        self.groups[0].nodes.push(Arc::clone(&node));
        self.nodes.push(Arc::clone(&node));
        node
    }

    /// Drops a removed replica of the first group: it is not restarted, and its digest is not
    /// compared.
    pub fn forget(&mut self, id: u64) {
        self.groups[0].nodes.retain(|node| node.id != id);
        let name = self.broker_name.clone();
        let is_removed =
            |node: &Arc<Node>| node.id == id && node.directory().ends_with(format!("{name}-{id}"));
        self.nodes.retain(|node| !is_removed(node));
    }

    /// The arguments that all replicas share, with this name and these peers.
    #[must_use]
    pub fn arguments(&self, broker_name: &str, peers: &str) -> Vec<OsString> {
        self.arguments_of(broker_name, arguments::bootstrap(peers))
    }

    fn arguments_of(&self, broker_name: &str, membership: Vec<OsString>) -> Vec<OsString> {
        let nameservers: Vec<SocketAddr> = self.nameservers.iter().map(|n| n.address).collect();
        // The disk usage of the machine must not affect a test.
        let disk = arguments::settings(&[("log.disk_high", 100), ("log.disk_full", 100)]);
        let group = arguments::group(broker_name, &nameservers);
        [group, membership, disk, arguments::settings(&self.settings)].concat()
    }

    /// The `--raft-peers` of the first group.
    #[must_use]
    pub fn peers(&self) -> &str {
        &self.groups[0].peers
    }

    /// The client addresses of every NameServer and every broker.
    #[must_use]
    pub fn access_points(&self) -> Vec<SocketAddr> {
        let nameservers = self.nameservers.iter().map(|n| n.address);
        nameservers.chain(self.nodes.iter().map(|n| n.addresses.client)).collect()
    }

    /// A hosts file in which [`NAMESERVERS`] resolves to all NameServers and [`BROKERS`] to all
    /// brokers of this cluster.
    ///
    /// # Panics
    /// When it cannot be written.
    #[must_use]
    pub fn names(&self) -> PathBuf {
        let mut text = "127.0.0.1 localhost\n".to_owned();
        for nameserver in &self.nameservers {
            text.push_str(&format!("{} {NAMESERVERS}\n", nameserver.address.ip()));
        }
        for node in &self.nodes {
            text.push_str(&format!("{} {BROKERS}\n", node.addresses.client.ip()));
        }
        let path = self.scratch.path().join("hosts");
        std::fs::write(&path, text).expect("a hosts file");
        path
    }

    #[must_use]
    pub fn producer(&self, topic: &str) -> Producer {
        Producer::new(&self.access_points(), topic, &self.ledger)
    }

    #[must_use]
    pub fn consumer(&self, group: &str, topic: &str) -> Consumer {
        Consumer::new(&self.access_points(), group, topic, &self.ledger)
    }

    /// Creates a topic for normal messages with this many queues, and waits until every running
    /// NameServer has a route for it.
    ///
    /// # Panics
    /// When it is refused, or not known in time.
    pub async fn topic(&self, name: &str, queues: u32) {
        self.topic_of(name, queues, v2::MessageType::Normal).await;
    }

    /// The same for messages of another type.
    ///
    /// # Panics
    /// When it is refused, or not known in time.
    pub async fn topic_of(&self, name: &str, queues: u32, accepts: v2::MessageType) {
        let config = admin::TopicConfig {
            topic: name.to_owned(),
            queues,
            permission: v2::Permission::ReadWrite.into(),
            accepts: vec![accepts.into()],
        };
        let request = admin::PutTopicRequest { config: Some(config), ..Default::default() };
        eventually("a topic is created", ELECTION, async || {
            let mut last = String::new();
            for node in self.nodes.iter().filter(|n| n.is_active()) {
                self.knows_all_groups(node).await?;
                match node.rpc().admin().put_topic(request.clone()).await {
                    Ok(response) => match response.into_inner().error {
                        None => return Ok(()),
                        Some(error) => last = format!("{error:?}"),
                    },
                    Err(error) => last = error.to_string(),
                }
            }
            Err(last)
        })
        .await;
        for nameserver in self.nameservers.iter().filter(|n| n.is_running()) {
            eventually("a NameServer knows the topic", ELECTION, async || {
                nameserver.rpc().query_route(name).await.map(|_| ()).map_err(|e| e.to_string())
            })
            .await;
        }
    }

    /// A broker creates a topic only on the broker groups that a NameServer has reported to it.
    async fn knows_all_groups(&self, node: &Node) -> Result<(), String> {
        let active = self.groups.iter().filter(|group| group.nodes.iter().any(|n| n.is_active()));
        let expected = active.count();
        if expected < 2 || !self.nameservers.iter().any(NameServer::is_running) {
            return Ok(());
        }
        let status = node.rpc().admin().cluster_status(admin::ClusterStatusRequest {}).await;
        let known = status.map_err(|error| error.to_string())?.into_inner().groups.len();
        if known < expected { Err(format!("{node:?} knows {known} broker groups")) } else { Ok(()) }
    }

    /// Configures a consumer group on every broker group.
    ///
    /// # Panics
    /// When it is refused.
    pub async fn consumer_group(&self, config: admin::GroupConfig) {
        let (leader, _) = self.leader().await;
        let backoff = admin::RetryBackoff {
            steps_ms: config.backoff_ms,
            exponential: config.exponential_backoff,
        };
        let change = admin::GroupSpec {
            group: config.group,
            fifo: Some(config.fifo),
            max_attempts: Some(config.max_attempts),
            backoff: Some(backoff),
            ..Default::default()
        };

        assert_eq!(crate::operation::alter(&leader.rpc(), change).await, None);
    }

    /// The current leader of the first group, and its status.
    ///
    /// # Panics
    /// When there is none in time.
    pub async fn leader(&self) -> (Arc<Node>, Status) {
        self.groups[0].leader().await
    }

    /// A leader of the first group of a later term than `term`.
    ///
    /// # Panics
    /// When there is none in time.
    pub async fn leader_after(&self, term: u64) -> (Arc<Node>, Status) {
        self.groups[0].leader_after(term).await
    }

    /// The running replicas of the first group that do not lead.
    pub async fn followers(&self) -> Vec<Arc<Node>> {
        self.groups[0].followers().await
    }

    /// Waits until in each group all running replicas have applied everything that the leader
    /// committed, and checks that their states are equal.
    ///
    /// # Panics
    /// If they do not catch up in time, or differ.
    pub async fn replicas_agree(&self) {
        for group in &self.groups {
            group.replicas_agree().await;
        }
    }

    /// Messages that were delivered to `group` and neither acked nor due again, over all queues.
    pub async fn in_flight(&self, group: &str) -> Option<u64> {
        let request = admin::GroupProgressRequest { group: group.to_owned(), topic: String::new() };
        let node = self.nodes.iter().find(|n| n.is_active())?;
        let response = node.rpc().admin().group_progress(request).await.ok()?.into_inner();
        Some(response.queues.iter().map(|q| q.in_flight).sum())
    }

    /// Starts stopped processes and resumes paused ones.
    pub fn heal(&self) {
        for nameserver in &self.nameservers {
            if !nameserver.is_running() {
                nameserver.start();
            }
        }
        for node in &self.nodes {
            let running = node.is_running();
            let active = node.is_active();
            if !running {
                node.start();
            } else if !active {
                node.resume();
            }
        }
    }

    /// Ends a test: checks that the replicas agree and that nothing panicked, stops all processes
    /// and removes their data.
    ///
    /// # Panics
    /// If a check fails.
    pub async fn finish(mut self) {
        self.replicas_agree().await;
        self.no_panics();
        self.finished = true;
    }

    /// Drains the topic for each of `groups`, checks the history, and calls [`Self::finish`].
    ///
    /// # Panics
    /// If a check fails.
    pub async fn finish_with_everything_received(self, topic: &str, groups: &[&str]) -> Verdict {
        let drain = async |group| self.consumer(group, topic).receives_everything(DRAIN).await;
        join_all(groups.iter().copied().map(drain)).await;
        let verdict = self.ledger.must_hold(groups);
        self.finish().await;
        verdict
    }

    /// # Panics
    /// When a log contains a panic.
    pub fn no_panics(&self) {
        let mut panics: Vec<String> = Vec::new();
        for node in &self.nodes {
            panics.extend(node.process().panics());
        }
        for nameserver in &self.nameservers {
            panics.extend(nameserver.process().panics());
        }
        assert!(panics.is_empty(), "processes panicked: {panics:#?}");
    }

    /// Role and positions of each node, and the end of each log.
    fn report(&self) {
        for node in &self.nodes {
            let state = match (node.is_running(), node.is_active()) {
                (false, _) => "down".to_owned(),
                (true, false) => "paused".to_owned(),
                (true, true) => match Status::of(node.addresses.metrics) {
                    Ok(status) => status.to_string(),
                    Err(error) => format!("no status: {error:#}"),
                },
            };
            eprintln!("== {node:?}: {state}\n{}", node.process().tail());
        }
        for nameserver in &self.nameservers {
            eprintln!("== namesrv at {}\n{}", nameserver.address, nameserver.process().tail());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let start = Instant::now();
        self.report();
        let history = self.scratch.path().join("history.jsonl");
        if let Ok(file) = std::fs::File::create(&history) {
            let _ = self.ledger.history().write(std::io::BufWriter::new(file));
        }
        eprintln!("(reported in {:?}; the history is in {})", start.elapsed(), history.display());
    }
}

//! A cluster with standbys, and a NameServer for their region.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::sync::Arc;

use jepsen::db::arguments;
use serde_json::Value;
use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::nameserver::NameServer;
use tests::node::{Addresses, Node};
use tests::port_mapping::PortMapping;
use tests::{BrokerGroup, Cluster, Producer, eventually, mqadmin};

use super::TOPIC;

pub(crate) struct Regions {
    pub(crate) first: Cluster,
    /// The standbys of each broker group.
    pub(crate) second: Vec<BrokerGroup>,
    pub(crate) nameserver: NameServer,
    /// In front of each standby's Raft port.
    pub(crate) relays: Vec<PortMapping>,
    /// Added to every command.
    pub(crate) flags: String,
}

impl Regions {
    /// Starts both regions, with the topic `orders`.
    pub(crate) async fn start(
        plan: ClusterBuilder,
        standbys: u64,
        settings: &[(&str, &str)],
    ) -> Self {
        let plan = settings.iter().fold(plan, |plan, (key, value)| plan.set(key, value));
        let first = plan.start().await;
        first.topic(TOPIC, 2).await;
        let regions = Self::lay_out(first, standbys, &arguments::settings(settings)).await;
        regions.start_second().await;
        regions
    }

    /// The standbys get `settings`. Their node ids are taken, so the leader assigns others.
    pub(crate) async fn lay_out(first: Cluster, standbys: u64, settings: &[OsString]) -> Self {
        let path = |name: String| first.scratch.path().join(name);
        let port = || first.host.free_port();
        let nameserver = NameServer::new(9, port(), port(), path("namesrv-second.log".into()));
        let mut second = Vec::new();
        let mut relays = Vec::new();
        for group in &first.groups {
            let seeds: Vec<SocketAddr> =
                group.nodes.iter().map(|node| node.addresses.raft).collect();
            let mut nodes = Vec::new();
            for id in 1..=standbys {
                let at = Addresses::beside(port(), first.host);
                let relay = PortMapping::new(port(), at.raft).await;
                let own = [
                    ("raft.standby", "true".to_owned()),
                    ("raft_advertise", relay.address.to_string()),
                    ("log.disk_high", "100".to_owned()),
                    ("log.disk_full", "100".to_owned()),
                ];
                let all = [
                    arguments::group(&group.name, &[nameserver.address]),
                    arguments::join(&seeds, at.raft),
                    arguments::settings(&own),
                    settings.to_vec(),
                ];
                let name = format!("{}-standby-{id}", group.name);
                nodes.push(Arc::new(Node::new(
                    id,
                    at,
                    path(name.clone()),
                    path(name + ".log"),
                    all.concat(),
                )));
                relays.push(relay);
            }
            second.push(BrokerGroup { name: group.name.clone(), nodes, peers: String::new() });
        }
        Self { first, second, nameserver, relays, flags: String::new() }
    }

    pub(crate) fn standbys(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.second.iter().flat_map(|group| &group.nodes)
    }

    pub(crate) async fn start_second(&self) {
        self.nameserver.start();
        self.standbys().for_each(|node| node.start());
        for node in self.standbys() {
            until_ready(node).await;
        }
        self.until_nothing_is_missing(self.at_second()).await;
    }

    pub(crate) fn at_first(&self) -> SocketAddr {
        self.first.nameservers[0].address
    }

    pub(crate) fn at_second(&self) -> SocketAddr {
        self.nameserver.address
    }

    pub(crate) fn kill_first(&self) {
        self.first.groups.iter().for_each(BrokerGroup::kill);
        self.first.nameservers[0].kill();
    }

    pub(crate) fn producer(&self, nameserver: SocketAddr) -> Producer {
        Producer::new(&[nameserver], TOPIC, &self.first.ledger)
    }

    pub(crate) async fn run(&self, nameserver: SocketAddr, line: &str) -> (i32, String) {
        let line = format!("{line} {}", self.flags);
        mqadmin::run(&self.first, &nameserver.to_string(), &line, mqadmin::TIMEOUT).await
    }

    pub(crate) async fn json(&self, nameserver: SocketAddr, line: &str) -> Value {
        mqadmin::json(&self.first, &nameserver.to_string(), &format!("{line} {}", self.flags)).await
    }

    /// Runs a command that must end with this code and print this text.
    pub(crate) async fn expect(&self, nameserver: SocketAddr, line: &str, code: i32, text: &str) {
        let (found, output) = self.run(nameserver, line).await;
        assert!(found == code && output.contains(text), "{line}: {found}: {output}");
    }

    /// Runs `switchToStandby`, and repeats it while too few standbys answer its ping in time.
    pub(crate) async fn switch(&self, nameserver: SocketAddr, flags: &str, text: &str) {
        let line = format!("switchToStandby {flags}");
        let (code, output) = eventually("the standbys respond", CATCH_UP, async || {
            match self.run(nameserver, &line).await {
                (3, output) if output.contains("are connected and caught up") => Err(output),
                ended => Ok(ended),
            }
        })
        .await;
        assert!(code == 0 && output.contains(text), "{line}: {code}: {output}");
    }

    /// Waits until each broker group's entry in `standbyStatus` passes `is_wanted`.
    pub(crate) async fn until_status(
        &self,
        nameserver: SocketAddr,
        what: &str,
        is_wanted: impl Fn(&Value) -> bool,
    ) {
        eventually(what, CATCH_UP, async || {
            let (_, output) = self.run(nameserver, "standbyStatus --json").await;
            let status: Value = serde_json::from_str(&output).map_err(|_| output.clone())?;
            let brokers = status["brokers"].as_array().ok_or_else(|| output.clone())?;
            (brokers.len() == self.second.len() && brokers.iter().all(&is_wanted))
                .then_some(())
                .ok_or(output)
        })
        .await;
    }

    /// Waits until every standby is connected and has all that is acknowledged by now.
    pub(crate) async fn until_nothing_is_missing(&self, nameserver: SocketAddr) {
        let now = proto::clock::wall_now().0;
        self.until_status(nameserver, "the standbys have everything", |broker| {
            let is_current = |it: &Value| {
                it["connected"] == true
                    && it["complete"] == true
                    && it["loss"]["lower_bound"] == false
                    && it["loss"]["complete_until_ms"].as_u64() > Some(now)
            };
            let standbys = broker["standbys"].as_array().unwrap();
            !standbys.is_empty() && standbys.iter().all(is_current)
        })
        .await;
    }

    pub(crate) async fn until_superseded(&self, nameserver: SocketAddr, count: usize) {
        self.until_status(nameserver, "the replicas are superseded", |broker| {
            broker["superseded"].as_array().unwrap().len() == count && broker["leader_id"] != 0
        })
        .await;
    }

    /// The ids of the messages in `orders`, in the order of each queue.
    pub(crate) async fn stored(&self, nameserver: SocketAddr) -> Vec<String> {
        let (code, output) = self.run(nameserver, &format!("exportMessages -t {TOPIC}")).await;
        assert_eq!(code, 0, "{output}");
        ids(&output)
    }

    /// Checks that the running replicas of both regions agree, and that nothing panicked.
    pub(crate) async fn finish(self) {
        for (first, second) in self.first.groups.iter().zip(&self.second) {
            let nodes = first.nodes.iter().chain(&second.nodes).cloned().collect();
            BrokerGroup { name: first.name.clone(), nodes, peers: String::new() }
                .replicas_agree()
                .await;
        }
        for node in self.standbys() {
            assert_eq!(node.process().panics(), [""; 0]);
            node.kill();
        }
        assert_eq!(self.nameserver.process().panics(), [""; 0]);
        self.nameserver.kill();
        self.first.finish().await;
    }
}

pub(crate) async fn until_ready(node: &Node) {
    eventually("a replica is ready", CATCH_UP, async || {
        node.is_ready().await.then_some(()).ok_or_else(|| node.process().tail())
    })
    .await;
}

/// The message ids in JSON Lines.
pub(crate) fn ids(lines: &str) -> Vec<String> {
    let id = |line| serde_json::from_str::<Value>(line).unwrap()["id"].as_str().unwrap().to_owned();
    lines.lines().map(id).collect()
}

//! The task that keeps this node registered with one RocketMQ NameServer.
//!
//! The NameServer drops an address when the connection that last registered it closes, and a
//! broker's topics with its last address. So followers register too, under their node ids.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use proto::ErrorChain;
use proto::clock::wall_now;
use proto::remoting::Frame;
use proto::remoting::client::{Connection, Error};
use proto::remoting::routes::{CLUSTER_SUFFIX, ClusterInfo};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout};
use tracing::{error, info, warn};

use super::holds;
use super::old_brokers::{OldBrokers, Presence};
use super::topics::{Table, Topics};
use crate::operations::Broker;
use crate::operations::broker::Recorder;
use crate::replica::Task;
use crate::settings::{Config, EffectiveConfig};

const REGISTER_BROKER: i32 = 103;
const MASTER_ID: u64 = 0;
/// Interval between registrations without a change.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// Interval between checks that the NameServer still lists this node.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same on a leader whose NameServer restarts. Its routes are incomplete for up to this long.
const RESTART_POLL_INTERVAL: Duration = Duration::from_millis(25);
/// A NameServer that is unreachable for longer is not taken to be restarting.
const RESTART_TIMEOUT: Duration = Duration::from_mins(5);
/// A former leader stays the master for this long, so that its successor replaces it without a gap.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(2);
/// Topic changes are collected for this long per registered topic, so that the work per second does
/// not grow with their number. A registration must list all: a NameServer with
/// `deleteTopicWithBrokerRegistration` removes the others.
const PAUSE_PER_TOPIC: Duration = Duration::from_micros(200);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
const STARTUP_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
#[error(
    "broker_name {name} is taken: the NameServer {name_server} of rocketmq.namesrv has it in the \
     cluster {cluster}. Give this broker group another name"
)]
pub(crate) struct NameTaken {
    name: String,
    name_server: String,
    cluster: String,
}

fn check_name(config: &Config, name_server: &str, info: &ClusterInfo) -> Result<(), NameTaken> {
    let is_other = |cluster: &str| cluster.strip_suffix(CLUSTER_SUFFIX) != Some(&config.cluster);
    let taken =
        info.brokers().find(|(cluster, name)| *name == config.broker_name && is_other(cluster));
    taken.map_or(Ok(()), |(cluster, name)| {
        Err(NameTaken {
            name: name.into(),
            name_server: name_server.into(),
            cluster: cluster.into(),
        })
    })
}

/// An unreachable NameServer is checked later, by its task.
pub(crate) async fn check_broker_name(effective: &EffectiveConfig) -> Result<(), NameTaken> {
    let checks = effective.config.rocketmq.namesrv.clone().into_iter().map(async |address| {
        let info = async { Connection::open(&address).await?.query(ClusterInfo::request()).await };
        match timeout(STARTUP_CHECK_TIMEOUT, info).await {
            Ok(Ok(info)) => check_name(&effective.config, &address, &info),
            Ok(Err(_)) | Err(_) => Ok(()),
        }
    });
    join_all(checks).await.into_iter().collect()
}

/// `client_addresses` has the advertised address of each listener.
pub(crate) fn register(broker: &Arc<Broker>, client_addresses: &[String], tasks: &mut JoinSet<()>) {
    let remoting = &broker.replica.effective_config().config.remoting;
    let listener = remoting.listener_index(0);
    let own = client_addresses.get(listener).unwrap_or(&client_addresses[0]);
    let name_servers = broker.replica.effective_config().config.rocketmq.namesrv.clone();
    if !name_servers.is_empty() {
        Task::listing("migration holds", holds::run(Arc::clone(broker))).spawn(tasks);
    }
    for name_server in name_servers {
        let registrar = Registrar {
            broker: Arc::clone(broker),
            name_server,
            master_address: remoting.advertised_at(listener).unwrap_or(own).to_owned(),
            own_address: own.clone(),
            old: OldBrokers::default(),
            seen: Recorder::default(),
            topics: Topics::default(),
            last: None,
            due: Instant::now(),
            paused_until: Instant::now(),
            led: None,
        };
        Task::listing("RocketMQ registration", registrar.run()).spawn(tasks);
    }
}

#[derive(PartialEq)]
struct Registration {
    id: u64,
    address: String,
    term: u64,
    table: Table,
}

struct Registrar {
    broker: Arc<Broker>,
    name_server: String,
    master_address: String,
    own_address: String,
    old: OldBrokers,
    seen: Recorder,
    topics: Topics,
    /// The last registration on the current connection, and its data version.
    last: Option<(Registration, u64)>,
    due: Instant,
    /// Until then, a topic change causes no registration.
    paused_until: Instant,
    /// When this node was last seen to lead.
    led: Option<Instant>,
}

impl Registrar {
    async fn run(mut self) {
        let name_server = self.name_server.clone();
        let mut failing_since = None;
        loop {
            let error = match self.stay_registered().await {
                Ok(error) => {
                    return error!(error = %ErrorChain(&error), "not registering with RocketMQ until a restart");
                }
                Err(error) => error,
            };
            if self.last.take().is_some() || failing_since.is_none() {
                failing_since = Some(Instant::now());
                warn!(%name_server, error = %ErrorChain(&error), "failed to register with a RocketMQ NameServer; retrying");
            }
            let is_restarting = matches!(error, Error::Io(_))
                && failing_since.is_some_and(|since| since.elapsed() < RESTART_TIMEOUT);
            sleep(self.poll_interval(is_restarting)).await;
        }
    }

    /// Runs until the connection fails or the broker's name is taken.
    async fn stay_registered(&mut self) -> Result<NameTaken, Error> {
        let mut connection = Connection::open(&self.name_server).await?;
        let mut role = self.broker.role();
        let mut topics = self.broker.view().topics_changed();
        loop {
            let info = connection.query(ClusterInfo::request()).await?;
            if let Err(taken) = check_name(self.config(), &self.name_server, &info) {
                return Ok(taken);
            }
            let before = self.old.presence;
            self.old.observe(&info, Instant::now());
            self.seen.record(self.broker.replica.effective_config(), &self.old.names).await;
            if self.old.presence != before {
                self.due = Instant::now();
            }
            self.update(&mut connection, &info).await?;
            let topics_changed = async {
                sleep_until(self.paused_until.into()).await;
                topics.changed().await
            };
            tokio::select! {
                () = sleep(self.poll_interval(self.old.presence == Presence::Awaited)) => {}
                Ok(()) = role.changed() => self.due = Instant::now(),
                Ok(()) = topics_changed => self.due = Instant::now(),
            }
        }
    }

    fn poll_interval(&self, is_restarting: bool) -> Duration {
        if is_restarting && self.broker.replica.leading().is_ok() {
            RESTART_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        }
    }

    fn config(&self) -> &Config {
        &self.broker.replica.effective_config().config
    }

    /// Registers if that is due, or if the NameServer has lost this node.
    async fn update(
        &mut self,
        connection: &mut Connection,
        info: &ClusterInfo,
    ) -> Result<(), Error> {
        let status = self.broker.replica.group.status();
        let now = Instant::now();
        let leads = self.broker.replica.leading().is_ok();
        if leads {
            self.led = Some(now);
        } else if self.led.is_some_and(|led| now < led + SUCCESSOR_TIMEOUT) {
            return Ok(());
        }
        let (id, address) = if leads {
            (MASTER_ID, self.master_address.clone())
        } else {
            (status.node_id.0, self.own_address.clone())
        };
        let is_listed = info.address(self.broker.name().as_str(), id) == Some(&address);
        let may_register = leads || self.may_register_as_slave(&status);
        if now < self.due && (is_listed && self.last.is_some() || !may_register) {
            return Ok(());
        }
        // RocketMQ 4 ignores the term, so a deposed leader must fence itself.
        if leads && self.broker.replica.catch_up(now + QUORUM_TIMEOUT).await.is_err() {
            return Ok(());
        }
        self.old.read_topics(connection, info).await?;
        let table = self.topics.table(&self.broker, &self.old, info);
        self.due = now + HEARTBEAT;
        self.paused_until = now + PAUSE_PER_TOPIC.mul_f64(table.len() as f64);
        if !may_register {
            return Ok(());
        }
        let table = if leads { table } else { Table::new() };
        let next = Registration { id, address, term: status.term.0, table };
        // The NameServer applies topics only with a new data version.
        let version = match &self.last {
            Some((last, version)) if is_listed && *last == next => *version,
            Some((_, version)) => wall_now().0.max(version + 1),
            None => wall_now().0,
        };
        let request = self.request(&next, version);
        if self.last.as_ref().is_some_and(|(last, _)| last.address != next.address) {
            // Closing the old connection removes the old address.
            let mut fresh = Connection::open(&self.name_server).await?;
            fresh.call(request).await?;
            *connection = fresh;
        } else {
            connection.call(request).await?;
        }
        if self.last.as_ref().is_none_or(|(last, _)| last.id != id) {
            info!(name_server = %self.name_server, broker_id = id, "registered with a RocketMQ NameServer");
        }
        self.last = Some((next, version));
        Ok(())
    }

    /// An address has only one id, so a slave at a shared address would displace the master.
    fn may_register_as_slave(&self, status: &raft::Status) -> bool {
        let own = &self.own_address;
        let mut others = status.members.iter().filter(|member| member.node_id != status.node_id);
        let is_shared = others
            .any(|member| member.client_addr == *own || member.client_addrs.contains(own))
            || self
                .config()
                .remoting
                .group_address()
                .is_some_and(|all| all.split(',').any(|address| address.trim() == own));
        let is_member = status.group_id.is_some() && !status.waits_to_be_added;
        is_member && self.broker.replica.is_active() && !is_shared
    }

    fn request(&self, registration: &Registration, version: u64) -> Frame {
        let Registration { id, address, term, table } = registration;
        let topics = table.iter().map(|(name, queues)| {
            let config = json!({
                "topicName": name,
                "readQueueNums": queues.read,
                "writeQueueNums": queues.write,
                "perm": queues.perm,
            });
            (name.as_str(), config)
        });
        let body = json!({
            "filterServerList": [],
            "topicConfigSerializeWrapper": {
                "dataVersion": { "counter": 0, "stateVersion": term, "timestamp": version },
                "topicConfigTable": topics.collect::<Value>(),
            },
        });
        Frame::new(REGISTER_BROKER)
            .with("clusterName", format!("{}{CLUSTER_SUFFIX}", self.config().cluster))
            .with("brokerName", self.broker.name())
            .with("brokerId", id)
            .with("brokerAddr", address)
            .with("haServerAddr", address)
            .with("compressed", false)
            .with_body(body.to_string())
    }
}

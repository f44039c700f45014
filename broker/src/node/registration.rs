//! Registers this node with every NameServer, every five seconds and immediately after a change.
//!
//! NameServers keep no state across restarts and do not talk to each other, so each gets the full
//! registration. An unreachable one blocks nothing: it has its own task, which retries.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, OnceLock},
    time::Duration,
};

use commitlog::Bug;
use proto::{
    registry::{
        self, RegisterRequest, RegisterResponse, UnregisterRequest, registry_client::RegistryClient,
    },
    wire,
};
use raft::{Platform, Role, RoleKind};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};
use tonic::transport::{Channel, Endpoint};
use tracing::{debug, info, warn};

use crate::{engine::Broker, topics::commands::TopicConfig};

/// Interval between registrations without a change.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// Timeout of a request to a NameServer, after which it is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay after a failed registration; short, so that a restarted NameServer is noticed soon.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Delay that merges consecutive changes into one registration.
const DEBOUNCE: Duration = Duration::from_millis(5);
/// Timeout for deregistering at shutdown.
const UNREGISTER_TIMEOUT: Duration = Duration::from_secs(1);

/// For [`Bug::B32`] only: the first status that was reported.
static FIRST: OnceLock<raft::Status> = OnceLock::new();

/// This node's identity, and the NameServers that it registers with.
#[derive(Debug, Clone)]
pub struct Registration {
    /// The broker to register.
    pub broker: Arc<Broker>,
    /// The cluster's name.
    pub cluster: String,
    /// This replica's node id.
    pub node_id: u64,
    /// Identifies this start of the process.
    pub boot_id: u64,
    /// The advertised address of each of its listeners.
    pub client_addresses: Vec<String>,
    /// `host:port` of each NameServer.
    pub name_servers: Vec<String>,
    /// Provides the connections to the NameServers.
    pub platform: Arc<dyn Platform>,
}

impl Registration {
    /// Registers until the returned tasks are dropped. `reached` changes when a NameServer becomes
    /// reachable.
    pub fn start(&self, reached: &watch::Receiver<u64>) -> JoinSet<()> {
        self.start_reporters(reached).tasks
    }

    pub(crate) fn start_reporters(&self, reached: &watch::Receiver<u64>) -> Reporters {
        let (mut tasks, mut attempted) = (JoinSet::new(), Vec::new());
        for address in &self.name_servers {
            let reporter = Reporter {
                registration: self.clone(),
                address: address.clone(),
                sent_version: None,
                attempted_version: watch::Sender::new(None),
                refusal: None,
                unreachable: false,
            };
            attempted.push(reporter.attempted_version.subscribe());
            tasks.spawn(reporter.run(reached.clone()));
        }
        Reporters { tasks, attempted }
    }

    /// Removes this node from all routes, with a timeout. An unreachable NameServer times the node
    /// out instead.
    pub async fn unregister(&self) {
        let mut requests = JoinSet::new();
        for address in &self.name_servers {
            let (address, client) = (address.clone(), self.connect(address));
            let request = UnregisterRequest {
                cluster: self.cluster.clone(),
                broker_name: self.broker.name().to_string(),
                node_id: self.node_id,
                boot_id: self.boot_id,
            };
            requests.spawn(async move {
                let deregister = async {
                    client?.unregister(request).await.map_err(|status| status.to_string())
                };
                match timeout(UNREGISTER_TIMEOUT, deregister).await {
                    Ok(Ok(_)) => (),
                    Ok(Err(reason)) => debug!(%address, %reason, "failed to deregister"),
                    Err(_) => debug!(%address, "deregistration timed out"),
                }
            });
        }
        while requests.join_next().await.is_some() {}
    }

    /// Connects lazily, and reconnects whenever the connection breaks.
    fn connect(&self, address: &str) -> Result<RegistryClient<Channel>, String> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| error.to_string())?
            .connect_timeout(REQUEST_TIMEOUT)
            .tcp_nodelay(true);
        Ok(RegistryClient::new(self.platform.channel(&endpoint)))
    }

    fn report(&self, version: u64, with_topics: bool) -> RegisterRequest {
        let status = self.broker.group.status();
        let status = if Bug::B32.is_injected() && status.leader.is_some() {
            FIRST.get_or_init(|| status).clone()
        } else {
            status
        };
        let has_quorum = !self.broker.group.health().borrow().quorum_lost;
        let topics = if with_topics { self.topics() } else { Vec::new() };
        RegisterRequest {
            cluster: self.cluster.clone(),
            broker_name: self.broker.name().to_string(),
            group_id: status.group_id.map(|id| id.to_string()).unwrap_or_default(),
            node_id: self.node_id,
            client_address: self.broker.settings.advertised.clone(),
            client_addresses: self.client_addresses.clone(),
            remoting_address: self.broker.settings.book.remoting_address().to_owned(),
            role: wire_role(&status.role, has_quorum).into(),
            term: status.term.0,
            leader_id: status.leader.filter(|_| has_quorum).map_or(0, |node| node.0),
            members: status
                .members
                .iter()
                .map(|member| registry::Member {
                    node_id: member.node_id.0,
                    raft_address: member.raft_addr.clone(),
                    client_address: member.client_addr.clone(),
                    client_addresses: member.client_addrs.clone(),
                    voter: member.voter,
                })
                .collect(),
            topics_version: version,
            has_topics: with_topics,
            topics,
            boot_id: self.boot_id,
            wire_oldest: wire::supported().oldest(),
            wire_newest: wire::supported().newest(),
        }
    }

    fn topics(&self) -> Vec<registry::TopicRoute> {
        let route = |(topic, config): (proto::Topic, TopicConfig)| registry::TopicRoute {
            topic: topic.to_string(),
            permission: config.permission.into(),
            accepts: config.accepts.iter().map(|kind| (*kind).into()).collect(),
            placement: config
                .placement
                .iter()
                .map(|(name, queues)| registry::TopicQueues {
                    broker_name: name.to_string(),
                    queues: *queues,
                })
                .collect(),
            version: config.version,
        };
        self.broker.view().topics().into_iter().map(route).collect()
    }
}

/// The registration tasks of all NameServers. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct Reporters {
    tasks: JoinSet<()>,
    attempted: Vec<watch::Receiver<Option<u64>>>,
}

impl Reporters {
    /// On the leader, waits until each NameServer has the current topics or is unreachable, for at
    /// most [`REQUEST_TIMEOUT`]. A NameServer keeps the last topics of a group that has stopped.
    pub(crate) async fn flush(&mut self, broker: &Broker) {
        if !broker.role().borrow().is_leader() {
            return;
        }
        let is_current =
            |version: &Option<u64>| *version == Some(version_of(&broker.view().topics()));
        let all_attempted = async {
            for attempted in &mut self.attempted {
                // An error means that the task has ended, and has logged why.
                let _ = attempted.wait_for(is_current).await;
            }
        };
        if timeout(REQUEST_TIMEOUT, all_attempted).await.is_err() {
            warn!(waited = ?REQUEST_TIMEOUT, "registration timed out; a NameServer may keep outdated routes");
        }
    }
}

/// The registration task for one NameServer.
struct Reporter {
    registration: Registration,
    address: String,
    /// The version of the topics last sent to it.
    sent_version: Option<u64>,
    /// The last version of the topics that it accepted, refused or failed to respond to.
    attempted_version: watch::Sender<Option<u64>>,
    /// The last refusal, so that it is logged once and not every five seconds.
    refusal: Option<String>,
    unreachable: bool,
}

impl Reporter {
    async fn run(mut self, mut reached: watch::Receiver<u64>) {
        let mut role = self.registration.broker.role();
        let mut health = self.registration.broker.group.health();
        let mut topics = self.registration.broker.view().topics_changed();
        self.registration.platform.resolve(&self.address).await;
        let mut client = match self.registration.connect(&self.address) {
            Ok(client) => client,
            Err(reason) => {
                warn!(name_server = %self.address, %reason, "failed to connect to a NameServer");
                return;
            }
        };
        loop {
            role.mark_unchanged();
            health.mark_unchanged();
            topics.mark_unchanged();
            reached.mark_unchanged();
            let pause = if self.register_once(&mut client).await { HEARTBEAT } else { RETRY_PAUSE };
            let next = Instant::now() + pause;
            tokio::select! {
                () = sleep_until(next) => (),
                Ok(()) = role.changed() => (),
                Ok(()) = health.changed() => (),
                Ok(()) = topics.changed() => tokio::time::sleep(DEBOUNCE).await,
                Ok(()) = reached.changed() => self.sent_version = None,
            }
        }
    }

    /// Sends one registration, and returns whether it succeeded. A node whose group has not formed,
    /// or that is not a member yet, has nothing to register.
    async fn register_once(&mut self, client: &mut RegistryClient<Channel>) -> bool {
        let status = self.registration.broker.group.status();
        if status.group_id.is_none() || status.waits_to_be_added {
            return false;
        }
        let version = version_of(&self.registration.broker.view().topics());
        let with_topics = self.sent_version != Some(version);
        let report = self.registration.report(version, with_topics);
        let result = timeout(REQUEST_TIMEOUT, client.register(report)).await;
        if !matches!(&result, Ok(Ok(response)) if response.get_ref().topics_wanted) {
            self.attempted_version.send_replace(Some(version));
        }
        match result {
            Ok(Ok(response)) => {
                let expiry = response.metadata().get(proto::header::CERTIFICATE_EXPIRY);
                let expiry = expiry.and_then(|it| it.to_str().ok()?.parse().ok());
                let response = response.into_inner();
                let states = &self.registration.broker.metrics.name_servers;
                states.responded(&self.address, response.refused.is_empty(), expiry);
                self.sent_version = (!response.topics_wanted).then_some(version);
                self.note_reachable();
                self.note_refusal(&response);
                // If the topics were requested, the next registration is due promptly and includes
                // them.
                !response.topics_wanted
            }
            Ok(Err(status)) => self.note_unreachable(&status.to_string()),
            Err(_) => {
                // The connection may be dead without having been closed.
                if let Ok(fresh) = self.registration.connect(&self.address) {
                    *client = fresh;
                }
                self.note_unreachable("timed out")
            }
        }
    }

    fn note_reachable(&mut self) {
        if self.unreachable {
            info!(name_server = %self.address, "registered again");
            self.unreachable = false;
        }
    }

    fn note_unreachable(&mut self, reason: &str) -> bool {
        self.sent_version = None;
        self.registration.broker.metrics.name_servers.failed(&self.address);
        if !self.unreachable {
            warn!(name_server = %self.address, %reason, "failed to register with a NameServer");
            self.unreachable = true;
        }
        false
    }

    fn note_refusal(&mut self, response: &RegisterResponse) {
        if response.refused.is_empty() {
            self.refusal = None;
        } else if self.refusal.as_ref() != Some(&response.refused) {
            warn!(name_server = %self.address, reason = %response.refused, "broker registration refused");
            self.refusal = Some(response.refused.clone());
        }
    }
}

fn wire_role(role: &Role, has_quorum: bool) -> registry::Role {
    match role.kind {
        RoleKind::Leader if has_quorum => registry::Role::Leader,
        RoleKind::Follower => registry::Role::Follower,
        RoleKind::Learner => registry::Role::Learner,
        RoleKind::Leader | RoleKind::Candidate => registry::Role::Candidate,
    }
}

/// A hash of the topics. NameServers compare it with the one that the same node sent before.
fn version_of(topics: &[(proto::Topic, TopicConfig)]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (topic, config) in topics {
        topic.hash(&mut hasher);
        config.queues.hash(&mut hasher);
        config.permission.hash(&mut hasher);
        config.accepts.hash(&mut hasher);
        config.placement.hash(&mut hasher);
        config.version.hash(&mut hasher);
    }
    hasher.finish()
}

//! Registers this node with every NameServer, every five seconds and immediately after a change.
//!
//! NameServers keep no state across restarts and do not talk to each other, so each gets all topics
//! first, and then their changes. It gets all again after a failure, and when it asks for them. An
//! unreachable one blocks nothing: it has its own task, which retries.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use commitlog::Bug;
use proto::registry::registry_client::RegistryClient;
use proto::registry::{self, RegisterRequest, RegisterResponse, UnregisterRequest};
use proto::standby_rpc::standby_registry_client::StandbyRegistryClient;
use proto::{header, standby_rpc, wire};
use raft::{Platform, Role, RoleKind};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};
use tracing::{debug, info, warn};

use super::route_feed::RouteFeed;
use crate::{machine::State, operations::Broker};

/// Interval between registrations without a change.
const HEARTBEAT: Duration = Duration::from_secs(5);
const STANDBY_HEARTBEAT: Duration = Duration::from_secs(1);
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
        let (_, fixed_list) = watch::channel(self.name_servers.clone());
        self.start_reporters(fixed_list, reached.clone()).tasks
    }

    /// Like [`Self::start`], but with a list of NameServers that can change.
    pub(crate) fn start_reporters(
        &self,
        name_servers: watch::Receiver<Vec<String>>,
        reached: watch::Receiver<u64>,
    ) -> Reporters {
        let (publisher, attempted) = watch::channel(Vec::new());
        let mut tasks = JoinSet::new();
        tasks.spawn(self.clone().run_reporters(name_servers, reached, publisher));
        Reporters { tasks, attempted }
    }

    /// Keeps one task running for each NameServer in the list.
    ///
    /// A removed NameServer is left to time this node out. After a deregistration it would refuse
    /// this process for good, also if it is added again, or stays in the list under another name.
    async fn run_reporters(
        self,
        mut name_servers: watch::Receiver<Vec<String>>,
        reached: watch::Receiver<u64>,
        attempted: watch::Sender<Vec<AttemptedVersion>>,
    ) {
        let mut running = BTreeMap::<String, (JoinSet<()>, AttemptedVersion)>::new();
        loop {
            let addresses = name_servers.borrow_and_update().clone();
            for address in &addresses {
                running
                    .entry(address.clone())
                    .or_insert_with(|| self.start_reporter(address, reached.clone()));
            }

            let removed: Vec<_> =
                running.extract_if(.., |address, _| !addresses.contains(address)).collect();
            for (address, (mut task, _)) in removed {
                // The task ends first, or it could record its state again.
                task.shutdown().await;
                self.broker.replica.metrics.name_servers.remove(&address);
            }
            attempted.send_replace(running.values().map(|(_, version)| version.clone()).collect());

            if name_servers.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    fn start_reporter(
        &self,
        address: &str,
        reached: watch::Receiver<u64>,
    ) -> (JoinSet<()>, AttemptedVersion) {
        let (attempted_version, attempted) = watch::channel(None);
        let reporter = Reporter {
            registration: self.clone(),
            address: address.to_owned(),
            feed: RouteFeed::default(),
            attempted_version,
            refusal: None,
            unreachable: false,
        };

        let mut task = JoinSet::new();
        task.spawn(reporter.run(reached));
        (task, attempted)
    }

    /// Removes this node from all routes, with a timeout. An unreachable NameServer times the node
    /// out instead.
    pub async fn unregister(&self) {
        let mut requests = JoinSet::new();
        for address in &self.name_servers {
            let channel = self.connect(address);
            let address = address.clone();
            let request = UnregisterRequest {
                cluster: self.cluster.clone(),
                broker_name: self.broker.name().to_string(),
                node_id: self.node_id,
                boot_id: self.boot_id,
            };
            requests.spawn(async move {
                let deregister = async {
                    RegistryClient::new(channel?)
                        .unregister(request)
                        .await
                        .map_err(|status| status.to_string())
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
    fn connect(&self, address: &str) -> Result<Channel, String> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| error.to_string())?
            .connect_timeout(REQUEST_TIMEOUT)
            .tcp_nodelay(true);
        Ok(self.platform.channel(&endpoint))
    }

    /// Sends a report. That of a node outside the active region describes the active one.
    async fn send(
        &self,
        channel: Channel,
        request: Request<RegisterRequest>,
    ) -> Result<Response<RegisterResponse>, Status> {
        let replica = &self.broker.replica;
        if replica.is_active() {
            let response = RegistryClient::new(channel.clone()).register(request).await?;
            if response.get_ref().refused.is_empty() {
                self.report_standbys(channel).await;
            }
            return Ok(response);
        }
        let request = request.map(|mut report| {
            let view = replica.regions().view();
            if replica.regions().standing() == standby_rpc::Standing::Superseded {
                report.leader_id = view.leader_id;
            }
            // A new standby replays old memberships.
            if report.members.iter().all(|member| member.node_id != report.leader_id) {
                report.leader_id = 0;
            }
            report.set_role(registry::Role::Learner);
            report.remoting_address = view.remoting_address;
            let mut message =
                standby_rpc::RegisterRequest { report: Some(report), ..Default::default() };
            message.set_standing(replica.regions().standing());
            message.down_node_ids =
                replica.group.health().borrow().down.iter().map(|id| id.0).collect();
            message.has_caught_up = replica.group.has_caught_up();
            message
        });
        StandbyRegistryClient::new(channel).register(request).await
    }

    /// Tells a NameServer where to look for this broker group if this region's replicas are lost.
    async fn report_standbys(&self, channel: Channel) {
        if self.broker.replica.regions().standbys().is_empty() {
            return;
        }

        let request = standby_rpc::ReportStandbysRequest {
            broker_name: self.broker.name().to_string(),
            standbys: self.broker.replica.regions().view().standbys,
        };
        if let Err(status) = StandbyRegistryClient::new(channel).report_standbys(request).await {
            debug!(%status, "failed to report the standbys");
        }
    }

    /// The report without its topics.
    pub(super) fn report(&self) -> RegisterRequest {
        let status = self.broker.replica.status();
        let status = if Bug::B32.is_injected() && status.leader.is_some() {
            FIRST.get_or_init(|| status).clone()
        } else {
            status
        };
        let has_quorum = !self.broker.replica.group.health().borrow().quorum_lost;
        RegisterRequest {
            cluster: self.cluster.clone(),
            broker_name: self.broker.name().to_string(),
            group_id: status.group_id.map(|id| id.to_string()).unwrap_or_default(),
            node_id: self.node_id,
            client_address: self.broker.replica.settings.advertised.clone(),
            client_addresses: self.client_addresses.clone(),
            remoting_address: self.broker.replica.effective_config().remoting_address().to_owned(),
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
            boot_id: self.boot_id,
            wire_oldest: wire::supported().oldest(),
            wire_newest: wire::supported().newest(),
            ..RegisterRequest::default()
        }
    }
}

/// Watches [`Reporter::attempted_version`].
type AttemptedVersion = watch::Receiver<Option<u64>>;

/// The registration tasks of all NameServers. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct Reporters {
    tasks: JoinSet<()>,
    attempted: watch::Receiver<Vec<AttemptedVersion>>,
}

impl Reporters {
    /// On the leader, waits until each NameServer has the current topics or is unreachable, for at
    /// most [`REQUEST_TIMEOUT`]. A NameServer keeps the last topics of a group that has stopped.
    pub(crate) async fn flush(&self, broker: &Broker) {
        if !broker.role().borrow().is_leader() {
            return;
        }
        let is_current =
            |version: &Option<u64>| *version == Some(broker.view().read(State::topics_version));
        let versions = self.attempted.borrow().clone();
        let all_attempted = async {
            for mut attempted in versions {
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
    /// At the topics that were last sent to it.
    feed: RouteFeed,
    /// The last position of `feed` that it accepted, refused or failed to respond to.
    attempted_version: watch::Sender<Option<u64>>,
    /// The last refusal, so that it is logged once and not every five seconds.
    refusal: Option<String>,
    unreachable: bool,
}

impl Reporter {
    async fn run(mut self, mut reached: watch::Receiver<u64>) {
        let mut role = self.registration.broker.role();
        let mut health = self.registration.broker.replica.group.health();
        let mut topics = self.registration.broker.view().topics_changed();
        self.registration.platform.resolve(&self.address).await;
        let mut channel = match self.registration.connect(&self.address) {
            Ok(channel) => channel,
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
            let standing = self.registration.broker.replica.regions().changed();
            let pause = self.register_once(&mut channel).await;
            let next = Instant::now() + pause;
            tokio::select! {
                () = sleep_until(next) => (),
                Ok(()) = role.changed() => (),
                Ok(()) = health.changed() => (),
                () = standing => (),
                Ok(()) = topics.changed() => tokio::time::sleep(DEBOUNCE).await,
                Ok(()) = reached.changed() => self.feed = RouteFeed::default(),
            }
        }
    }

    fn next_request(&mut self) -> Request<RegisterRequest> {
        // The role is read first: a node reports itself as leader only once its state is current.
        let report = self.registration.report();
        let view = self.registration.broker.view();
        let base = self.feed.version;
        let (update, has_topics) = self.feed.read(view);

        let topics = update.to_wire();
        let topics_version = self.feed.version;
        let topics_base = (!has_topics).then_some(base);
        let report = RegisterRequest { topics_version, has_topics, topics, topics_base, ..report };
        proto::legacy::registration::request(report)
    }

    /// Sends one registration, and returns the time until the next. A node whose group has not
    /// formed, or that is not a member yet, has nothing to register.
    async fn register_once(&mut self, channel: &mut Channel) -> Duration {
        let status = self.registration.broker.replica.group.status();
        if status.group_id.is_none() || status.waits_to_be_added {
            return RETRY_PAUSE;
        }
        let report = self.next_request();
        let sends_all = report.get_ref().has_topics;
        let result =
            timeout(REQUEST_TIMEOUT, self.registration.send(channel.clone(), report)).await;
        if !matches!(&result, Ok(Ok(response)) if response.get_ref().topics_wanted) {
            self.attempted_version.send_replace(self.feed.position);
        }
        match result {
            Ok(Ok(response)) => {
                let expiry = response.metadata().get(header::CERTIFICATE_EXPIRY);
                let expiry = expiry.and_then(|value| value.to_str().ok()?.parse().ok());
                let response = response.into_inner();
                let states = &self.registration.broker.replica.metrics.name_servers;
                states.responded(&self.address, response.refused.is_empty(), expiry);
                self.note_reachable();
                self.note_refusal(&response);
                if !response.topics_wanted {
                    // The active region's changes reach a standby without an event.
                    let is_active = self.registration.broker.replica.is_active();
                    return if is_active { HEARTBEAT } else { STANDBY_HEARTBEAT };
                }
                self.feed = RouteFeed::default();
                if sends_all { RETRY_PAUSE } else { Duration::ZERO }
            }
            Ok(Err(status)) => self.note_unreachable(&status.to_string()),
            Err(_) => {
                // The connection may be dead without having been closed.
                if let Ok(fresh) = self.registration.connect(&self.address) {
                    *channel = fresh;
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

    fn note_unreachable(&mut self, reason: &str) -> Duration {
        self.feed = RouteFeed::default();
        self.registration.broker.replica.metrics.name_servers.failed(&self.address);
        if !self.unreachable {
            warn!(name_server = %self.address, %reason, "failed to register with a NameServer");
            self.unreachable = true;
        }
        RETRY_PAUSE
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

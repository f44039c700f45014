//! A member of one consumer group, as it is seen and reached over one connection.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use gateway_core::{Caller, Local, remoting::RemotingRoute};
use proto::{
    BrokerName, ConsumerGroup, Queue, acl::Actions, classic::request::Operation, users::Permission,
};
use tokio::time::sleep;

use super::{
    checks::Check,
    running_info::{Library, NoReport, Report, rebalance_notification, request_report},
    suspects::Seen,
};
use crate::{
    call::Call,
    connection::Connection,
    cursor::{CursorKey, PullState},
    server::Server,
};

/// Covers an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Go cannot encode its report while one of its statistics has a single sample. It takes a sample
/// every 10 s, and the statistics do not all begin together.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(25);
const REFUSAL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum client ids that are tried on a Go client, and how many of them at a time.
const MAX_TRIED_IDS: usize = 1024;
const CONCURRENT_IDS: usize = 32;

pub(super) struct Consumer {
    pub(super) server: Arc<Server>,
    pub(super) connection: Arc<Connection>,
    pub(super) library: Library,
    /// This node's broker group.
    pub(super) broker: BrokerName,
    pub(super) group: ConsumerGroup,
    /// The id that a Go client has accepted as its own, before its heartbeat.
    guessed_id: String,
}

impl Consumer {
    /// `None` for other clients, while the guard is off, and on a node whose clients may pull at other
    /// broker groups' nodes.
    pub(super) fn of(call: &Call, group: &ConsumerGroup) -> Option<Self> {
        let server = &call.server;
        let may_consume = call.caller.may(&Permission::group(group.as_str(), Actions::SUB));
        if server.config.route != RemotingRoute::Broker || !may_consume {
            return None;
        }

        Some(Self {
            library: Library::of(&call.frame.language).filter(|_| is_enabled(server))?,
            broker: server.leaders.own_group()?.clone(),
            server: Arc::clone(server),
            connection: Arc::clone(&call.connection),
            group: group.clone(),
            guessed_id: String::new(),
        })
    }

    pub(super) async fn report(&self) -> Result<Report, NoReport> {
        let registered_id = self.server.clients.client_id(self.connection.id);
        let client_id = registered_id.as_deref().unwrap_or(&self.guessed_id);
        request_report(&self.connection, &self.group, client_id).await
    }

    /// The same, repeated while the client refuses.
    pub(super) async fn report_patiently(&self) -> Result<Report, NoReport> {
        let mut result = self.report().await;
        let started = Instant::now();
        while matches!(result, Err(NoReport::Refused)) && started.elapsed() < REFUSAL_TIMEOUT {
            sleep(REFUSAL_INTERVAL).await;
            result = self.report().await;
        }
        result
    }

    /// Go reports only if the request names its client id, but sends no heartbeat when it dials
    /// again. This tries the ids of the members that the leader knows.
    pub(super) async fn guess_id_and_report(&mut self) -> Result<Report, NoReport> {
        let caller = Caller::this_node(Instant::now() + LEADER_TIMEOUT);
        let consumers = Operation::Consumers(self.group.to_string());
        let members = self.server.leaders.call(&caller, &self.broker, consumers).await;
        let members = members.map_err(|_| NoReport::Failed)?.clients;
        let client_ids: BTreeSet<_> = members.into_iter().map(|client| client.client_id).collect();

        let connection = &self.connection;
        let group = &self.group;
        let mut attempts = stream::iter(client_ids)
            .take(MAX_TRIED_IDS)
            .map(|client_id| async move {
                (request_report(connection, group, &client_id).await, client_id)
            })
            .buffer_unordered(CONCURRENT_IDS);

        while let Some((result, client_id)) = attempts.next().await {
            if !matches!(result, Err(NoReport::UnknownId)) {
                self.guessed_id = client_id;
                return result;
            }
        }
        Err(NoReport::UnknownId)
    }

    /// Whether it has sent a heartbeat for the consumer group over this connection.
    pub(super) fn is_member(&self) -> bool {
        self.server.clients.is_member(self.connection.id, self.group.as_str())
    }

    pub(super) fn pull_state(&self, queue: &Queue) -> PullState {
        let group = self.group.clone();
        let broker = self.broker.clone();
        let state = self.connection.pull_state(&CursorKey { group, broker, queue: queue.clone() });

        // A route can lead a client back to a connection that it has left for the crashed replica.
        let is_outdated = state.is_idle && self.server.replicas.recent_crash().is_some();
        let state = if is_outdated { PullState::default() } else { state };

        // The next pull will be refused, even if the last one was served.
        if self.is_unregistered() {
            return PullState { is_served: false, needs_heartbeat: true, ..state };
        }
        state
    }

    /// Whether it has lost all its registrations, and has not sent a heartbeat here since.
    pub(super) fn is_unregistered(&self) -> bool {
        self.connection.lost_pull_checks.is_unregistered(&self.group) && !self.is_member()
    }

    pub(super) fn seen(&self) -> Seen<impl Fn(&Queue) -> PullState + '_> {
        Seen { is_member: self.is_member(), pull_state: |queue: &Queue| self.pull_state(queue) }
    }

    pub(super) fn set_check(&self, check: Check) {
        self.connection.lost_pull_checks.set(&self.group, check);
    }

    /// The member lists that have omitted the client; `None` unless it is omitted now.
    pub(super) fn omissions(&self) -> Option<u32> {
        self.connection.lost_pull_checks.omissions(&self.group)
    }

    pub(super) fn has_retaken_topics(&self) -> bool {
        has_retaken_topics(&self.server, &self.connection, &self.group)
    }

    /// Whether its rebalances wait so long for silent replicas that forcing one does not pay.
    pub(super) fn is_slow(&self) -> bool {
        self.connection.lost_pull_checks.is_slow()
    }

    /// Logs and counts a forced rebalance. False if the guard was turned off since the check began.
    pub(super) fn announce_rebalance(&self, reason: &str) -> bool {
        let replica = self.server.leaders.replica_of(&self.broker);
        let Some(replica) = replica.filter(|replica| replica.forces_rebalances()) else {
            return false;
        };

        let registered_id = self.server.clients.client_id(self.connection.id);
        let client = registered_id.unwrap_or_else(|| self.connection.peer.to_string());
        replica.note_forced_rebalance(&self.group, &client, reason);
        true
    }

    /// Asks the client to rebalance.
    pub(super) fn notify(&self) {
        self.connection.send(rebalance_notification(self.group.as_str()));
    }

    /// The same, unless it was just asked.
    pub(super) fn notify_if_due(&self) {
        if self.connection.lost_pull_checks.admit_notification() {
            self.notify();
        }
    }
}

/// Whether the consumer has dropped each of its topics and taken it again, as it does when another
/// broker group lists it. The forced rebalance is then complete.
pub(crate) fn has_retaken_topics(
    server: &Server,
    connection: &Connection,
    group: &ConsumerGroup,
) -> bool {
    let retaken = connection.lost_pull_checks.retaken(group);
    if retaken.is_empty() {
        return false;
    }

    let topics = server.clients.topics(connection.id, Some(group));
    !topics.is_empty() && topics.iter().all(|topic| retaken.contains(topic))
}

/// Whether this node is a broker with `guards.lost_pulls` on.
pub(super) fn is_enabled(server: &Server) -> bool {
    let replica = server.leaders.own_group().and_then(|own| server.leaders.replica_of(own));
    replica.is_some_and(Local::forces_rebalances)
}

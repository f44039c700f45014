//! Finds the replicas of each broker group that are not active, and calls them directly. It needs
//! only the NameServer of their region.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use futures::future::join_all;
use proto::BrokerName;
use proto::admin::GroupStatus;
use proto::standby_rpc::standby_client::StandbyClient;
use proto::standby_rpc::standby_registry_client::StandbyRegistryClient;
use proto::standby_rpc::{
    GetStatusRequest, GetStatusResponse, ListRequest, ListResponse, RegisteredStandby, Standing,
};
use raftmq_admin::MAX_RESPONSE_BYTES;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::admin::session::Session;
use crate::admin::session::nodes::{self, Node};
use crate::failure::Failure;
use crate::output::Report;

/// For connecting to a replica and reading its status. One that is down must not delay a failover.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(4);
/// Of a failover or a switch, each of which waits for an election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(45);
const ROUTE_TIMEOUT: Duration = Duration::from_secs(10);
/// A replica's view of the other region's leader is a few seconds old.
const VIEW_WAIT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
pub(super) struct Selection {
    /// Only these broker groups, comma-separated [default: all].
    #[arg(short = 'b', long = "brokerName", value_delimiter = ',')]
    pub(super) brokers: Vec<BrokerName>,
}

/// The output of a command that moves broker groups to this region.
#[derive(Serialize)]
pub(super) struct Outcomes<'a, T> {
    pub(super) brokers: Vec<T>,
    pub(super) errors: &'a [&'a str],
}

/// A replica that has responded.
#[derive(Clone)]
pub(super) struct Replica {
    pub(super) node: Node,
    pub(super) client: StandbyClient<Channel>,
    pub(super) status: GetStatusResponse,
}

pub(super) struct Group {
    pub(super) name: String,
    /// The active region, as the NameServer knows it.
    pub(super) active: GroupStatus,
    /// Those that are registered as not active, the longest log first.
    pub(super) replicas: Vec<Replica>,
    /// Why the other registered ones are missing, by node id.
    pub(super) unreachable: BTreeMap<u64, String>,
}

impl Selection {
    pub(super) fn includes(&self, name: &str) -> bool {
        self.brokers.is_empty() || self.brokers.iter().any(|broker| broker.as_str() == name)
    }

    /// By name.
    pub(super) async fn groups(&self, session: &Session) -> Result<Vec<Group>> {
        let (listed, known) = tokio::join!(registered(session), session.broker_groups());
        let listed = listed?;
        let mut known: BTreeMap<_, _> =
            known?.into_iter().map(|group| (group.broker_name.clone(), group)).collect();
        if let Some(unknown) = self.brokers.iter().find(|name| !known.contains_key(name.as_str())) {
            bail!(Failure::Rejected(format!("{} knows no broker {unknown}", session.address())));
        }
        known.retain(|name, _| self.includes(name));
        if known.is_empty() {
            bail!(Failure::NotDone(format!("no broker is registered at {}", session.address())));
        }
        let groups =
            known.into_iter().map(|(name, active)| Group::reach(session, name, active, &listed));
        Ok(join_all(groups).await)
    }
}

pub(super) async fn registered(session: &Session) -> Result<Vec<RegisteredStandby>, Failure> {
    Ok(registry(session).await?.standbys)
}

/// The NameServer's list of standbys, and of the broker groups that lack one.
pub(super) async fn registry(session: &Session) -> Result<ListResponse, Failure> {
    let call = session.read_service(ListRequest::default(), |channel, request| async move {
        let listed = StandbyRegistryClient::new(channel).list(request).await;
        listed.map_err(|status| match status.code() {
            Code::Unimplemented => {
                Status::failed_precondition("it is a broker; give -n a NameServer")
            }
            _ => status,
        })
    });
    call.await
}

impl Replica {
    pub(super) async fn reach(session: &Session, node: Node) -> Result<Replica> {
        let reaching = async {
            let channel = node.dial(&session.operator).await?;
            let mut client =
                StandbyClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
            let status =
                client.get_status(session.operator.request(GetStatusRequest::default())).await;
            let status =
                status.map_err(|status| Failure::of_status(&status, &node.address).for_read())?;
            anyhow::Ok((client, status.into_inner()))
        };
        let Ok(reached) = timeout(STATUS_TIMEOUT, reaching).await else {
            bail!(Failure::NotDone(format!("{} does not respond", node.address)));
        };
        let (client, status) = reached?;
        Ok(Replica { node, client, status })
    }

    pub(super) fn standing(&self) -> Standing {
        self.status.replica.as_ref().map(proto::standby_rpc::Replica::standing).unwrap_or_default()
    }

    pub(super) fn last(&self) -> Option<(u64, u64)> {
        self.status.replica.as_ref()?.last.map(|id| (id.term, id.index))
    }

    /// Makes a call, and repeats it briefly while the replica refuses because of a leader that it
    /// sees or misses in the other region.
    pub(super) async fn call<T, F>(
        &self,
        call: impl Fn(StandbyClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + VIEW_WAIT;
        loop {
            match call(self.client.clone()).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) if status.code() == Code::Aborted && Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                Err(status) => return Err(self.failure(&status)),
            }
        }
    }

    /// The failure of a call to this replica, whose own refusals say whether to repeat it.
    pub(super) fn failure(&self, status: &Status) -> Failure {
        let text = format!("{}: {}", self.node.broker, status.message());
        let is_own = std::error::Error::source(status).is_none();
        match status.code() {
            Code::Aborted | Code::FailedPrecondition => Failure::Rejected(text),
            Code::Unavailable if is_own => Failure::NotDone(text),
            _ => Failure::of_status(status, &self.node.address),
        }
    }
}

impl Group {
    async fn reach(
        session: &Session,
        name: String,
        active: GroupStatus,
        listed: &[RegisteredStandby],
    ) -> Group {
        let own = listed.iter().filter(|standby| standby.broker_name == name);
        let replies = own.map(async |standby| {
            let reached = Replica::reach(session, Node::of_standby(listed, standby)).await;
            (standby.node_id, reached)
        });
        let replies = join_all(replies).await;
        let mut group = Group { name, active, replicas: Vec::new(), unreachable: BTreeMap::new() };
        for (id, reply) in replies {
            match reply {
                Ok(replica) => group.replicas.push(replica),
                Err(error) => {
                    group.unreachable.insert(id, format!("node {id}: {error:#}"));
                }
            }
        }
        group.replicas.sort_by_key(|replica| std::cmp::Reverse(replica.last()));
        group
    }

    pub(super) fn why_unreachable(&self) -> String {
        self.unreachable.values().cloned().collect::<Vec<_>>().join("; ")
    }

    /// Whether standbys are registered here, and none responds.
    pub(super) fn are_standbys_down(&self) -> bool {
        self.replicas.is_empty() && !self.unreachable.is_empty()
    }

    pub(super) fn is_active_member(&self, node_id: u64) -> bool {
        self.active.members.iter().any(|member| member.node_id == node_id)
    }

    pub(super) fn leader(&self) -> Option<Node> {
        nodes::nodes(&self.active).find(|node| node.leads)
    }

    pub(super) fn superseded(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.standing() == Standing::Superseded)
    }

    /// The replica to ask for a failover or a switch. `None` if the group is active in this region.
    ///
    /// # Errors
    /// It has no usable replica here.
    pub(super) fn standby(&self) -> Result<Option<&Replica>, Failure> {
        let name = &self.name;
        if let Some(standby) =
            self.replicas.iter().find(|replica| replica.standing() != Standing::Superseded)
        {
            return Ok(Some(standby));
        }
        // A standby that missed the failover is superseded, although its region is active.
        if !self.superseded().all(|replica| self.is_active_member(replica.node.node_id)) {
            return Err(Failure::Rejected(format!(
                "{name}: a failover has superseded this region; run rejoinStandby first"
            )));
        }
        // One that was down during the failover stays listed until its registration expires.
        if !self.unreachable.keys().all(|id| self.is_active_member(*id)) {
            return Err(Failure::NotDone(format!("{name}: {}", self.why_unreachable())));
        }
        match self.leader() {
            Some(_) => Ok(None),
            None => Err(Failure::NotDone(format!(
                "{name} has no leader, and no standby is registered here; start its replicas, or use promoteStandby"
            ))),
        }
    }
}

/// A request for a change that waits for an election.
pub(super) fn change_request<T>(session: &Session, message: T) -> Request<T> {
    let mut request = session.operator.request_without_timeout(message);
    request.set_timeout(CHANGE_TIMEOUT);
    request
}

/// The results of the checks before a change, or one failure that has every cause.
pub(super) fn all_or_none<T>(checks: Vec<Result<T, Failure>>) -> Result<Vec<T>, Failure> {
    let failures: Vec<&Failure> = checks.iter().filter_map(|check| check.as_ref().err()).collect();
    if failures.is_empty() {
        return Ok(checks.into_iter().flatten().collect());
    }
    let causes: Vec<&str> = failures.iter().map(|failure| failure.reason()).collect();
    let mut text = format!("nothing was changed. {}", causes.join(". "));
    if failures.len() < checks.len() {
        text += ". With -b, the other broker groups go ahead alone";
    }
    let is_rejected = failures.iter().any(|failure| matches!(failure, Failure::Rejected(_)));
    if is_rejected { Err(Failure::Rejected(text)) } else { Err(Failure::NotDone(text)) }
}

/// Fails the command if a change did not go through for every broker group.
pub(super) fn with_failures(report: Report, failures: &[&str]) -> Report {
    if failures.is_empty() {
        return report;
    }
    report.not_done(format!("{}. The command can be repeated", failures.join(". ")))
}

/// It names the NameServer, because `-n` may list those of both regions.
pub(super) fn already_active(session: &Session, broker: &str) -> String {
    format!("{broker} is already active in the region of {}", session.address())
}

/// Waits briefly until the NameServer routes to the region of these leaders, by broker name.
pub(super) async fn await_routes(session: &Session, leaders: &[(&str, u64)]) {
    let is_routed = |group: &GroupStatus, (name, leader): &(&str, u64)| {
        let is_voter =
            |id: u64| group.members.iter().any(|member| member.node_id == id && member.voter);
        group.broker_name == *name && is_voter(*leader) && is_voter(group.leader_id)
    };
    let waiting = async {
        loop {
            let groups = session.broker_groups().await.unwrap_or_default();
            if leaders.iter().all(|leader| groups.iter().any(|group| is_routed(group, leader))) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(ROUTE_TIMEOUT, waiting).await.is_err() {
        crate::terminal::warn("the NameServer does not route to every new leader yet");
    }
}

//! Joining an existing group: the node queries members until the leader admits it, stores the group
//! id, and repeats its request until it is added.
//!
//! Only a leader just confirmed by a quorum admits a node. A lagging member might not know that
//! this id belongs to a voter, and a node that lost its data must not vote.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proto::raft_rpc as rpc;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::adoption::Adoption;
use crate::membership::change::join_handler::JoinAs;
use crate::network::auth::{self, Credentials, Method};
use crate::network::convert::to_group_id;
use crate::network::links::Links;
use crate::replica::fatal::FatalError;
use crate::replica::local::LocalNode;
use crate::{GroupId, NodeId, Refusal};

/// Pause between rounds of join requests.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of one join request, during which the leader contacts a quorum. It may be in another region.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between log lines of a waiting node.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Joins this node to the group of its seeds.
pub(crate) struct Joiner {
    pub(crate) client: JoinClient,
    pub(crate) adoption: Arc<Adoption>,
    pub(crate) failure: FatalError,
}

/// Sends join requests.
pub(crate) struct JoinClient {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) links: Arc<Links>,
    pub(crate) credentials: Credentials,
    /// Raft addresses of members.
    pub(crate) seeds: Vec<String>,
    pub(crate) segment_size: u64,
    pub(crate) join_as: JoinAs,
    /// Raft addresses in this node's own region. It cannot be a standby of a leader there.
    pub(crate) region_peers: Vec<String>,
}

/// The result of one round of join requests.
pub(super) enum JoinOutcome {
    Admitted(GroupId, NodeId),
    Refused(Refusal),
    /// No member could decide; holds the reason for each.
    Undecided(String),
}

/// One member's response.
enum JoinReply {
    Admitted(GroupId, NodeId),
    Refused(Refusal),
    /// Try these members instead.
    Redirect(Vec<String>),
}

impl Joiner {
    /// Returns once this node is admitted to a group; `None` if it was refused, which is reported
    /// as fatal.
    pub(crate) async fn find_group(&self) -> Option<GroupId> {
        let mut last_logged = None;
        loop {
            if let Some(group) = self.client.local.group.get() {
                return Some(*group);
            }
            match self.client.try_members().await {
                JoinOutcome::Admitted(group, _) => match self.adoption.join(group) {
                    Ok(()) => tracing::info!(%group, "found the group to join"),
                    Err(error) => {
                        self.failure.report(error);
                        return None;
                    }
                },
                JoinOutcome::Refused(refusal) => {
                    self.failure.report(refusal.into());
                    return None;
                }
                JoinOutcome::Undecided(reason) => {
                    log_periodically(&mut last_logged, || {
                        tracing::info!(join = self.client.seeds.join(","), %reason, "looking for the group's leader");
                    });
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Returns once this node was added, or was refused, which is reported as fatal. Meanwhile its
    /// requests keep it on the leader's list of waiting nodes.
    pub(crate) async fn wait(&self) {
        let mut last_logged = None;
        // A vote is not enough: without an entry, it knows no member to learn of its removal from.
        let is_added = || self.client.local.marks().last.is_some();
        while !is_added() {
            if let JoinOutcome::Refused(refusal) = self.client.try_members().await
                && !is_added()
            {
                return self.failure.report(refusal.into());
            }
            sleep(RETRY_INTERVAL).await;
            if is_added() {
                break;
            }
            log_periodically(&mut last_logged, || {
                let LocalNode { node, broker_name, raft_addr, .. } = &*self.client.local;
                tracing::info!(%node, %raft_addr, "waiting to be added: mqadmin addLearner -b {broker_name} -i {node}");
            });
        }
        tracing::info!(node = %self.client.local.node, "added to the group");
    }
}

impl JoinClient {
    /// Tries the seeds and the members that they redirect to, until one decides.
    pub(super) async fn try_members(&self) -> JoinOutcome {
        let mut queue: VecDeque<String> = self.seeds.iter().cloned().collect();
        // A predecessor at this node's address may still be a member.
        let mut tried = BTreeSet::from([self.local.raft_addr.clone()]);
        let mut reasons = Vec::new();
        while let Some(addr) = queue.pop_front() {
            if !tried.insert(addr.clone()) {
                continue;
            }
            match timeout(REQUEST_TIMEOUT, self.try_member(&addr)).await {
                Ok(Ok(JoinReply::Admitted(group, node))) => {
                    return JoinOutcome::Admitted(group, node);
                }
                Ok(Ok(JoinReply::Refused(refusal))) => return JoinOutcome::Refused(refusal),
                Ok(Ok(JoinReply::Redirect(others))) => {
                    reasons.push(format!("{addr} is not the leader"));
                    // The leader is listed first.
                    others.into_iter().rev().for_each(|addr| queue.push_front(addr));
                }
                Ok(Err(status)) => {
                    let mismatch = auth::mismatch(&status).map(|mismatch| mismatch.to_string());
                    let why = mismatch.unwrap_or_else(|| status.message().to_owned());
                    reasons.push(format!("{addr}: {why}"));
                }
                Err(_) => reasons.push(format!("{addr} does not respond")),
            }
        }
        if reasons.is_empty() {
            reasons.push("no member to ask".to_owned());
        }
        JoinOutcome::Undecided(reasons.join("; "))
    }

    async fn try_member(&self, addr: &str) -> Result<JoinReply, tonic::Status> {
        let link = self.links.to_address(addr);
        let wrong_secret = || Refusal::WrongSecretToJoin { addr: addr.to_owned() };
        // An old leader must not get the request, since it may add this node at once.
        match link.check_release().await {
            Err(status) if is_auth_error(status.code()) => {
                return Ok(JoinReply::Refused(wrong_secret()));
            }
            checked => checked?,
        }

        let nonce = auth::nonce();
        let mut from = self.local.introduction();
        let mut join_as = self.join_as;
        if self.region_peers.iter().any(|peer| peer == addr) {
            // The leader would refuse a learner whose id was used before.
            from.node_id = NodeId::UNASSIGNED.0;
            join_as = JoinAs::Learner;
        }

        let message = rpc::JoinRequest {
            from: Some(from),
            nonce: bytes::Bytes::copy_from_slice(&nonce),
            segment_size: self.segment_size,
        };
        let result = match join_as {
            JoinAs::Learner => link.control().join(link.request(Method::Join, message)).await,
            JoinAs::Standby => {
                link.regions().join(link.request(Method::JoinAsStandby, message)).await
            }
        };
        let response = match result {
            Ok(response) => response.into_inner(),
            Err(status) if is_auth_error(status.code()) => {
                return Ok(JoinReply::Refused(wrong_secret()));
            }
            Err(status) => return Err(status),
        };
        if !self.credentials.is_valid_token(NodeId(response.node_id), &nonce, &response.proof) {
            return Ok(JoinReply::Refused(wrong_secret()));
        }
        if !response.refused.is_empty() {
            let addr = addr.to_owned();
            let reason = response.refused;
            return Ok(JoinReply::Refused(Refusal::MustNotJoin { addr, reason }));
        }
        if let Some(group) = to_group_id(&response.group_id) {
            let assigned = response.members.first().map(|peer| NodeId(peer.node_id));
            return Ok(JoinReply::Admitted(group, assigned.unwrap_or(self.local.node)));
        }
        Ok(JoinReply::Redirect(response.members.into_iter().map(|peer| peer.raft_addr).collect()))
    }
}

fn is_auth_error(code: Code) -> bool {
    matches!(code, Code::Unauthenticated | Code::PermissionDenied)
}

/// Calls `log` at most once per log interval.
pub(crate) fn log_periodically(last_logged: &mut Option<Instant>, log: impl FnOnce()) {
    let now = Instant::now();
    if last_logged.is_none_or(|at| now >= at + LOG_INTERVAL) {
        *last_logged = Some(now);
        log();
    }
}

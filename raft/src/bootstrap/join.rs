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
use super::decision::Holding;
use crate::failure::Failure;
use crate::local::{self, Local};
use crate::network::auth::{self, Credentials, Method};
use crate::network::links::Links;
use crate::{GroupId, NodeId, Refusal};

/// Pause between rounds of join requests.
const RETRY: Duration = Duration::from_millis(500);
/// Timeout of one join request, during which the leader contacts a quorum.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between log lines of a waiting node.
const SAY_EVERY: Duration = Duration::from_secs(10);

/// Joins this node to the group of its seeds.
pub(crate) struct Joining {
    pub(crate) local: Arc<Local>,
    pub(crate) links: Arc<Links>,
    pub(crate) credentials: Credentials,
    pub(crate) adoption: Arc<Adoption>,
    pub(crate) failure: Failure,
    /// Raft addresses of members.
    pub(crate) seeds: Vec<String>,
    pub(crate) segment_size: u64,
}

/// The result of one round of join requests.
enum Asked {
    Welcome(GroupId),
    Refused(Refusal),
    /// No member could decide; holds the reason for the last one tried.
    Nobody(String),
}

/// One member's response.
enum Answer {
    Welcome(GroupId),
    Refused(Refusal),
    /// Try these members instead.
    Others(Vec<String>),
}

impl Joining {
    /// Returns once this node is admitted to a group; `None` if it was refused, which is reported
    /// as fatal.
    pub(crate) async fn find_group(&self) -> Option<GroupId> {
        let mut said = None;
        loop {
            if let Some(group) = self.local.group.get() {
                return Some(*group);
            }
            match self.ask().await {
                Asked::Welcome(group) => match self.adoption.join(group) {
                    Ok(()) => tracing::info!(%group, "found the group to join"),
                    Err(error) => {
                        self.failure.report(error);
                        return None;
                    }
                },
                Asked::Refused(refusal) => {
                    self.failure.report(refusal.into());
                    return None;
                }
                Asked::Nobody(reason) => {
                    say(&mut said, || {
                        tracing::info!(join = self.seeds.join(","), %reason, "looking for the group's leader");
                    });
                    sleep(RETRY).await;
                }
            }
        }
    }

    /// Returns once this node was added, or was refused, which is reported as fatal. Meanwhile its
    /// requests keep it on the leader's list of waiting nodes.
    pub(crate) async fn wait(&self) {
        let mut said = None;
        while !matches!(self.local.holding(), Holding::Formed(_)) {
            if let Asked::Refused(refusal) = self.ask().await {
                return self.failure.report(refusal.into());
            }
            say(&mut said, || {
                let Local { node, broker_name, raft_addr, .. } = &*self.local;
                tracing::info!(%node, %raft_addr, "waiting to be added: mqadmin addLearner -b {broker_name} -i {node}");
            });
            sleep(RETRY).await;
        }
        tracing::info!(node = %self.local.node, "added to the group");
    }

    /// Tries the seeds and the members that they redirect to, until one decides.
    async fn ask(&self) -> Asked {
        let mut to_ask: VecDeque<String> = self.seeds.iter().cloned().collect();
        let mut asked = BTreeSet::new();
        let mut reason = "no member to ask".to_owned();
        while let Some(addr) = to_ask.pop_front() {
            if !asked.insert(addr.clone()) {
                continue;
            }
            match timeout(ASK_TIMEOUT, self.ask_one(&addr)).await {
                Ok(Ok(Answer::Welcome(group))) => return Asked::Welcome(group),
                Ok(Ok(Answer::Refused(refusal))) => return Asked::Refused(refusal),
                Ok(Ok(Answer::Others(others))) => {
                    reason = format!("{addr} is not the leader");
                    // The leader is listed first.
                    others.into_iter().rev().for_each(|addr| to_ask.push_front(addr));
                }
                Ok(Err(status)) => {
                    let mismatch = auth::mismatch(&status).map(|mismatch| mismatch.to_string());
                    let why = mismatch.unwrap_or_else(|| status.message().to_owned());
                    reason = format!("{addr}: {why}");
                }
                Err(_) => reason = format!("{addr} does not respond"),
            }
        }
        Asked::Nobody(reason)
    }

    async fn ask_one(&self, addr: &str) -> Result<Answer, tonic::Status> {
        let link = self.links.anybody(addr);
        let nonce = auth::nonce();
        let message = rpc::JoinRequest {
            from: Some(self.local.introduction()),
            nonce: bytes::Bytes::copy_from_slice(&nonce),
            segment_size: self.segment_size,
        };
        let wrong_secret = || Refusal::WrongSecretToJoin { addr: addr.to_owned() };
        let request = link.request(Method::Join, message);
        let answer = match link.control().join(request).await {
            Ok(answer) => answer.into_inner(),
            Err(status) if is_secret(status.code()) => return Ok(Answer::Refused(wrong_secret())),
            Err(status) => return Err(status),
        };
        if !self.credentials.is_proof(NodeId(answer.node_id), &nonce, &answer.proof) {
            return Ok(Answer::Refused(wrong_secret()));
        }
        if !answer.refused.is_empty() {
            let (addr, reason) = (addr.to_owned(), answer.refused);
            return Ok(Answer::Refused(Refusal::MustNotJoin { addr, reason }));
        }
        if let Some(group) = local::group_id(&answer.group_id) {
            return Ok(Answer::Welcome(group));
        }
        Ok(Answer::Others(answer.members.into_iter().map(|peer| peer.raft_addr).collect()))
    }
}

fn is_secret(code: Code) -> bool {
    matches!(code, Code::Unauthenticated | Code::PermissionDenied)
}

/// Calls `what` at most once per log interval.
fn say(said: &mut Option<Instant>, what: impl FnOnce()) {
    let now = Instant::now();
    if said.is_none_or(|at| now >= at + SAY_EVERY) {
        *said = Some(now);
        what();
    }
}

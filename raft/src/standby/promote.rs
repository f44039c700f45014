//! Failover: makes the standbys the voters of a new history, while they run.
//!
//! The standby with the longest log does it:
//!
//! 1. It fences the standbys, so that they take no more entries from the old leader.
//! 2. It wins the votes of a majority of them, in the next epoch.
//! 3. It appends the application's commands and the new membership to its own log.
//! 4. It is a voter now, and starts an ordinary election, whose leader commits both entries.
//!
//! Until step 3 nothing but votes has changed, and a repetition starts again. From then on Raft
//! completes it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use commitlog::position::{LogId, LogIndex, LogOffset};
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::entry::{RaftEntry as _, RaftPayload as _};
use openraft::raft::AppendEntriesRequest;
use proto::internal::standby::{epoch_of, first_term};
use proto::raft_rpc as rpc;
use proto::standby_rpc::{PromoteRequest, PromoteResponse, Promotion, Replica, Standing};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::describe::{self, rank};
use super::exchange::exchange_once;
use super::standing::promoter_id;
use super::supersede::fence;
use crate::NodeId;
use crate::blocking::run_blocking_log;
use crate::consensus::types::{Batch, EntryPayload, LogEntry, RaftVote, to_raft};
use crate::membership::{Membership, regions};
use crate::network::auth::Method;
use crate::network::convert;
use crate::network::links::Link;
use crate::proposal::batch;
use crate::replica::handles::Consensus;
use crate::replica::shared::Shared;

/// Of a request to another standby, which syncs its vote.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a failover or a switch waits for its leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn stopped<E>(_error: E) -> Status {
    Status::unavailable("the node is stopping")
}

pub(super) fn superseded() -> Status {
    Status::failed_precondition(
        "a failover has superseded this replica; make it a standby with mqadmin rejoinStandby",
    )
}

/// Returns the leader, once this node is active and its region has one.
pub(super) async fn await_leader(shared: &Shared) -> Result<u64, Status> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    while Instant::now() < deadline {
        let view = describe::view(shared);
        let leads = view.active.iter().any(|it| it.node_id == view.leader_id && it.voter);
        if leads && shared.local.regions.standing() == Standing::Active {
            return Ok(view.leader_id);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Status::unavailable(format!(
        "this region has no leader after {} s; start a majority of its replicas",
        LEADER_TIMEOUT.as_secs()
    )))
}

/// `commands` become the first entry of the new history.
pub(super) async fn promote(
    shared: Shared,
    request: PromoteRequest,
    commands: Vec<Vec<Bytes>>,
) -> Result<PromoteResponse, Status> {
    let consensus = shared.consensus.get().ok_or_else(|| Status::unavailable("not open yet"))?;
    let mut response = PromoteResponse::default();
    let deciding = shared.reports.deciding.lock().await;
    match shared.local.regions.standing() {
        Standing::Active => {}
        Standing::Superseded => return Err(superseded()),
        _ => {
            let attempt = Attempt::survey(&shared, consensus).await;
            let longer = match attempt.check(request.force)? {
                None if !request.dry_run => attempt.run(&commands).await?,
                longer => longer,
            };
            response.longer_node_id = longer.map_or(0, |node| node.0);
        }
    }
    drop(deciding);
    if !request.dry_run && response.longer_node_id == 0 {
        response.leader_id = await_leader(&shared).await?;
    }
    Ok(response)
}

/// The last entry that the new history has of the old one.
#[derive(Debug, Clone, Copy)]
struct Base {
    log_id: LogId,
    stamp: u64,
    end: LogOffset,
}

struct Attempt<'a> {
    shared: &'a Shared,
    consensus: &'a Consensus,
    own: Replica,
    /// The other standbys, with the reports of those that respond.
    peers: BTreeMap<NodeId, (Link, Option<Replica>)>,
}

impl<'a> Attempt<'a> {
    async fn survey(shared: &'a Shared, consensus: &'a Consensus) -> Attempt<'a> {
        let membership = current_membership(consensus);
        let others =
            regions::standbys(&membership).into_iter().filter(|id| *id != shared.local.node);
        let peers = others.map(async |node| {
            let addr = &membership.get_node(&node.0).expect("it is a member").raft_addr;
            let report = exchange_once(shared, addr).await.filter(|it| it.node_id == node.0);
            (node, (shared.links.to(node, addr), report))
        });
        let peers = join_all(peers).await.into_iter().collect();
        Attempt { shared, consensus, own: describe::replica(shared), peers }
    }

    fn reports(&self) -> impl Iterator<Item = &Replica> {
        self.peers.values().filter_map(|(_, report)| report.as_ref()).chain([&self.own])
    }

    fn majority(&self) -> usize {
        let standbys = self.peers.len() + 1;
        standbys / 2 + 1
    }

    /// Returns the standby that must do it instead of this one, if there is one.
    fn check(&self, force: bool) -> Result<Option<NodeId>, Status> {
        // An earlier attempt has got as far as its membership.
        if let Some(voter) = self.reports().find(|it| it.standing() == Standing::Active) {
            return Ok(Some(NodeId(voter.node_id)));
        }
        let has_begun = self.reports().any(|it| it.standing() == Standing::Promoting);
        if let Some(witness) = self.reports().find(|it| it.sees_leader && !force && !has_begun) {
            return Err(Status::aborted(format!(
                "node {} is in contact with a leader in the other region. Use switchToStandby, \
                 which loses nothing, or --force",
                witness.node_id
            )));
        }
        let can_vote = |it: &&Replica| !it.is_suspect && it.standing() != Standing::Superseded;
        let fit: Vec<&Replica> = self.reports().filter(can_vote).collect();
        if fit.len() < self.majority() {
            return Err(self.no_majority(&fit));
        }
        let complete = fit.iter().filter(|it| it.is_complete);
        // Among equal logs this node comes last, and so wins.
        match complete.max_by_key(|it| rank(it.last)) {
            Some(longest) => {
                Ok(Some(NodeId(longest.node_id)).filter(|it| *it != self.shared.local.node))
            }
            None => Err(Status::failed_precondition(
                "no standby has a whole copy yet; restore a backup instead (docs/operations/restore.md)",
            )),
        }
    }

    fn no_majority(&self, fit: &[&Replica]) -> Status {
        let down = self.peers.iter().filter(|(_, (_, report))| report.is_none());
        let down =
            down.map(|(node, (link, _))| format!("node {node} at {} does not respond", link.addr));
        let unfit = self.reports().filter(|it| fit.iter().all(|fit| fit.node_id != it.node_id));
        let unfit =
            unfit.map(|it| format!("node {} may have lost entries, and does not vote", it.node_id));
        Status::failed_precondition(format!(
            "a failover needs {} of the {} standbys: {}",
            self.majority(),
            self.peers.len() + 1,
            down.chain(unfit).collect::<Vec<_>>().join("; ")
        ))
    }

    fn links(&self) -> impl Iterator<Item = &Link> {
        self.peers.values().filter(|(_, report)| report.is_some()).map(|(link, _)| link)
    }

    /// Returns a standby whose log has turned out to be longer.
    async fn run(&self, commands: &[Vec<Bytes>]) -> Result<Option<NodeId>, Status> {
        let fenced = first_term(self.shared.local.regions.epoch() + 1);
        self.fence(fenced).await?;
        // Each entry has a term of its own: the state machine recognises a restore by a membership
        // that opens a term.
        let batch_term = self.reports().map(|it| it.term).fold(fenced, u64::max) + 1;
        let term = batch_term + 1;
        for term in [batch_term, term] {
            if let Some(longer) = self.win(term).await? {
                return Ok(Some(longer));
            }
        }
        let base = self.base(epoch_of(fenced)).await?;
        self.append(base, term, commands).await?;
        tracing::warn!(base = %base.log_id, term, "failover: the standbys begin a new history");
        let mut position = self.shared.local.regions.position();
        let active = position.wait_for(|it| it.standing == Standing::Active);
        drop(timeout(REQUEST_TIMEOUT, active).await);
        self.consensus.raft.trigger().elect(false).await.map_err(stopped)?;
        Ok(None)
    }

    async fn fence(&self, term: u64) -> Result<(), Status> {
        drop(self.consensus.raft.append_entries(fence(term)).await.map_err(stopped)?);
        let requests = self.links().map(async |link| {
            let message = convert::append_request(fence(term), self.shared.local.boot_id);
            let mut client = link.control();
            // A vote fences too, so a failure here needs no handling.
            drop(
                timeout(
                    REQUEST_TIMEOUT,
                    client.heartbeat(link.request(Method::Heartbeat, message)),
                )
                .await,
            );
        });
        join_all(requests).await;
        Ok(())
    }

    /// Collects a majority for `term`, unless a standby with a whole copy has a longer log.
    async fn win(&self, term: u64) -> Result<Option<NodeId>, Status> {
        let log = &self.consensus.log;
        let message = rpc::VoteRequest {
            vote: Some(convert::vote(&RaftVote::new(term, promoter_id(self.shared.local.node)))),
            last_log_id: log.last().map(|id| convert::log_id(&to_raft(id))),
            leadership_transfer: true,
        };
        let own = convert::to_vote_request(message, log.vote()).expect("it has a vote");
        let has_own_vote = self.consensus.raft.vote(own).await.map_err(stopped)?.vote_granted;
        let requests = self.links().map(async |link| {
            let mut client = link.control();
            let response =
                timeout(REQUEST_TIMEOUT, client.vote(link.request(Method::Vote, message)));
            Some((link.node, response.await.ok()?.ok()?.into_inner()))
        });
        let responses: Vec<_> = join_all(requests).await.into_iter().flatten().collect();
        let is_complete =
            |node: NodeId| self.reports().any(|it| it.node_id == node.0 && it.is_complete);
        let longer = responses.iter().find(|(node, response)| {
            is_complete(*node) && rank(response.last_log_id) > rank(message.last_log_id)
        });
        if let Some((node, _)) = longer {
            return Ok(Some(*node));
        }
        let granted = responses.iter().filter(|(_, response)| response.granted).count();
        if !has_own_vote || granted + 1 < self.majority() {
            return Err(Status::unavailable(
                "a majority of the standbys did not vote: one has stopped, or another failover is \
                 in progress; repeat the command",
            ));
        }
        Ok(None)
    }

    /// The last entry before `epoch`. A crash may have left the first entry of an earlier attempt.
    async fn base(&self, epoch: u64) -> Result<Base, Status> {
        let last = self.consensus.log.last().expect("a whole copy has entries");
        let index = LogIndex(last.index.0 - u64::from(epoch_of(last.term.0) >= epoch));
        let log = self.consensus.receiver.log.clone();
        let end = log.state().end;
        match run_blocking_log(move || log.reader().entry_info(index)).await {
            Ok(Some(entry)) => {
                Ok(Base { log_id: entry.log_id, stamp: entry.stamp, end: entry.end })
            }
            // A snapshot has just replaced the log.
            Ok(None) | Err(commitlog::Error::Purged { .. }) if index == last.index => {
                Ok(Base { log_id: last, stamp: self.consensus.log.last_stamp(), end })
            }
            Ok(None) => Err(Status::data_loss("the log lacks its last entry")),
            Err(error) => Err(Status::data_loss(error.to_string())),
        }
    }

    /// The commands come first, so that no log has the membership without them.
    async fn append(&self, base: Base, term: u64, commands: &[Vec<Bytes>]) -> Result<(), Status> {
        let mut promotion = Promotion::default();
        promotion.term = term;
        promotion.base = Some(convert::log_id(&to_raft(base.log_id)));
        promotion.base_end = base.end.0;
        promotion.base_stamp_ms = base.stamp;
        let members = regions::promoted(&current_membership(self.consensus), promotion);

        let body = batch::encode(commands.iter().map(Vec::as_slice));
        let batch = Batch { stamp: base.stamp, body_crc: crc32fast::hash(&body), body };
        let entry = |term, distance, payload| LogEntry {
            stamp: base.stamp,
            ..LogEntry::new(to_raft(LogId::new(term, base.log_id.index.0 + distance)), payload)
        };
        let request = AppendEntriesRequest {
            vote: RaftVote::new_committed(term, promoter_id(self.shared.local.node)),
            prev_log_id: Some(to_raft(base.log_id)),
            entries: vec![
                entry(term - 1, 1, EntryPayload::Batch(batch)),
                entry(term, 2, EntryPayload::Blank.with_membership(members)),
            ],
            leader_commit: None,
        };
        let appended = self.consensus.raft.append_entries(request).await.map_err(stopped)?;
        appended
            .map(drop)
            .map_err(|_| Status::unavailable("another failover is in progress; repeat the command"))
    }
}

fn current_membership(consensus: &Consensus) -> Membership {
    consensus.raft.server_metrics().borrow_watched().membership_config.membership().clone()
}

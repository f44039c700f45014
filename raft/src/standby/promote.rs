//! Failover: a region begins a new history, while its replicas run. Calling a failover off is the
//! same, in the other region.
//!
//! The replica with the longest log does it:
//!
//! 1. It fences its region, which then takes no more entries from the old leader.
//! 2. It wins the votes of a majority there, in a new epoch.
//! 3. It appends the application's commands and the new membership to its own log.
//! 4. It is a voter now, and starts an ordinary election, whose leader commits both entries.
//!
//! Until step 3 nothing but votes has changed, and a repetition starts again. From then on Raft
//! completes it.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use commitlog::position::LogId;
use futures::future::join_all;
use openraft::entry::{RaftEntry as _, RaftPayload as _};
use openraft::raft::AppendEntriesRequest;
use proto::standby::{epoch_of, first_term};
use proto::standby_rpc::{PromoteRequest, PromoteResponse, Promotion, Standing};
use proto::{Timestamp, raft_rpc as rpc};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::describe::{self, rank};
use super::lineage::{self, HistoryId, epoch_for};
use super::precedence::prevails;
use super::reports::Heard;
use super::standing::promoter_id;
use super::supersede::{self, fence};
use super::survey::{Goal, Survey, Verdict};
use crate::NodeId;
use crate::blocking::run_blocking_log;
use crate::consensus::types::{Batch, EntryPayload, LogEntry, RaftVote, to_raft};
use crate::membership::regions;
use crate::network::auth::Method;
use crate::network::convert;
use crate::network::links::Link;
use crate::proposal::batch;
use crate::replica::handles::Consensus;
use crate::replica::shared::Shared;

/// The timeout of a request to another standby, which syncs its vote.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a failover or a switch waits for its leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often a replica looks for a higher history that its region must resume above.
const CHALLENGE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn stopped<E>(_error: E) -> Status {
    Status::unavailable("the node is stopping")
}

/// Returns the leader, once this node is active and its region has one.
pub(super) async fn await_leader(shared: &Shared) -> Result<u64, Status> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    while Instant::now() < deadline {
        let view = describe::view(shared);
        let leads =
            view.active.iter().any(|member| member.node_id == view.leader_id && member.voter);
        if leads && shared.local.regions.standing() == Standing::Active {
            return Ok(view.leader_id);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Status::unavailable(format!(
        "this region has no leader after {} s; run promoteStandby, which needs a majority of its \
         replicas",
        LEADER_TIMEOUT.as_secs()
    )))
}

/// `commands` become the first entry of the new history.
pub(super) async fn promote(
    shared: Shared,
    goal: Goal,
    request: PromoteRequest,
    commands: Vec<Vec<Bytes>>,
) -> Result<PromoteResponse, Status> {
    let consensus = shared.consensus.get().ok_or_else(|| Status::unavailable("not open yet"))?;
    // The survey comes before the lock, so that this node can react to what it learns.
    let survey = Survey::take(&shared, consensus).await?;
    let deciding = shared.reports.deciding.lock().await;

    let attempt = Attempt { shared: &shared, consensus, survey };
    let mut verdict = if attempt.is_outdated() {
        Verdict::Redirect(shared.local.node)
    } else {
        attempt.survey.verdict(&shared, goal, request.force)?
    };
    if verdict == Verdict::Begin && !request.dry_run {
        verdict = attempt.run(goal, &commands).await?;
    }
    drop(deciding);

    let mut response = PromoteResponse::default();
    match verdict {
        Verdict::Leads(leader) => response.leader_id = leader.0,
        Verdict::Redirect(node) => response.longer_node_id = node.0,
        _ if request.dry_run => {}
        Verdict::AwaitElection | Verdict::Begin => {
            response.leader_id = await_leader(&shared).await?;
        }
    }
    Ok(response)
}

/// Resumes this node's region whenever a higher history appears that must give way to it. Runs
/// until dropped.
pub(super) async fn keep_serving(shared: &Shared, commands: &[Vec<Bytes>]) {
    loop {
        sleep(CHALLENGE_INTERVAL).await;
        let challenger = shared.reports.known().challenger.take();
        let Some(challenger) = challenger.filter(Heard::is_recent) else { continue };

        let regions = &shared.local.regions;
        // No leader will come if an attempt was interrupted, or lagging voters have given way.
        let is_leaderless = regions.standing() == Standing::Promoting
            || shared.reports.known().uptime.stands_still();
        let is_responsible =
            shared.local.leads_quorum() || is_leaderless && !regions.is_standby(shared.local.node);

        // Only applied entries prove that this region has served.
        let is_certain = shared
            .consensus
            .get()
            .is_some_and(|consensus| describe::unapplied_until(shared, consensus) == 0);
        let still_prevails = is_certain && prevails(&describe::own_view(shared), &challenger.value);
        if !is_responsible || !still_prevails || regions.is_superseded() {
            continue;
        }

        tracing::warn!(
            "calling off a failover: this region was resumed or restored later, or the promoted one was stopped unused"
        );
        let request = PromoteRequest::default();
        if let Err(status) = promote(shared.clone(), Goal::Resume, request, commands.to_vec()).await
        {
            tracing::warn!(error = status.message(), "failed to call off the failover; retrying");
            sleep(REQUEST_TIMEOUT).await;
        }
    }
}

/// The result of a round of votes.
enum Ballot {
    Won(BTreeSet<u64>),
    /// The log of this replica has turned out to be longer.
    Longer(NodeId),
}

struct Attempt<'a> {
    shared: &'a Shared,
    consensus: &'a Consensus,
    survey: Survey,
}

impl Attempt<'_> {
    fn is_outdated(&self) -> bool {
        self.consensus.membership() != self.survey.membership
    }

    /// The links to the other replicas that have responded.
    fn links(&self) -> Vec<Link> {
        let peers = self.survey.membership.nodes().filter(|(id, _)| {
            self.survey.replicas.contains_key(id) && **id != self.shared.local.node.0
        });
        peers.map(|(id, node)| self.shared.links.to(NodeId(*id), &node.raft_addr)).collect()
    }

    /// Takes the four steps that the module's documentation lists.
    async fn run(&self, goal: Goal, commands: &[Vec<Bytes>]) -> Result<Verdict, Status> {
        // 1. Fence this region, so that its logs take no more entries from the old leader.
        let epoch = self.epoch(goal);
        supersede::stop_elections(self.shared, self.consensus, epoch);
        self.fence(first_term(epoch)).await?;

        // 2. Win the votes for both entries. Each has a term of its own: the state machine
        // recognises a restore by a membership that opens a term.
        let terms = self.survey.replicas.values().map(|replica| replica.term);
        let batch_term = terms.fold(first_term(epoch), u64::max) + 1;
        let membership_term = batch_term + 1;
        let mut supporters = BTreeSet::new();
        for term in [batch_term, membership_term] {
            match self.collect_votes(term).await? {
                Ballot::Won(granted) => supporters = granted,
                Ballot::Longer(node) => return Ok(Verdict::Redirect(node)),
            }
        }

        // The votes were counted against the surveyed membership, so it must still be current.
        if self.is_outdated() {
            return Ok(Verdict::Redirect(self.shared.local.node));
        }

        // 3. Append the commands and the new membership. From then on Raft completes the failover.
        let last = self.consensus.log.last().expect("a whole copy has entries");
        let promotion = self.promotion(last, membership_term).await?;
        let time = Timestamp(promotion.time_ms);
        supersede::reinstate(self.shared).await?;
        self.append(last, promotion, supporters, commands).await?;
        tracing::warn!(base = %last, term = membership_term, "failover: this region begins a new history");
        self.record_new_history(time);

        // 4. Start an ordinary election, whose leader commits both entries.
        self.start_election().await?;
        Ok(Verdict::AwaitElection)
    }

    /// Restarts the region's uptime at `time`, and forgets the histories that competed with the old
    /// one.
    fn record_new_history(&self, time: Timestamp) {
        let mut known = self.shared.reports.known();
        known.uptime.begin(time);
        known.rivals.clear();
        known.challenger = None;
        drop(known);

        self.shared.local.regions.set_waiting(false);
    }

    /// Waits briefly for this node to observe its new membership, and then starts an election.
    async fn start_election(&self) -> Result<(), Status> {
        let mut position = self.shared.local.regions.position();
        let active = position.wait_for(|position| position.standing == Standing::Active);
        drop(timeout(REQUEST_TIMEOUT, active).await);

        self.consensus.raft.trigger().elect(false).await.map_err(stopped)
    }

    /// The highest epoch and the latest time among the other histories that this node knows of.
    fn rivals(&self) -> HistoryId {
        let known = self.shared.reports.known();
        let successor = known.successor();
        let histories = known.rivals.values().chain(&successor).map(HistoryId::of);
        histories.fold(HistoryId::default(), |highest, history| HistoryId {
            epoch: highest.epoch.max(history.epoch),
            time_ms: highest.time_ms.max(history.time_ms),
        })
    }

    /// A repetition stays in the epoch of the first attempt, so that concurrent commands meet in
    /// one election.
    fn epoch(&self, goal: Goal) -> u64 {
        let region = self.survey.region;
        let mut highest = self.shared.local.regions.epoch();
        if goal == Goal::Resume {
            // The other region may have been promoted without this one's knowledge.
            highest = epoch_for(region.other(), highest + 1).max(self.rivals().epoch);
        }

        let voted = self.survey.replicas.values().map(|replica| epoch_of(replica.term));
        epoch_for(region, voted.fold(highest + 1, u64::max))
    }

    /// Makes this node, and the other replicas that respond, refuse leaders from before `term`.
    async fn fence(&self, term: u64) -> Result<(), Status> {
        drop(self.consensus.raft.append_entries(fence(term)).await.map_err(stopped)?);

        let requests = self.links().into_iter().map(|link| async move {
            let message = convert::append_request(fence(term), self.shared.local.boot_id);
            let mut client = link.control();
            let heartbeat = client.heartbeat(link.request(Method::Heartbeat, message));
            // A vote fences too, so a failure here needs no handling.
            drop(timeout(REQUEST_TIMEOUT, heartbeat).await);
        });
        join_all(requests).await;
        Ok(())
    }

    /// Asks this node and the other replicas for their votes in `term`.
    async fn collect_votes(&self, term: u64) -> Result<Ballot, Status> {
        let node = self.shared.local.node;
        let log = &self.consensus.log;
        let message = rpc::VoteRequest {
            vote: Some(convert::vote(&RaftVote::new(term, promoter_id(node)))),
            last_log_id: log.last().map(lineage::wire_id),
            leadership_transfer: true,
        };

        // This node votes as a peer would, because the candidate is its promoter id.
        let own = convert::to_vote_request(message, log.vote()).expect("it has a vote");
        let has_own_vote = self.consensus.raft.vote(own).await.map_err(stopped)?.vote_granted;

        let requests = self.links().into_iter().map(|link| async move {
            let mut client = link.control();
            let response =
                timeout(REQUEST_TIMEOUT, client.vote(link.request(Method::Vote, message)));
            Some((link.node, response.await.ok()?.ok()?.into_inner()))
        });

        // The failover must start from the longest complete log, so such a peer takes it over.
        let mut granted = BTreeSet::from([node.0]);
        for (peer, response) in join_all(requests).await.into_iter().flatten() {
            let is_longer = rank(response.last_log_id) > rank(message.last_log_id);
            if is_longer && self.survey.replicas[&peer.0].is_complete {
                return Ok(Ballot::Longer(peer));
            }
            granted.extend(response.granted.then_some(peer.0));
        }

        if !has_own_vote || !self.survey.is_majority(&granted) {
            return Err(Status::unavailable(
                "a majority of the replicas did not vote: one has stopped, or another failover is \
                 in progress; repeat the command",
            ));
        }
        Ok(Ballot::Won(granted))
    }

    /// Describes where the new history leaves a log that ends with `last`.
    async fn promotion(&self, last: LogId, term: u64) -> Result<Promotion, Status> {
        // A crash may have left the first entry of an earlier attempt, which is in no history.
        let end_of_epoch = first_term(self.shared.local.regions.epoch() + 1) - 1;
        let bound = last.min(LogId::new(end_of_epoch, last.index.0));

        let reader = self.consensus.receiver.log.reader();
        let applied = self.consensus.log.watermarks.applied_id().unwrap_or(bound).min(bound);
        let read = run_blocking_log(move || {
            let base = lineage::last_up_to(&reader, bound)?;
            let applied = lineage::last_up_to(&reader, applied)?;
            Ok((base, applied, lineage::term_ends(&reader, last)?))
        });
        let (base, applied, term_ends) =
            read.await.map_err(|error| Status::data_loss(error.to_string()))?;

        // A replica that has purged the base finds its lost messages by offset and stamp. They are
        // those of a committed entry, because another leader may have overwritten the later ones.
        let common = applied.or(base);
        let last_stamp = self.consensus.log.last_stamp();

        // The entry is not there if a snapshot has just replaced the log.
        let log_end = self.consensus.receiver.log.state().end;
        let mut promotion = Promotion {
            term,
            base: Some(lineage::wire_id(base.map_or(last, |base| base.log_id))),
            base_end: common.map_or(log_end, |entry| entry.end).0,
            base_stamp_ms: common.map_or(last_stamp, |entry| entry.stamp),
            ..Default::default()
        };

        if !self.survey.records_lineage(self.shared) {
            return Ok(promotion);
        }

        if let Some(parent) = regions::promotion(&self.survey.membership) {
            promotion.parent_time_ms = parent.time_ms;
            promotion.ancestors = lineage::ancestors_after(parent);
        }

        // The later promotion normally prevails, so its time must exceed every time that this node
        // knows of, even if the wall clock is behind.
        let sends = self.shared.local.sends().unwrap_or_default();
        let earlier = [last_stamp, sends.last.0, promotion.parent_time_ms, self.rivals().time_ms];
        let now = self.shared.clock.wall().0;
        promotion.time_ms = earlier.into_iter().fold(now, |time, earlier| time.max(earlier + 1));

        promotion.term_ends = term_ends.into_iter().map(lineage::wire_id).collect();
        Ok(promotion)
    }

    /// The voters of the new history. They are the electorate, unless that could not commit: a
    /// superseded supporter with entries of its own cannot follow, and a learner cannot be elected.
    fn voters(&self, promotion: &Promotion, mut supporters: BTreeSet<u64>) -> Vec<BTreeSet<u64>> {
        supporters.retain(|id| {
            let replica = &self.survey.replicas[id];
            let last = lineage::log_id(replica.last.unwrap_or_default());
            replica.standing() != Standing::Superseded
                || lineage::contains(promotion, last) == Some(true)
        });
        if self.survey.is_majority(&supporters) && self.survey.votes(self.shared.local.node.0) {
            return self.survey.electorate.clone();
        }

        supporters.insert(self.shared.local.node.0);
        tracing::warn!(voters = ?supporters, "the other members become learners; see mqadmin raftStatus");
        vec![supporters]
    }

    /// Appends the commands and the new membership after `last`, as if a leader had sent them. The
    /// commands come first, so that no log has the membership without them.
    async fn append(
        &self,
        last: LogId,
        promotion: Promotion,
        supporters: BTreeSet<u64>,
        commands: &[Vec<Bytes>],
    ) -> Result<(), Status> {
        let term = promotion.term;
        let stamp = self.consensus.log.last_stamp();
        let voters = self.voters(&promotion, supporters);
        let members =
            regions::promoted(&self.survey.membership, self.survey.region, voters, promotion);

        let body = batch::encode(commands.iter().map(Vec::as_slice));
        let batch = Batch { stamp, body_crc: crc32fast::hash(&body), body };
        let entry = |term, distance, payload| LogEntry {
            stamp,
            ..LogEntry::new(to_raft(LogId::new(term, last.index.0 + distance)), payload)
        };

        // Neither entry is committed here; the leader of the next election commits both.
        let request = AppendEntriesRequest {
            vote: RaftVote::new_committed(term, promoter_id(self.shared.local.node)),
            prev_log_id: Some(to_raft(last)),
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

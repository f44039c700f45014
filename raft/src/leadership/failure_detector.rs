//! Fast failover: detects that the leader is gone, and starts an election.
//!
//! A leader is gone if its process is dead, so that its connections are closed and new ones
//! refused, or if a [ping](super::leader_ping) has timed out. A node acts only if a quorum of
//! voters, including itself, agrees, so one broken link never deposes a leader. Those voters grant
//! their vote despite the leader's lease, which is safe because reads never rely on a lease.
//!
//! After a restart of the entire group, no node has heard from the process that led. But each
//! process reports the term in which it started, and it cannot be the leader of that term or an
//! earlier one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use proto::raft_rpc as rpc;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::suspect::SuspectFlag;
use crate::NodeId;
use crate::consensus::machine::RaftNode;
use crate::consensus::types::{RaftLogId, to_raft};
use crate::log::view::LogView;
use crate::membership::{self, Membership};
use crate::network::auth::Method;
use crate::network::convert;
use crate::network::links::Links;
use crate::network::presence::Presence;
use crate::replica::local::LocalNode;

/// Timeout for another voter's failure report, in addition to two round trips.
const REPORT_TIMEOUT: Duration = Duration::from_millis(100);
/// Range of the random interval, in ms, at which the voters are polled until there is a leader.
const POLL_INTERVAL_MS: std::ops::Range<u64> = 30..60;
/// How long a node neither starts nor supports an election after it has voted: the candidate may
/// have won, with its first heartbeat still to arrive. A candidate's own wait doubles with each
/// candidacy, so that on disks that are slow to store a vote one election is not overtaken by the
/// next. Two round trips to the farthest peer are added.
const ELECTION_BACKOFF: Duration = Duration::from_millis(150);
/// Upper bound of the backoff.
const MAX_ELECTION_BACKOFF: Duration = Duration::from_secs(2);

/// A leader, and the process that sent its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Leader {
    term: u64,
    node: NodeId,
    /// `None` if no message was received from it.
    boot_id: Option<u64>,
}

/// The last message or ping response from a leader.
#[derive(Debug, Clone, Copy)]
struct Contact {
    leader: Leader,
    at: Instant,
    /// A ping has timed out since.
    timed_out: bool,
}

#[derive(Debug)]
pub(crate) struct FailureDetector {
    node: NodeId,
    presence: Arc<Presence>,
    log: Arc<LogView>,
    suspect_flag: Arc<SuspectFlag>,
    contact: Mutex<Option<Contact>>,
    ping_timed_out: Notify,
    /// When this node last granted its vote to another node.
    voted_at: Mutex<Option<Instant>>,
}

impl FailureDetector {
    pub(crate) fn new(
        node: NodeId,
        presence: Arc<Presence>,
        log: Arc<LogView>,
        suspect_flag: Arc<SuspectFlag>,
    ) -> FailureDetector {
        FailureDetector {
            node,
            presence,
            log,
            suspect_flag,
            contact: Mutex::default(),
            ping_timed_out: Notify::new(),
            voted_at: Mutex::default(),
        }
    }

    /// Records that this node has granted its vote to another node.
    pub(crate) fn record_vote(&self, now: Instant) {
        *self.voted_at.lock() = Some(now);
    }

    fn has_just_voted(&self) -> bool {
        let voted_at = *self.voted_at.lock();
        voted_at.is_some_and(|at| at.elapsed() < ELECTION_BACKOFF + self.network_delay())
    }

    fn network_delay(&self) -> Duration {
        2 * self
            .presence
            .round_trips_in_region()
            .into_iter()
            .map(|(_, round_trip)| round_trip)
            .max()
            .unwrap_or_default()
    }

    /// Whether this node has accepted another leader, of this or a later term, that is not dead.
    fn is_replaced(&self, term: u64, node: NodeId) -> bool {
        self.leader().is_some_and(|now| {
            let other = (now.term, now.node) != (term, node);
            (1..=now.term).contains(&term) && other && !self.is_gone(now)
        })
    }

    /// Records a message from a leader.
    pub(crate) fn record_leader(&self, from: NodeId, vote: Option<&rpc::Vote>, boot_id: u64) {
        let Some(vote) = vote.filter(|vote| vote.committed && vote.node_id == from.0) else {
            return;
        };
        self.presence.mark_alive(from, boot_id);
        let leader = Leader { term: vote.term, node: from, boot_id: Some(boot_id) };
        let mut contact = self.contact.lock();
        if contact.is_none_or(|last| last.leader.term <= leader.term) {
            *contact = Some(Contact { leader, at: Instant::now(), timed_out: false });
        }
    }

    fn contact_with(&self, term: u64, node: NodeId) -> Option<Contact> {
        let contact = *self.contact.lock();
        contact.filter(|contact| (contact.leader.term, contact.leader.node) == (term, node))
    }

    /// The leader that this node follows, and when it last heard from it.
    pub(super) fn last_contact(&self) -> Option<(NodeId, Instant)> {
        let leader = self.leader()?;
        Some((leader.node, self.contact_with(leader.term, leader.node)?.at))
    }

    /// Records the outcome of a ping, unless a message has arrived after `heard_at`.
    pub(super) fn record_ping(&self, heard_at: Instant, responded: bool) {
        let mut contact = self.contact.lock();
        let Some(contact) = contact.as_mut().filter(|contact| contact.at == heard_at) else {
            return;
        };
        contact.timed_out = !responded;
        if responded {
            contact.at = Instant::now();
        } else {
            self.ping_timed_out.notify_one();
        }
    }

    fn is_gone(&self, leader: Leader) -> bool {
        self.is_dead(leader)
            || self.contact_with(leader.term, leader.node).is_some_and(|contact| contact.timed_out)
    }

    /// The leader that this node has accepted, with its process if known. For the term in which
    /// this process started it may know only its own vote; the other voters know of other leaders.
    fn leader(&self) -> Option<Leader> {
        let vote = self.log.vote()?;
        let term = vote.leader_id().term;
        let node = NodeId(vote.leader_id().voted_for);
        if !vote.is_committed() && term > self.log.born_in_term() {
            return None;
        }
        let boot_id = self.contact_with(term, node).and_then(|contact| contact.leader.boot_id);
        Some(Leader { term, node, boot_id })
    }

    fn gone(&self) -> Option<Leader> {
        self.leader().filter(|leader| self.is_gone(*leader))
    }

    /// Whether that leader's process is certainly dead. It may be an earlier process of this node.
    fn is_dead(&self, Leader { term, node, boot_id }: Leader) -> bool {
        if node == self.node {
            (1..=self.log.born_in_term()).contains(&term)
        } else {
            self.presence.is_dead(node, boot_id, term)
        }
    }

    /// Whether this node's leader is dead or unresponsive.
    pub(crate) fn leader_is_gone(&self) -> bool {
        self.gone().is_some()
    }

    /// This node's failure report on a leader that another node suspects to be dead.
    pub(crate) fn report(&self, about: &rpc::WitnessRequest) -> rpc::WitnessResponse {
        let term = about.term;
        let node = NodeId(about.leader);
        let boot_id = Some(about.boot_id).filter(|&boot_id| boot_id != 0);
        // A suspect node cannot vote, so its agreement is worthless. Nor may a new leader be
        // deposed that has replaced the dead one but is not yet known everywhere.
        let gone = !self.suspect_flag.is_suspect()
            && !self.has_just_voted()
            && !self.is_replaced(term, node)
            && self.is_gone(Leader { term, node, boot_id });
        let last_log_id = self.log.last().map(|id| convert::log_id(&to_raft(id)));
        rpc::WitnessResponse { gone, last_log_id }
    }
}

/// The task that starts elections when the [`FailureDetector`] finds the leader dead.
pub(crate) struct FailoverTask {
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) raft: RaftNode,
    pub(crate) server_changes: watch::Receiver<()>,
    pub(crate) links: Arc<Links>,
    pub(crate) local: Arc<LocalNode>,
}

impl FailoverTask {
    pub(crate) async fn run(mut self) {
        let mut presence = self.detector.presence.changed();
        loop {
            if let Some(leader) = self.detector.gone()
                && self.may_campaign()
            {
                self.replace(leader).await;
            }
            // Both senders live as long as the node does.
            let alive = tokio::select! {
                changed = presence.changed() => changed.is_ok(),
                changed = self.server_changes.changed() => changed.is_ok(),
                () = self.detector.ping_timed_out.notified() => true,
            };
            if !alive {
                return;
            }
        }
    }

    fn may_campaign(&self) -> bool {
        if self.detector.suspect_flag.is_suspect() || !self.local.regions.may_campaign() {
            return false;
        }
        match self.raft.server_metrics().borrow_watched().state {
            ServerState::Follower | ServerState::Candidate => true,
            ServerState::Leader | ServerState::Learner | ServerState::Shutdown => false,
        }
    }

    /// Starts elections until there is a new leader, or the old one turns out to be alive.
    ///
    /// Of the voters that agree, only the best ranked becomes a candidate: two would split the
    /// vote, and one with a shorter log could not win but would raise the term past that of one
    /// that can. If it fails anyway, the election timeout still applies.
    async fn replace(&self, lost: Leader) {
        if self.detector.is_dead(lost) {
            tracing::info!(leader = %lost.node, term = lost.term, "leader's process is gone");
        } else {
            tracing::info!(leader = %lost.node, term = lost.term, "leader does not respond");
        }
        let mut backoff = ElectionBackoff::default();
        while !self.is_over(lost) {
            let quorum = self.collect_reports(lost).await;
            let campaigns = quorum.is_quorum
                && quorum.ranks_first
                && backoff.has_ended(Instant::now())
                && !self.detector.has_just_voted()
                // The metrics that `is_over` reads lag behind the stored vote.
                && !self.detector.is_replaced(lost.term, lost.node)
                && !self.is_over(lost);
            if campaigns {
                backoff.start_election(Instant::now() + self.detector.network_delay());
                if self.raft.trigger().elect(false).await.is_err() {
                    return;
                }
            }
            sleep(Duration::from_millis(rand::random_range(POLL_INTERVAL_MS))).await;
        }
    }

    fn is_over(&self, lost: Leader) -> bool {
        let server = self.raft.server_metrics();
        let metrics = server.borrow_watched();
        let term = metrics.vote.leader_id().term;
        // If a candidate died before it won, another node may lead the same term.
        let is_other = |leader| (term, NodeId(leader)) != (lost.term, lost.node);
        let has_leader = term >= lost.term && metrics.current_leader.is_some_and(is_other);
        let is_alive = !self.detector.is_gone(lost);
        drop(metrics);
        has_leader || is_alive || !self.may_campaign()
    }

    /// Collects failure reports from the other voters.
    async fn collect_reports(&self, lost: Leader) -> FailureQuorum {
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let membership = membership.membership();
        let me = self.detector.node;
        // The dead leader's node may run a new process by now, which counts like any other voter.
        let restarted = self.detector.is_dead(lost) && self.detector.presence.is_alive(lost.node);
        let is_reachable = |node| node != lost.node || restarted;
        let peers = voters(membership).filter(|(node, _)| *node != me && is_reachable(*node));
        let responses =
            join_all(peers.map(|(node, addr)| self.request_report(node, addr, lost))).await;
        let agree: Vec<FailureReport> = responses.into_iter().flatten().collect();
        let last_log_id = self.detector.log.last().map(to_raft);
        let own = FailureReport {
            node: me,
            last_log_id,
            drained: self.local.drain.is_on(),
            preferred: self.local.is_preferred(),
        };
        tally(membership, own, &agree)
    }

    /// One voter's report, if it agrees that the leader is dead.
    async fn request_report(
        &self,
        node: NodeId,
        addr: String,
        lost: Leader,
    ) -> Option<FailureReport> {
        let link = self.links.to(node, &addr);
        let boot_id = lost.boot_id.unwrap_or(0);
        let message = rpc::WitnessRequest { leader: lost.node.0, boot_id, term: lost.term };
        let request = link.request(Method::Witness, message);
        let call = async {
            link.check_release().await?;
            link.control().witness(request).await
        };
        let round_trip = self.detector.presence.round_trip(node).unwrap_or_default();
        let response = timeout(REPORT_TIMEOUT + 2 * round_trip, call).await.ok()?.ok()?;
        let response = response.into_inner();
        let last_log_id = response.last_log_id.map(convert::to_log_id);
        let drained = self.detector.presence.is_drained(node);
        let preferred = self.detector.presence.preferred().contains(&node);
        response.gone.then_some(FailureReport { node, last_log_id, drained, preferred })
    }
}

/// The backoff after this node's last candidacy, and when it ends.
#[derive(Debug, Default)]
struct ElectionBackoff(Option<(Duration, Instant)>);

impl ElectionBackoff {
    /// Records that this node starts an election.
    fn start_election(&mut self, now: Instant) {
        let backoff =
            self.0.map_or(ELECTION_BACKOFF, |(before, _)| (before * 2).min(MAX_ELECTION_BACKOFF));
        self.0 = Some((backoff, now + backoff));
    }

    fn has_ended(&self, now: Instant) -> bool {
        self.0.is_none_or(|(_, until)| now >= until)
    }
}

/// A voter's report that the leader's process is dead.
#[derive(Debug, Clone, Copy)]
struct FailureReport {
    node: NodeId,
    last_log_id: Option<RaftLogId>,
    /// The voter should lead only if no other can.
    drained: bool,
    preferred: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FailureQuorum {
    is_quorum: bool,
    /// This node ranks first among the voters that agree: by longest log, then undrained before
    /// drained, then preferred leaders, then by lowest id.
    ranks_first: bool,
}

/// Evaluates this node's report together with those that agree with it.
fn tally(membership: &Membership, own: FailureReport, others: &[FailureReport]) -> FailureQuorum {
    let all = || others.iter().chain([&own]);
    let agree: BTreeSet<u64> = all().map(|report| report.node.0).collect();
    let rank =
        |one: &&FailureReport| (one.last_log_id, !one.drained, one.preferred, Reverse(one.node));
    let best = all().max_by_key(rank);
    FailureQuorum {
        is_quorum: membership::is_quorum(membership, &agree),
        ranks_first: best.map(|report| report.node) == Some(own.node),
    }
}

fn voters(membership: &Membership) -> impl Iterator<Item = (NodeId, String)> {
    membership.voter_ids().filter_map(|id| {
        let node = membership.get_node(&id)?;
        Some((NodeId(id), node.raft_addr.clone()))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use commitlog::position::LogId;

    use super::*;
    use crate::consensus::types::RaftVote;
    use crate::log::watermarks::Watermarks;
    use crate::membership::Node;
    use crate::network::presence::Process;

    const LEADER: NodeId = NodeId(1);
    const BOOT: u64 = 77;

    /// Node 2, which follows node 1 in term 5.
    fn follower() -> FailureDetector {
        let marks = Arc::new(Watermarks::opened(None, None, None));
        let vote = Some(RaftVote::new_committed(5, LEADER.0));
        let log = Arc::new(LogView::new(marks, vote, None, 0));
        FailureDetector::new(NodeId(2), Arc::default(), log, Arc::default())
    }

    fn heartbeat(detector: &FailureDetector, term: u64, boot_id: u64) {
        let vote = rpc::Vote { term, node_id: LEADER.0, committed: true };
        detector.record_leader(LEADER, Some(&vote), boot_id);
    }

    fn sees(detector: &FailureDetector, process: Process) -> bool {
        detector.presence.process(LEADER, process);
        detector.leader_is_gone()
    }

    #[test]
    fn a_leader_is_gone_when_its_address_refuses_or_another_process_answers() {
        let detector = follower();
        heartbeat(&detector, 5, BOOT);
        assert!(!sees(&detector, Process::Alive { boot_id: BOOT }));
        assert!(sees(&detector, Process::Refused));
        assert!(sees(&detector, Process::Alive { boot_id: BOOT + 1 }));
    }

    #[test]
    fn a_message_proves_that_an_address_which_refused_does_so_no_more() {
        let detector = follower();
        assert!(sees(&detector, Process::Refused), "it has not been started yet");
        heartbeat(&detector, 5, BOOT);
        assert!(!detector.leader_is_gone());
        assert!(sees(&detector, Process::Refused), "dialled again");
    }

    #[test]
    fn a_connection_that_merely_broke_proves_nothing() {
        let detector = follower();
        heartbeat(&detector, 5, BOOT);
        assert!(!sees(&detector, Process::Unknown));
    }

    #[test]
    fn a_restarted_process_that_leads_again_is_not_gone() {
        let detector = follower();
        heartbeat(&detector, 4, BOOT);
        heartbeat(&detector, 5, BOOT + 1);
        assert!(!sees(&detector, Process::Alive { boot_id: BOOT + 1 }));
    }

    #[test]
    fn a_process_that_was_never_heard_counts_as_gone_only_when_nobody_answers() {
        let detector = follower();
        heartbeat(&detector, 4, BOOT);
        assert!(!sees(&detector, Process::Alive { boot_id: BOOT + 1 }), "term 5 was not heard");
        assert!(sees(&detector, Process::Refused));
    }

    #[test]
    fn a_process_that_was_never_heard_is_gone_when_a_later_one_has_introduced_itself() {
        let detector = follower();
        let born = |born_in_term| rpc::Introduction { born_in_term, ..Default::default() };
        detector.presence.introduced(LEADER, &born(0));
        assert!(!sees(&detector, Process::Alive { boot_id: BOOT }), "nobody knows");
        detector.presence.introduced(LEADER, &born(4));
        assert!(!sees(&detector, Process::Alive { boot_id: BOOT }), "it may lead term 5");
        detector.presence.introduced(LEADER, &born(5));
        assert!(sees(&detector, Process::Alive { boot_id: BOOT }), "it was elected before");
        assert!(sees(&detector, Process::Unknown), "whatever has become of the later one");
    }

    #[test]
    fn who_follows_a_later_leader_does_not_help_to_replace_the_one_before() {
        let detector = follower();
        detector.presence.process(NodeId(3), Process::Refused);
        let about = |term| rpc::WitnessRequest { leader: 3, boot_id: BOOT, term };
        assert!(!detector.report(&about(4)).gone, "term 5 has a leader");
        assert!(detector.report(&about(6)).gone, "of a later one it knows nothing else");
        assert!(detector.report(&about(0)).gone, "without a term, only the process counts");
    }

    #[test]
    fn a_vote_of_an_earlier_life_counts_for_a_leader_that_is_gone() {
        let marks = Arc::new(Watermarks::opened(None, None, None));
        let voted_for = |node| {
            let log = LogView::new(marks.clone(), Some(RaftVote::new(5, node)), None, 0);
            FailureDetector::new(NodeId(2), Arc::default(), Arc::new(log), Arc::default())
        };
        assert!(voted_for(2).leader_is_gone(), "it stood itself, in another process");
        let detector = voted_for(LEADER.0);
        assert!(sees(&detector, Process::Refused));
        detector.log.set_vote(RaftVote::new(6, LEADER.0));
        assert!(!sees(&detector, Process::Refused), "an election goes on");
    }

    #[test]
    fn who_follows_another_leader_of_the_same_term_does_not_help_either() {
        let detector = follower();
        detector.presence.process(NodeId(3), Process::Refused);
        let about = rpc::WitnessRequest { leader: 3, boot_id: BOOT, term: 5 };
        assert!(!detector.report(&about).gone, "node 1 has won");
        assert!(sees(&detector, Process::Refused));
        assert!(detector.report(&about).gone, "node 1 is gone too");
    }

    #[test]
    fn a_candidate_is_not_taken_for_a_leader() {
        let detector = follower();
        let vote = rpc::Vote { term: 5, node_id: LEADER.0, committed: false };
        detector.record_leader(LEADER, Some(&vote), BOOT);
        assert!(!sees(&detector, Process::Alive { boot_id: BOOT + 1 }));
    }

    fn three() -> Membership {
        let nodes: BTreeMap<u64, Node> = (1..=3).map(|id| (id, Node::default())).collect();
        Membership::new(vec![BTreeSet::from([1, 2, 3])], nodes).unwrap()
    }

    fn witness(node: u64, index: u64) -> FailureReport {
        let last_log_id = Some(to_raft(LogId::new(5, index)));
        FailureReport { node: NodeId(node), last_log_id, drained: false, preferred: false }
    }

    #[test]
    fn a_voter_supports_no_other_election_right_after_its_vote() {
        let detector = follower();
        assert!(sees(&detector, Process::Refused));
        let about = rpc::WitnessRequest { leader: LEADER.0, boot_id: BOOT, term: 5 };
        assert!(detector.report(&about).gone);
        detector.log.set_vote(RaftVote::new(6, 3));
        // In the future, so that it stays recent however slowly the test runs.
        detector.record_vote(Instant::now() + Duration::from_secs(3600));
        assert!(!detector.report(&about).gone, "node 3 may have won");
        detector.record_vote(Instant::now() - ELECTION_BACKOFF);
        assert!(detector.report(&about).gone, "node 3 has sent no heartbeat");
    }

    #[test]
    fn the_backoff_doubles_with_each_candidacy() {
        let mut backoff = ElectionBackoff::default();
        let start = Instant::now();
        assert!(backoff.has_ended(start));
        backoff.start_election(start);
        assert!(!backoff.has_ended(start + ELECTION_BACKOFF / 2));
        assert!(backoff.has_ended(start + ELECTION_BACKOFF));
        backoff.start_election(start + ELECTION_BACKOFF);
        assert!(!backoff.has_ended(start + ELECTION_BACKOFF * 2));
        assert!(backoff.has_ended(start + ELECTION_BACKOFF * 3));
    }

    #[test]
    fn one_cut_link_is_no_quorum() {
        let alone = tally(&three(), witness(2, 9), &[]);
        assert!(!alone.is_quorum);
        let agreed = tally(&three(), witness(2, 9), &[witness(3, 9)]);
        assert!(agreed.is_quorum);
    }

    #[test]
    fn the_longest_log_goes_first_then_the_lowest_id() {
        let first = |own, other| tally(&three(), own, &[other]).ranks_first;
        assert!(first(witness(3, 10), witness(2, 9)));
        assert!(!first(witness(2, 9), witness(3, 10)));
        assert!(first(witness(2, 9), witness(3, 9)));
        assert!(!first(witness(3, 9), witness(2, 9)));
        let drained = |node, index| FailureReport { drained: true, ..witness(node, index) };
        assert!(first(witness(3, 9), drained(2, 9)) && !first(drained(2, 9), witness(3, 9)));
        assert!(first(drained(2, 10), witness(3, 9)), "nobody else can win");
        let preferred = FailureReport { preferred: true, ..witness(3, 9) };
        assert!(first(preferred, witness(2, 9)) && !first(witness(2, 9), preferred));
        assert!(first(witness(2, 10), preferred));
    }
}

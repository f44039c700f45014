//! The retry policy for calls to a leader. No clock, no network.
//!
//! A request is tried in rounds. Each round tries every candidate leader once; then the request
//! waits for a directory change or a backoff delay, and a new round begins. It ends with a
//! response, at its deadline, or when its hold time passes without a leader.
//!
//! Invariant: once an attempt may have been executed, the request never ends as *not applied*.

use std::time::{Duration, Instant};

use proto::BrokerName;

use crate::{GroupView, status::Refusal};

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The node did not apply the request, and may have named the leader.
    NotDone { leader: Option<String> },
    /// The request never left this node.
    NotSent,
    /// The connection broke, or the leader changed, after the request was sent.
    Broken,
    /// The node reported an unknown outcome.
    Unknown,
    /// No response before the deadline.
    TimedOut,
    /// The node did not authenticate the caller, and applied nothing.
    Unauthenticated { message: String },
    /// The node runs a release that lacks the call.
    Unimplemented,
    /// The node returned an error that is not retryable.
    Fatal { message: String },
}

/// Whether a request may be retried after it may have been executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// Reads, idempotent requests, and sends that the leader deduplicates.
    Idempotent,
    /// Retried only if it was certainly not applied.
    IfNotApplied,
}

/// Where to send a request next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    Local,
    Remote(String),
}

/// The next step after a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Next {
    /// Try the next target.
    Continue,
    /// Fail with this error.
    GiveUp(Refusal),
}

/// Delays between rounds while the directory is unchanged; the last one repeats. A new leader is
/// announced, so these only cover lost announcements.
const BACKOFF: [Duration; 3] =
    [Duration::from_millis(50), Duration::from_millis(120), Duration::from_millis(250)];

/// At most one part in this many of the remaining time is reserved for the response.
const MARGIN_SHARE: u32 = 10;

/// The retry state of one request.
#[derive(Debug)]
pub(crate) struct Attempts {
    group: BrokerName,
    retry: Retry,
    hold: Duration,
    /// Another group can take the request as long as this one has certainly not applied it.
    can_reroute: bool,
    /// The last moment at which a response is useful.
    pub(crate) until: Instant,
    /// The time of the first failure.
    failing_since: Option<Instant>,
    /// An attempt may have been executed.
    maybe_applied: bool,
    tried: Vec<Target>,
    hint: Option<String>,
    round: usize,
    probed: usize,
}

impl Attempts {
    pub(crate) fn new(
        group: BrokerName,
        retry: Retry,
        hold: Duration,
        now: Instant,
        deadline: Instant,
        margin: Duration,
    ) -> Self {
        let remaining = deadline.saturating_duration_since(now);
        let margin = (remaining / MARGIN_SHARE).min(margin);
        Self {
            group,
            retry,
            hold,
            can_reroute: false,
            until: now + (remaining - margin),
            failing_since: None,
            maybe_applied: false,
            tried: Vec::new(),
            hint: None,
            round: 0,
            probed: 0,
        }
    }

    /// If `can_reroute`, fails fast while nothing was applied, so that another group can take the
    /// request. Once it may have been executed, only this group knows the outcome, and the request
    /// is held as usual.
    pub(crate) fn with_reroute(mut self, can_reroute: bool) -> Self {
        self.can_reroute = can_reroute;
        self
    }

    fn hold(&self) -> Duration {
        if self.can_reroute && !self.maybe_applied { Duration::ZERO } else { self.hold }
    }

    /// Whether this is not the first attempt.
    pub(crate) fn has_failed(&self) -> bool {
        self.failing_since.is_some()
    }

    /// Whether an attempt may have been executed.
    pub(crate) fn is_maybe_applied(&self) -> bool {
        self.maybe_applied
    }

    pub(crate) fn retry(&self) -> Retry {
        self.retry
    }

    /// The next target of this round; `None` when all were tried.
    pub(crate) fn target(&mut self, own: bool, view: Option<&GroupView>) -> Option<Target> {
        let hint = self.hint.take().map(Target::Remote);
        let leader = view.and_then(|view| view.leader.clone()).map(Target::Remote);
        let target = own
            .then_some(Target::Local)
            .into_iter()
            .chain(hint)
            .chain(leader)
            .find(|target| !self.tried.contains(target))
            .or_else(|| self.probe(view))?;
        self.tried.push(target.clone());
        Some(target)
    }

    /// From the second round on, picks one more live member per round: it may know the leader
    /// although the directory does not.
    fn probe(&mut self, view: Option<&GroupView>) -> Option<Target> {
        if self.round == 0 || self.probed == self.round {
            return None;
        }
        self.probed = self.round;
        let members = &view?.members;
        let turn = (0..members.len()).map(|step| &members[(self.round + step) % members.len()]);
        turn.filter(|member| member.alive && !member.client_address.is_empty())
            .map(|member| Target::Remote(member.client_address.clone()))
            .find(|target| !self.tried.contains(target))
    }

    /// Records a failure and decides whether to retry.
    pub(crate) fn failed(&mut self, failure: Failure, now: Instant) -> Next {
        // A follower's first attempt fails locally. The time until the connection to the leader
        // broke was no wait for a leader.
        if matches!(failure, Failure::Broken) && self.round == 0 && !self.maybe_applied {
            self.failing_since = None;
        }
        let since = *self.failing_since.get_or_insert(now);
        match failure {
            Failure::NotDone { leader } => {
                self.hint = leader.or(self.hint.take());
                // Also a request that waits for no election must get from a follower to the leader.
                if self.hold().is_zero() && now < self.until {
                    return Next::Continue;
                }
            }
            Failure::NotSent => {}
            Failure::Broken | Failure::Unknown => {
                self.maybe_applied = true;
                if self.retry == Retry::IfNotApplied {
                    return Next::GiveUp(Refusal::Lost { group: self.group.clone() });
                }
            }
            Failure::TimedOut => {
                return Next::GiveUp(Refusal::Timeout { group: self.group.clone() });
            }
            Failure::Unauthenticated { message } => {
                let group = self.group.clone();
                return Next::GiveUp(self.rejected(Refusal::Unauthenticated { group, message }));
            }
            Failure::Unimplemented => {
                let group = self.group.clone();
                return Next::GiveUp(self.rejected(Refusal::EarlierRelease { group }));
            }
            Failure::Fatal { message } => {
                return Next::GiveUp(Refusal::Upstream { group: self.group.clone(), message });
            }
        }
        if self.may_retry(since, now) { Next::Continue } else { self.give_up(now) }
    }

    /// A rejection implies that nothing was applied, so it becomes an unknown outcome if an earlier
    /// attempt may have been.
    pub(crate) fn rejected(&self, refusal: Refusal) -> Refusal {
        if self.maybe_applied { Refusal::Lost { group: self.group.clone() } } else { refusal }
    }

    /// How long to wait for a change before the next round, or the final error.
    pub(crate) fn pause(&mut self, now: Instant) -> Result<Duration, Refusal> {
        let since = *self.failing_since.get_or_insert(now);
        if !self.may_retry(since, now) {
            return match self.give_up(now) {
                Next::GiveUp(refusal) => Err(refusal),
                Next::Continue => unreachable!("giving up is final"),
            };
        }
        let delay = BACKOFF[self.round.min(BACKOFF.len() - 1)];
        self.round += 1;
        self.tried.clear();
        let remaining = self.until.min(since + self.hold()).saturating_duration_since(now);
        Ok(delay.min(remaining))
    }

    fn may_retry(&self, since: Instant, now: Instant) -> bool {
        now < self.until && now < since + self.hold()
    }

    fn give_up(&self, now: Instant) -> Next {
        let group = self.group.clone();
        if self.maybe_applied {
            return Next::GiveUp(Refusal::Lost { group });
        }
        let waited = self.failing_since.map_or(Duration::ZERO, |since| now - since);
        Next::GiveUp(Refusal::NoLeader { group, waited })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberView;

    const HOLD: Duration = Duration::from_millis(2500);
    const MARGIN: Duration = Duration::from_millis(150);

    fn attempts(retry: Retry, now: Instant) -> Attempts {
        let group = "broker-a".parse().expect("valid");
        Attempts::new(group, retry, HOLD, now, now + Duration::from_secs(10), MARGIN)
    }

    fn view(leader: Option<&str>) -> GroupView {
        let members = [1, 2, 3].map(|node_id| MemberView {
            node_id,
            raft_address: String::new(),
            client_address: format!("c{node_id}"),
            client_addresses: Vec::new(),
            voter: true,
            alive: node_id != 1,
        });
        GroupView {
            cluster: String::new(),
            broker_name: "broker-a".parse().expect("valid"),
            group_id: String::new(),
            term: 1,
            leader_id: None,
            leader: leader.map(str::to_owned),
            members: members.to_vec(),
        }
    }

    fn remote(address: &str) -> Option<Target> {
        Some(Target::Remote(address.to_owned()))
    }

    #[test]
    fn the_node_at_hand_is_asked_first_then_the_hint_then_the_leader() {
        let now = Instant::now();
        let view = view(Some("c1"));
        let mut attempts = attempts(Retry::Idempotent, now);
        assert_eq!(attempts.target(true, Some(&view)), Some(Target::Local));
        let refused = Failure::NotDone { leader: Some("c2".into()) };
        assert_eq!(attempts.failed(refused, now), Next::Continue);
        assert_eq!(attempts.target(true, Some(&view)), remote("c2"));
        assert_eq!(attempts.failed(Failure::NotSent, now), Next::Continue);
        assert_eq!(attempts.target(true, Some(&view)), remote("c1"));
        assert_eq!(attempts.failed(Failure::NotSent, now), Next::Continue);
        assert_eq!(attempts.target(true, Some(&view)), None);
    }

    #[test]
    fn later_rounds_ask_one_living_member_each() {
        let now = Instant::now();
        let view = view(None);
        let mut attempts = attempts(Retry::Idempotent, now);
        assert_eq!(attempts.target(false, Some(&view)), None, "nobody known to ask");
        attempts.pause(now).expect("held");
        assert_eq!(attempts.target(false, Some(&view)), remote("c2"));
        assert_eq!(attempts.target(false, Some(&view)), None);
        attempts.pause(now).expect("held");
        assert_eq!(attempts.target(false, Some(&view)), remote("c3"));
    }

    #[test]
    fn without_a_leader_a_request_ends_as_not_done_after_the_hold() {
        let now = Instant::now();
        let mut attempts = attempts(Retry::Idempotent, now);
        assert_eq!(attempts.failed(Failure::NotSent, now), Next::Continue);
        let late = now + HOLD;
        let end = attempts.failed(Failure::NotDone { leader: None }, late);
        assert!(matches!(end, Next::GiveUp(Refusal::NoLeader { waited, .. }) if waited == HOLD));
    }

    #[test]
    fn the_hold_counts_from_the_first_failure() {
        let now = Instant::now();
        let mut attempts = attempts(Retry::Idempotent, now);
        let failed = now + Duration::from_secs(8);
        assert_eq!(attempts.failed(Failure::Broken, failed), Next::Continue);
        assert!(attempts.pause(failed).is_ok());
        assert!(attempts.pause(now + Duration::from_secs(10)).is_err(), "past the deadline");
    }

    #[test]
    fn what_may_have_been_executed_never_ends_as_not_done() {
        let now = Instant::now();
        let mut attempts = attempts(Retry::Idempotent, now);
        assert_eq!(attempts.failed(Failure::Broken, now), Next::Continue);
        let end = attempts.failed(Failure::NotDone { leader: None }, now + HOLD);
        assert!(matches!(end, Next::GiveUp(Refusal::Lost { .. })));
    }

    #[test]
    fn a_request_goes_elsewhere_only_while_it_was_certainly_not_done() {
        let now = Instant::now();
        let mut fresh = attempts(Retry::Idempotent, now).with_reroute(true);
        let end = fresh.failed(Failure::NotSent, now);
        assert!(matches!(end, Next::GiveUp(Refusal::NoLeader { .. })));
        let mut maybe_applied = attempts(Retry::Idempotent, now).with_reroute(true);
        assert_eq!(maybe_applied.failed(Failure::Broken, now), Next::Continue);
        assert_eq!(maybe_applied.failed(Failure::NotSent, now), Next::Continue);
        assert!(maybe_applied.pause(now).is_ok());
    }

    #[test]
    fn a_reroutable_request_tries_the_known_leaders_without_waiting() {
        let now = Instant::now();
        let view = view(Some("c1"));
        let mut attempts = attempts(Retry::Idempotent, now).with_reroute(true);
        for (target, hint) in
            [(Some(Target::Local), None), (remote("c1"), Some("c2")), (remote("c2"), Some("c1"))]
        {
            assert_eq!(attempts.target(true, Some(&view)), target);
            let failure = Failure::NotDone { leader: hint.map(str::to_owned) };
            assert_eq!(attempts.failed(failure, now), Next::Continue);
        }
        assert_eq!(attempts.target(true, Some(&view)), None);
        assert!(matches!(attempts.pause(now), Err(Refusal::NoLeader { .. })));
    }

    #[test]
    fn a_request_that_cannot_be_repeated_ends_as_unknown_at_once() {
        let now = Instant::now();
        for failure in [Failure::Broken, Failure::Unknown] {
            let mut attempts = attempts(Retry::IfNotApplied, now);
            assert_eq!(attempts.failed(Failure::NotSent, now), Next::Continue);
            let end = attempts.failed(failure, now);
            assert!(matches!(end, Next::GiveUp(Refusal::Lost { .. })));
        }
    }

    #[test]
    fn a_missed_deadline_is_unknown() {
        let now = Instant::now();
        let end = attempts(Retry::Idempotent, now).failed(Failure::TimedOut, now);
        assert!(matches!(end, Next::GiveUp(Refusal::Timeout { .. })));
    }

    #[test]
    fn pauses_end_with_the_hold() {
        let now = Instant::now();
        let mut attempts = attempts(Retry::Idempotent, now);
        assert_eq!(attempts.pause(now), Ok(BACKOFF[0]));
        assert_eq!(attempts.pause(now), Ok(BACKOFF[1]));
        assert_eq!(attempts.pause(now), Ok(BACKOFF[2]));
        let nearly = now + HOLD - Duration::from_millis(7);
        assert_eq!(attempts.pause(nearly), Ok(Duration::from_millis(7)));
    }
}

//! Decides each limit that deletes from the values that the voters were started with.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::machine::catalog::agreed_limits::{AgreedLimit, AgreedLimits};
use crate::replica::deletion_limits::Decision;
use crate::settings::deletion::{DeletionLimit, LimitValues};

/// One poll of the voters.
pub(super) struct Poll {
    /// The values of each voter; empty if it did not respond.
    pub(super) voters: Vec<LimitValues>,
    /// The version of each limit's live setting, which changes with an operator's command.
    pub(super) versions: BTreeMap<DeletionLimit, u64>,
    /// `log.retention_grace`, if it is a live setting.
    pub(super) live_grace: Option<Duration>,
    pub(super) now: Instant,
}

/// The voters' values of one limit. A voter that did not respond is part of no majority.
struct Votes {
    /// A majority deletes by this value, or sooner.
    majority_deletes: u64,
    /// A majority keeps messages this long, or longer.
    majority_keeps: u64,
    longest: u64,
}

impl Poll {
    pub(super) fn has_majority(&self) -> bool {
        self.voters.iter().filter(|values| !values.is_empty()).count() > self.voters.len() / 2
    }

    fn votes(&self, limit: DeletionLimit) -> Option<Votes> {
        let known = self.voters.iter().filter_map(|values| values.get(&limit).copied());
        let mut values: Vec<u64> = known.collect();
        values.sort_unstable_by_key(|value| limit.rank(*value));

        let minority = self.voters.len() / 2;
        Some(Votes {
            majority_deletes: *values.get(minority)?,
            majority_keeps: *values.iter().nth_back(minority)?,
            longest: *values.last()?,
        })
    }
}

/// A shorter value in its grace period.
struct Pending {
    value: u64,
    since: Instant,
}

/// The decision during one leader's term. Grace periods start again under a new leader.
pub(super) struct Ballot {
    pub(super) decision: Decision,
    pending: BTreeMap<DeletionLimit, Pending>,
}

impl Ballot {
    pub(super) fn new(agreed: AgreedLimits) -> Self {
        Self { decision: Decision { agreed, voted: LimitValues::new() }, pending: BTreeMap::new() }
    }

    /// Protects the limits from the voters of a region that a planned switch has made active.
    pub(super) fn inherit(&mut self, poll: &Poll) {
        for (limit, version) in &poll.versions {
            if let Some(agreed) = self.decision.agreed.limits.get_mut(limit.key()) {
                agreed.inherited_at = Some(*version);
            }
        }
    }

    /// For a failover without a record: any retention may be shorter than the lost region's, so it
    /// gets the grace period and the warning.
    pub(super) fn assume_unlimited_retention(&mut self) {
        use DeletionLimit::{DeadLetterTime, RetentionBytes, RetentionTime};
        for limit in [RetentionTime, DeadLetterTime, RetentionBytes] {
            let unlimited = AgreedLimit { value: 0, inherited_at: None };
            self.decision.agreed.limits.insert(limit.key().to_owned(), unlimited);
        }
    }

    /// Updates the decision. Returns the limits whose grace period has just begun.
    pub(super) fn count(&mut self, poll: &Poll) -> Vec<DeletionLimit> {
        let mut begun = Vec::new();
        for &limit in DeletionLimit::ALL {
            let previous = self.pending.remove(&limit);
            let Some(value) = self.raise_or_find_shorter(limit, poll) else { continue };
            let pending = previous.filter(|pending| pending.value == value).unwrap_or_else(|| {
                begun.push(limit);
                Pending { value, since: poll.now }
            });
            self.pending.insert(limit, pending);
        }

        // The period is read here, so that a longer one applies at once and a shorter one waits.
        let limits = &mut self.decision.agreed.limits;
        let agreed_ms =
            limits.get(DeletionLimit::Grace.key()).map_or(u64::MAX, |grace| grace.value);
        let grace = poll.live_grace.unwrap_or(Duration::from_millis(agreed_ms));
        self.pending.retain(|limit, pending| {
            let is_due = poll.now.duration_since(pending.since) >= grace;
            if is_due {
                let lowered = AgreedLimit { value: pending.value, inherited_at: None };
                limits.insert(limit.key().to_owned(), lowered);
            }
            !is_due
        });
        begun
    }

    /// Adopts the majority's value if it is longer, and returns it if it may lower the limit.
    fn raise_or_find_shorter(&mut self, limit: DeletionLimit, poll: &Poll) -> Option<u64> {
        let votes = poll.votes(limit)?;
        self.decision.voted.insert(limit, votes.majority_deletes);

        // Without a record, any of the voters may have led with its own value until now.
        let first = AgreedLimit { value: votes.longest, inherited_at: None };
        let agreed = self.decision.agreed.limits.entry(limit.key().to_owned()).or_insert(first);

        let awaits_operator = agreed.inherited_at == Some(poll.versions[&limit]);
        if awaits_operator && limit.is_shorter(votes.majority_keeps, agreed.value) {
            return None;
        }
        agreed.inherited_at = None;

        if limit.is_shorter(votes.majority_deletes, agreed.value) {
            return Some(votes.majority_deletes);
        }
        agreed.value = votes.majority_deletes;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: DeletionLimit = DeletionLimit::RetentionTime;
    const DOWN: u64 = u64::MAX;

    struct Leader {
        ballot: Ballot,
        poll: Poll,
    }

    impl Leader {
        fn new() -> Self {
            let poll = Poll {
                voters: Vec::new(),
                versions: [(TIME, 0)].into(),
                live_grace: Some(Duration::from_mins(1)),
                now: Instant::now(),
            };
            Self { ballot: Ballot::new(AgreedLimits::default()), poll }
        }

        /// The limit at once, and after the grace period.
        fn hears(&mut self, times: &[u64]) -> [u64; 2] {
            let values =
                |time: &u64| (*time != DOWN).then_some((TIME, *time)).into_iter().collect();
            self.poll.voters = times.iter().map(values).collect();
            [0, 60].map(|seconds| {
                self.poll.now += Duration::from_secs(seconds);
                self.ballot.count(&self.poll);
                self.ballot.decision.agreed.limits[TIME.key()].value
            })
        }
    }

    #[test]
    fn a_shorter_limit_needs_a_majority_and_waits() {
        let mut leader = Leader::new();
        assert_eq!(leader.hears(&[1, 7, 7]), [7, 7]);
        assert_eq!(leader.hears(&[1, 7, DOWN]), [7, 7]);
        assert_eq!(leader.hears(&[1, DOWN, DOWN]), [7, 7]);
        assert_eq!(leader.hears(&[1, 1, 7, 7]), [7, 7]);
        assert_eq!(leader.hears(&[1, 2, 7]), [7, 2]);
        assert_eq!(leader.hears(&[1, 0, 0]), [0, 0]);
    }

    #[test]
    fn the_first_decision_waits_only_if_the_voters_differ() {
        assert_eq!(Leader::new().hears(&[1, 1, 1]), [1, 1]);
        assert_eq!(Leader::new().hears(&[1, 1, 7]), [7, 1]);
    }

    #[test]
    fn a_failover_without_a_record_waits() {
        let mut leader = Leader::new();
        leader.ballot.assume_unlimited_retention();
        assert_eq!(leader.hears(&[1]), [0, 1]);
    }

    #[test]
    fn an_inherited_limit_stays_until_a_command_or_a_majority_with_it() {
        let mut leader = Leader::new();
        leader.hears(&[30]);
        leader.ballot.inherit(&leader.poll);
        assert_eq!(leader.hears(&[3, 30, DOWN]), [30, 30]);
        assert_eq!(leader.hears(&[3, 30, 3]), [30, 30]);
        leader.poll.versions.insert(TIME, 1);
        assert_eq!(leader.hears(&[3, 30, 3]), [30, 3]);

        leader.ballot.inherit(&leader.poll);
        assert_eq!(leader.hears(&[3, 3, 1]), [3, 3]);
        assert_eq!(leader.hears(&[3, 1, 1]), [3, 1]);
    }
}

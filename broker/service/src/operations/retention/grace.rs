//! Delays lowered retention limits by `log.retention_grace`, so that a mistake can be undone.
//!
//! The delay runs on the leader's monotonic clock, and starts again under a new leader.

use std::time::{Duration, Instant};

use proto::Timestamp;

/// A new leader treats a limit that was set this recently as just lowered. It is far longer than the
/// grace period, to cover downtime and the clock error of the access point that chose the version.
const RECENT: Duration = Duration::from_hours(24);
const UNLIMITED: u64 = u64::MAX;

/// A limit of time or size.
#[derive(Debug, Default)]
pub(crate) struct Limit {
    /// `None` until this leader has seen the limit.
    in_force: Option<u64>,
    /// A lower value with its version, and when they were first seen. Each command that sets it
    /// promises a whole period, even if it repeats the value.
    pending: Option<((u64, u64), Instant)>,
}

/// The grace period as of one round.
#[derive(Debug)]
pub(crate) struct Grace {
    pub(super) period: Duration,
    pub(crate) now: Instant,
    pub(super) group_time: Timestamp,
}

impl Grace {
    /// The value to enforce for a limit that is set to `wanted`; `None` is unlimited. `version` gives
    /// the time of its last change in Unix milliseconds, or 0.
    pub(super) fn in_force(
        &self,
        limit: &mut Limit,
        wanted: Option<u64>,
        version: impl Fn() -> u64,
    ) -> Option<u64> {
        let wanted = wanted.unwrap_or(UNLIMITED);

        // A new leader cannot tell how long a recent limit has waited, so it starts without one.
        let in_force = limit
            .in_force
            .get_or_insert_with(|| if self.is_recent(version()) { UNLIMITED } else { wanted });

        // The wait goes on only for the same value and version. Any other change restarts it.
        let lowered = (wanted < *in_force).then(|| (wanted, version()));
        let waiting_since = match limit.pending.take() {
            Some((pending, since)) if Some(pending) == lowered => since,
            Some(_) | None => self.now,
        };

        // A raised limit deletes nothing, so it applies at once.
        let must_wait = lowered.is_some() && self.now.duration_since(waiting_since) < self.period;
        if must_wait {
            limit.pending = lowered.map(|pending| (pending, waiting_since));
        } else {
            *in_force = wanted;
        }

        (*in_force != UNLIMITED).then_some(*in_force)
    }

    /// Whether a switch that deletes messages is in force. Turning it on is like lowering a limit.
    pub(super) fn is_switched_on(
        &self,
        limit: &mut Limit,
        is_wanted: bool,
        version: impl Fn() -> u64,
    ) -> bool {
        self.in_force(limit, is_wanted.then_some(0), version).is_some()
    }

    fn is_recent(&self, version: u64) -> bool {
        let age = Duration::from_millis(self.group_time.0.saturating_sub(version));
        version > 0 && age < RECENT.saturating_add(self.period)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;

    /// The values in force for settings at these seconds of a leader's term.
    fn enforced<const N: usize>(version: u64, steps: [(u64, u64); N]) -> [Option<u64>; N] {
        let start = Instant::now();
        let mut limit = Limit::default();
        steps.map(|(second, wanted)| {
            let now = start + Duration::from_secs(second);
            let grace = Grace { period: Duration::from_mins(1), now, group_time: Timestamp(NOW) };
            grace.in_force(&mut limit, Some(wanted), || version)
        })
    }

    #[test]
    fn a_lower_limit_waits_and_a_higher_one_does_not() {
        let steps = [(0, 9), (1, 5), (60, 5), (61, 5), (62, 7)];
        assert_eq!(enforced(0, steps), [9, 9, 9, 5, 7].map(Some));
    }

    #[test]
    fn each_change_gets_a_whole_period() {
        let steps = [(0, 9), (1, 5), (50, 9), (55, 5), (100, 6), (159, 6), (160, 6)];
        assert_eq!(enforced(0, steps), [9, 9, 9, 9, 9, 9, 6].map(Some));
    }

    #[test]
    fn setting_the_same_value_again_starts_a_new_period() {
        let start = Instant::now();
        let mut limit = Limit::default();
        let steps = [(0, 9, 0), (1, 5, 1), (50, 5, 2), (109, 5, 2), (110, 5, 2), (111, 5, 3)];
        let enforced = steps.map(|(second, wanted, version)| {
            let now = start + Duration::from_secs(second);
            let grace = Grace { period: Duration::from_mins(1), now, group_time: Timestamp(NOW) };
            grace.in_force(&mut limit, Some(wanted), || version)
        });
        assert_eq!(enforced, [9, 9, 9, 9, 5, 5].map(Some));
    }

    #[test]
    fn a_new_leader_waits_only_for_recent_changes() {
        for version in [NOW - 3_600_000, u64::MAX] {
            assert_eq!(enforced(version, [(0, 5), (60, 5)]), [None, Some(5)]);
        }
        assert_eq!(enforced(NOW / 2, [(0, 5)]), [Some(5)]);
    }
}

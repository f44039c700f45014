//! Tracks which addresses and broker groups to avoid for a while: RocketMQ's latency fault
//! tolerance. No I/O.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use crate::address::Address;

/// Pairs of a latency threshold and how long a target that reaches it is avoided.
const LATENCIES: [(Duration, Duration); 5] = [
    (Duration::from_millis(550), Duration::from_secs(2)),
    (Duration::from_millis(1800), Duration::from_secs(5)),
    (Duration::from_secs(3), Duration::from_secs(6)),
    (Duration::from_secs(5), Duration::from_secs(10)),
    (Duration::from_secs(15), Duration::from_secs(30)),
];
/// How long a failed target is avoided, unless it responds earlier.
const AFTER_FAILURE: Duration = Duration::from_secs(10);

/// Unhealthy targets by name. A target without an entry is healthy.
#[derive(Debug, Default)]
pub(crate) struct Health {
    avoid_until: HashMap<String, Instant>,
}

impl Health {
    pub(crate) fn record_failure(&mut self, target: &str, now: Instant) {
        self.avoid(target, AFTER_FAILURE, now);
    }

    /// Records a response. Its latency counts only with `avoid_slow`.
    pub(crate) fn record_success(
        &mut self,
        target: &str,
        took: Duration,
        avoid_slow: bool,
        now: Instant,
    ) {
        let pause = LATENCIES.iter().rev().find(|(latency, _)| took >= *latency);
        match pause {
            Some((_, pause)) if avoid_slow => self.avoid(target, *pause, now),
            _ => {
                if !self.avoid_until.is_empty() {
                    self.avoid_until.remove(target);
                }
            }
        }
    }

    fn avoid(&mut self, target: &str, pause: Duration, now: Instant) {
        // Drop expired entries, so that the map holds only unhealthy targets.
        self.avoid_until.retain(|_, until| *until > now);
        self.avoid_until.insert(target.to_owned(), now + pause);
    }

    pub(crate) fn is_healthy(&self, target: &str, now: Instant) -> bool {
        self.avoid_until.get(target).is_none_or(|until| *until <= now)
    }

    /// Sorts healthy addresses first, in their given order, then the others by the end of their
    /// avoidance.
    pub(crate) fn order(&self, addresses: &mut [Address], now: Instant) {
        addresses.sort_by_key(|address| {
            self.avoid_until.get(address.as_str()).copied().filter(|until| *until > now)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> Address {
        format!("10.0.0.1:{port}").parse().unwrap()
    }

    #[test]
    fn a_failed_address_is_avoided_until_it_answers_or_time_passes() {
        let mut health = Health::default();
        let now = Instant::now();
        let a = "a";
        assert!(health.is_healthy(a, now));
        health.record_failure(a, now);
        assert!(!health.is_healthy(a, now));
        assert!(health.is_healthy(a, now + AFTER_FAILURE));
        health.record_success(a, Duration::from_millis(1), false, now);
        assert!(health.is_healthy(a, now));
    }

    #[test]
    fn slowness_counts_only_when_asked_for() {
        let mut health = Health::default();
        let now = Instant::now();
        let a = "a";
        health.record_success(a, Duration::from_secs(2), false, now);
        assert!(health.is_healthy(a, now));
        health.record_success(a, Duration::from_millis(549), true, now);
        assert!(health.is_healthy(a, now));
        health.record_success(a, Duration::from_secs(2), true, now);
        assert!(!health.is_healthy(a, now + Duration::from_millis(4999)));
        assert!(health.is_healthy(a, now + Duration::from_secs(5)));
    }

    #[test]
    fn the_well_come_first_and_keep_their_order() {
        let mut health = Health::default();
        let now = Instant::now();
        health.record_failure(address(1).as_str(), now + Duration::from_secs(1));
        health.record_failure(address(3).as_str(), now);
        let mut all = [1, 2, 3, 4].map(address);
        health.order(&mut all, now);
        assert_eq!(all, [2, 4, 3, 1].map(address));
    }
}

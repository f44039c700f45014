//! Token buckets that enforce per-second quotas. They exist only on the leader; a new leader starts
//! with full ones.
//!
//! A request of any size is admitted at once while its buckets are not in debt. Any excess becomes a
//! debt that the refill pays off, and that later requests wait for.
//!
//! An import takes no tokens from a bucket. It has a debt of its own, which is paid with the tokens
//! that overflow a full bucket. So every other request is admitted exactly as without the import.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::TokenBucket;

use crate::machine::{Quota, QuotaTarget};

/// Maximum number of buckets. At the limit all are dropped, which is equivalent to refilling them.
const BUCKETS: usize = 100_000;
/// Caps a bucket's debt at this much refill time.
const MAX_DEBT: Duration = Duration::from_secs(3600);

/// The token buckets of all quota targets.
#[derive(Debug, Default)]
pub(crate) struct Buckets(Mutex<HashMap<QuotaTarget, Pair>>);

#[derive(Debug)]
struct Pair {
    messages: Bucket,
    bytes: Bucket,
}

/// The messages and bytes to charge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

impl Load {
    /// Messages with bodies of these lengths.
    pub(crate) fn of(bodies: impl ExactSizeIterator<Item = usize>) -> Self {
        Self { messages: bodies.len() as u64, bytes: bodies.map(|bytes| bytes as u64).sum() }
    }
}

/// The bucket that is furthest in debt.
#[derive(Debug, PartialEq)]
pub(crate) struct Debt {
    pub(crate) target: QuotaTarget,
    /// How long the refill takes to pay it.
    pub(crate) time: Duration,
}

impl Buckets {
    /// `None` if no bucket would be in debt after `load`.
    pub(crate) fn debt(
        &self,
        quotas: &[(QuotaTarget, Quota)],
        load: Load,
        now: Instant,
    ) -> Option<Debt> {
        if quotas.is_empty() {
            return None;
        }
        self.with(quotas, now, |pairs, quotas| debt(pairs, quotas, load))
    }

    /// Charges `load` to all buckets, and returns the time of their earlier debt. If one has `max_debt`
    /// already, charges none and returns its target.
    pub(crate) fn take(
        &self,
        quotas: &[(QuotaTarget, Quota)],
        load: Load,
        max_debt: Duration,
        now: Instant,
    ) -> Result<Duration, QuotaTarget> {
        self.with(quotas, now, |pairs, quotas| {
            let time = match debt(pairs, quotas, Load::default()) {
                Some(debt) if debt.time >= max_debt => return Err(debt.target),
                Some(debt) => debt.time,
                None => Duration::ZERO,
            };

            charge(pairs, quotas, load);
            Ok(time)
        })
    }

    /// Charges `load` to the overflow of all buckets. If one has not paid for the last import yet,
    /// charges none and returns its target.
    pub(crate) fn take_overflow(
        &self,
        quotas: &[(QuotaTarget, Quota)],
        load: Load,
        now: Instant,
    ) -> Result<(), QuotaTarget> {
        self.with(quotas, now, |pairs, quotas| {
            for (of, _) in quotas {
                let pair = &pairs[of];
                if !pair.messages.imports.holds(0) || !pair.bytes.imports.holds(0) {
                    return Err(of.clone());
                }
            }

            for (of, _) in quotas {
                let pair = pairs.get_mut(of).expect("it was filled");
                pair.messages.charge_import(load.messages);
                pair.bytes.charge_import(load.bytes);
            }
            Ok(())
        })
    }

    /// Charges for work already done, even to buckets in debt.
    pub(crate) fn charge(&self, quotas: &[(QuotaTarget, Quota)], load: Load, now: Instant) {
        if !quotas.is_empty() {
            self.with(quotas, now, |pairs, quotas| charge(pairs, quotas, load));
        }
    }

    fn with<T>(
        &self,
        quotas: &[(QuotaTarget, Quota)],
        now: Instant,
        act: impl FnOnce(&mut HashMap<QuotaTarget, Pair>, &[(QuotaTarget, Quota)]) -> T,
    ) -> T {
        let mut pairs = self.0.lock();
        if pairs.len() >= BUCKETS {
            pairs.clear();
        }
        for (of, quota) in quotas {
            let pair = pairs.entry(of.clone()).or_insert_with(|| Pair {
                messages: Bucket::full(quota.messages_per_second, now),
                bytes: Bucket::full(quota.bytes_per_second, now),
            });
            pair.messages.fill(quota.messages_per_second, now);
            pair.bytes.fill(quota.bytes_per_second, now);
        }
        act(&mut pairs, quotas)
    }
}

fn debt(
    pairs: &HashMap<QuotaTarget, Pair>,
    quotas: &[(QuotaTarget, Quota)],
    load: Load,
) -> Option<Debt> {
    let debts = quotas.iter().filter_map(|(target, _)| {
        let Pair { messages, bytes } = &pairs[target];
        Some((messages.debt_after(load.messages).max(bytes.debt_after(load.bytes))?, target))
    });

    let (time, target) = debts.max_by_key(|(time, _)| *time)?;
    Some(Debt { target: target.clone(), time })
}

fn charge(pairs: &mut HashMap<QuotaTarget, Pair>, quotas: &[(QuotaTarget, Quota)], load: Load) {
    for (of, _) in quotas {
        let pair = pairs.get_mut(of).expect("it was filled");
        pair.messages.drain(load.messages);
        pair.bytes.drain(load.bytes);
    }
}

/// Holds up to one second of tokens. A rate of 0 is unlimited.
#[derive(Debug)]
struct Bucket {
    tokens: TokenBucket,
    /// The debt of the last import. Only the overflow of `tokens` refills it.
    imports: TokenBucket,
}

impl Bucket {
    fn full(rate: u64, now: Instant) -> Self {
        Self {
            tokens: TokenBucket::per_second(rate, now),
            imports: TokenBucket::without_burst(rate, now),
        }
    }

    fn fill(&mut self, rate: u64, now: Instant) {
        if rate != self.tokens.rate() {
            *self = Self::full(rate, now);
            return;
        }

        let overflow = self.tokens.refill(now);
        self.imports.add_overflow(overflow);
    }

    fn drain(&mut self, amount: u64) {
        self.tokens.take(amount);
        self.tokens.limit_debt(MAX_DEBT);
    }

    fn charge_import(&mut self, amount: u64) {
        self.imports.take(amount);
        self.imports.limit_debt(MAX_DEBT);
    }

    /// `None` if it would still hold tokens after `amount`.
    fn debt_after(&self, amount: u64) -> Option<Duration> {
        let runs_out = self.tokens.is_empty() || !self.tokens.holds(amount);
        (self.tokens.rate() > 0 && runs_out).then(|| self.tokens.time_until(amount))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(messages_per_second: u64, bytes_per_second: u64) -> (QuotaTarget, Quota) {
        let of = QuotaTarget::Topic("t".parse().expect("ok"));
        (of, Quota { messages_per_second, bytes_per_second })
    }

    fn client(messages_per_second: u64) -> (QuotaTarget, Quota) {
        let of = QuotaTarget::Client("c".parse().expect("ok"));
        (of, Quota { messages_per_second, bytes_per_second: 0 })
    }

    const ONE: Load = Load { messages: 1, bytes: 100 };

    /// Number of the `tries` that are admitted.
    fn passed(buckets: &Buckets, of: &[(QuotaTarget, Quota)], tries: usize, now: Instant) -> usize {
        (0..tries).filter(|_| buckets.take(of, ONE, Duration::ZERO, now).is_ok()).count()
    }

    #[test]
    fn a_second_lets_a_seconds_worth_pass() {
        let buckets = Buckets::default();
        let now = Instant::now();
        let of = [topic(10, 0)];
        assert_eq!(passed(&buckets, &of, 50, now), 10);
        assert_eq!(passed(&buckets, &of, 50, now + Duration::from_millis(500)), 5);
        assert_eq!(passed(&buckets, &of, 50, now + Duration::from_secs(60)), 10, "no more saved");
        assert_eq!(passed(&buckets, &of, 50, now), 0, "time does not go back");
    }

    #[test]
    fn a_burst_waits_for_the_earlier_debt_up_to_the_limit() {
        let buckets = Buckets::default();
        let now = Instant::now();
        let of = [topic(10, 0)];
        let waits = (0..50).map_while(|_| buckets.take(&of, ONE, Duration::from_secs(2), now).ok());

        let expected = (0..30_u64).map(|nth| Duration::from_millis(nth.saturating_sub(10) * 100));
        assert_eq!(Vec::from_iter(waits), Vec::from_iter(expected));
    }

    #[test]
    fn what_is_too_large_passes_once_and_is_owed() {
        let buckets = Buckets::default();
        let now = Instant::now();
        let of = [topic(0, 1000)];
        let large = Load { messages: 1, bytes: 5000 };
        assert_eq!(buckets.take(&of, large, Duration::ZERO, now), Ok(Duration::ZERO));
        let after = |ms| now + Duration::from_millis(ms);
        assert_eq!(buckets.take(&of, ONE, Duration::ZERO, after(3900)), Err(of[0].0.clone()));
        assert_eq!(buckets.take(&of, ONE, Duration::ZERO, after(4100)), Ok(Duration::ZERO));
    }

    #[test]
    fn who_owes_stops_all_and_takes_from_nobody() {
        let buckets = Buckets::default();
        let now = Instant::now();
        let both = [topic(10, 0), client(1)];
        assert_eq!(buckets.take(&both, ONE, Duration::ZERO, now), Ok(Duration::ZERO));
        assert_eq!(buckets.take(&both, ONE, Duration::ZERO, now), Err(both[1].0.clone()));
        assert_eq!(passed(&buckets, &both[..1], 50, now), 9);
    }

    #[test]
    fn what_was_delivered_counts_whoever_owes() {
        let buckets = Buckets::default();
        let now = Instant::now();
        let of = [client(2)];
        (0..4).for_each(|_| buckets.charge(&of, ONE, now));
        assert!(buckets.take(&of, ONE, Duration::ZERO, now + Duration::from_millis(900)).is_err());
        assert!(buckets.take(&of, ONE, Duration::ZERO, now + Duration::from_millis(1100)).is_ok());
    }

    #[test]
    fn an_import_gets_only_what_other_requests_leave() {
        let of = [topic(100, 0)];
        let batch = Load { messages: 25, bytes: 1 << 20 };

        // For ten seconds, a producer sends a burst each second, and the import tries every 100 ms.
        for (live_rate, expected_batches) in [(0, 30..=40), (50, 15..=20), (100, 1..=1)] {
            let buckets = Buckets::default();
            let start = Instant::now();
            let mut batches = 0;

            for tick in 0..100_u64 {
                let now = start + Duration::from_millis(100 * tick);
                batches += usize::from(buckets.take_overflow(&of, batch, now).is_ok());
                if tick.is_multiple_of(10) {
                    assert_eq!(passed(&buckets, &of, live_rate, now), live_rate);
                }
            }
            assert!(expected_batches.contains(&batches), "{batches} beside {live_rate} a second");
        }
    }

    #[test]
    fn a_new_rate_counts_at_once_and_none_is_no_bound() {
        let buckets = Buckets::default();
        let now = Instant::now();
        assert_eq!(passed(&buckets, &[topic(1, 0)], 5, now), 1);
        assert_eq!(passed(&buckets, &[topic(3, 0)], 5, now), 3);
        assert_eq!(passed(&buckets, &[topic(0, 0)], 5, now), 5);
        assert_eq!(passed(&buckets, &[], 5, now), 5);
    }
}

//! The rate limiter of all servers.

use std::ops::Add;
use std::time::{Duration, Instant};

/// Earns `rate` tokens in each period, and holds up to a capacity.
///
/// Taking more tokens than it holds leaves a debt, so one request may exceed the capacity. Only
/// [`TokenBucket::refill`] and [`TokenBucket::reserve`] move its time forward.
#[derive(Debug, Clone, Copy)]
pub struct TokenBucket {
    rate: u64,
    /// The amounts below count parts of a token, so that nothing is rounded: a token has one part
    /// for each nanosecond of the period.
    parts_per_token: i128,
    capacity: i128,
    /// Negative for a debt.
    level: i128,
    refilled: Instant,
}

/// The tokens that a full bucket could not hold.
#[derive(Debug, Clone, Copy)]
pub struct Overflow(i128);

impl TokenBucket {
    /// A full bucket.
    pub fn new(rate: u64, period: Duration, capacity: u64, now: impl Into<Instant>) -> Self {
        let parts_per_token = nanos(period);
        let capacity = parts_per_token.saturating_mul(capacity.into());

        Self { rate, parts_per_token, capacity, level: capacity, refilled: now.into() }
    }

    /// A full bucket that holds the tokens of one second.
    pub fn per_second(rate: u64, now: impl Into<Instant>) -> Self {
        Self::new(rate, Duration::from_secs(1), rate, now)
    }

    /// A bucket that holds nothing, so that idle time earns no burst.
    pub fn without_burst(rate_per_second: u64, now: impl Into<Instant>) -> Self {
        Self::new(rate_per_second, Duration::from_secs(1), 0, now)
    }

    pub fn rate(&self) -> u64 {
        self.rate
    }

    /// A debt stays, and is paid at the new rate.
    pub fn set_rate(&mut self, rate: u64) {
        self.rate = rate;
    }

    /// Adds the tokens that were earned until `now`.
    pub fn refill(&mut self, now: impl Into<Instant>) -> Overflow {
        let now = now.into().max(self.refilled);
        let earned = nanos(now - self.refilled).saturating_mul(self.rate.into());

        self.refilled = now;
        self.add_overflow(Overflow(earned))
    }

    /// Adds the overflow of a bucket that has the same period, and returns its own.
    pub fn add_overflow(&mut self, overflow: Overflow) -> Overflow {
        let added = overflow.0.min(self.capacity - self.level);

        self.level += added;
        Overflow(overflow.0 - added)
    }

    pub fn take(&mut self, tokens: u64) {
        self.level -= self.parts(tokens);
    }

    /// Forgives the part of a debt that would take longer than `most` to pay.
    pub fn limit_debt(&mut self, most: Duration) {
        self.level = self.level.max(-nanos(most).saturating_mul(self.rate.into()));
    }

    /// Whether it holds no part of a token.
    pub fn is_empty(&self) -> bool {
        self.level <= 0
    }

    /// With 0 tokens, whether it is free of debt.
    pub fn holds(&self, tokens: u64) -> bool {
        self.level >= self.parts(tokens)
    }

    /// The time from the last refill until it holds `tokens`. The rate must be positive.
    pub fn time_until(&self, tokens: u64) -> Duration {
        self.time_until_level(self.parts(tokens))
    }

    /// When it is full again, if nothing is taken. The rate must be positive.
    pub fn full_at(&self) -> Instant {
        self.refilled + self.time_until_level(self.capacity)
    }

    /// Takes `tokens`, and returns when they may be used: once the earlier debt is paid.
    pub fn reserve<T>(&mut self, tokens: u64, now: T) -> T
    where
        T: Copy + Into<Instant> + Add<Duration, Output = T>,
    {
        self.refill(now);
        let wait = self.time_until(0);

        self.take(tokens);
        now + wait
    }

    fn time_until_level(&self, level: i128) -> Duration {
        let missing = (level - self.level).max(0).unsigned_abs();
        let nanos = missing.div_ceil(self.rate.into());

        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn parts(&self, tokens: u64) -> i128 {
        self.parts_per_token.saturating_mul(tokens.into())
    }
}

fn nanos(duration: Duration) -> i128 {
    duration.as_nanos().cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_burst_tokens_leave_at_the_rate_and_idleness_is_not_saved_up() {
        let start = Instant::now();
        let mut limiter = TokenBucket::without_burst(1000, start);
        let ms = |n| start + Duration::from_millis(n);
        assert_eq!(limiter.reserve(100, start), start);
        assert_eq!(limiter.reserve(50, start), ms(100));
        assert_eq!(limiter.reserve(50, ms(20)), ms(150));
        assert_eq!(limiter.reserve(500, ms(5000)), ms(5000));
        assert_eq!(limiter.reserve(1, ms(5000)), ms(5500));
    }

    #[test]
    fn a_rate_that_does_not_divide_a_second_is_exact() {
        let start = Instant::now();
        let mut bucket = TokenBucket::per_second(3, start);

        bucket.take(2);
        assert!(bucket.holds(1) && !bucket.holds(2));
        bucket.take(1);
        assert!(bucket.is_empty() && bucket.holds(0));

        bucket.refill(start + Duration::from_secs(100));
        assert!(bucket.holds(3) && !bucket.holds(4));
    }

    #[test]
    fn only_the_overflow_pays_another_bucket() {
        let start = Instant::now();
        let mut first = TokenBucket::per_second(10, start);
        let mut second = TokenBucket::without_burst(10, start);
        first.take(10);
        second.take(20);

        second.add_overflow(first.refill(start + Duration::from_secs(2)));

        assert_eq!(second.time_until(0), Duration::from_secs(1));
    }

    #[test]
    fn a_debt_can_be_limited() {
        let mut bucket = TokenBucket::per_second(10, Instant::now());
        bucket.take(u64::MAX);

        bucket.limit_debt(Duration::from_secs(5));

        assert_eq!(bucket.time_until(0), Duration::from_secs(5));
    }
}

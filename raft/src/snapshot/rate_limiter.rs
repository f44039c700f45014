//! Limits a sender's rate in bytes per second.

use std::time::Duration;

use tokio::time::Instant;

/// Follows each send with a proportional pause. Idle time earns no burst.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    rate: u64,
    free_at: Instant,
}

impl RateLimiter {
    /// `rate` is in bytes per second, and must be positive.
    pub(crate) fn new(rate: u64, now: Instant) -> RateLimiter {
        RateLimiter { rate, free_at: now }
    }

    /// Reserves `bytes`, and returns when they may be sent.
    pub(crate) fn reserve(&mut self, bytes: usize, now: Instant) -> Instant {
        let starts = self.free_at.max(now);
        let nanos = u128::from(bytes as u64) * 1_000_000_000 / u128::from(self.rate);
        self.free_at = starts + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        starts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_leave_at_the_rate_and_idleness_is_not_saved_up() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new(1000, start);
        let ms = |n| start + Duration::from_millis(n);
        assert_eq!(limiter.reserve(100, start), start);
        assert_eq!(limiter.reserve(50, start), ms(100));
        assert_eq!(limiter.reserve(50, ms(20)), ms(150));
        assert_eq!(limiter.reserve(500, ms(5000)), ms(5000));
        assert_eq!(limiter.reserve(1, ms(5000)), ms(5500));
    }
}

//! Limits the rate of failed logins from each client address.
//!
//! Failures are not counted per user: a stranger could then lock that user out.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proto::TokenBucket;

/// Failures in a row before an address has to wait.
const BURST: u64 = 10;
/// One failure is forgotten in this time.
const INTERVAL: Duration = Duration::from_secs(6);
/// Maximum addresses remembered. The one with the fewest failures is dropped first.
const ADDRESSES: usize = 4096;

/// Each failure takes a token of its address.
#[derive(Default)]
pub(super) struct Throttle(Mutex<HashMap<IpAddr, TokenBucket>>);

impl Throttle {
    /// Runs `login`, or returns how long the address has to wait. A success clears no failure:
    /// otherwise a user could guess other users' keys between its own logins.
    pub(super) fn attempt<T, E>(
        &self,
        address: IpAddr,
        now: Instant,
        login: impl FnOnce() -> Result<T, E>,
    ) -> Result<Result<T, E>, Duration> {
        let client = client_of(address);
        // Held during the login, so that concurrent attempts cannot exceed the burst.
        let mut clients = self.0.lock();
        let known = clients.get(&client).copied();
        let mut bucket = known.unwrap_or_else(|| TokenBucket::new(1, INTERVAL, BURST, now));

        bucket.refill(now);
        if !bucket.holds(1) {
            return Err(bucket.time_until(1));
        }

        let outcome = login();
        if outcome.is_err() {
            bucket.take(1);
            clients.insert(client, bucket);
        }

        if clients.len() > ADDRESSES {
            let others = clients.iter().filter(|(other, _)| **other != client);
            let (&least, _) =
                others.min_by_key(|(_, bucket)| bucket.full_at()).expect("it is full");
            clients.remove(&least);
        }
        Ok(outcome)
    }
}

/// One IPv6 client usually has a whole /64.
fn client_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() & (u128::MAX << 64)).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn an_address_waits_after_a_burst_whatever_others_do() {
        let throttle = Throttle::default();
        let start = Instant::now();
        let attempt = |address: &str, at, outcome: Result<(), ()>| {
            throttle.attempt(address.parse().unwrap(), at, || outcome)
        };
        for n in 0..BURST {
            assert_eq!(attempt("2001:db8::1", start, Ok(())), Ok(Ok(())));
            assert_eq!(attempt(&format!("2001:db8::{n}"), start, Err(())), Ok(Err(())));
        }
        assert_eq!(attempt("2001:db8:0:1::1", start, Ok(())), Ok(Ok(())));
        for n in 0..u32::try_from(ADDRESSES).unwrap() + 100 {
            assert_eq!(attempt(&Ipv4Addr::from_bits(n).to_string(), start, Err(())), Ok(Err(())));
        }
        assert_eq!(throttle.0.lock().len(), ADDRESSES);
        assert_eq!(attempt("2001:db8::1", start, Ok(())), Err(INTERVAL));
        assert_eq!(attempt("2001:db8::1", start + INTERVAL, Err(())), Ok(Err(())));
        assert_eq!(attempt("2001:db8::1", start + INTERVAL, Err(())), Err(INTERVAL));
    }
}

//! The retry policy: whether to retry, at which target, and after what delay. No I/O.

use std::time::Duration;

use proto::v2;
use proto::v2::retry_policy::Strategy;

use crate::{Code, Error, Outcome, address::Address, route::RoutedQueue};

/// A producer's backoff until the server sends its own.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Caps the exponent, to prevent an overflow.
const MAX_EXPONENT: u32 = 30;

/// Delays between attempts.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Backoff {
    Exponential {
        initial: Duration,
        max: Duration,
        multiplier: f32,
    },
    /// Never empty.
    Customized(Vec<Duration>),
}

impl Default for Backoff {
    fn default() -> Self {
        Self::Exponential { initial: INITIAL_BACKOFF, max: MAX_BACKOFF, multiplier: 2.0 }
    }
}

impl Backoff {
    /// The server's policy; `None` if it is missing or invalid.
    pub(crate) fn from_wire(policy: Option<&v2::RetryPolicy>) -> Option<Self> {
        let wait = |wire: &prost_types::Duration| proto::clock::duration(wire);
        match policy?.strategy.as_ref()? {
            Strategy::ExponentialBackoff(wire) => {
                let initial = wire.initial.as_ref().and_then(wait)?;
                let max = wire.max.as_ref().and_then(wait)?;
                let multiplier = wire.multiplier;
                (multiplier.is_finite() && multiplier >= 1.0).then_some(Self::Exponential {
                    initial,
                    max,
                    multiplier,
                })
            }
            Strategy::CustomizedBackoff(wire) => {
                let next: Vec<_> = wire.next.iter().filter_map(wait).collect();
                (!next.is_empty()).then_some(Self::Customized(next))
            }
        }
    }

    /// The delay after an attempt. Attempts count from 1.
    pub(crate) fn after(&self, attempt: u32) -> Duration {
        let done = attempt.max(1) - 1;
        match self {
            Self::Exponential { initial, max, multiplier } => {
                let power = i32::try_from(done.min(MAX_EXPONENT)).expect("small");
                let seconds = initial.as_secs_f64() * f64::from(multiplier.powi(power));
                if seconds < max.as_secs_f64() { Duration::from_secs_f64(seconds) } else { *max }
            }
            Self::Customized(next) => {
                let at = usize::try_from(done).unwrap_or(usize::MAX);
                next.get(at).or(next.last()).copied().unwrap_or_default()
            }
        }
    }
}

/// The decision after a failed attempt.
#[derive(Debug)]
pub(crate) enum RetryDecision {
    Retry { delay: Duration },
    GiveUp(Error),
}

/// The retry state of one call.
#[derive(Debug)]
pub(crate) struct Attempts {
    max: u32,
    made: u32,
    /// Whether a call with an unknown outcome may be retried.
    repeatable: bool,
    unknown: bool,
}

impl Attempts {
    pub(crate) fn new(max: u32, repeatable: bool) -> Self {
        Self { max: max.max(1), made: 0, repeatable, unknown: false }
    }

    /// The number of failed attempts.
    pub(crate) fn made(&self) -> u32 {
        self.made
    }

    pub(crate) fn failed(&mut self, error: Error, backoff: &Backoff) -> RetryDecision {
        self.made += 1;
        let outcome = error.outcome();
        let again = self.made < self.max
            && match outcome {
                Outcome::Rejected => false,
                Outcome::NotDone => !matches!(error, Error::Closed | Error::Overloaded { .. }),
                Outcome::Unknown => self.repeatable,
            };
        if !again {
            let hides = self.unknown && outcome != Outcome::Unknown;
            let error = if hides { Error::AfterUnknown { last: Box::new(error) } } else { error };
            return RetryDecision::GiveUp(error);
        }
        self.unknown |= outcome == Outcome::Unknown;
        RetryDecision::Retry { delay: self.delay(&error, backoff) }
    }

    /// Backs off from an overloaded server. Otherwise the first retry is immediate, because another
    /// address may succeed; later ones back off, because all addresses may share the fault.
    fn delay(&self, error: &Error, backoff: &Backoff) -> Duration {
        if error.code() == Some(Code::TooManyRequests) {
            return backoff.after(self.made);
        }
        if self.made == 1 { Duration::ZERO } else { backoff.after(self.made - 1) }
    }
}

/// Chooses the queue and the address for the next attempt of a send.
///
/// `addresses` returns the addresses of a queue, best first. The first attempt goes to the `picked`
/// queue. A retry prefers another broker, then another address of that queue, and only then a
/// target that was already tried. With `fixed`, the queue never changes.
pub(crate) fn next_target(
    queues: &[RoutedQueue],
    picked: usize,
    fixed: bool,
    tried: &[(usize, Address)],
    addresses: &dyn Fn(&RoutedQueue) -> Vec<Address>,
) -> (usize, Address) {
    let was_tried = |address: &Address| tried.iter().any(|(_, tried)| tried == address);
    let broker_was_tried = |queue: &RoutedQueue| {
        let name = queue.queue.broker_name();
        tried.iter().any(|(at, _)| queues[*at].queue.broker_name() == name)
    };
    let others = (0..queues.len()).map(|step| (picked + step) % queues.len());
    let round_robin: Vec<usize> = if fixed { vec![picked] } else { others.collect() };
    let fresh = |at: usize| addresses(&queues[at]).into_iter().find(|a| !was_tried(a));
    let elsewhere = round_robin.iter().filter(|at| !broker_was_tried(&queues[**at]));
    for at in elsewhere.chain(&round_robin) {
        if let Some(address) = fresh(*at) {
            return (*at, address);
        }
    }
    // Every target was tried: use the next queue and its least recently tried address.
    let at = round_robin[tried.len() % round_robin.len()];
    let last_tried = |address: &Address| tried.iter().rposition(|(_, tried)| tried == address);
    let oldest = addresses(&queues[at]).into_iter().min_by_key(last_tried);
    (at, oldest.unwrap_or_else(|| queues[at].address.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::{Route, tests::wire};

    fn refused(code: Code) -> Error {
        Error::Refused { code, message: String::new() }
    }

    #[expect(clippy::needless_pass_by_value, reason = "callers make it on the spot")]
    fn delay(next: RetryDecision) -> Option<Duration> {
        if let RetryDecision::Retry { delay } = next { Some(delay) } else { None }
    }

    #[test]
    fn a_rejected_call_is_not_repeated() {
        let mut attempts = Attempts::new(3, true);
        let next = attempts.failed(refused(Code::TopicNotFound), &Backoff::default());
        assert!(
            matches!(next, RetryDecision::GiveUp(error) if error.outcome() == Outcome::Rejected)
        );
    }

    #[test]
    fn two_retries_the_first_of_them_at_once() {
        let mut attempts = Attempts::new(3, true);
        let backoff = Backoff::default();
        let error = || refused(Code::HaNotAvailable);
        assert_eq!(delay(attempts.failed(error(), &backoff)), Some(Duration::ZERO));
        assert_eq!(delay(attempts.failed(error(), &backoff)), Some(INITIAL_BACKOFF));
        let RetryDecision::GiveUp(end) = attempts.failed(error(), &backoff) else {
            panic!("a fourth")
        };
        assert_eq!(end.outcome(), Outcome::NotDone);
    }

    #[test]
    fn an_unknown_outcome_is_repeated_only_if_that_does_no_harm() {
        let backoff = Backoff::default();
        let error = || refused(Code::InternalServerError);
        assert!(delay(Attempts::new(3, false).failed(error(), &backoff)).is_none());
        assert!(delay(Attempts::new(3, true).failed(error(), &backoff)).is_some());
    }

    #[test]
    fn a_definite_end_does_not_hide_an_unknown_attempt() {
        let mut attempts = Attempts::new(3, true);
        let backoff = Backoff::default();
        assert!(delay(attempts.failed(refused(Code::ProxyTimeout), &backoff)).is_some());
        let next = attempts.failed(refused(Code::TopicNotFound), &backoff);
        let RetryDecision::GiveUp(end) = next else { panic!("repeated") };
        assert_eq!(end.outcome(), Outcome::Unknown);
        assert_eq!(end.code(), Some(Code::TopicNotFound));
    }

    #[test]
    fn an_overloaded_server_is_given_time() {
        let mut attempts = Attempts::new(4, true);
        let backoff = Backoff::default();
        let error = || refused(Code::TooManyRequests);
        assert_eq!(delay(attempts.failed(error(), &backoff)), Some(INITIAL_BACKOFF));
        assert_eq!(delay(attempts.failed(error(), &backoff)), Some(INITIAL_BACKOFF * 2));
    }

    #[test]
    fn pauses_grow_to_their_end() {
        let exponential = Backoff::default();
        assert_eq!(exponential.after(0), INITIAL_BACKOFF);
        assert_eq!(exponential.after(3), INITIAL_BACKOFF * 4);
        assert_eq!(exponential.after(u32::MAX), MAX_BACKOFF);
        let custom = Backoff::Customized(vec![Duration::from_secs(1), Duration::from_secs(5)]);
        assert_eq!(custom.after(1), Duration::from_secs(1));
        assert_eq!(custom.after(9), Duration::from_secs(5));
    }

    #[test]
    fn senseless_policies_are_no_policies() {
        let policy = |strategy| v2::RetryPolicy { max_attempts: 3, strategy: Some(strategy) };
        let empty = v2::CustomizedBackoff { next: Vec::new() };
        assert_eq!(Backoff::from_wire(Some(&policy(Strategy::CustomizedBackoff(empty)))), None);
        let wait = proto::clock::to_wire(Duration::from_secs(1));
        let shrinking =
            v2::ExponentialBackoff { initial: Some(wait), max: Some(wait), multiplier: 0.5 };
        assert_eq!(
            Backoff::from_wire(Some(&policy(Strategy::ExponentialBackoff(shrinking)))),
            None
        );
        assert_eq!(Backoff::from_wire(None), None);
    }

    fn targets(fixed: bool, brokers: &[(&str, &str)], attempts: usize) -> Vec<String> {
        let wires: Vec<_> = brokers
            .iter()
            .enumerate()
            .map(|(n, (name, address))| {
                wire(name, i32::try_from(n).unwrap(), v2::Permission::ReadWrite, address)
            })
            .collect();
        let route = Route::from_wire("t", &wires);
        let spare: Address = "spare:1".parse().unwrap();
        let addresses = |routed: &RoutedQueue| vec![routed.address.clone(), spare.clone()];
        let mut tried = Vec::new();
        for _ in 0..attempts {
            tried.push(next_target(&route.writable, 0, fixed, &tried, &addresses));
        }
        tried.iter().map(|(at, address)| format!("{at}@{address}")).collect()
    }

    #[test]
    fn a_retry_prefers_another_broker_then_another_address() {
        let brokers = [("a", "h:1"), ("a", "h:1"), ("b", "h:2")];
        assert_eq!(targets(false, &brokers, 4), ["0@h:1", "2@h:2", "0@spare:1", "0@h:1"]);
    }

    #[test]
    fn a_queue_that_was_picked_for_a_reason_is_kept() {
        let brokers = [("a", "h:1"), ("b", "h:2")];
        assert_eq!(targets(true, &brokers, 4), ["0@h:1", "0@spare:1", "0@h:1", "0@spare:1"]);
    }
}

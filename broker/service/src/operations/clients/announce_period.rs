//! The time in which a new leader learns of all clients.

use std::time::{Duration, Instant};

use raft::Term;

/// The end of the period in which access points announce their clients, for this node's latest term
/// as leader.
#[derive(Debug, Default)]
pub(crate) struct AnnouncePeriod(Option<(Term, Instant)>);

impl AnnouncePeriod {
    pub(crate) fn end(&mut self, term: Term, now: Instant) -> Instant {
        match self.0 {
            Some((known, end)) if known == term => end,
            _ => self.0.insert((term, now + ANNOUNCE_PERIOD)).1,
        }
    }
}

/// Time after which a new leader knows every client: access points open their sessions as soon as
/// they learn of it, which takes milliseconds. A member that asked earlier could appear to be the
/// only one, and take the queues of all others.
pub(super) const ANNOUNCE_PERIOD: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leadership_is_told_anew() {
        let start = Instant::now();
        let mut announce_period = AnnouncePeriod::default();
        let end = announce_period.end(Term(1), start);
        assert_eq!(end, start + ANNOUNCE_PERIOD);
        assert_eq!(announce_period.end(Term(1), start + ANNOUNCE_PERIOD), end, "once is enough");
        assert_eq!(announce_period.end(Term(3), end), end + ANNOUNCE_PERIOD);
    }
}

//! Decides when a replication stream has failed: by lack of progress, not by a transfer's length.

use std::time::Duration;

use tokio::time::Instant;

use super::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    Ping,
    Fail,
}

/// In its methods, `oldest` is the time at which the oldest request without a response was sent.
pub(super) struct Liveness {
    response_timeout: Duration,
    heard_at: Instant,
    /// Only a frame connection has pings, which its first progress notice shows.
    accepts_pings: bool,
    pinged_at: Option<Instant>,
}

impl Liveness {
    pub(super) fn new(response_timeout: Duration, now: Instant) -> Liveness {
        Liveness { response_timeout, heard_at: now, accepts_pings: false, pinged_at: None }
    }

    pub(super) fn heard(&mut self, is_progress_notice: bool, now: Instant) {
        self.heard_at = now;
        self.pinged_at = None;
        self.accepts_pings |= is_progress_notice;
    }

    pub(super) fn next_check(&self, oldest: Option<Instant>, now: Instant) -> Instant {
        self.response_due(oldest.unwrap_or(now)).min(now + KEEP_ALIVE_INTERVAL)
    }

    pub(super) fn check(&mut self, oldest: Option<Instant>, now: Instant) -> Action {
        match (oldest, self.pinged_at) {
            (Some(sent), _) if now >= self.response_due(sent) => Action::Fail,
            (_, Some(pinged)) if now >= pinged + KEEP_ALIVE_TIMEOUT => Action::Fail,
            (None, None) if self.accepts_pings && now >= self.heard_at + KEEP_ALIVE_INTERVAL => {
                self.pinged_at = Some(now);
                Action::Ping
            }
            _ => Action::Wait,
        }
    }

    fn response_due(&self, sent: Instant) -> Instant {
        sent.max(self.heard_at) + self.response_timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    #[test]
    fn progress_extends_the_response_timeout() {
        let start = Instant::now();
        let mut stream = Liveness::new(TIMEOUT, start);
        stream.heard(true, start + TIMEOUT / 2);
        assert_eq!(stream.check(Some(start), start + TIMEOUT), Action::Wait);
        assert_eq!(stream.check(Some(start), start + TIMEOUT * 3 / 2), Action::Fail);
    }

    #[test]
    fn an_idle_stream_is_pinged_only_after_a_progress_notice() {
        let start = Instant::now();
        let mut stream = Liveness::new(TIMEOUT, start);
        let idle = start + KEEP_ALIVE_INTERVAL;
        stream.heard(false, start);
        assert_eq!(stream.check(None, idle), Action::Wait);
        stream.heard(true, start);
        assert_eq!(stream.check(None, idle), Action::Ping);
        assert_eq!(stream.check(None, idle + KEEP_ALIVE_TIMEOUT / 2), Action::Wait);
        assert_eq!(stream.check(None, idle + KEEP_ALIVE_TIMEOUT), Action::Fail);
    }
}

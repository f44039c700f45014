//! Logs refused requests, because client libraries hide most of those of a consumer, and all one-way
//! ones, from their application.

use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    net::SocketAddr,
    sync::LazyLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proto::v2::{self, Code};
use tracing::warn;

/// A refusal that recurs is logged once in this interval.
const LOG_INTERVAL: Duration = Duration::from_mins(1);
/// Maximum lines in one interval for each kind of request and response code, so that a flood of one
/// refusal hides no other.
const MAX_LINES: usize = 20;
/// Maximum characters of each text from a client.
const MAX_CHARS: usize = 512;

/// It belongs to the process, as its log does.
static LOGGED: LazyLock<Mutex<Logged>> = LazyLock::new(Mutex::default);

/// A refused request of either protocol.
#[derive(Debug, Clone, Copy, Default)]
pub struct Refused<'a> {
    pub request: &'static str,
    pub code: i32,
    pub reason: &'a str,
    pub group: Option<&'a str>,
    pub peer: Option<SocketAddr>,
}

impl Refused<'_> {
    pub fn log(self) {
        if !LOGGED.lock().admit(&self, Instant::now()) {
            return;
        }

        let bounded = |text: &str| text.chars().take(MAX_CHARS).collect::<String>();
        warn!(
            request = self.request,
            code = self.code,
            group = self.group.map(bounded),
            peer = self.peer.map(tracing::field::display),
            reason = bounded(self.reason),
            "request refused; the client may not tell its application"
        );
    }
}

/// Logs the status of a gRPC call if the client or a limit has caused it. An outage has log lines of
/// its own.
pub fn log_status(request: &'static str, status: &v2::Status, group: Option<&str>) {
    if (40_000..50_000).contains(&status.code) && status.code() != Code::MessageNotFound {
        Refused { request, code: status.code, reason: &status.message, group, peer: None }.log();
    }
}

/// The refusals of the current interval.
#[derive(Debug, Default)]
struct Logged {
    since: Option<Instant>,
    /// By request and code: a hash of each consumer group and reason.
    lines: HashMap<(&'static str, i32), HashSet<u64>>,
}

impl Logged {
    /// Whether a line is due. If so, it counts as logged.
    fn admit(&mut self, refused: &Refused<'_>, now: Instant) -> bool {
        if self.since.is_none_or(|since| now >= since + LOG_INTERVAL) {
            self.since = Some(now);
            self.lines.clear();
        }

        let lines = self.lines.entry((refused.request, refused.code)).or_default();
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        lines.len() < MAX_LINES && lines.insert(hasher.hash_one((refused.group, refused.reason)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_logged_once_an_interval_and_a_flood_hides_no_other_kind() {
        let mut logged = Logged::default();
        let start = Instant::now();
        let pull = |reason| Refused { request: "pull", reason, ..Refused::default() };

        assert!(logged.admit(&pull("first"), start));
        assert!(!logged.admit(&pull("first"), start));

        let reasons: Vec<_> = (0..100).map(|number| number.to_string()).collect();
        let lines = reasons.iter().filter(|reason| logged.admit(&pull(reason), start)).count();
        assert_eq!(lines, MAX_LINES - 1);
        assert!(logged.admit(&Refused { request: "heartbeat", ..Refused::default() }, start));

        assert!(logged.admit(&pull("first"), start + LOG_INTERVAL));
    }
}
